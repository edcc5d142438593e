"""Checks of Corosync's and Pacemaker's configuration.

Judges Corosync's and Pacemaker's settings by what their own tools make of them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from eip_agent.pacemaker.actions import HEALTH_ATTRIBUTE
from eip_agent.pacemaker.cib import (
    Cib,
    ClusterTooLargeError,
    Scenario,
    Simulation,
    check_cib_complete,
    get_fencing_option_name,
)
from eip_agent.pacemaker.corosync import QDEVICE_MODEL, is_quorate_without, parse_member_ids
from eip_agent.pacemaker.crm_mon import find_other_ip_agents, get_cluster_options
from eip_agent.pacemaker.scheduler import FencingForecast
from eip_agent.state import ClusterView
from eip_agent.system import CommandError
from eip_agent.tools.doctor.findings import Finding, failure, note, ok, warning
from eip_agent.tools.doctor.node import judge_acls
from eip_agent.tools.doctor.resources import chances_of, judge_alerts, judge_chance, judge_resource

_SLOW_TOKEN_MS, _NERVOUS_TOKEN_MS, _ADVISED_TOKEN_MS = 5000, 500, 1000
_ELECTION_MS = 1000
TWO_NODES, SYNC_TIMEOUT, UNIT = 2, "3000", "/etc/systemd/system/corosync-qdevice.service"
_VOTER = re.compile(r"^ *[1-9]\d* +\d+ +(?:(A,V),\S+ +|N?A,\S+ +|NR +)?(.*\S)", re.MULTILINE)
_QUORUM, _FENCE = "Corosync quorum", "Pacemaker fencing"
_NEWER_NAME = "fencing-enabled"
_FENCING = re.compile("stonith|fenc", re.IGNORECASE)
_LOGGED = re.compile(r"^(?:\([a-z_]+\)\s+)?(?:error|warning):\s+(.*)$", re.MULTILINE)
_INVALID = 78  # how `crm_verify` ends where it has complaints


def check_corosync(
    cmap: str, quorum: str, policy: str = "", has_parts: bool = True
) -> Iterator[Finding]:
    """Judges the outputs of `corosync-cmapctl` and `corosync-quorumtool -s`.

    `policy` is the `no-quorum-policy`, if known. `has_parts`: the third vote's constraint and unit.
    """
    values = dict(re.findall(r"^(\S+) \(\w+\) = (.*)$", cmap, re.MULTILINE))
    token_ms = int(values.get("runtime.config.totem.token", "0"))
    consensus_ms = int(values.get("runtime.config.totem.consensus", "0"))
    if not token_ms:
        text = "corosync-cmapctl prints no settings: Corosync does not run, or you may not ask it"
        yield failure("Corosync", text, "systemctl start corosync; run doctor as root")
        return
    yield _token(token_ms, consensus_ms)
    nodes = sum(bool(re.match(r"nodelist\.node\.\d+\.nodeid\Z", name)) for name in values)
    if has_vote := values.get("quorum.device.model") == QDEVICE_MODEL:
        is_set_up = values.get("quorum.device.sync_timeout") == SYNC_TIMEOUT and policy != "ignore"
        yield from _third_vote(nodes, quorum, is_set_up and has_parts)
    if not has_vote or "Quorate:          Yes" not in quorum:
        yield _quorum(nodes, values.get("quorum.two_node") == "1", quorum, policy)


def without_vote(quorum: str) -> list[str]:
    """The members on which `corosync-quorumtool -s` shows no quorum device that votes."""
    return [name for casts, name in _VOTER.findall(quorum) if not casts]


def _third_vote(nodes: int, quorum: str, is_set_up: bool) -> Iterator[Finding]:
    check, command = "Third vote", "eip-agent setup --quorum-device"
    if away := " and ".join(without_vote(quorum)):
        todo = f"start eip-agent there and let it reach a current arbiter, or type: {command} off"
        yield failure(check, f"Do not stop a node now: the third vote is away on {away}", todo)
    if nodes != TWO_NODES:
        yield failure(check, f"it is for two nodes, and there are {nodes}", f"{command} off")
    elif not is_set_up:
        text = f"it lacks its constraint, {UNIT} or sync_timeout: {SYNC_TIMEOUT}"
        yield failure(check, f"{text}, or no-quorum-policy is ignore", command)
    elif parse_member_ids(quorum) and not away:
        yield ok(check, "each node that runs casts it")


def _token(token_ms: int, consensus_ms: int) -> Finding:
    fastest = (token_ms + consensus_ms) / 1000
    check, slowest = "Corosync token", fastest + _ELECTION_MS / 1000
    after = f"after {fastest:.1f} to {slowest:.1f} s"
    text = f"token {token_ms} ms: a lost node leaves the membership {after}"
    if token_ms > _SLOW_TOKEN_MS:
        return warning(check, text, "set token: 1000 in corosync.conf on all nodes")
    if token_ms < _NERVOUS_TOKEN_MS:
        todo = "set token: 1000 in corosync.conf: a pause of the machine must not look like a loss"
        return warning(check, text, todo)
    if token_ms > _ADVISED_TOKEN_MS:
        return note(check, text, "token: 1000 would notice it after 2.2 to 3.2 s")
    return ok(check, text)


def _quorum(nodes: int, two_node: bool, quorum: str, policy: str) -> Finding:
    if two_node and nodes > TWO_NODES:
        text = f"two_node is set, but there are {nodes} nodes: each of them alone is quorate"
        return failure(_QUORUM, text, "remove two_node from corosync.conf")
    if nodes < TWO_NODES:
        text = "there is no other node in corosync.conf"
        return failure(_QUORUM, text, "add the other nodes to the nodelist")
    if "Quorate:          Yes" not in quorum:
        text = "this node is not quorate now"
        return warning(_QUORUM, text, "look at corosync-quorumtool -s and the links")
    kind = "two_node" if two_node else "a majority"
    kind = "a quorum device" if "Qdevice" in quorum else kind
    return _lasting(f"{nodes} nodes, by {kind}; quorate", quorum, policy)


def _lasting(text: str, quorum: str, policy: str) -> Finding:
    """Whether the rest stays quorate when a node fails, counted in Corosync's votes."""
    without = {node: is_quorate_without(quorum, [node]) for node in parse_member_ids(quorum)}
    needed = [f"{node}" for node, quorate in without.items() if quorate is False]
    if None in without.values():
        text += "; which of them are without the others is for Corosync to say then"
        return note(_QUORUM, text)
    if len(without) < TWO_NODES or not needed:
        return ok(_QUORUM, text)
    text = f"{text}, but not without node {' or '.join(needed)}"
    if policy == "ignore":
        return note(_QUORUM, f"{text}; no-quorum-policy is ignore, so that Pacemaker goes on")
    todo = "see corosync-quorumtool -s: all nodes, and the quorum device, have to vote"
    if len(without) == TWO_NODES and "Qdevice" not in quorum:
        todo = "set two_node: 1 in corosync.conf, section quorum"
    return (failure if len(needed) == len(without) else warning)(_QUORUM, text, todo)


