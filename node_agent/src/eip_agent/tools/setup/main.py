"""`eip-agent setup`: shows the commands, asks, and runs them.

Looks, shows the commands, asks, and runs them.

Maintenance mode ends only when Pacemaker's own scheduler says that it would stop nothing.

The third vote, on and off. Corosync reloads once both nodes cast it: a pause does no harm.
"""

from __future__ import annotations

import argparse
import copy
import difflib
import fcntl
import os
import re
import shlex
import shutil
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Callable

from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, get_fencing_option_name, parse_xml
from eip_agent.pacemaker.corosync import (
    COROSYNC_CONF,
    QDEVICE_MODEL,
    count_qdevice_nodes,
    parse_member_ids,
    read_qdevice_node_count,
)
from eip_agent.pacemaker.crm_mon import (
    INSTANCE_ATTRIBUTE,
    OUTVOTED_CONSTRAINT,
    OUTVOTED_VALUE,
    get_cluster_options,
    list_cluster_nodes,
    parse_crm_mon,
)
from eip_agent.system import CommandError, CommandResult, check_command, run_command
from eip_agent.tools import status as client
from eip_agent.tools.doctor.cluster import SYNC_TIMEOUT, TWO_NODES, UNIT, without_vote
from eip_agent.tools.setup.plan import (
    MAINTENANCE,
    Command,
    ElsewhereError,
    Plan,
    RefusedError,
    Situation,
    Steps,
    is_in_maintenance,
    parameters,
    spelled,
)
from eip_agent.tools.status import sanitize

FAILED, NOT_CONFIRMED, NOT_HERE = 1, 2, 75
_LOCK, _OCF = "/run/eip-agent-setup.lock", "/usr/lib/ocf"
_WAIT_SECONDS, _STEP_SECONDS = 60.0, 180.0
_HARMFUL = ("stop", "demote", "migrate_to")


def setup(kind: type[Setup], settings: Settings, arguments: argparse.Namespace) -> int:
    """The command; gives its exit status."""
    try:
        with tempfile.TemporaryDirectory(prefix="eip-agent-setup-") as folder:
            return kind(settings, arguments, folder).run()
    except (RefusedError, CommandError, KeyboardInterrupt) as error:
        lines = str(error).splitlines() or ["Interrupted. To continue, type the command again."]
        sys.stderr.write("".join(f"{sanitize(line)}\n" for line in lines))
        return NOT_HERE if isinstance(error, ElsewhereError) else FAILED


