"""A cluster node on which Corosync, Pacemaker and the agent run under their real systemd units."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Sequence

from tools.lab.cluster import network
from tools.lab.cluster.node import BASE_IMAGE
from tools.lab.cluster.systemd_node import SystemdNode

_TIMEOUT_SECONDS = 180
_PREPARE = """
hostname {name}
echo {name} > /etc/hostname
cp -r {image}/. /

# Keep the node from changing or rebooting the host's kernel.
[ ! -e /proc/sysrq-trigger ] || mount --bind /dev/null /proc/sysrq-trigger
for unit in sbd systemd-binfmt systemd-firstboot systemd-modules-load systemd-sysctl \\
    systemd-timesyncd systemd-udevd systemd-udev-trigger; do
    ln -sf /dev/null /etc/systemd/system/$unit.service
done

# As the CIS benchmarks require, no temporary directory allows programs.
for folder in /tmp /dev/shm; do mount -o remount,noexec,nosuid,nodev $folder; done
mount -t tmpfs -o noexec,nosuid,nodev,mode=1777 tmpfs /var/tmp

rm -rf /etc/systemd/system/*.requires /var/lib/pacemaker/cib/* /var/lib/corosync/*
cat > /etc/corosync/corosync.conf <<'END'
{corosync_conf}
END
cat > /var/lib/pacemaker/cib/cib.xml <<'END'
{cib}
END
: > /var/log/pacemaker/pacemaker.log
chown hacluster:haclient /var/lib/pacemaker/cib/cib.xml /var/log/pacemaker/pacemaker.log
"""


class HardenedNode(SystemdNode):
    """A node that boots with a cluster's configuration. It cannot boot again after a power loss."""

    def create_disk(self, corosync_conf: str, cib: str) -> None:
        """Prepare the cluster's configuration for the boot."""
        super().create_disk(corosync_conf, cib)
        self.prepare = _PREPARE.format(
            name=self.name, image=BASE_IMAGE, corosync_conf=corosync_conf, cib=cib
        )
        (self.disk / "var").mkdir(parents=True)

    def boot(self) -> None:
        """Boot systemd, and make the logs readable where other nodes have them."""
        super().boot()
        (self.disk / "var/log").symlink_to(self.path("/var/log"))

    def power_off(self) -> None:
        """Disconnect the node, save its logs, and destroy it."""
        network.disconnect_node(self.number)
        journal = self.run(["journalctl", "--no-pager"], check=False).stdout
        (self.home / "log/journal.log").write_text(journal)
        (self.disk / "var/log").unlink()
        for program in ("corosync", "pacemaker"):
            shutil.copytree(self.path(f"/var/log/{program}"), self.disk / "var/log" / program)
        self._destroy()

    def start_stack(self) -> None:
        """Start Pacemaker, whose unit starts Corosync."""
        self.run(["systemctl", "start", "pacemaker"], seconds=_TIMEOUT_SECONDS)

    def stop_stack(self) -> None:
        """Stop Pacemaker and Corosync."""
        self.run(["systemctl", "stop", "pacemaker", "corosync"], seconds=_TIMEOUT_SECONDS)

    def _wrap_command(self, argv: Sequence[str], user: int | None) -> list[str]:
        # The lab's own programs, such as the metadata service, may be missing on the node's disk.
        if argv[0] == sys.executable:
            return ["nsenter", "-t", str(self.pid), "-n", "-p", "--", *argv]
        return super()._wrap_command(argv, user)