def check_pacemaker(cib: Cib, view: ClusterView, holders: Mapping[str, str]) -> Iterator[Finding]:
    """Judges the CIB as Pacemaker's own tools resolve it; `holders` are nodes, by resource."""
    yield from _said_of("Pacemaker", _properties(cib, view))
    yield from _said_of("Node health", _health(cib))
    yield from _said_of("Pacemaker ACLs", judge_acls(cib))
    yield from _rivals(cib)
    yield judge_alerts(cib.root.find("configuration/alerts"), cib.settings.socket)
    for name, chance in chances_of(cib, holders).items():
        yield from _said_of(
            f"Resource {name}", judge_resource(cib, name, view.resources.failed_here)
        )
        yield judge_chance(name, chance, cib.settings.node_name, view.membership.node_ids)


def _said_of(check: str, findings: Iterator[Finding]) -> Iterator[Finding]:
    """The findings, and that there are no more where one of Pacemaker's tools gave no answer."""
    try:
        yield from findings
    except (CommandError, OSError) as error:
        is_too_large = isinstance(error, ClusterTooLargeError)
        todo = "" if is_too_large else "install pacemaker-cli-utils; run doctor as root"
        yield warning(check, f"not all of it could be checked: {error}", todo)


def _properties(cib: Cib, view: ClusterView) -> Iterator[Finding]:
    yield from _fencing(cib, view)
    for option, found in (
        ("maintenance-mode", "Pacemaker starts and stops nothing"),
        ("stop-all-resources", "Pacemaker runs nothing"),
    ):
        if get_cluster_options(cib.status).get(option) == "true":
            text = f"{option} is on: {found}"
            yield failure("Pacemaker mode", text, f"pcs property set {option}=false")
    if next(cib.simulate()).read_graph().get("failed-start-offset") != "INFINITY":
        text = "start-failure-is-fatal is false: a start that was refused is tried for ever"
        yield warning("Pacemaker mode", text, "pcs property unset start-failure-is-fatal")
    policy = get_cluster_options(cib.status).get("no-quorum-policy", "unknown to crm_mon")
    yield ok("Pacemaker quorum policy", f"no-quorum-policy is {policy}")