class Setup:
    """One run, in or out."""

    def __init__(self, settings: Settings, arguments: argparse.Namespace, folder: str) -> None:
        self._settings, self._arguments, self._folder = settings, arguments, folder
        self._shell = arguments.shell or ("pcs" if shutil.which("pcs") else "crm")
        self._leaves = arguments.leave is not None
        self._began = int(time.time())

    def run(self) -> int:
        """Shows what is left, and does it if that is wanted."""
        if os.geteuid():
            raise RefusedError("Only root can change the cluster.\nType: sudo eip-agent setup")
        # Each command holds it too, as it may outlive a setup that is killed.
        lock = os.open(_LOCK, os.O_CREAT | os.O_NOFOLLOW, 0o600)
        until(lambda: _take(lock))
        steps = until(self._steps)
        if not steps.before + steps.after:
            say("Nothing to change.")
            return 0
        if steps.before and not is_in_maintenance(self._cib().root):
            until(lambda: self._at_rest(steps.running))
        if steps.note:
            say(steps.note)
        say("These commands neither stop nor move what runs:\n")
        say("".join(f"    {shlex.join(each)}\n" for each in steps.before + steps.after))
        if not (self._arguments.yes or (sys.stdin.isatty() and _agrees())):
            say("Nothing was changed. To run them without a question, add --yes.")
            return NOT_CONFIRMED
        for successor in steps.successors:
            _prove(successor.get("type", ""), parameters(successor))
        if until(self._steps) != steps:
            raise RefusedError("The cluster has changed meanwhile.\nType the command again.")
        self._carry_out(steps, lock)
        if steps.elsewhere:
            again = ", and then here again" if self._leaves else ""
            say(f"More addresses are on {', '.join(steps.elsewhere)}. Type the same there{again}.")
        elif self._leaves:
            say("This node no longer needs the arbiter. Type the same on each other node,")
            say(f"and then on your machine: eip-arbiter leave {self._settings.cluster_id}")
        return 0

    def _carry_out(self, steps: Steps, lock: int) -> None:
        numbered = list(enumerate(steps.before + steps.after, 1))
        try:
            for number, command in numbered:
                if steps.before and number == len(steps.before) + 1:
                    say("Waiting until Pacemaker has found everything where it runs")
                    until(lambda: self._at_rest(steps.running), _STEP_SECONDS)
                say(f"{number}/{len(numbered)} {shlex.join(command)[:100]}")
                self._after(command, run_command(command, _STEP_SECONDS, pass_fds=[lock]))
        except (RefusedError, CommandError) as error:
            if self._arguments.quorum_device or not is_in_maintenance(self._cib().root):
                raise
            back = "" if self._leaves else " To go back: eip-agent setup --leave"
            raise RefusedError(
                f"{error}\nThe service runs on, but nothing fails over: Pacemaker is in "
                f"maintenance mode.\nCorrect that and type the command again.{back}"
            ) from error

    def _after(self, _command: Command, done: CommandResult) -> None:
        if done.status != 0:
            raise RefusedError(done.describe_error(done.combined_output))

    def _cib(self) -> Cib:
        root = parse_xml(check_command("cibadmin", "--query").output, "cibadmin")
        return Cib(self._settings, self._folder, "cib", root)

    def _steps(self) -> Steps:
        """What is left to do.

        Raises:
            NoAnswerError: for what may be right in a moment.
        """
        cib, status, settings = self._cib(), self._status(), self._settings
        here = check_command("crm_node", "--name").output.strip()
        addresses, options = status.get("addresses", {}), dict(self._arguments.option)
        about = self._shell, _default_nic(), options, settings.cluster_id
        plan = Plan(cib.root, settings.resources, addresses, *about)
        situation = Situation(plan, cib.shown, status, here, self._began, self._arguments)
        if self._leaves and (read_qdevice_node_count() or counts_on_vote()):
            raise RefusedError("The third vote is on.\nType: eip-agent setup --quorum-device off")
        if self._leaves:
            return situation.leaving(self._farewell(status))
        self._require_agents(cib, status)
        return situation.coming()

    def _farewell(self, status: Mapping[str, Any]) -> list[Command]:
        """Ends the agent, and takes back what it and the resource agent have left on this node."""
        is_on = (
            status
            or run_command(["systemctl", "is-enabled", "eip-agent"], _WAIT_SECONDS).status == 0
        )
        last = [["systemctl", "disable", "--now", "eip-agent"]] if is_on else []
        if self._settings.health_units + self._settings.health_tcp + self._settings.health_http:
            last.append(["attrd_updater", "--name", "#health-eip-agent", "--delete"])
        marks = [f"/run/resource-agents/eip-arbiter-{n}.state" for n in self._settings.resources]
        return last + [["rm", mark] for mark in marks if os.path.lexists(mark)]

    def _status(self) -> Mapping[str, Any]:
        """What the agent knows. One may leave without it, and without the stack."""
        try:
            with client.query_agent("status", self._settings.socket) as answer:
                return answer
        except client.AgentUnavailableError as error:
            if self._leaves:
                return {}
            raise CommandError(f"{error}.\nType: systemctl enable --now eip-agent") from error

    def _require_agents(self, cib: Cib, status: Mapping[str, Any]) -> None:
        """Pacemaker bars a node that lacks the resource agent, and a start needs the arbiter."""
        nodes, addresses = list_cluster_nodes(cib.crm_mon), status.get("addresses", {})
        view = parse_crm_mon(cib.crm_mon, nodes[0], ())
        if unknown := [name for name in self._settings.resources if name not in addresses]:
            raise CommandError(
                f"The arbiter has no address for {', '.join(unknown)}.\nType: eip-agent doctor"
            )
        if unheard := sorted(set(nodes) - view.membership.reporting):
            raise CommandError(
                f"The arbiter does not hear an agent on {', '.join(unheard)}.\n"
                "Type there, once it is installed and Pacemaker runs: eip-agent doctor"
            )

    def _at_rest(self, running: list[str]) -> None:
        """Whether Pacemaker, out of maintenance mode, would leave everything where it is.

        Raises:
            NoAnswerError: it would not, or has not looked yet.
        """
        root = copy.deepcopy(Cib.live(self._settings, self._folder).root)
        for pair in root.iterfind(MAINTENANCE):
            pair.set("value", "false")
        graph = next(Cib(self._settings, self._folder, "managed", root).transitions()).graph()
        for action in graph.iterfind("synapse/action_set/rsc_op"):
            task, name = action.get("operation", ""), action.get("operation_key", "")
            name = name.rpartition(f"_{task}_")[0]
            is_probe = action.get("operation_key", "").endswith("_monitor_0")
            if is_probe or task in _HARMFUL or (task == "start" and name in running):
                node = action.get("on_node")
                raise CommandError(f"Pacemaker would {task} {name} on {node}.\nType: crm_mon -1")


