"""When the agent tells Pacemaker that a copy here lost its address."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest
from eip_agent.pacemaker.actions import Reprobe
from eip_agent.state import ClusterView, LastAction, NodeState
from support.agent.builders import FakeCrmResource, failed_start_state
from support.agent.records import with_fields
from unit.agent.test_report_fields import ME, PEER, status, with_view


def lost(term: int = 3, holder: str = PEER, **changes: Any) -> NodeState:
    """n1 runs what was granted to n2, which is behind a cut."""
    started = {"eip": LastAction("started", 1.0, term=2, public_ip="203.0.113.7")}
    changes = {"corosync__links": {2: False}, **changes}
    return failed_start_state(
        20.0, last_actions=started, arbiter__status=status(holder, term=term), **changes
    )


def losses() -> tuple[FakeCrmResource, Reprobe]:
    pacemaker = FakeCrmResource()
    return pacemaker, Reprobe(pacemaker.run)


def test_behind_a_cut_the_copys_monitor_has_time_to_tell_that_it_lost_its_address() -> None:
    pacemaker, watch = losses()
    for now in range(20, 51):
        assert bool(pacemaker.calls) == (now > 40)
        watch.step(with_fields(lost(), now=float(now), arbiter__read_at=float(now)))
    assert pacemaker.calls == ["--refresh --resource eip --node n1"] * 2


TWICE = with_view(
    resources__roles={"eip": "started"}, resources__running_on={"eip": frozenset({"n1", "n2"})}
)
FAILED = with_view(
    resources__roles={"eip": "failed"}, resources__running_on={"eip": frozenset({"n2"})}
)
"""A start that took too long, which was granted all the same: Pacemaker finds two copies."""


@pytest.mark.parametrize("view", [TWICE, FAILED], ids=["a good copy", "a failed one"])
def test_pacemaker_is_asked_to_look_at_a_lost_copy_until_it_has_seen_it(
    view: ClusterView,
) -> None:
    pacemaker, watch = losses()
    s = lost(corosync__links={2: True}, pacemaker=view)
    for now in range(20, 32):
        assert bool(pacemaker.calls) == (now > 21), "one read of the state is not enough"
        watch.step(with_fields(s, now=float(now), arbiter__read_at=float(now)))
    assert pacemaker.calls == ["--refresh --resource eip --node n1"] * 2
    pacemaker.calls.clear()
    for change in ({"arbiter__status": status(ME, term=3)}, {"pacemaker": with_view()}):
        for now in range(40, 60):
            alone = with_fields(s, now=float(now), arbiter__read_at=float(now), **change)
            watch.step(alone)
    assert not pacemaker.calls


@pytest.mark.parametrize(
    "s",
    [
        lost(term=2),
        lost(holder=ME),
        lost(corosync__links={2: True}),
        lost(pacemaker=with_view(state="unknown")),
        with_fields(lost(), arbiter__status=status(None, term=3)),
        with_fields(lost(), arbiter__read_at=1.0),
        dataclasses.replace(lost(), last_actions={"eip": LastAction("started", 1.0)}),
        dataclasses.replace(lost(), last_actions={"eip": LastAction("stopped", 1.0, term=2)}),
    ],
    ids=[
        "the term of our grant",
        "we hold it",
        "Pacemaker sees both copies",
        "no Pacemaker to tell",
        "nobody holds it",
        "a read from before the start",
        "a grant that nobody remembers",
        "it is stopped already",
    ],
)
def test_nothing_less_than_a_later_grant_to_another_node_is_a_loss(s: NodeState) -> None:
    pacemaker, watch = losses()
    watch.step(s)
    watch.step(
        with_fields(s, arbiter__read_at=s.arbiter.read_at + 30.0 * (s.arbiter.read_at > 1.0))
    )
    assert not pacemaker.calls


def test_an_address_that_came_back_between_two_reads_was_not_lost() -> None:
    pacemaker, watch = losses()
    for read_at, s in ((20.0, lost()), (41.0, lost(holder=ME, term=4)), (42.0, lost(term=5))):
        watch.step(with_fields(s, arbiter__read_at=read_at))
    assert not pacemaker.calls
