"""Converts the sections of a scenario into the parts of a cluster state.

Omitted values default to those of a healthy node or a settled address.
"""

from __future__ import annotations

from dataclasses import replace

from eip_contract.address import (
    Address,
    Decision,
    Ec2Observation,
    ElasticIp,
    FailoverRequest,
    FailureKind,
    Location,
    Phase,
)
from eip_contract.report import (
    FencingState,
    NodeState,
    QuorumMode,
    RequestProgress,
    RequestState,
    ResourceReport,
    ResourceState,
)
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.state import InstanceStateEvent, LastReport, Node

from tests.support.builders import NOW, instance_id
from tests.unit.reasons.yaml_reader import ScenarioError, Section, parse_duration_ms

INSTANCE_STATES = ("pending", "running", "stopping", "stopped", "shutting-down", "terminated")


def parse_node(section: Section, number: int, name: str, names: tuple[str, ...]) -> Node:
    """Build a node. `names` lists all nodes, which can reach each other by default."""
    instance = instance_id(section.take_int("instance", number))
    node = Node(
        instance_id=instance,
        interface_id=instance.replace("i-", "eni-"),
        private_ips=(f"10.0.{number - 1}.10", f"10.0.{number - 1}.11"),
    )
    challenge_duration = section.take("challenging_for")
    incarnation = section.take_int("incarnation", 1)
    if section.has("agent_started"):
        # An agent's incarnation is its start time in seconds.
        incarnation = (NOW - section.take_age_ms("agent_started")) // 1_000
    if section.take_bool("lacks_private_ip", default=False):
        node = replace(node, missing_private_ips=node.private_ips[:1])
    if section.has("own_elastic_ip"):
        node = replace(
            node, own_elastic_ips={node.private_ips[0]: section.take_str("own_elastic_ip")}
        )
    ec2_event = _parse_ec2_event(section, incarnation)
    node = replace(
        node,
        report=_parse_report(section, number, name, names, incarnation),
        challenge_since_ms=challenge_duration
        and NOW - parse_duration_ms(f"{section.path}.challenging_for", challenge_duration),
        ec2_event=ec2_event,
    )
    section.reject_unknown_keys()
    return node


def _parse_report(
    section: Section, number: int, name: str, names: tuple[str, ...], incarnation: int
) -> LastReport:
    lost = {
        peer: parse_duration_ms(f"{section.path}.lost.{peer}", text)
        for peer, text in section.take_section("lost").take_remaining().items()
    }
    members = tuple(dict.fromkeys(n for n in names if n not in lost))
    ips = section.take("public_ips", "unknown")
    resources = section.take("resources", {"eip": "stopped for 60 s"})
    service = ServiceReport(
        instances=(ServiceInstance(name, ServiceState(section.take_str("service", "stopped"))),),
        active_on=section.take_strings("active_on"),
        interrupted_for_ms=section.take_duration_ms("service_down_for", "0 s"),
    )
    moved_at_ms = NOW - section.take_age_ms("used_fallback") if section.has("used_fallback") else 0
    default_mode = "two_node" if len(set(names)) == 2 else "majority"
    fencing = section.take_section("fencing").take_remaining()
    return LastReport(
        received_at_ms=NOW - section.take_age_ms("received", "0 s ago"),
        incarnation=incarnation,
        seq=100 + number,
        next_report_within_ms=section.take_duration_ms("next_within", "10 s"),
        node_name=name,
        pacemaker_state=NodeState(take_choice(section, "pacemaker", "online", tuple(NodeState))),
        quorate=section.take_bool("quorate", default=True),
        quorum_mode=QuorumMode(take_choice(section, "quorum", default_mode, tuple(QuorumMode))),
        members=section.take_strings("members", members),
        suspects=lost,
        resources={
            r: _parse_state(f"{section.path}.resources.{r}", t, service, moved_at_ms)
            for r, t in resources.items()
        },
        pending_claims=section.take_strings("pending_claims"),
        health_failures=section.take_strings("failing"),
        public_ips=None if ips == "unknown" else tuple(ips),
        delay_ms=section.take_duration_ms("late", "0 s"),
        age_ms=section.take_duration_ms("view_age", "0 s"),
        fencing={node: FencingState(state) for node, state in fencing.items()},
        has_fallback=section.take_bool("has_fallback", default=False),
        externally_managed=section.take_strings("moved_externally"),
        request=_parse_progress(section.take_section("progress"))
        if section.has("progress")
        else None,
    )


