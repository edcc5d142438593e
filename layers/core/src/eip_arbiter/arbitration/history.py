"""What is said of a step: the fields of its log line, where an address is, its line of history."""

from __future__ import annotations

import json
from dataclasses import replace

from eip_arbiter.decision.models import (
    NO_FACTS,
    Address,
    ClusterState,
    HistoryEntry,
    HistoryFacts,
    Phase,
)
from eip_arbiter.ports import DEADLINE_TOO_NEAR

_IN_WORDS = {DEADLINE_TOO_NEAR: "the function had no time left"}
"""For codes that are not EC2's."""
ALL_RESOURCES = "*"
"""The resource of a line of history that is about the whole cluster; no resource has this name."""


def build_log_fields(
    state: ClusterState, address: Address, rule: str | None = None, details: str | None = None
) -> dict[str, str | int | None]:
    """Return the fields of a log line about an address. The logger omits those that are None.

    Args:
        state: The cluster that the address belongs to.
        address: The address as the logged step leaves it.
        rule: The ID of the rule that made the decision.
        details: The rule's explanation, for display only.
    """
    holder = state.nodes.get(address.holder or "")
    return {
        "cluster": state.cluster_id,
        "resource": address.resource,
        "address": address.ip,
        "active_node": holder.name if holder else None,
        "active_instance": address.holder,
        "term": address.term,
        "phase": address.phase.value,
        "rule": rule,
        "details": details,
    }


def describe_address(address: Address) -> str:
    """The address as sentences name it."""
    return f"{address.ip} ({address.resource})"


def describe_placement(snapshot: ClusterState, address: Address) -> str:
    """Where an address is, for a sentence."""
    if address.holder is None:
        return f"{describe_address(address)} is on no node"
    name = snapshot.nodes[address.holder].name
    state = "is being moved to" if address.phase is Phase.MOVING else "is on"
    return f"{describe_address(address)} {state} {name}"


def build_entry(
    snapshot: ClusterState,
    address: Address | None,
    at_ms: int,
    rule: str,
    text: str,
    *,
    facts: HistoryFacts = NO_FACTS,
    kind: str = "update",
) -> HistoryEntry:
    """The line of a step that is about to be committed on this snapshot.

    Args:
        snapshot: what the step rests on; its reports are the line's evidence.
        address: as the step leaves it, None where the step is about the whole cluster.
        at_ms: when, by the arbiter's clock.
        rule: the rule ID or the operator's action.
        text: what was done and why, for display.
        facts: the same as fields, for programs.
        kind: grant or note.
    """
    return HistoryEntry(
        cluster_id=snapshot.cluster_id,
        version=snapshot.version + 1,
        resource=address.resource if address else ALL_RESOURCES,
        term=address.term if address else 0,
        at_ms=at_ms,
        kind=kind,
        message=text,
        evidence=build_evidence(snapshot),
        rule=rule,
        facts=facts,
    )


def build_standalone_entry(
    snapshot: ClusterState, at_ms: int, rule: str, text: str, facts: HistoryFacts = NO_FACTS
) -> HistoryEntry:
    """A line about the whole cluster that tells of no change of its state."""
    return replace(
        build_entry(snapshot, None, at_ms, rule, text, facts=facts), version=snapshot.version
    )


def mark_delayed(entry: HistoryEntry, address: Address, code: str) -> HistoryEntry:
    """The line of the grant in force says that EC2 did not do it; others stay."""
    its_own = entry.kind != "update" and (entry.resource, entry.term, entry.at_ms) == (
        address.resource,
        address.term,
        address.changed_at_ms,
    )
    if not its_own:
        return entry
    suffix = f" (not done at once: {_IN_WORDS.get(code, code)})"
    facts = replace(entry.facts, reason=entry.facts.reason + suffix)
    return replace(entry, message=entry.message + suffix, facts=facts)


def build_evidence(snapshot: ClusterState) -> str:
    """The reports that were known, by instance id, as JSON for people and machines."""
    return json.dumps(
        {
            node.instance_id: {
                "node": node.name,
                "report": f"{node.report.incarnation}.{node.report.seq}",
                "received_at_ms": node.report.received_at_ms,
                "late_ms": node.report.delay_ms,
                "pacemaker": node.report.pacemaker_state,
                "healthy": not node.report.failing,
                "members": node.report.members,
                "suspects": sorted(node.report.suspects),
                "resources": {r: s.state for r, s in node.report.resources.items()},
                "ec2": node.ec2_event.state if node.ec2_event else None,
            }
            for node in snapshot.nodes.values()
            if node.report
        },
        separators=(",", ":"),
    )