def until(look: Callable[[], Any], seconds: float = _WAIT_SECONDS) -> Any:
    """What `look` gives once it raises no `CommandError` any more, within so long."""
    ends, told = time.monotonic() + seconds, time.monotonic() + 3
    while True:
        try:
            return look()
        except CommandError as error:
            if time.monotonic() > ends:
                raise
            if time.monotonic() > told:
                say(f"Waiting up to {seconds:g} s: {sanitize(str(error).splitlines()[0])}")
                told = ends
        time.sleep(1.0)


def counts_on_vote() -> bool:
    """Whether the running Corosync does, whatever its file says by now."""
    return (
        QDEVICE_MODEL
        in run_command(["corosync-cmapctl", "-g", "quorum.device.model"], _WAIT_SECONDS).output
    )


def _take(lock: int) -> None:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise CommandError("Another setup is running on this node.") from error


def _prove(kind: str, given: Mapping[str, str]) -> None:
    """An agent that cannot ask EC2 any more would find the address stopped."""
    variables = {f"OCF_RESKEY_{name}": value for name, value in given.items()}
    variables.update(OCF_ROOT=_OCF, OCF_RESOURCE_INSTANCE=kind, OCF_RESKEY_CRM_meta_interval="0")
    say(f"Asking {kind} whether it finds the address on this node")
    done = run_command([f"{_OCF}/resource.d/heartbeat/{kind}", "monitor"], _STEP_SECONDS, variables)
    if done.status != 0:
        raise RefusedError(
            f"{kind} does not find the address here, so nothing was changed: {done.describe_error()}\n"
            "Give every node the AWS CLI and its EC2 permissions, or add --option NAME=VALUE."
        )


def _default_nic() -> str:
    found = re.search(r" dev (\S+)", run_command(["ip", "route", "show", "default"], 5).output)
    return found[1] if found else ""


def _agrees() -> bool:
    say("Run them? [y/N] ", end="")
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def say(text: str, end: str = "\n") -> None:
    """Prints at once."""
    sys.stdout.write("\n".join(map(sanitize, text.split("\n"))) + end)
    sys.stdout.flush()


_DEVICE = (
    "device {",
    f"  model: {QDEVICE_MODEL}",
    "  votes: 1",
    f"  sync_timeout: {SYNC_TIMEOUT}",
    "}",
)
_OLD = r"(?m)^[ \t]*(device\s*\{[^}]*\}|two_node:|expected_votes:|auto_tie_breaker|last_man_).*\n"
_REFUSED = {
    rf"^\s*model:(?!\s*{QDEVICE_MODEL}\s*$)": "another quorum device.\nType: pcs quorum device remove",
    r"^\s*quorum_votes:(?!\s*1\s*$)": "a node whose quorum_votes is not 1.\nSet it to 1.",
    r"^\s*key:": "a secret key in the file that the agent must read.\nMove it to a keyfile.",
    r"^Flags:.*(AutoTieBreaker|LastManStanding)": "auto_tie_breaker or last_man_standing, which "
    "no reload ends.\nRemove it from corosync.conf on both nodes, and restart the cluster.",
}
_PREPARE = "install -m 644 {1} {0}.new", "corosync -t -c {0}.new", "sync {0}.new"
_REPLACE = *_PREPARE, "cp -p {0} {0}.old", "mv {0}.new {0}"
_RELOAD = ["systemctl", "daemon-reload"]
IDLE = "# eip-agent: pcs starts it for any model.\n[Service]\nType=oneshot\nExecStart=/bin/true\n"
_POLICY = "crm_attribute", "--name", "no-quorum-policy", "--update"
_CIB, _NAMED = ("cibadmin", "--scope", "constraints"), f'<rsc_location id="{OUTVOTED_CONSTRAINT}"/>'
_CONSTRAINT = (  # The id of its rule remembers the former policy.
    f'<rsc_location id="{OUTVOTED_CONSTRAINT}" rsc-pattern=".*"><rule id="{OUTVOTED_CONSTRAINT}-was-{{}}" '
    f'score="-INFINITY"><expression id="{OUTVOTED_CONSTRAINT}-is" attribute="{INSTANCE_ATTRIBUTE}" '
    f'operation="eq" value="{OUTVOTED_VALUE}"/></rule></rsc_location>'
)
EXPERIMENTAL_WARNING = """
WARNING: The quorum device is experimental. Both partitions can have quorum indefinitely,
for example after a forced failover away from a node that is unreachable but still running.
Do not run `eip-arbiter failover --force` until EC2 shows that instance as stopped, and do not
rely on this quorum device to protect data. For the other causes, run: man eip-agent
"""
_FENCING = """With fencing, --quorum-device stop is usual. Only the half with the vote fences,
so you can remove pcmk_delay_base, pcmk_delay_max and priority-fencing-delay.\n"""


