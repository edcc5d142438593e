"""The state item's shape: snapshot to item and back. Only the DynamoDB store imports this.

Keys that nodes read are the contract's; the others are named here. They are short because a
two-node item has to stay below 1 KB, one write unit; what is empty is left out.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract import state_item as key
from eip_contract.report import OrderProgress, ResourceState

from eip_arbiter.aws.address_item import from_address, to_address
from eip_arbiter.decision.snapshot import (
    Ec2Evidence,
    FormerReport,
    HistoryEntry,
    LastReport,
    Node,
    Snapshot,
)

ALARMS, EVIDENCE = "al", "e"
PAUSED_BY, PAUSE_REPLACED = "pb", "pr"
CHANCES = "c"
"""In a report's record, beside `k`: a version that does not know it reads the rest all the same."""

WAITING = "x"
"""Lines by their version, as text; not there before the first one."""


def to_snapshot(cluster_id: str, item: Mapping[str, Any]) -> Snapshot:
    """The snapshot of a plain item."""
    reports, alarms, evidence = item[key.REPORTS], item[ALARMS], item[EVIDENCE]
    nodes = {
        instance: Node(
            instance_id=instance,
            interface_id=raw[key.INTERFACE],
            private_ips=tuple(raw[key.PRIVATE_IPS]),
            priority=raw.get("p", 0),
            nofailover=raw.get(key.NOFAILOVER, False),
            own_elastic_ips=raw.get(key.OWN_ELASTIC_IPS, {}),
            wrong_tags=raw.get(key.WRONG_TAGS, ""),
            takes_any=raw.get(key.TAKES_ANY, False),
            registered_for=raw.get("ri", 0),
            report=_to_report(reports[instance]) if instance in reports else None,
            alarm_since_ms=alarms.get(instance),
            ec2=_to_evidence(evidence.get(instance)),
        )
        for instance, raw in item[key.MEMBERS].items()
    }
    addresses = {name: to_address(name, raw) for name, raw in item[key.ADDRESSES].items()}
    return Snapshot(
        cluster_id,
        item[key.VERSION],
        nodes,
        addresses,
        item.get(key.PAUSED_UNTIL, 0),
        item.get(key.TABLE_ID, ""),
        tuple(
            _to_line(cluster_id, int(version), raw)
            for version, raw in sorted(
                item.get(WAITING, {}).items(), key=lambda entry: int(entry[0])
            )
        ),
        _to_former(item.get(key.FORMER, {})),
        item.get(PAUSED_BY, ""),
        item.get(PAUSE_REPLACED, ""),
    )


def from_snapshot(snapshot: Snapshot) -> dict[str, Any]:
    """What nodes read of the item, as the table has it after this snapshot."""
    nodes = snapshot.nodes.values()
    return {
        key.VERSION: snapshot.version,
        key.TABLE_ID: snapshot.table_id,
        key.PAUSED_UNTIL: snapshot.paused_until_ms,
        key.MEMBERS: {node.instance_id: from_node(node) for node in nodes},
        key.REPORTS: {n.instance_id: from_report(n.report) for n in nodes if n.report},
        key.ADDRESSES: {name: from_address(a) for name, a in snapshot.addresses.items()},
        key.FORMER: from_former(snapshot.former),
    }


def from_former(former: Mapping[str, FormerReport]) -> dict[str, Any]:
    """What forgotten nodes had said last."""
    return {
        instance: {key.INCARNATION: f.incarnation, key.SEQ: f.seq, "t": f.received_at_ms}
        for instance, f in former.items()
    }


def _to_former(raw: Mapping[str, Any]) -> dict[str, FormerReport]:
    former = [(i, FormerReport(r[key.INCARNATION], r[key.SEQ], r["t"])) for i, r in raw.items()]
    return dict(sorted(former, key=lambda entry: (entry[1].received_at_ms, entry[0])))


