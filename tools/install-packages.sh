#!/bin/sh
# Install the missing Debian packages for the tests and the lab. Needs root.
# With --all, also install what tools/lab/pacemaker_build.py needs.
set -eu
# The Makefile, and the tests that clone the checkout
packages="git make python3-venv"
# The commands in the documentation
packages="$packages jq"
# Real clusters
packages="$packages awscli ca-certificates corosync crmsh curl iproute2 iptables iputils-ping libxml2-utils nftables procps"
packages="$packages pacemaker pacemaker-cli-utils pcs resource-agents systemd util-linux"
packages="$packages corosync-qdevice corosync-qnetd"
# The services and the fence agent of the real-cluster scenarios. fence_aws needs boto3 and requests.
packages="$packages fence-agents mariadb-server nginx postgresql python3-boto3 python3-requests"
packages="$packages redis-server resource-agents-paf"
# The agent's packages
packages="$packages gnupg lintian man-db rpm rpmlint"
# The oldest Ansible that the role supports
packages="$packages ansible-core"
# The tests on other Debian releases
packages="$packages debootstrap"
# The dashboard's browser tests
packages="$packages chromium chromium-driver"
if [ "${1-}" = --all ]; then
    packages="$packages autoconf automake autopoint gcc gettext libtool pkg-config xsltproc xz-utils"
    packages="$packages libbz2-dev libdbus-1-dev libglib2.0-dev libgnutls28-dev libltdl-dev libpam0g-dev"
    packages="$packages libqb-dev libxml2-dev libxslt1-dev uuid-dev"
    packages="$packages libcfg-dev libcmap-dev libcorosync-common-dev libcpg-dev libquorum-dev"
fi
missing=
for package in $packages; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing="$missing $package"
done
[ -n "$missing" ] || exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "Cannot install packages without root and apt-get. Missing Debian packages:$missing" >&2
    exit 1
fi
echo "Installing:$missing"
export DEBIAN_FRONTEND=noninteractive
# Keep the packages from starting their services. The lab runs its own instances in namespaces.
if [ ! -e /usr/sbin/policy-rc.d ]; then
    printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d
    chmod 755 /usr/sbin/policy-rc.d
    trap 'rm -f /usr/sbin/policy-rc.d' EXIT
fi
apt-get update -qq
# shellcheck disable=SC2086 # Word splitting is intended.
apt-get install -y -qq --no-install-recommends $missing >/dev/null
# Keep the newly installed services from starting at the next boot.
for service in corosync corosync-qdevice corosync-qnetd nginx pacemaker postgresql redis-server; do
    case "$missing " in *" $service "*) systemctl --quiet disable "$service" 2>/dev/null || : ;; esac
done
case "$missing " in *" mariadb-server "*) systemctl --quiet disable mariadb 2>/dev/null || : ;; esac
case "$missing " in *" pcs "*) systemctl --quiet disable pcsd pcsd-ruby 2>/dev/null || : ;; esac
