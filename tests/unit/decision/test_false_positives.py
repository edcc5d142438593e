"""The grace period after a false positive limits how often an attacker can move a floating IP.

The attacker has stolen the credentials of n2. The other nodes are honest and stay healthy.
"""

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

from tests.support.builders import (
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

MAX_MOVES_PER_DAY = 12
"""The limit that docs/security.md documents."""
RESOURCES = ("eip", "vip")


class Attack:
    """An attack on a cluster with three nodes and a group of two floating IPs.

    The active node claims each IP that it has lost.
    """

    def __init__(self) -> None:
        addresses = {r: address(resource=r, granted_at_ms=NOW - 60_000) for r in RESOURCES}
        self.state = ClusterState("web", 1, {}, addresses)
        self.now_ms, self.active, self.targets = NOW, 1, RESOURCES
        self.forged_fields: dict[str, Any] = {}
        self.moves: dict[str, list[int]] = {r: [] for r in RESOURCES}

    def send_report(
        self, number: int, running: tuple[str, ...], group: str = "all", **changes: Any
    ) -> None:
        instance = instance_id(number)
        resources = {
            r: ResourceState("started" if r in running else "stopped", HOUR_MS, group=group)
            for r in RESOURCES
        }
        awaiting = tuple(r for r in running if self.state.addresses[r].holder != instance)
        self.now_ms += 10
        report = last_report(
            number,
            received_at_ms=self.now_ms,
            resources=resources,
            pending_claims=awaiting,
            **changes,
        )
        sender = node(number, report, challenge_since_ms=NOW if awaiting else None)
        self.state = replace(self.state, nodes={**self.state.nodes, instance: sender})
        for resource in RESOURCES:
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

    def send_heartbeat(self) -> None:
        self.send_report(self.active, RESOURCES, members=("n1", "n2", "n3"), quorum_mode="majority")

    def forge_report(self, running: tuple[str, ...], **changes: Any) -> None:
        self.send_report(
            2, running, members=("n2",), quorum_mode="majority", **self.forged_fields, **changes
        )

    def try_to_steal(self, gap_ms: int) -> bool:
        """Claim an IP with a forged quorum between two heartbeats, and return True on success."""
        self.send_heartbeat()
        self.forge_report(self.targets[:1])
        self.now_ms += gap_ms
        self.forge_report(self.targets[:1])
        self.forge_report(RESOURCES if self.has_stolen_ip else ())
        return self.has_stolen_ip

    @property
    def has_stolen_ip(self) -> bool:
        return any(each.holder == N2 for each in self.state.addresses.values())


def release_ips(attack: Attack) -> None:
    attack.forge_report(())


def stop_reporting(attack: Attack) -> None:
    attack.now_ms += 60_000


def simulate_power_loss(attack: Attack) -> None:
    stop_reporting(attack)
    attack.forged_fields["incarnation"] = attack.now_ms // 1000


def switch_victim(attack: Attack) -> None:
    attack.send_report(attack.active, ())
    attack.active = 4 - attack.active
    simulate_power_loss(attack)


def switch_target_ip(attack: Attack) -> None:
    attack.targets = attack.targets[1], attack.targets[0]
    release_ips(attack)


def pull_group_via_drift(attack: Attack) -> None:
    """Keep one IP by omitting its group, then fake drift so that the new grant pulls the other."""
    for _ in range(10):
        attack.now_ms += 300_000
        attack.forge_report(("vip",), group="")
        attack.send_heartbeat()
        attack.send_heartbeat()
        attack.forge_report(("vip",), group="", public_ips=())
        assert attack.state.addresses["vip"].rule == "R080"
        attack.forge_report(RESOURCES, group="")
    release_ips(attack)


def wait_for_false_positives_to_expire(attack: Attack) -> None:
    release_ips(attack)
    if len(attack.moves["eip"]) == 5:
        attack.now_ms += DAY_MS


def count_max_moves_per_day(strategy: Callable[[Attack], None], gap_ms: int = 10_000) -> int:
    """Attack for three days, and return the most moves of one IP within any 24 hours.

    `strategy` is how the attacker gives up the IPs after each successful attempt.
    """
    attack = Attack()
    while attack.now_ms < NOW + 3 * DAY_MS:
        if attack.try_to_steal(gap_ms):
            strategy(attack)
            attack.send_heartbeat()
            assert not attack.has_stolen_ip
        attack.now_ms += HOUR_MS // 3
    return max(
        sum(0 <= at - first < DAY_MS for at in moves)
        for moves in attack.moves.values()
        for first in moves
    )


@pytest.mark.parametrize(
    "strategy",
    [
        release_ips,
        stop_reporting,
        simulate_power_loss,
        switch_victim,
        switch_target_ip,
        pull_group_via_drift,
        wait_for_false_positives_to_expire,
    ],
)
def test_stolen_credentials_cause_at_most_twelve_moves_per_day(
    strategy: Callable[[Attack], None],
) -> None:
    assert 4 <= count_max_moves_per_day(strategy) <= MAX_MOVES_PER_DAY


def test_late_heartbeats_do_not_raise_the_daily_move_limit() -> None:
    assert count_max_moves_per_day(release_ips, gap_ms=12_900) <= MAX_MOVES_PER_DAY


@pytest.mark.parametrize(
    ("takeover", "allowed_ms"),
    [
        pytest.param(Takeover(1, NOW - HOUR_MS + 1, 0), 11_000, id="first false positive"),
        pytest.param(Takeover(1, NOW - HOUR_MS, 0), 3_000, id="an hour later"),
        pytest.param(Takeover(1, NOW - HOUR_MS, 1), 12_000, id="second false positive"),
        pytest.param(Takeover(1, NOW - DAY_MS + 1, 9), 13_000, id="tenth false positive"),
        pytest.param(Takeover(1, NOW - DAY_MS, 9), 3_000, id="a day later"),
        pytest.param(Takeover(0, NOW - 60_000, 0), 3_000, id="old holder has restarted"),
        pytest.param(Takeover(1, NOW - 1, 0), 3_000, id="old holder has not reported since"),
    ],
)
def test_grace_period_is_extended_only_after_a_recent_false_positive(
    takeover: Takeover, allowed_ms: int
) -> None:
    at = address(takeovers={N1[liveness.SHORT_ID]: takeover})
    context = RuleContext(snapshot(holding(), claiming(), at=at), at, POLICY, NOW)
    assert context.allowed_silence_ms(claiming()) == allowed_ms


def test_failover_from_holder_that_cannot_read_pacemaker_is_never_a_false_positive() -> None:
    state = snapshot(holding(pacemaker_state="unknown"), claiming())
    assert not liveness.record_takeover(state, address(), NOW)