def _fencing(cib: Cib, view: ClusterView) -> Iterator[Finding]:
    """Fencing may be by devices or by the watchdog alone: Pacemaker itself tells if it has any."""
    complaints = _complaints(cib)
    name = get_fencing_option_name(cib.status)
    enabled = get_cluster_options(cib.status).get(name)
    about_fencing = [text for text in complaints if _FENCING.search(text)]
    if enabled == "true" and about_fencing:
        text = f"Pacemaker starts nothing: {about_fencing[0]}"
        todo = f"configure fencing, or pcs property set {name}=false"
        if name != _NEWER_NAME and cib.get_option(_NEWER_NAME):
            text += f"; {_NEWER_NAME} is set, but this version of Pacemaker does not know it"
        yield failure(_FENCE, text, todo)
    elif complaints:
        text = f"crm_verify finds errors, the first: {complaints[0]}"
        todo = "fix what crm_verify --live-check --verbose says"
        yield warning("Pacemaker configuration", text, todo)
    if enabled == "false":
        text = "no fencing: the arbiter keeps the address on one node, but it fences no data"
        yield note(_FENCE, text, "keep STONITH where nodes share state")
    elif enabled == "true" and not about_fencing:
        yield from _fencers(cib, view)
    elif enabled is None:
        yield warning(_FENCE, "crm_mon does not say whether it is enabled", "look at pcs property")


def _complaints(cib: Cib) -> list[str]:
    """What `crm_verify` calls an error; none where the configuration is valid."""
    done = cib.run("crm_verify", "--verbose", "--xml-file", cib.path, good=(0, _INVALID))
    return (
        (_LOGGED.findall(done.combined_output) or [" ".join(done.combined_output.split())])
        if done.status
        else []
    )


def _fencers(cib: Cib, view: ClusterView) -> Iterator[Finding]:
    """Pacemaker has no complaint even of a device that fences nobody."""
    check_cib_complete(cib.root)
    fencers = FencingForecast(Simulation(cib, cib.status, cib.settings.resources))
    verdicts = {
        node: fencers.predict(Scenario(frozenset({node}), True), node)
        for node in view.membership.members
    }
    todo = "look at pcs stonith status, and at stonith_admin --list NODE on the other nodes"
    for level, verdict in ((failure, False), (warning, None)):
        whys = sorted({why.message for able, why in verdicts.values() if why and able is verdict})
        if whys:
            yield level(_FENCE, "; ".join(whys), todo)
    if verdicts and all(able for able, _ in verdicts.values()):
        yield ok(_FENCE, f"enabled, and each node would be fenced: {', '.join(sorted(verdicts))}")


def _health(cib: Cib) -> Iterator[Finding]:
    settings = cib.settings
    if not settings.health_units + settings.health_tcp + settings.health_http:
        return
    red = cib.with_attributes("red", {settings.node_name: {HEALTH_ATTRIBUTE: "red"}})
    if red.status.find(f"nodes/node[@name='{settings.node_name}'][@health='red']") is None:
        text = "the agent checks this node's health, but Pacemaker takes no notice"
        todo = "pcs property set node-health-strategy=migrate-on-red"
        yield warning("Node health", text, todo)


def _rivals(cib: Cib) -> Iterator[Finding]:
    for name, agent in sorted(find_other_ip_agents(cib.status).items()):
        text = f"{name} is a {agent}: it moves an address behind the arbiter's back"
        yield failure("Other agents", text, f"pcs resource delete {name}, once ours is tried")
