"""A cluster past a limit is never ok, has no false split-brain, and still fails over.

The reports of n1 come from the real agent.
"""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.daemon.status_writer import write_status
from eip_agent.ipc.status_reader import read_status
from eip_contract.address import ElasticIp
from eip_contract.report import MAX_NODES, ResourceReport, ResourceState
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.state import LastReport, Node

from tests.support import builders
from tests.support.builders import N1, N2, NOW
from tests.support.health.problems import assess, list_kinds, n1, n2
from tests.unit.agent import harness

LIMIT = "Pacemaker has 17 nodes, but the limit is 16"
OTHERS = [f"a{number:02}" for number in range(MAX_NODES)]
"""Names that sort before those of the standby node n1 and the active node n2."""
ON_N2 = {"holder": N2, "location": builders.node(2, None).location}


def start_agent(others: list[str], **settings: Any) -> harness.Node:
    agent = harness.Node(**settings)
    agent.set_cluster(members=dict.fromkeys([*others, "n1", "n2"], 1), exceeded_limits=(LIMIT,))
    return agent.run(10)


def store(agent: harness.Node, **changes: Any) -> Node:
    return builders.node(1, LastReport.from_report(agent.report, NOW - 100), **changes)


def test_cluster_with_17_nodes_is_at_risk_and_has_no_split_brain() -> None:
    holder = n2(state="started", public_ips=(builders.PUBLIC_IP,))
    cluster = assess(store(start_agent(OTHERS[1:])), holder, at=ON_N2)
    assert list_kinds(cluster) == ["configuration"]
    assert LIMIT in cluster.message
    assert cluster.problems[0].command == "eip-agent doctor"


def test_status_of_the_agent_names_the_limit(tmp_path: Any) -> None:
    agent = start_agent(OTHERS[1:], run_dir=str(tmp_path))
    write_status(agent.snapshot)
    assert read_status(agent.settings).problems == (LIMIT,)


@pytest.mark.slow
@pytest.mark.parametrize(("fencing", "is_granted"), [("clean", True), ("pending", False)])
def test_cluster_past_the_limit_fails_over_only_after_the_holder_is_fenced(
    fencing: str, is_granted: bool
) -> None:
    """Each list of nodes is too long, and the holder's name sorts last."""
    agent, lost = start_agent(OTHERS), [f"b{number:02}" for number in range(MAX_NODES)]
    agent.set_cluster(
        members=dict.fromkeys([*OTHERS, "n1"], 1),
        lost=frozenset({*lost, "n2"}),
        fencing={**dict.fromkeys(lost, "clean"), "n2": fencing},
    )
    agent.place(n1="started", **dict.fromkeys(OTHERS, "started"))
    claimant = store(agent.run(20), challenge_since_ms=NOW - 20_000)
    state = builders.snapshot(
        claimant, builders.silent_node(2, silent_ms=21_000), at=builders.address(**ON_N2)
    )
    step = builders.get_decision(state)
    assert step.address.decision.holder == (N1 if is_granted else N2), step
    assert agent.resource.service
    assert ("n2" in agent.report.suspects, "n1" in agent.resource.service.active_on) == (True, True)


def test_limit_in_an_old_report_is_ignored() -> None:
    assert LIMIT not in str(assess(n1(), n2(ago_ms=90_000, exceeded_limit=LIMIT)).problems)


@pytest.mark.parametrize("count", [16, 17])
def test_arbiter_counts_the_nodes_itself_but_not_a_terminated_one(count: int) -> None:
    nodes = [n1(), *map(n2, range(2, count + 1)), builders.with_ec2_state("terminated", n2(99))]
    assert ("17 nodes, but the limit is 16" in str(assess(*nodes).problems)) == (count == 17)


@pytest.mark.parametrize("index", [63, 64])
def test_status_names_the_limit_of_the_private_ip_index(index: int) -> None:
    cluster = assess(at={"floating_ip": ElasticIp(builders.ALLOCATION_ID, index)})
    assert ("but the limit is 63" in str(cluster.problems)) == (index == 64)


@pytest.mark.parametrize(("name_length", "is_too_large"), [(20, False), (64, True)])
def test_status_names_the_limit_of_the_stored_reports(name_length: int, is_too_large: bool) -> None:
    """Eight clones run on 16 nodes."""
    names = tuple(f"{number:n>{name_length}}" for number in range(MAX_NODES))
    service = ServiceReport(tuple(ServiceInstance(n, ServiceState.RUNNING) for n in names), names)
    entry = ResourceReport(ResourceState.STARTED, 0, service=service)
    resources = {f"clone{number}": entry for number in range(8)}
    cluster = assess(*(n2(number, resources=resources) for number in range(1, 17)))
    assert ("KB of reports, but the limit is 300" in str(cluster.problems)) == is_too_large


@pytest.mark.parametrize(
    ("others", "is_complete"), [(OTHERS[1:], True), (OTHERS, False), (["größe"], False)]
)
def test_status_notes_the_resources_that_a_report_cannot_list(
    others: list[str], is_complete: bool
) -> None:
    agent = harness.Node("n1")
    agent.set_service(parts=("eip", *others))
    cluster = assess(n1(service=agent.run(1).resource.service), n2())
    assert list_kinds(cluster) == []
    assert ("and unlisted resources run on n1" in cluster.message) != is_complete


def test_problem_counts_the_facts_that_it_omits() -> None:
    cluster = assess(tags=tuple(f"error {number}" for number in range(11)))
    assert cluster.problems[0].details.endswith("error 7. Further findings: 3.")


def test_many_public_ips_are_unknown_until_the_agent_knows_the_floating_ip() -> None:
    agent = harness.Node("n1")
    agent.ips = (*(f"10.0.0.{number}" for number in range(16)), harness.IP)
    addresses = agent.arbiter_state.addresses
    agent.set_arbiter_state(addresses={})
    assert agent.run(1).report.public_ips is None
    agent.set_arbiter_state(addresses=addresses)
    assert harness.IP in (agent.run(10).report.public_ips or ())
