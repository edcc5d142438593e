# Packs the tree that build.py has staged; there is nothing to compile.
%global _binary_payload w9.gzdio
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
# No bytecode: it would serve one minor version of Python only.
%global __os_install_post %{nil}

Name: eip-agent
Version: %{agent_version}
Release: 1
Summary: Keeps an AWS Elastic IP on the node that Pacemaker made active
License: Apache-2.0

BuildArch: noarch
AutoReqProv: no
# RHEL 8 and SLES 15 call 3.6 python3, and have newer ones beside it; the resource agent takes either.
Requires: /usr/bin/python3, (python3 >= 3.9 or python39 or python3.11 or python3.12 or python311)
# Pacemaker tells its view as XML since 2.0.3.
Requires: corosync >= 2.4, pacemaker >= 2.0.3, pacemaker-cli >= 2.0.3
# By its path, as the package is shadow-utils or shadow.
Requires(post): /usr/sbin/useradd
Recommends: nftables

%description
The node's side of EIP Arbiter: an agent that reports what Pacemaker and
Corosync say here, the resource agent ocf:eip-arbiter:eip and a Pacemaker
alert agent. The node needs no EC2 permission.

%install
cp -a %{staged}/. %{buildroot}/

%files
%defattr(-, root, root)
/usr/bin/eip-agent
/usr/lib/eip-agent
%dir /usr/lib/ocf/resource.d/eip-arbiter
/usr/lib/ocf/resource.d/eip-arbiter/eip
/usr/lib/systemd/system/eip-agent.service
/usr/lib/systemd/system/eip-metadata-guard.service
%dir /usr/lib/systemd/system/nftables.service.d
/usr/lib/systemd/system/nftables.service.d/eip-metadata-guard.conf
/usr/lib/sysusers.d/eip-agent.conf
%license /usr/share/licenses/eip-agent/LICENSE
/usr/share/man/man*/*.gz
%dir /etc/eip-agent
%config(noreplace) /etc/eip-agent/eip-agent.conf

# The scriptlets do what the Debian package's scripts do; see there for the reasons.
%post
if command -v systemd-sysusers >/dev/null; then
    systemd-sysusers eip-agent.conf
else
    getent group haclient >/dev/null || groupadd --system haclient
    getent passwd eip-agent >/dev/null || useradd --system --user-group --groups haclient \
        --home-dir / --shell /usr/sbin/nologin --comment "EIP Arbiter node agent" eip-agent
fi
left=$(find /usr/lib/eip-agent -type f | grep -vxFf /usr/lib/eip-agent/files || :)
case $left in
*/uninstall*) echo "$left" | xargs -d '\n' rm -f ;;
*) left= ;;
esac
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
if [ "$1" -gt 1 ] || [ -n "$left" ]; then
    systemctl try-restart eip-agent.service ||
        echo "eip-agent.service does not start again: see journalctl -u eip-agent" >&2
fi

%preun
[ "$1" = 0 ] || exit 0
if grep -qs '^[[:space:]]*model:[[:space:]]*eip_arbiter' /etc/corosync/corosync.conf; then
    echo "eip-agent: Corosync counts on its vote; first type: eip-agent setup --quorum-device off" >&2
    exit 1
fi
for mark in /run/resource-agents/eip-arbiter-*.state; do
    [ -e "$mark" ] || continue
    echo "eip-agent: a resource of ocf:eip-arbiter:eip runs on this node; move it away first," >&2
    echo "for example with: pcs node standby $(uname -n)" >&2
    exit 1
done
if [ -d /run/systemd/system ]; then
    if systemctl --quiet is-active eip-metadata-guard.service &&
        ! /usr/lib/eip-agent/metadata-guard stop; then
        echo "eip-agent: the metadata service stays closed to other users until the next boot" >&2
    fi
    systemctl disable --now eip-agent.service eip-metadata-guard.service
fi
attrd_updater --name '#health-eip-agent' --delete >/dev/null 2>&1 || :

%postun
[ "$1" = 0 ] || exit 0
rm -rf /run/eip-agent /var/lib/eip-agent
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%changelog
%include %{changes}
