"""What the stolen keys of n2 can do in a day, against honest nodes that stay healthy."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision import decide, liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import DAY_MS, HOUR_MS, ClusterState, Grant, Keep, Takeover
from eip_arbiter.decision.transition import apply_change, confirm_move
from eip_contract.report import ResourceState
from support.builders import (
    N1,
    N2,
    NOW,
    POLICY,
    address,
    claiming,
    holding,
    instance_id,
    last_report,
    node,
    snapshot,
)

MOST_MOVES_A_DAY = 12
"""As docs/security.md says."""
BOTH = ("eip", "vip")


class Theft:
    """Three nodes and a group of two addresses. The active node asks for whatever it has lost."""

    def __init__(self) -> None:
        addresses = {r: address(resource=r, granted_at_ms=NOW - 60_000) for r in BOTH}
        self.state = ClusterState("web", 1, {}, addresses)
        self.now_ms, self.active, self.wanted = NOW, 1, BOTH
        self.lies: dict[str, Any] = {}
        self.moves: dict[str, list[int]] = {r: [] for r in BOTH}

    def say(self, number: int, runs: tuple[str, ...], group: str = "all", **more: Any) -> None:
        instance = instance_id(number)
        resources = {
            r: ResourceState("started" if r in runs else "stopped", HOUR_MS, group=group)
            for r in BOTH
        }
        awaiting = tuple(r for r in runs if self.state.addresses[r].holder != instance)
        self.now_ms += 10
        report = last_report(
            number, received_at_ms=self.now_ms, resources=resources, awaiting=awaiting, **more
        )
        speaker = node(number, report, challenge_since_ms=NOW if awaiting else None)
        self.state = replace(self.state, nodes={**self.state.nodes, instance: speaker})
        for resource in BOTH:
            self.decide(resource)

    def decide(self, resource: str) -> None:
        before, change = (
            self.state.addresses[resource],
            decide(self.state, resource, POLICY, self.now_ms),
        )
        if isinstance(change, Keep):
            return
        after = apply_change(before, change, POLICY, self.now_ms)
        if isinstance(change, Grant):
            after = confirm_move(after, f"eipassoc-{after.holder}", "eni-1", self.now_ms)
        if after.holder != before.holder:
            self.moves[resource].append(self.now_ms)
        self.state = replace(self.state, addresses={**self.state.addresses, resource: after})

    def heartbeat(self) -> None:
        self.say(self.active, BOTH, members=("n1", "n2", "n3"), quorum_mode="majority")

    def forge(self, runs: tuple[str, ...], **more: Any) -> None:
        self.say(2, runs, members=("n2",), quorum_mode="majority", **self.lies, **more)

    def steal(self, gap_ms: int) -> bool:
        """Claims, with a forged quorum, from just after a heartbeat until just before the next."""
        self.heartbeat()
        self.forge(self.wanted[:1])
        self.now_ms += gap_ms
        self.forge(self.wanted[:1])
        self.forge(BOTH if self.has_any else ())
        return self.has_any

    @property
    def has_any(self) -> bool:
        return any(each.holder == N2 for each in self.state.addresses.values())


def releases(theft: Theft) -> None:
    theft.forge(())


def falls_silent(theft: Theft) -> None:
    theft.now_ms += 60_000


def feigns_a_power_loss(theft: Theft) -> None:
    falls_silent(theft)
    theft.lies["incarnation"] = theft.now_ms // 1000


def changes_victims(theft: Theft) -> None:
    theft.say(theft.active, ())
    theft.active = 4 - theft.active
    feigns_a_power_loss(theft)


def changes_addresses(theft: Theft) -> None:
    theft.wanted = theft.wanted[1], theft.wanted[0]
    releases(theft)


def leads_the_group_by_drift(theft: Theft) -> None:
    """Keeps one address by denying the group, and has it granted again to pull the other one."""
    for _ in range(10):
        theft.now_ms += 300_000
        theft.forge(("vip",), group="")
        theft.heartbeat()
        theft.heartbeat()
        theft.forge(("vip",), group="", public_ips=())
        assert theft.state.addresses["vip"].rule == "R080"
        theft.forge(BOTH, group="")
    releases(theft)


def waits_to_be_forgotten(theft: Theft) -> None:
    releases(theft)
    if len(theft.moves["eip"]) == 5:
        theft.now_ms += DAY_MS


def worst_day(gives_back: Callable[[Theft], None], gap_ms: int = 10_000) -> int:
    theft = Theft()
    while theft.now_ms < NOW + 3 * DAY_MS:
        if theft.steal(gap_ms):
            gives_back(theft)
            theft.heartbeat()
            assert not theft.has_any
        theft.now_ms += HOUR_MS // 3
    return max(
        sum(0 <= at - first < DAY_MS for at in moves)
        for moves in theft.moves.values()
        for first in moves
    )


@pytest.mark.parametrize(
    "gives_back",
    [
        releases,
        falls_silent,
        feigns_a_power_loss,
        changes_victims,
        changes_addresses,
        leads_the_group_by_drift,
        waits_to_be_forgotten,
    ],
)
def test_stolen_keys_make_at_most_twelve_moves_a_day(gives_back: Callable[[Theft], None]) -> None:
    assert 4 <= worst_day(gives_back) <= MOST_MOVES_A_DAY


def test_late_heartbeats_give_the_thief_no_more() -> None:
    assert worst_day(releases, gap_ms=12_900) <= MOST_MOVES_A_DAY


@pytest.mark.parametrize(
    ("taken", "allowed_ms"),
    [
        pytest.param(Takeover(1, NOW - HOUR_MS + 1, 0), 11_000, id="a wrong move"),
        pytest.param(Takeover(1, NOW - HOUR_MS, 0), 3_000, id="an hour later"),
        pytest.param(Takeover(1, NOW - HOUR_MS, 1), 12_000, id="the second one"),
        pytest.param(Takeover(1, NOW - DAY_MS + 1, 9), 13_000, id="the tenth one"),
        pytest.param(Takeover(1, NOW - DAY_MS, 9), 3_000, id="a day later"),
        pytest.param(Takeover(0, NOW - 60_000, 0), 3_000, id="the node had died"),
        pytest.param(Takeover(1, NOW - 1, 0), 3_000, id="it has not spoken since"),
    ],
)
def test_only_a_wrong_move_costs_patience(taken: Takeover, allowed_ms: int) -> None:
    at = address(takeovers={N1[liveness.SHORT_ID]: taken})
    case = RuleContext(snapshot(holding(), claiming(), at=at), at, POLICY, NOW)
    assert case.allowed_silence_ms(claiming()) == allowed_ms


def test_a_move_off_an_unreadable_pacemaker_is_never_wrong() -> None:
    state = snapshot(holding(pacemaker_state="unknown"), claiming())
    assert not liveness.record_takeover(state, address(), NOW)
