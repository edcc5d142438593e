"""A running cluster that `eip-agent setup` changes, and what is counted meanwhile.

`STEP_PAUSE_SECONDS=70` pauses after each step: longer than the metadata lag and the per-minute check.
"""

from __future__ import annotations

import os
import re
import shlex
import time
from dataclasses import dataclass

from tests.e2e.docs.pages import read_blocks
from tools.lab.emulator.journal import Move, Reroute
from tools.lab.environment import Environment

STATE = "/run/resource-agents/Dummy-app.state"
STEP_PAUSE_SECONDS = float(os.environ.get("STEP_PAUSE_SECONDS", "0"))
_KILLS = """#!/bin/sh
# Kills `eip-agent setup` in each step that it has not been killed in before.
tool=${0##*/}
case "$tool $*" in
    *--query* | *--get-parameter* | *--version*) exec "/usr/sbin/$tool" "$@" ;;
esac
step=$(echo "$tool $*" | sed 's/--update [0-9]*//' | cksum)
if [ -z "$KILLED_IN" ] || grep -qxF "$step" "$KILLED_IN"; then
    KILLED_IN= exec "/usr/sbin/$tool" "$@"
fi
echo "$step" >> "$KILLED_IN"
kill -KILL "$PPID"
KILLED_IN= "/usr/sbin/$tool" "$@" >/dev/null 2>&1
"""
_FAKE_SYSTEMCTL = """#!/bin/sh
# A fake: no systemd runs on these nodes.
[ "$*" != "disable --now eip-agent" ] || { pkill -x eip-agent; set -- disable eip-agent; }
exec /usr/bin/systemctl "$@"
"""


@dataclass
class Migration:
    """A cluster with the service `app`, and agents that are new there."""

    place: Environment

    def __post_init__(self) -> None:
        cluster = self.place.cluster
        cluster.install("/usr/local/bin/systemctl", _FAKE_SYSTEMCTL, mode=0o755)
        for tool in ("pcs", "crm", "crm_resource", "crm_attribute", "cibadmin"):
            cluster.install(f"/usr/local/killing/{tool}", _KILLS, mode=0o755)
        for name in cluster.nodes:
            cluster.run(name, ["systemctl", "enable", "eip-agent.service"])

    @property
    def nodes(self) -> tuple[str, str]:
        """The active node and the standby."""
        cluster = self.place.cluster
        cluster.wait_until(lambda: len(cluster.started_on("app")) == 1, "the service runs", 200)
        (active,) = cluster.started_on("app")
        return active, "n2" if active == "n1" else "n1"

    def run_command(self, node: str, *command: str, **variables: str) -> tuple[int, str]:
        """The exit status of a command of root's, and all that it printed."""
        it = self.place.cluster.node(node)
        done = it.run(command, env=variables, check=False, seconds=300)
        return done.returncode, done.stdout + done.stderr

    def run_documented_setup(self, page: str, mark: str, *more: str, killed: bool = False) -> str:
        """Types the page's command on the active node; nothing may move or restart.

        `killed`: it is killed in each step, and typed again.
        """
        (block,) = [each for each in read_blocks(page) if each.mark == mark]
        command = [*shlex.split(block.text, comments=True), "--yes", *more]
        active, cluster = self.nodes[0], self.place.cluster
        before = self.list_moves(), self.service(active)
        variables = {}
        if killed:
            cluster.node(active).install("/var/lib/killed-in", "")
            path = "/usr/local/killing:/usr/local/bin:/usr/sbin:/usr/bin"
            variables = {"KILLED_IN": "/var/lib/killed-in", "PATH": path}
        said, kills = "", 0
        while (done := self.run_command(active, *command, **variables))[0] and kills < 30:
            assert done[0] in (-9, 137), done[1] + self.run_command(active, "crm_mon", "-1ro")[1]
            said, kills = said + done[1], kills + 1
            time.sleep(STEP_PAUSE_SECONDS)
        assert done[0] == 0, done[1]
        assert (kills >= 6) == killed
        cluster.run(active, ["crm_resource", "--wait"])
        view = cluster.view(active)
        assert view is not None
        assert (view.failures, all(each.managed for each in view.resources)) == ((), True)
        assert (self.list_moves(), self.service(active)) == before, "0 moves and 0 restarts"
        print(f"{shlex.join(command)}: killed {kills} times, 0 moves, 0 restarts")  # noqa: T201
        return said + done[1]

    def leave(self, mark: str, *more: str, killed: bool = False) -> None:
        """All of docs/migrate.md that is typed on nodes. The agents stay off after a boot."""
        standby = self.nodes[1]
        assert self.run_command(standby, "eip-agent", "setup", "--leave", "--yes")[0] == 75
        self.run_documented_setup("leave.md", mark, *more, killed=killed)
        status, said = self.run_command(standby, "eip-agent", "setup", "--leave", "--yes")
        assert status == 0, said
        cluster = self.place.cluster
        cluster.wait_until(
            lambda: not any(cluster.node(n).pids("eip-agent") for n in cluster.nodes), "no agents"
        )
        left = cluster.run(standby, ["cibadmin", "-Q", "-o", "configuration"]).stdout
        assert not re.search('eip-agent|"eip-arbiter"', left), left
        del self.place.at_boot[1:]

    def list_moves(self) -> list[Move | Reroute]:
        """What has left its interface so far. A call that was repeated moves nothing."""
        journal = self.place.aws.journal
        entries: list[Move | Reroute] = [*journal.moves(), *journal.reroutes()]
        return [e for e in entries if e.from_interface not in ("", e.to_interface)]

    def service(self, node: str) -> tuple[int, int]:
        """Tells one run of the service from another one."""
        status = self.place.cluster.node(node).path(STATE).stat()
        return status.st_ino, status.st_mtime_ns

    def wait_until_healthy(self) -> None:
        """Waits until both doctors say that a failover would work."""
        aws, cluster = self.place.aws, self.place.cluster

        def is_well() -> bool:
            answer = aws.invoke("Api", {"action": "doctor", "cluster": "web"}).result
            statuses = (self.run_command(node, "eip-agent", "doctor")[0] for node in cluster.nodes)
            return isinstance(answer, dict) and answer["outcome"] == "ok" and not any(statuses)

        cluster.wait_until(is_well, "both doctors are content", 90)

    def fail_over(self, how: str, *resources: str) -> set[str]:
        """Stops or powers off the active node, and brings it back; gives who called EC2."""
        (active, standby), cluster, world = self.nodes, self.place.cluster, self.place.world
        since = time.monotonic()
        (cluster.stop if how == "stop" else cluster.power_off)(active)
        cluster.wait_until(lambda: cluster.started_on("app") == (standby,), "it fails over", 200)
        for name in resources:
            leads = (
                world.route_targets(name).values() if name in world.overlays else [world.holder()]
            )
            assert set(leads) == {standby}
        (cluster.start if how == "stop" else cluster.power_on)(active)
        cluster.wait_until(
            lambda: (view := cluster.view(standby)) is not None and active in view.online,
            "back",
            90,
        )
        cluster.run(standby, ["crm_resource", "--wait"])
        return {move.principal for name in resources for move in world.moves(name, since)}
