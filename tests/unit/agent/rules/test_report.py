"""Tests the contents of reports. The harness checks each report against the parser and schema."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.cluster import Failure, Service
from eip_agent.rules.snapshot import Task
from eip_contract.service import ServiceInstance, ServiceState
from eip_contract.state import Tombstone

from tests.unit.agent.harness import IP, N1, N2, N3, Node


def test_standby_node_reports_where_the_service_runs_and_that_it_could_take_over() -> None:
    node = Node().run(5)
    assert (node.resource.state, node.resource.could_run) == ("stopped", True)
    assert node.resource.service
    assert (node.resource.service.active_on, node.resource.service.resources) == (("n2",), ())
    assert (node.report.peers, node.report.opens_challenge) == ((N2, N3), False)


def test_missing_setup_is_reported_and_adds_no_key_once_setup_is_complete() -> None:
    node = Node()
    node.set_cluster(needs_setup=True)
    assert node.run(1).report.needs_setup
    node.set_cluster(needs_setup=False)
    assert "needs_setup" not in node.run(1).report.to_detail()


@pytest.mark.parametrize("state", ["starting", "started"])
def test_claim_is_pending_until_this_node_is_the_holder(state: str) -> None:
    node = Node().run(1)
    node.place(n1=state)
    assert node.run(0).report.pending_claims == ("eip",)
    node.decide(holder=N1)
    assert node.run(0.25).report.pending_claims == ()


def test_resource_that_also_runs_on_the_holder_is_claimed_when_the_holder_is_unreachable() -> None:
    node = Node().run(1)
    node.place(n1="started", n2="started")
    assert node.run(1).report.pending_claims == ()
    node.unreachable = frozenset({"n2"})
    assert node.run(0).report.pending_claims == ("eip",)


def test_claim_of_a_clone_is_only_as_old_as_the_absence_of_the_holder() -> None:
    node = Node()
    node.place(n1="started", n2="started")
    node.run(60).place(n1="started")
    assert node.run(0).run(2).resource.for_ms == 2_000


@pytest.mark.parametrize(("stops_without_quorum", "claims"), [(True, ()), (False, ("eip",))])
def test_node_without_quorum_claims_the_ip_only_if_it_may_keep_the_resource(
    stops_without_quorum: bool, claims: tuple[str, ...]
) -> None:
    node = Node().run(1)
    node.lose()
    node.place(n1="started")
    node.set_cluster(quorate=False, stops_without_quorum=stops_without_quorum)
    assert node.run(1).report.pending_claims == claims


def test_replacement_instance_claims_the_ip_from_its_namesake() -> None:
    node = Node()
    node.set_report(N2, node_name="n1")
    node.place(n1="started")
    assert node.run(1).report.pending_claims == ("eip",)


def test_peer_is_suspected_without_a_gap_from_the_loss_of_its_link() -> None:
    node = Node().run(1)
    node.unreachable = frozenset({"n2"})
    node.run(3).lose()
    node.run(0).run(2)
    assert node.report.suspects == {"n2": 5000}
    assert (node.report.peers, node.report.absent_peers) == ((N3, N2), (N2,))


def test_fencing_states_are_reported_only_while_the_view_is_reliable() -> None:
    node = Node()
    node.set_cluster(fencing={"n2": "clean"})
    assert node.run(1).report.fencing == {"n2": "clean"}
    node.set_cluster(state="pending")
    assert node.run(1).report.fencing == {}


@pytest.mark.slow
@pytest.mark.parametrize("name", ["x" * 300, "größe", "a:b", "数据库"])
def test_report_is_valid_whatever_a_resource_is_called(name: str) -> None:
    node = Node()
    node.request()
    node.set_service(
        parts=("eip", name),
        resource_states={"n1": ServiceState.RUNNING},
        instances={"n1": ServiceInstance("n1", ServiceState.FAILED, name)},
        failures={"n1": (Failure(name, is_start=True),)},
    )
    node.run(20)
    assert node.report.request
    assert (node.report.request.state, node.resource.failed_resource) == ("failed", "")


def test_long_lists_are_truncated_but_keep_this_node_and_the_floating_ip() -> None:
    node = Node("n1")
    names = [f"a{number:02}" for number in range(31)]
    node.set_cluster(
        members=dict.fromkeys([*names, "n1"], 1),
        lost=frozenset(name.upper() for name in names),
        fencing={name.upper(): "clean" for name in names},
        instance_ids=frozenset({N1, *(f"i-{number:017}" for number in range(31))}),
    )
    node.set_service(parts=tuple(names))
    node.place(n1="started", **dict.fromkeys(names, "started"))
    node.ips = (*(f"10.0.0.{number}" for number in range(30)), IP)
    assert IP in (node.run(1).report.public_ips or ())
    assert "n1" in node.report.members


def test_public_ips_are_unknown_while_the_metadata_service_fails() -> None:
    node = Node("n1").run(1)
    node.errors[Task.METADATA] = AwsError("timeout", "no response")
    assert node.run(10).report.public_ips is None


def test_missing_resource_is_reported() -> None:
    node = Node()
    node.set_cluster(services={"eip": Service(error="no such resource")})
    assert (node.run(1).resource.is_missing, node.resource.could_run) == (True, None)


def test_ips_of_one_service_share_a_group() -> None:
    node = Node(resources=("eip", "app", "other"))
    node.set_cluster(services={**node.cluster.services, "other": Service(("other",))})
    groups = {name: each.group for name, each in node.run(1).report.resources.items()}
    assert groups == {"eip": "app", "app": "app", "other": ""}


def test_ip_that_another_resource_agent_moves_is_reported() -> None:
    node = Node()
    node.set_address(replace(node.arbiter_state.addresses["eip"], ip=f"{IP}/32"))
    assert node.run(1).report.externally_managed == ()
    node.set_cluster(externally_moved_ips=frozenset({IP}))
    assert node.run(1).report.externally_managed == ("eip",)


def test_duration_of_a_started_resource_includes_its_start() -> None:
    """The arbiter counts the active node's silence from this duration, so it must not reset."""
    node = Node().run(1)
    node.place(n1="starting")
    node.run(0).run(2)
    node.place(n1="started")
    assert node.run(0).resource.state == "started"
    assert node.resource.for_ms >= 2_000
    node.place(n1="stopped")
    node.run(1)
    node.place(n1="started")
    assert node.run(0).resource.state == "started"
    assert node.resource.for_ms < 1_000


def test_interruption_keeps_counting_while_pacemaker_acts() -> None:
    node = Node().run(1)
    node.place()
    node.set_cluster(is_in_transition=True)
    service = node.run(30.5).resource.service
    assert service
    assert service.interrupted_for_ms == 30_000


@pytest.mark.parametrize("stored", [(1000, 7), (9999, 0)], ids=["quick restart", "clock error"])
def test_report_numbers_overtake_the_number_that_the_arbiter_has(stored: tuple[int, int]) -> None:
    node = Node()
    node.set_report(N1, incarnation=stored[0], seq=stored[1])
    assert node.run(1).report.incarnation == stored[0] + 1
    assert node.snapshot.is_arbiter_state_current


def test_report_numbers_overtake_a_tombstone() -> None:
    node = Node()
    node.set_arbiter_state(tombstones={N1: Tombstone(9999, 0, received_at_ms=0)})
    assert node.run(1).report.incarnation == 10_000
