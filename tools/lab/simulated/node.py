"""A simulated node: a folder with fake Pacemaker commands, and the processes that use them.

The agent and the resource agent are the shipped programs. The Pacemaker and Corosync commands are
shell scripts that exchange files with the model.

To predict a failover, the agent runs `crm_simulate` and passes the resulting CIB to `crm_mon`. The
fake `crm_simulate` writes only the names of the failed nodes into that CIB. The fake `crm_mon` then
prints the file `after-NAMES.xml`, which the model has prepared for each combination of failures.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tools.lab.simulated.constraints import Ban, MergeBans
from tools.lab.simulated.output import INSTANCE_ATTRIBUTE, NOT_CONNECTED_XML
from tools.lab.simulated.plan import Role

# Like the real commands, a fake that changes the cluster returns only when the change is visible.
# If the lab is killed, no process would ever end that wait.
_SUBMIT_REQUEST = """request=$(mktemp "$node_dir/requests/.XXXXXX")
printf '%s\\n' "$@" > "$request"
queued=$node_dir/requests/$(basename "$request" | tr -d .)
mv "$request" "$queued"
while [ -e "$queued" ] && kill -0 "$lab_pid" 2>/dev/null; do sleep 0.02; done
exit 0
"""
_FAKE_COMMANDS = {
    "attrd_updater": f"""[ "$2" = {INSTANCE_ATTRIBUTE} ] || exit 0  # No other attribute is stored.
{_SUBMIT_REQUEST}""",
    "crm_mon": """if [ -n "$CIB_file" ]; then
    while read -r key rest; do [ "$key" != failed: ] || failed=$rest; done < "$CIB_file"
    exec cat "$node_dir/after-$failed.xml"
fi
cat "$node_dir/crm_mon.xml"
! grep -q 'code="102"' "$node_dir/crm_mon.xml" || exit 102
""",
    "corosync-cfgtool": """[ -s "$node_dir/cfgtool" ] && exec cat "$node_dir/cfgtool"
echo "Could not initialize corosync configuration API error 2" >&2
exit 1
""",
    "corosync-quorumtool": 'cat "$node_dir/quorumtool"\n',
    "cibadmin": f"""if [ "$1" != --query ]; then
{_SUBMIT_REQUEST}fi
echo '<cib validate-with="x"><configuration>'
echo '<crm_config/><nodes/><resources/><constraints/></configuration><status/></cib>'
""",
    "crm_simulate": """for argument in "$@"; do
    case "$argument" in
    --xml-file=*) before=${argument#*=} ;;
    --save-output=*) after=${argument#*=} ;;
    --node-fail=*) failing="$failing${argument#*=}-" ;;
    esac
