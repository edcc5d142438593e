"""Find the limits that a cluster exceeds. docs/requirements.md lists them.

`join` and `setup` refuse such a cluster, but tags and Pacemaker can change without them. The
arbiter then keeps moving the floating IPs as well as it can, and only the status changes.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator

from eip_contract.address import ElasticIp
from eip_contract.envelope import MAX_BODY_LENGTH
from eip_contract.records import to_map
from eip_contract.report import MAX_NODES, MAX_RESOURCES, MAX_STORED_REPORTS_KB
from eip_contract.state import ClusterState, LastReport
from eip_contract.tags import MAX_PRIVATE_IP_INDEX

from eip_arbiter.decision import liveness
from eip_arbiter.facts import Cause, Fact
from eip_arbiter.health.readiness import keep_confirmed_members
from eip_arbiter.text import quote_untrusted

_KB = 1024


def describe_exceeded_limits(state: ClusterState, now_ms: int) -> Iterator[Fact]:
    """Yield a fact for each limit that the stored state or a member's current report exceeds."""
    members = [
        node
        for _, node in sorted(keep_confirmed_members(state).verified_nodes.items())
        if liveness.shutdown_state(node) != "terminated"
    ]
    for node in members:
        if (
            node.report
            and (limit := node.report.exceeded_limit)
            and liveness.is_fresh(node, now_ms)
        ):
            text = f"The cluster exceeds a limit: an agent reports {quote_untrusted(limit)}"
            yield Fact(Cause.PACEMAKER_LIMIT_EXCEEDED, text, (limit,), node.name)
    reports = [node.report for node in state.nodes.values() if node.report]
    for unit, count, most in (
        ("nodes", len(members), MAX_NODES),
        ("floating IPs", len(state.addresses), MAX_RESOURCES),
        ("KB of reports", _measure_large_reports_kb(reports), MAX_STORED_REPORTS_KB),
    ):
        if count > most:
            text = f"The cluster exceeds a limit: it has {count} {unit}, but the limit is {most}"
            yield Fact(Cause.LIMIT_EXCEEDED, text, (unit,))
    for _, address in sorted(state.addresses.items()):
        ip = address.floating_ip
        if isinstance(ip, ElasticIp) and ip.private_ip_index > MAX_PRIVATE_IP_INDEX:
            text = (
                f"The cluster exceeds a limit: {address.ip} has the private IP index "
                f"{ip.private_ip_index}, but the limit is {MAX_PRIVATE_IP_INDEX}"
            )
            yield Fact(Cause.LIMIT_EXCEEDED, text, (address.ip,))


def _measure_large_reports_kb(reports: Collection[LastReport]) -> int:
    """Return the size of the reports as JSON, or 0 if they are too few to reach the limit.

    A check of the whole fleet has no time to encode the reports of every small cluster.
    """
    if len(reports) * MAX_BODY_LENGTH <= MAX_STORED_REPORTS_KB * _KB:
        return 0
    return len(json.dumps(list(map(to_map, reports)), separators=(",", ":"))) // _KB
