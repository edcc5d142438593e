"""What this node knows, as metrics. Pure functions of one `NodeState` and of how its calls went.

What is unknown has no line: no alert may fire, or stay calm, by a value that nobody measured. The
text is valid in Prometheus's text format, which node_exporter reads, and in OpenMetrics. The two
name counters differently, so there are gauges only.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Optional

from eip_contract.report import MAX_NODES, PACEMAKER_STATES, RESOURCE_STATES, ResourceState

from eip_agent.calls.outcome import CallStatus
from eip_agent.conclude import view
from eip_agent.conclude.verdicts import REGISTRATION_GRACE_SECONDS
from eip_agent.remember.sight import NEVER, NodeState
from eip_agent.report import contents

PREFIX = "eip_agent_"
METRICS = {
    "info": "Always 1. The labels say which instance this is, and the agent's version.",
    "start_time_seconds": "When the agent started, in seconds since 1970.",
    "last_export_timestamp_seconds": "When these metrics were written, in seconds since 1970.",
    "clock_ahead_seconds": "How far this machine's clock is ahead of AWS's, to about a second.",
    "call_success": "Whether the last call succeeded.",
    "last_success_timestamp_seconds": "When a call succeeded last, in seconds since 1970.",
    "registered": "Whether the control plane knows this instance. If not, it ignores its reports.",
    "pacemaker_state": "This node's state in Pacemaker: 1 for the state that it is in.",
    "quorate": "Whether this node's side of the cluster has quorum.",
    "peer_reachable": "Whether Pacemaker and Corosync reach the peer. Absent if it left cleanly.",
    "node_healthy": "Whether Pacemaker's node health lets resources run here.",
    "resource_state": "The resource's state on this node: 1 for the state that it is in.",
    "resource_could_run": "Whether Pacemaker could run the resource here.",
    "failover_possible": "Whether Pacemaker would start it elsewhere if the active node failed.",
    "address_held": "Whether this is the active node, by the control plane's record.",
    "address_associated": "Whether the address is on this instance, by the metadata service.",
    "address_term": "The term of the last grant. It rises each time the address moves.",
    "address_pending": "Whether the resource runs or starts here and waits for its address.",
}
"""Every metric, without the prefix, and what it says. docs/metrics.md has the same table."""

OLD_SECONDS = 60.0
"""When the state cannot be read, what was read last counts for so long."""

_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})

Sample = tuple[str, Mapping[str, str], Optional[float]]
"""A metric without its prefix, its labels, and its value; None for what is unknown."""


def exposition(common: Mapping[str, str], samples: Iterable[Sample]) -> str:
    """The text that is scraped; each line has the `common` labels as well."""
    lines: dict[str, list[str]] = {name: [] for name in METRICS}
    for name, labels, value in samples:
        if value is not None:
            both = {**common, **labels}.items()
            pairs = ",".join(f'{key}="{text.translate(_ESCAPES)}"' for key, text in both)
            lines[name].append(f"{PREFIX}{name}{{{pairs}}} {round(value)}\n")
    families = (
        f"# HELP {PREFIX}{name} {METRICS[name]}\n# TYPE {PREFIX}{name} gauge\n{''.join(found)}"
        for name, found in lines.items()
        if found
    )
    return "".join(families) + "# EOF\n"


def of_calls(calls: Mapping[str, CallStatus], now: float, epoch: float) -> Iterator[Sample]:
    """How each kind of call does; `now` is monotonic, `epoch` the same moment since 1970."""
    for name, outcome in calls.items():
        at, labels = outcome.succeeded_at, {"call": name}
        if outcome.error or at > NEVER:
            yield "call_success", labels, not outcome.error
        if at > NEVER:
            yield "last_success_timestamp_seconds", labels, epoch - (now - at)


def of_cluster(snapshot: NodeState) -> Iterator[Sample]:
    """What Pacemaker and Corosync say of this node and its peers."""
    yield from _states("pacemaker_state", {}, snapshot.pacemaker.state, PACEMAKER_STATES)
    if snapshot.pacemaker.state not in view.SETTLED_STATES:
        return
    lost = view.find_lost_peers(snapshot)
    yield "quorate", {}, snapshot.pacemaker.quorate
    yield (
        "node_healthy",
        {},
        None if snapshot.cluster_error else not contents.list_health_failures(snapshot),
    )
    for peer in sorted(lost.union(snapshot.pacemaker.members) - {snapshot.node_name})[:MAX_NODES]:
        yield "peer_reachable", {"peer": peer}, peer not in lost


def of_resources(snapshot: NodeState, resources: Iterable[str]) -> Iterator[Sample]:
    """What runs here, what could, and whose each address is."""
    states = {name: view.get_resource_state(snapshot, name) for name in resources}
    awaiting = contents.list_pending_claims(snapshot, states)
    for name, state in states.items():
        labels = {"resource": name}
        yield from _states("resource_state", labels, state, RESOURCE_STATES)
        yield "address_pending", labels, None if state == "unknown" else name in awaiting
        chance = contents.with_placement(snapshot, name, ResourceState(state, 0))
        yield "resource_could_run", labels, chance.could_run
        to = chance.next_node
        yield "failover_possible", labels, None if to is None else bool(to)
        yield from _of_address(snapshot, name)


def of_record(snapshot: NodeState) -> Iterator[Sample]:
    """Whether the control plane has this instance; not at once, as it may just have started."""
    if _is_current(snapshot):
        since = snapshot.now if snapshot.unregistered_since is None else snapshot.unregistered_since
        yield "registered", {}, snapshot.now - since < REGISTRATION_GRACE_SECONDS


def _of_address(snapshot: NodeState, resource: str) -> Iterator[Sample]:
    address = snapshot.address(resource)
    if address is None:
        return
    labels = {"resource": resource, "address": address.ip}
    if _is_current(snapshot):
        yield "address_held", labels, address.holder == snapshot.instance_id
        yield "address_term", {"resource": resource}, address.term
    if snapshot.public_ips is not None and address.metadata_ip:
        yield "address_associated", labels, address.ip in snapshot.public_ips


def _is_current(snapshot: NodeState) -> bool:
    """Whether the last reading of the state still tells how things are."""
    return snapshot.status_at > NEVER and (
        not snapshot.status_error or snapshot.now - snapshot.status_at < OLD_SECONDS
    )


def _states(
    metric: str, labels: Mapping[str, str], state: str, all_states: Iterable[str]
) -> Iterator[Sample]:
    for each in all_states:
        if "unknown" not in (state, each):
            yield metric, {**labels, "state": each}, each == state