def _parse_progress(section: Section) -> RequestProgress:
    progress = RequestProgress(
        section.take_str("id", "ops-1"),
        RequestState(section.take_str("state")),
        section.take_str("detail", ""),
    )
    section.reject_unknown_keys()
    return progress


def _parse_state(path: str, text: str, service: ServiceReport, moved_at_ms: int) -> ResourceReport:
    text, _, failed_resource = text.partition(" after a failure of ")
    text, _, group = text.partition(" in ")
    state, _, duration = text.partition(" for ")
    if state not in tuple(ResourceState):
        raise ScenarioError(f"{path}: {state!r} is not one of {', '.join(ResourceState)}")
    return ResourceReport(
        ResourceState(state),
        parse_duration_ms(path, duration),
        group=group,
        failed_resource=failed_resource,
        service=service,
        fallback_moved_at_ms=moved_at_ms,
    )


def take_choice(section: Section, key: str, default: str, allowed: tuple[str, ...]) -> str:
    """Take a string that must be one of `allowed`."""
    value = section.take_str(key, default)
    if value not in allowed:
        raise ScenarioError(f"{section.path}.{key}: {value!r} is not one of {', '.join(allowed)}")
    return value


def _parse_ec2_event(section: Section, incarnation: int) -> InstanceStateEvent | None:
    if not section.has("ec2"):
        return None
    ec2_section = section.take_section("ec2")
    event = InstanceStateEvent(
        state=take_choice(ec2_section, "state", "", INSTANCE_STATES),
        at_ms=NOW - ec2_section.take_age_ms("received", "50 ms ago"),
        incarnation=ec2_section.take_int("incarnation", incarnation),
    )
    ec2_section.reject_unknown_keys()
    return event


def parse_address(
    section: Section, resource: str, number: int, instances: dict[str, str]
) -> Address:
    """Build the cluster's `number`th address. `instances` maps node keys to instance IDs."""
    holder = section.take_str("holder")
    request = section.take_section("request") if section.has("request") else None
    claimant = section.take_str("claimant", "")
    instance = None if holder == "none" else instances.get(holder, holder)
    found_on = instances.get(section.take_str("found_on", holder), instance)
    index = section.take_int("private_ip_index", number - 1)
    changed_at_ms = NOW - section.take_age_ms("granted", "60 s ago")
    decision = Decision(
        holder=instance,
        term=section.take_int("term", 7),
        phase=Phase(section.take_str("phase", "settled")),
        deadline_ms=NOW - section.take_age_ms("deadline", "50 s ago"),
        changed_at_ms=changed_at_ms,
        rule="no-active-node",
        request=_parse_failover_request(request, instances) if request else None,
        split_brain_claimant=instances[claimant] if claimant else None,
    )
    observed = Ec2Observation(
        location=Location(found_on.replace("i-", "eni-")) if found_on else None,
        association_id=f"eipassoc-{number:017x}" if instance else None,
        checked_at_ms=changed_at_ms,
    )
    elastic_ip = ElasticIp(f"eipalloc-{number:017x}", index)
    address = Address(resource, elastic_ip, f"203.0.113.{9 + number}", decision, observed)
    if section.has("failure"):
        address = address.with_decision(failure=FailureKind(section.take_str("failure")))
    if section.has("looked_up"):
        checked_at_ms = NOW - section.take_age_ms("looked_up")
        address = address.with_observed(checked_at_ms=checked_at_ms, is_verified=True)
    if section.has("found"):
        address = address.with_observed(found_at_ms=NOW - section.take_age_ms("found"))
    for part in (section, request):
        if part:
            part.reject_unknown_keys()
    return address


def _parse_failover_request(section: Section, instances: dict[str, str]) -> FailoverRequest:
    target = section.take_str("target")
    return FailoverRequest(
        id=section.take_str("id", "ops-1"),
        target=instances.get(target, target),
        force=section.take_bool("force", default=False),
        issued_at_ms=NOW - section.take_age_ms("issued", "1 s ago"),
        until_ms=NOW - section.take_age_ms("until", "in 60 s"),
        is_failback=section.take_bool("failback", default=False),
    )
