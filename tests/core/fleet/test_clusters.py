"""How a cluster is, from a state alone: the worst is said first, and once."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from builders import (
    N1,
    N2,
    NOW,
    POLICY,
    address,
    claiming,
    dead,
    going,
    holding,
    node,
    refused,
    snapshot,
    standing_by,
)
from core.widget.in_memory import Clusters
from eip_arbiter.decision.snapshot import Address, Phase, Snapshot
from eip_arbiter.fleet.clusters import ClusterState, assess
from eip_arbiter.fleet.survey import Fleet, Read, look, survey
from eip_arbiter.looks import Ec2Word, Seen

IT = "203.0.113.10 (eip)"
KNOWS: dict[str, Any] = {"public_ips": ("203.0.113.10",)}
N1_RUNS, N2_STANDS_BY = holding(**KNOWS), standing_by(public_ips=())


def assessed(cluster: Snapshot, seen: Seen = Seen()) -> ClusterState:  # noqa: B008 - it is frozen
    return assess(cluster, seen, POLICY, NOW)


def of(*nodes: Any, **changes: Any) -> ClusterState:
    return assessed(snapshot(*(nodes or (N1_RUNS, N2_STANDS_BY)), at=address(**changes)))


def test_a_calm_cluster_is_ok_and_needs_nobody() -> None:
    found = of()
    assert (found.state, found.needs) == ("ok", ())
    (only,) = found.addresses
    assert (only.holder, only.condition.says) == ("n1", "address is in place")
    assert (only.readiness.failover, only.readiness.problems) == ("yes", ())


OLD: dict[str, Any] = {"for_ms": 500_000, **KNOWS}
LONG_AGO = {"changed_at_ms": NOW - 600_000}
CASES: dict[str, tuple[ClusterState, str, str, str]] = {
    "two copies": (
        of(N1_RUNS, holding(2, public_ips=())),
        "critical", "n1 and n2 run eip at once", "no",
    ),
    "a split-brain": (
        of(answers=refused(N2, NOW - 9_000)),
        "critical", "split-brain: another node's claim is refused", "yes",
    ),
    "a silent holder": (
        of(dead(silent_ms=60_000, **KNOWS), N2_STANDS_BY),
        "critical", "n1 is silent", "yes",
    ),
    "nobody": (of(holder=None), "critical", "no node holds it", "yes"),
    "a move": (of(phase=Phase.MOVING, changed_at_ms=NOW - 500), "warning", "is being moved", "yes"),
    "a stuck move": (of(phase=Phase.MOVING, **LONG_AGO), "critical", "its move is stuck", "no"),
    "a service elsewhere": (
        of(standing_by(1, public_ips=()), holding(2, **KNOWS)),
        "critical", "n2 runs eip, n1 has the address", "yes",
    ),
    "a start": (
        of(standing_by(1, state="starting", for_ms=500, **KNOWS), N2_STANDS_BY),
        "warning", "n1 is starting eip", "yes",
    ),
    "an endless start": (
        of(standing_by(1, state="starting", **OLD), N2_STANDS_BY, **LONG_AGO),
        "critical", "n1 is starting eip", "no",
    ),
    "a service that stopped now": (
        of(standing_by(1, for_ms=500, **KNOWS), N2_STANDS_BY),
        "warning", "n1 does not run eip", "yes",
    ),
    "a service that has been stopped for longer than a start takes": (
        of(standing_by(1, for_ms=20_000, **KNOWS), N2_STANDS_BY, **LONG_AGO),
        "critical", "n1 does not run eip", "yes",
    ),
    "a service that is stopped": (
        of(standing_by(1, **OLD), N2_STANDS_BY, **LONG_AGO),
        "critical", "n1 does not run eip", "no",
    ),
    "a blocked part": (
        of(holding(could_run=False, why_not="nginx is blocked", **OLD), N2_STANDS_BY, **LONG_AGO),
        "critical", "n1 runs eip in part only", "no",
    ),
    "a failed standby": (
        of(N1_RUNS, standing_by(state="failed", public_ips=())),
        "warning", "address is in place; eip failed on n2", "no",
    ),
    "a sick standby": (
        of(N1_RUNS, standing_by(failing=("disk full",), public_ips=())),
        "warning", "address is in place", "no",
    ),
    "a standby that nobody knows": (
        of(N1_RUNS, standing_by(could_run=None, next_node=None, public_ips=())),
        "warning", "address is in place", "unknown",
    ),
    "a stopping standby": (
        of(N1_RUNS, going("stopping", N2_STANDS_BY)),
        "warning", "address is in place", "no",
    ),
    "a sick holder": (
        of(holding(failing=("disk full",), **KNOWS), N2_STANDS_BY),
        "warning", "n1 runs eip and is unhealthy (disk full)", "yes",
    ),
    "a holder without Pacemaker's word": (
        of(standing_by(1, state="unknown", **KNOWS), N2_STANDS_BY),
        "warning", "n1 cannot tell whether eip runs there", "no",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", CASES)
def test_each_state_has_its_words_and_its_weight(name: str) -> None:
    found, state, says, failover = CASES[name]
    (only,) = found.addresses
    assert (found.state, only.condition.says) == (state, says)
    assert only.readiness.failover == failover
    assert found.needs or name in {"a move", "a start"}, "what is not ok needs a person"


def test_what_a_node_lacks_is_said_once_though_two_ask_about_it() -> None:
    silent = standing_by(ago_ms=65_000, public_ips=())
    (need,) = of(N1_RUNS, silent).needs
    assert need.startswith("n2 has not reported lately, 65 s ago at the last")


def test_the_service_comes_before_the_nodes_and_the_pause_last() -> None:
    cluster = replace(
        snapshot(N1_RUNS, claiming(), at=address(answers=refused(N2, NOW - 9_000))),
        paused_until_ms=NOW + 3_600_000,
        paused_by="by alice: kernel update",
    )
    found = assessed(cluster)
    assert found.paused_until_ms == NOW + 3_600_000
    first, *_, last = found.needs
    assert first == (f"split-brain: another node claims {IT} and is refused (for 9 s)")
    assert last.startswith("web is paused until ")
    assert "by alice: kernel update" in last
    assert sum("is paused" in need for need in found.needs) == 1


def test_what_only_ec2_knows_is_told_until_the_address_moves() -> None:
    word = Ec2Word(NOW - 5_000, ("EC2 has it at n9",), {N2: "EC2 would not"}, NOW - 5_000)
    (only,) = assessed(snapshot(N1_RUNS, N2_STANDS_BY), Seen(ec2={"eip": word})).addresses
    assert only.readiness.failover == "no"
    assert only.readiness.problems[0] == "EC2 has it at n9 (seen at EC2 5 s ago)"
    moved = snapshot(N1_RUNS, N2_STANDS_BY, at=address(changed_at_ms=NOW - 1_000))
    assert assessed(moved, Seen(ec2={"eip": word})).state == "ok"


def test_a_cluster_without_an_address_and_a_node_that_never_spoke_need_somebody() -> None:
    empty = assessed(Snapshot("web", 1, {N1: node(1, None)}))
    assert empty.state == "warning"
    assert empty.needs[0] == f"{N1} has never reported: is its agent up?"
    assert "is one tagged for it?" in empty.needs[1]


def reader_of(*reads: Read) -> Clusters:
    return Clusters({read.cluster_id: read for read in reads})


def named(name: str, *nodes: Any, **changes: Any) -> Read:
    return Read(name, replace(snapshot(*nodes, at=address(**changes)), cluster_id=name))


WELL, SICK = (N1_RUNS, N2_STANDS_BY), (N1_RUNS, standing_by(failing=("disk full",), public_ips=()))


def test_the_worst_come_first_and_equals_by_their_names() -> None:
    reader = reader_of(
        named("a-well", *WELL),
        named("b-sick", *SICK),
        named("c-sick", *SICK),
        named("d-nobody", *WELL, holder=None),
        Read("e-lost", why="the table has no state of it"),
    )
    found = survey(reader, POLICY, lambda: NOW)
    assert [c.cluster_id for c in found.clusters] == [
        "d-nobody", "e-lost", "b-sick", "c-sick", "a-well",
    ]  # fmt: skip
    assert found.sentence == (
        f"5 clusters: 2 critical, 2 with warnings, 1 ok; no node holds {IT} (for 60 s)"
    )


def test_an_item_that_makes_no_sense_is_critical_and_hides_no_other() -> None:
    nonsense = address(changed_at_ms="yesterday")
    found = look(Read("web", snapshot(*WELL, at=nonsense)), POLICY, NOW)
    assert found.state == "critical"
    assert found.needs[0].startswith("web cannot be read: TypeError: ")


def test_where_the_time_is_over_it_says_how_many_were_not_read() -> None:
    clock = iter(range(NOW, NOW + 10**6, 1_500))
    reader = reader_of(*(named(f"c{number}", *WELL) for number in range(9)))
    found = survey(reader, POLICY, lambda: next(clock))
    assert 0 < len(found.clusters) < 9
    assert found.unread == 9 - len(found.clusters)
    assert found.totals.startswith("9 clusters: ")
    assert found.totals.endswith(f"{found.unread} not read, for want of time")


def test_a_fleet_of_none_says_so() -> None:
    assert Fleet(()).sentence.startswith("no cluster is known yet")


def test_addresses_are_told_in_the_order_of_their_resources() -> None:
    second = replace(address(), resource="db", public_ip="203.0.113.11", holder=None)
    both: dict[str, Address] = {"eip": address(), "db": second}
    found = assessed(replace(snapshot(*WELL), addresses=both))
    assert [a.resource for a in found.addresses] == ["db", "eip"]
    assert found.state == "critical"