def rewritten(conf: str, *lines: str) -> str:
    """With these quorum options. `config_version` stays: a higher one would lock the peer out."""
    more = "".join(rf"\1{line}\n" for line in lines)
    return re.sub(r"(?m)^([ \t]*)provider:.*\n", rf"\g<0>{more}", re.sub(_OLD, "", conf))


class QuorumDeviceSetup(Setup):
    """One run of `setup --quorum-device`."""

    def _steps(self) -> Steps:
        cib, policy, quorum = self._cib(), self._arguments.quorum_device, self._quorum()
        old, draft = Path(COROSYNC_CONF).read_text("latin-1"), Path(self._folder, "corosync.conf")
        new, options = rewritten(old, *_DEVICE), get_cluster_options(cib.shown)
        nodes, now = count_qdevice_nodes(new), options["no-quorum-policy"]
        rule = cib.root.find(f".//rsc_location[@id='{OUTVOTED_CONSTRAINT}']/rule")
        if is_on := policy != "off":
            if nodes != TWO_NODES:
                raise RefusedError(f"The third vote helps only two nodes, and there are {nodes}.")
            for pattern, what in _REFUSED.items():
                if re.search(pattern, old + quorum, re.MULTILINE):
                    raise RefusedError(f"Corosync has {what}")
            self._require_agents(cib, self._status())
            changes = [[*_CIB, "--create", "-X", _CONSTRAINT.format(now)]] if rule is None else []
            changes += [[*_POLICY, policy]] if policy != now else []
        else:
            plain = ["two_node: 1"] if nodes == TWO_NODES else []
            new = rewritten(old, *plain) if count_qdevice_nodes(old) else old
            was = "" if rule is None else rule.get("id", "").partition("-was-")[2]
            changes = [[*_POLICY, was]] if was not in ("", now) else []
            changes += [] if rule is None else [[*_CIB, "--delete", "-X", _NAMED]]
        has_unit = Path(UNIT).is_file() and Path(UNIT).read_text("latin-1") == IDLE
        if new == old and not changes and counts_on_vote() == is_on == has_unit:
            return Steps([], [])
        draft.write_text(new, "latin-1")
        (idle := draft.with_name("unit")).write_text(IDLE)
        diff = difflib.unified_diff(old.split("\n"), new.split("\n"), COROSYNC_CONF, "new")
        note = "".join(f"{line.rstrip().expandtabs(4)}\n" for line in diff)
        # On the way in nothing is copied: each node needs the unit before it has the new file.
        corosync = [["install", "-m", "644", str(idle), UNIT]] * is_on
        corosync += [each.format(COROSYNC_CONF, draft).split() for each in _REPLACE if note]
        corosync += [] if is_on else [spelled(self._shell, "sync")] + [["rm", UNIT]] * has_unit
        corosync += [_RELOAD, ["corosync-cfgtool", "-R"]]
        note += (
            _FENCING if is_on and options.get(get_fencing_option_name(cib.shown)) == "true" else ""
        )
        note += EXPERIMENTAL_WARNING if is_on else ""
        return Steps([], corosync + changes if is_on else changes + corosync, note=note)

    def _after(self, command: Command, done: CommandResult) -> None:
        if command == spelled(self._shell, "sync"):
            why = "" if done.status == 0 else f"{done.describe_error()}\nNot copied. "
            say(f"{why}Type the same on the other node, unless you have.")
        elif command != _RELOAD:
            super()._after(command, done)
        elif self._arguments.quorum_device != "off":
            until(self._require_votes)

    def _require_votes(self) -> None:
        nodes = without_vote(self._quorum())
        late = " and ".join(nodes)
        # corosync-quorumtool appends "(local)" to the name of this node.
        if nodes and not any(node.endswith("(local)") for node in nodes):
            raise ElsewhereError(f"This node is ready.\nType the same command on {late}.")
        if nodes:
            raise CommandError(
                f"The third vote is not cast on {late}.\nThat agent or the stack is too old, or "
                "they cannot reach each other. Correct that and type the command again.\n"
                "To go back: eip-agent setup --quorum-device off"
            )

    def _quorum(self) -> str:
        quorum = check_command("corosync-quorumtool", "-s", good=(0, 1, 2)).output
        if len(parse_member_ids(quorum)) < TWO_NODES:
            raise CommandError("The cluster is not whole.\nStart or reconnect the other node.")
        return quorum