done
while read -r key rest; do [ "$key" != failed: ] || failed=$rest; done < "$before"
echo "failed: $failed$failing" > "$after"
""",
    "crm_resource": f"""case "$*" in *--stack*) exec echo "<pacemaker-result/>" ;; esac
{_SUBMIT_REQUEST}""",
    "crmadmin": 'cat "$node_dir/dc-state"\n',
}


@dataclass
class SimulatedNode:
    """The state of a node. The cluster changes it under its lock, and processes see only files.

    Attributes:
        name: The node's name in Pacemaker.
        folder: Contains the node's commands, logs and runtime files.
        is_powered_on: The node is powered on.
        stack_running: Corosync and Pacemaker are running.
        stack_started_at: When they were started. All times are `time.monotonic()` values.
        leaving: A clean shutdown of Corosync and Pacemaker is in progress.
        role: The role of the resource on this node.
        role_since: When the role last changed.
        busy: A resource operation is in progress.
        next_monitor: When the next monitor operation is due.
        failures: The key of each failed operation that this node knows about, by node name.
        reachable_since: When each reachable peer became reachable.
        unreachable_since: When each other peer became unreachable, plus a random election delay.
        members: The nodes in this node's partition, including itself.
        shut_down: The peers that left the cluster cleanly.
        last_active_node: The node on which the resource last started.
        move_target: The target of an operator's `crm_resource --move`, until it is cleared.
        move_bans: The bans of failover requests, by top-level resource.
        merge_bans: The bans that keep the resource in place after a merge.
        attribute: The value of the node's instance attribute, or "" if it is not set.
        needs_probe: A cleanup or a refresh has requested a probe that has not begun yet.
        processes: The processes that were started since the node booted.
        prediction_inputs: The state from which the `after-NAMES.xml` files were last written.
    """

    name: str
    folder: Path
    is_powered_on: bool = False
    stack_running: bool = False
    stack_started_at: float = 0.0
    leaving: bool = False
    role: Role = "Stopped"
    role_since: float = 0.0
    busy: bool = False
    next_monitor: float = 0.0
    failures: dict[str, str] = field(default_factory=dict)
    reachable_since: dict[str, float] = field(default_factory=dict)
    unreachable_since: dict[str, float] = field(default_factory=dict)
    members: set[str] = field(default_factory=set)
    shut_down: set[str] = field(default_factory=set)
    last_active_node: str | None = None
    move_target: str | None = None
    move_bans: dict[str, Ban] = field(default_factory=dict)
    merge_bans: MergeBans = field(default_factory=dict)
    attribute: str = ""
    needs_probe: bool = False
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)
    prediction_inputs: object = None

    def __post_init__(self) -> None:
        for subfolder in ("bin", "requests", "run"):
            (self.folder / subfolder).mkdir(parents=True, exist_ok=True)
        for name, body in _FAKE_COMMANDS.items():
            script = self.folder / "bin" / name
            script.write_text(f"#!/bin/sh\nnode_dir='{self.folder}'\nlab_pid={os.getpid()}\n{body}")
            script.chmod(0o755)
        self.write_offline_output()
        self.write_output("quorumtool", "")

    def write_output(self, name: str, text: str) -> None:
        """Atomically replace a file that a fake command prints, if its content has changed."""
        path = self.folder / name
        if not path.exists() or path.read_text() != text:
            temporary = path.with_suffix(".new")
            temporary.write_text(text)
            temporary.replace(path)

    def write_offline_output(self) -> None:
        """Make the fake commands report that Pacemaker and Corosync are not running."""
        self.write_output("crm_mon.xml", NOT_CONNECTED_XML)
        self.write_output("cfgtool", "")

    def list_requests(self) -> list[Path]:
        """Return a file for each waiting call of a command that changes the cluster.

        A file has one argument per line. Deleting the file ends the call.
        """
        return sorted((self.folder / "requests").glob("[!.]*"))  # Hidden files are incomplete.

    def spawn(self, argv: Sequence[str], *, log: str, env: Mapping[str, str]) -> None:
        """Start a daemon that is killed when the node powers off or the lab exits."""
        wrapper = ["setpriv", "--pdeathsig", "KILL", "--"] if shutil.which("setpriv") else []
        self._start_process([*wrapper, *argv], log, env)

    def run_action(self, argv: Sequence[str], env: Mapping[str, str], seconds: float) -> int:
        """Run the resource agent and return its exit code, or 1 if it exceeds `seconds`."""
        process = self._start_process(argv, "resource-agent.log", env)
        try:
            return process.wait(seconds)
        except subprocess.TimeoutExpired:
            _signal_process_group(process, signal.SIGKILL)
            return 1

    def send_signal(self, number: int) -> None:
        """Send a signal to all processes of the node, including their children."""
        for process in self.processes:
            _signal_process_group(process, number)

    def power_off(self) -> None:
        """Kill all processes and clear the node's /run folder. Other files are preserved."""
        self.send_signal(signal.SIGKILL)
        self.processes.clear()
        self.is_powered_on = self.stack_running = self.leaving = False
        self.role, self.members = "Stopped", set()
        for path in (self.folder / "run").iterdir():
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        self.write_offline_output()

    def _start_process(
        self, argv: Sequence[str], log: str, env: Mapping[str, str]
    ) -> subprocess.Popen[bytes]:
        with (self.folder / log).open("ab") as output:
            process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                env=dict(env),
                start_new_session=True,
            )
        self.processes.append(process)
        return process


def _signal_process_group(process: subprocess.Popen[bytes], number: int) -> None:
    if process.poll() is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, number)
    if number == signal.SIGKILL:
        process.wait()
