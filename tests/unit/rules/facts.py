"""Converts the sections of a scenario into the parts of a cluster state.

Omitted values default to those of a healthy node or a settled address.
"""

from __future__ import annotations

from dataclasses import fields, replace

from eip_arbiter.decision.models import (
    Address,
    FailoverRequest,
    InstanceStateEvent,
    LastReport,
    Node,
    Phase,
    Policy,
)
from eip_contract.reply import Reply
from eip_contract.report import PACEMAKER_STATES, QUORUM_MODES, RESOURCE_STATES, ResourceState

from tests.support.builders import NOW, POLICY, instance_id, refused
from tests.unit.rules.fields import CorpusError, Section, duration_ms

INSTANCE_STATES = ("pending", "running", "stopping", "stopped", "shutting-down", "terminated")


def node_from(section: Section, number: int, name: str, names: tuple[str, ...]) -> Node:
    """Build a node. `names` lists all nodes, which can reach each other by default."""
    instance = instance_id(section.whole("instance", number))
    node = Node(
        instance_id=instance,
        interface_id=instance.replace("i-", "eni-"),
        private_ips=(f"10.0.{number - 1}.10", f"10.0.{number - 1}.11"),
        priority=section.whole("priority", 0),
        nofailover=section.flag("nofailover", default=False),
    )
    if not section.flag("reported", default=True):
        section.end()
        return node
    challenge_duration = section.take("challenging_for")
    incarnation = section.whole("incarnation", 1)
    ec2_event = _ec2_event(section, incarnation)
    node = replace(
        node,
        report=_report(section, number, name, names, incarnation),
        challenge_since_ms=challenge_duration
        and NOW - duration_ms(f"{section.where}.challenging_for", challenge_duration),
        ec2_event=ec2_event,
    )
    section.end()
    return node


def _report(
    section: Section, number: int, name: str, names: tuple[str, ...], incarnation: int
) -> LastReport:
    lost = {
        peer: duration_ms(f"{section.where}.lost.{peer}", text)
        for peer, text in section.section("lost").rest().items()
    }
    members = tuple(dict.fromkeys(n for n in names if n not in lost))
    ips = section.take("public_ips", "unknown")
    resources = section.section("resources").rest() or {"eip": "stopped for 60 s"}
    return LastReport(
        received_at_ms=NOW - section.ago_ms("received", "0 s ago"),
        incarnation=incarnation,
        seq=100 + number,
        next_report_within_ms=section.duration_ms("next_within", "10 s"),
        node_name=name,
        pacemaker_state=choice(section, "pacemaker", "online", PACEMAKER_STATES),
        quorate=section.flag("quorate", default=True),
        quorum_mode=choice(
            section, "quorum", "two_node" if len(set(names)) == 2 else "majority", QUORUM_MODES
        ),
        members=section.texts("members", members),
        suspects=lost,
        resources={r: _state(f"{section.where}.resources.{r}", t) for r, t in resources.items()},
        awaiting=section.texts("awaiting"),
        failing=section.texts("failing"),
        public_ips=None if ips == "unknown" else tuple(ips),
        delay_ms=section.duration_ms("late", "0 s"),
    )


def _state(where: str, text: str) -> ResourceState:
    text, _, group = text.partition(" in ")
    state, _, lasting = text.partition(" for ")
    if state not in RESOURCE_STATES:
        raise CorpusError(f"{where}: {state!r} is not one of {', '.join(RESOURCE_STATES)}")
    return ResourceState(state, duration_ms(where, lasting), group=group)


def choice(section: Section, key: str, default: str, allowed: tuple[str, ...]) -> str:
    """Take a string that must be one of `allowed`."""
    value = section.text(key, default)
    if value not in allowed:
        raise CorpusError(f"{section.where}.{key}: {value!r} is not one of {', '.join(allowed)}")
    return value


def _ec2_event(section: Section, incarnation: int) -> InstanceStateEvent | None:
    if not section.has("ec2"):
        return None
    ec2_section = section.section("ec2")
    event = InstanceStateEvent(
        state=choice(ec2_section, "state", "", INSTANCE_STATES),
        at_ms=NOW - ec2_section.ago_ms("received", "50 ms ago"),
        incarnation=ec2_section.whole("incarnation", incarnation),
    )
    ec2_section.end()
    return event


def address_from(
    section: Section, resource: str, number: int, instances: dict[str, str]
) -> Address:
    """Build the cluster's `number`th address. `instances` maps node keys to instance IDs."""
    holder = section.text("holder")
    request = section.section("request") if section.has("request") else None
    refusal = section.section("refused") if section.has("refused") else None
    instance = None if holder == "none" else instances.get(holder, holder)
    found_on = instances.get(section.text("found_on", holder), instance)
    address = Address(
        resource=resource,
        allocation_id=f"eipalloc-{number:017x}",
        ip=f"203.0.113.{9 + number}",
        private_ip_index=section.whole("private_ip_index", number - 1),
        holder=instance,
        term=section.whole("term", 7),
        phase=Phase(section.text("phase", "settled")),
        association_id=f"eipassoc-{number:017x}" if instance else None,
        interface_id=found_on.replace("i-", "eni-") if found_on else None,
        deadline_ms=NOW - section.ago_ms("deadline", "50 s ago"),
        changed_at_ms=NOW - section.ago_ms("granted", "60 s ago"),
        rule="R050",
        request=_failover_request(request, instances) if request else None,
        replies=_refusal(refusal, instances) if refusal else {},
    )
    for part in (section, request, refusal):
        if part:
            part.end()
    return address


def _failover_request(section: Section, instances: dict[str, str]) -> FailoverRequest:
    target = section.text("target")
    return FailoverRequest(
        id=section.text("id", "ops-1"),
        target=instances.get(target, target),
        force=section.flag("force", default=False),
        issued_at_ms=NOW - section.ago_ms("issued", "1 s ago"),
        until_ms=NOW - section.ago_ms("until", "in 60 s"),
    )


def _refusal(section: Section, instances: dict[str, str]) -> dict[str, Reply]:
    return refused(instances[section.text("claimant")], NOW - section.ago_ms("at", "1 s ago"))


def policy_from(section: Section) -> Policy:
    """Return the default test policy with the scenario's overrides."""
    known = {field.name: field for field in fields(Policy)}
    changes = section.rest()
    unknown = set(changes) - set(known)
    if unknown:
        raise CorpusError(f"{section.where}: unknown: {', '.join(sorted(unknown))}")
    return replace(POLICY, **changes)
