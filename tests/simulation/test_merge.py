"""Partitions that merge while AWS is unavailable, with a group of an IP and a service."""

from __future__ import annotations

import pytest

from tests.simulation.faults.basic_faults import disconnect_pairs
from tests.simulation.invariants import queries
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay

OVERLAY = Overlay((0,), tables=1, in_one_vpc=False)


def start_cluster(seed: int, overlay: Overlay | None = None) -> ScriptedRun:
    return ScriptedRun(seed, group=True, third_party=True, overlay=overlay, start_seconds=20.0)


def merge_during_dynamodb_outage(sim: ScriptedRun) -> float:
    """End a partition while the standby node's start is waiting, and return the downtime."""
    sim.world.error_rates.begin("dynamodb_error", 1.0)
    heal = disconnect_pairs(sim.cluster, [("n1", "n2")])
    downtime_seconds = sim.advance(12)
    (standby,) = sim.others
    assert standby.peer.resources["eip"].role == "Starting"
    heal()
    return downtime_seconds + sim.advance(25)


def merge_after_failover(sim: ScriptedRun) -> None:
    """Isolate the active node until its peer serves, and then restore only the Corosync link."""
    sim.disconnect_active()
    heal = disconnect_pairs(sim.cluster, [("n1", "n2")])
    sim.advance_until(lambda: sim.is_serving(sim.others[0]))
    assert sim.is_serving(sim.others[0])
    assert queries.is_running(sim.active, "eip")
    heal()


def test_failed_start_is_cleaned_up_without_aws_and_without_downtime(seed: int) -> None:
    sim = start_cluster(seed)

    assert merge_during_dynamodb_outage(sim) == 0
    assert sim.others[0].peer.resources["eip"].role == "Stopped"


def test_failed_start_stops_the_healthy_service_if_the_group_is_not_blocked(seed: int) -> None:
    sim = start_cluster(seed)
    sim.cluster.pacemaker.configuration.blocks_group = False

    with pytest.raises(AssertionError, match="healthy_service_keeps_running"):
        merge_during_dynamodb_outage(sim)


@pytest.mark.variants(overlay=[OVERLAY, None])
def test_stale_instance_stops_without_aws(seed: int, overlay: Overlay | None) -> None:
    sim = start_cluster(seed, overlay)
    merge_after_failover(sim)

    assert sim.advance(20) == 0
    assert {local.role for local in sim.active.peer.resources.values()} == {"Stopped"}


@pytest.mark.variants(overlay=[None, OVERLAY])
def test_service_keeps_running_while_ec2_cannot_move_the_ip(
    seed: int, overlay: Overlay | None
) -> None:
    sim = start_cluster(seed, overlay)
    term = sim.term
    sim.world.error_rates.begin("ec2_error", 1.0)
    sim.disconnect_active()
    heal = disconnect_pairs(sim.cluster, [("n1", "n2")])
    sim.advance_until_granted()
    assert sim.term > term

    heal()
    sim.disconnect_active(-1)

    assert sim.advance(60) == 0


def test_merge_ban_remains_until_the_former_active_node_reaches_the_arbiter() -> None:
    sim = start_cluster(1, OVERLAY)
    pacemaker, peer = sim.cluster.pacemaker, sim.active.peer
    merge_after_failover(sim)
    assert sim.advance(60) == 0
    assert pacemaker.list_merge_bans(peer.partition) == {("eip", peer.name)}

    sim.disconnect_active(-1)

    assert sim.advance(30) == 0
    assert not peer.partition.cib.merge_bans


@pytest.mark.variants(overlay=[None, OVERLAY])
def test_active_node_restarts_the_service_without_aws(overlay: Overlay | None) -> None:
    sim = start_cluster(1, overlay)
    sim.world.error_rates.begin("dynamodb_error", 1.0)
    sim.cluster.pacemaker.disable("eip")
    assert sim.advance(5) > 0

    sim.cluster.pacemaker.enable("eip")

    assert sim.advance(15) < 8


@pytest.mark.parametrize(
    ("overlay", "is_partitioned"),
    [(None, False), (None, True), (OVERLAY, False)],
    ids=["elastic", "elastic-partitioned", "overlay"],
)
def test_start_does_not_reuse_a_grant_after_an_unpublished_move(
    overlay: Overlay | None, *, is_partitioned: bool
) -> None:
    """The peer gets the IP but cannot publish its grant, and the service then has to return."""
    sim = start_cluster(1, overlay)
    pacemaker, (peer,) = sim.cluster.pacemaker, sim.others
    peer.tool_failures["attrd_updater"] = ["fails"]
    sim.disconnect_active()
    heal = disconnect_pairs(sim.cluster, [("n1", "n2")] if is_partitioned else [])
    sim.set_standby_mode(int(not is_partitioned))
    sim.advance(30)
    assert sim.is_serving(peer)
    pacemaker.configuration.standby[peer.name] += 1
    pacemaker.on_configuration_changed()
    sim.advance(5)
    heal()
    sim.advance(10)
    sim.set_standby_mode(int(is_partitioned))
    sim.advance(5)
    pacemaker.clean_up(sim.active.peer, "eip", sim.active.name)

    sim.set_standby_mode(-1)
    sim.advance(10)

    assert sim.active.peer.resources["eip"].role == "Starting"