def from_node(node: Node) -> dict[str, Any]:
    """The registered facts of a node."""
    raw: dict[str, Any] = {
        key.INTERFACE: node.interface_id,
        key.PRIVATE_IPS: list(node.private_ips),
    }
    if node.registered_for:
        raw["ri"] = node.registered_for
    if node.priority:
        raw["p"] = node.priority
    if node.nofailover:
        raw[key.NOFAILOVER] = True
    if node.wrong_tags:
        raw[key.WRONG_TAGS] = node.wrong_tags
    if node.takes_any:
        raw[key.TAKES_ANY] = True
    if node.own_elastic_ips:
        raw[key.OWN_ELASTIC_IPS] = dict(node.own_elastic_ips)
    return raw


def from_report(report: LastReport) -> dict[str, Any]:
    """A report's record."""
    raw: dict[str, Any] = {
        key.INCARNATION: report.incarnation,
        key.SEQ: report.seq,
        key.NODE_NAME: report.node_name,
        "t": report.received_at_ms,
        "w": report.next_report_within_ms,
        "p": report.pacemaker_state,
        "q": report.quorate,
        "qm": report.quorum_mode,
        "m": list(report.members),
        "k": {name: [r.state, r.for_ms] for name, r in report.resources.items()},
    }
    chances = {name: _from_chance(r) for name, r in report.resources.items()}
    optional: dict[str, Any] = {
        CHANCES: {name: said for name, said in chances.items() if said},
        "u": dict(report.suspects),
        "a": list(report.awaiting),
        "f": list(report.failing),
    }
    raw.update({name: value for name, value in optional.items() if value})
    if report.public_ips is not None:
        raw["ips"] = list(report.public_ips)
    if report.order is not None:
        # Only of a failure does anybody ask why; the item has to stay small.
        detail = [report.order.detail] if report.order.state == "failed" else []
        raw["o"] = [report.order.id, report.order.state, *detail]
    if report.late_ms:
        raw[key.LATE] = report.late_ms
    return raw


def _from_chance(resource: ResourceState) -> list[Any]:
    """The optional fields, without what is not said at the end."""
    said = [
        resource.could_run,
        resource.next_node,
        resource.why_not,
        resource.claim,
        resource.group,
    ]
    while said and said[-1] in (None, ""):
        said.pop()
    return said


def _to_report(raw: Mapping[str, Any]) -> LastReport:
    return LastReport(
        received_at_ms=raw["t"],
        incarnation=raw[key.INCARNATION],
        seq=raw[key.SEQ],
        next_report_within_ms=raw["w"],
        node_name=raw[key.NODE_NAME],
        pacemaker_state=raw["p"],
        quorate=raw["q"],
        quorum_mode=raw["qm"],
        members=tuple(raw["m"]),
        suspects=raw.get("u", {}),
        resources={
            name: ResourceState(*pair, *raw.get(CHANCES, {}).get(name, ()))
            for name, pair in raw["k"].items()
        },
        awaiting=tuple(raw.get("a", ())),
        failing=tuple(raw.get("f", ())),
        public_ips=tuple(raw["ips"]) if "ips" in raw else None,
        order=OrderProgress(*raw["o"]) if "o" in raw else None,
        late_ms=raw.get(key.LATE, 0),
    )


def from_line(line: HistoryEntry) -> dict[str, Any]:
    """A line of history that waits; its version is its key."""
    return {
        "at": line.at_ms,
        "r": line.resource,
        "t": line.term,
        "k": line.kind,
        "s": line.sentence,
        "e": line.evidence,
    }


def _to_line(cluster_id: str, version: int, raw: Mapping[str, Any]) -> HistoryEntry:
    return HistoryEntry(
        cluster_id=cluster_id,
        version=version,
        resource=raw["r"],
        term=raw["t"],
        at_ms=raw["at"],
        kind=raw["k"],
        sentence=raw["s"],
        evidence=raw["e"],
    )


def from_evidence(evidence: Ec2Evidence) -> dict[str, Any]:
    """EC2's word about an instance."""
    return {"s": evidence.state, "t": evidence.at_ms, "i": evidence.incarnation}


def _to_evidence(raw: Mapping[str, Any] | None) -> Ec2Evidence | None:
    return None if raw is None else Ec2Evidence(raw["s"], raw["t"], raw["i"])
