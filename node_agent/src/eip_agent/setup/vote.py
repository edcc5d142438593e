"""The third vote, on and off. Corosync reloads once both nodes cast it: a pause does no harm."""

from __future__ import annotations

import difflib
import re
from pathlib import Path

from eip_agent.calls.commands import CommandError, CommandResult, check_command
from eip_agent.doctor.cluster import SYNC_TIMEOUT, TWO_NODES, UNIT, without_vote
from eip_agent.observe.pacemaker import (
    INSTANCE_ATTRIBUTE,
    OUTVOTED_CONSTRAINT,
    OUTVOTED_VALUE,
    get_cluster_options,
)
from eip_agent.observe.quorum import (
    COROSYNC_CONF,
    QDEVICE_MODEL,
    count_qdevice_nodes,
    parse_member_ids,
)
from eip_agent.observe.simulating import get_fencing_option_name
from eip_agent.setup.command import Setup, counts_on_vote, say, until
from eip_agent.setup.plan import RefusedError
from eip_agent.setup.shells import Command, spelled
from eip_agent.setup.steps import ElsewhereError, Steps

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
        quorum = check_command(self._settings.corosync_quorumtool, "-s", good=(0, 1, 2)).output
        if len(parse_member_ids(quorum)) < TWO_NODES:
            raise CommandError("The cluster is not whole.\nStart or reconnect the other node.")
        return quorum
