"""Which alerts the reconciler sends as a cluster's problems change from minute to minute."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, Notification
from eip_arbiter.decision.models import FailoverRequest, Node
from eip_arbiter.health.checker import HealthChecker
from eip_arbiter.health.models import CheckResult
from eip_arbiter.reconciler.alerts import update_alerts

from tests.support.builders import (
    N1,
    N2,
    NOW,
    POLICY,
    PUBLIC_IP,
    address,
    snapshot,
    standing_by,
    with_ec2_state,
)
from tests.support.profiles import is_soak_run
from tests.support.random_problems import (
    KINDS,
    ReportOverrides,
    by_minute,
    generate_problems,
    list_paging_errors,
)

DOWN, NODE = "web/eip/down", f"web/{N2}/node"


class MonitoredCluster:
    """A cluster that is checked once per simulated minute, and the notifications that result."""

    def __init__(self, name: str = "web") -> None:
        self.name, self.minute, self.last_check = name, 0, CheckResult()
        self.nodes, self.notifications = dict[int, Node](), list[tuple[int, Notification]]()
        self.check()

    def check(
        self,
        first: ReportOverrides = {},  # noqa: B006
        second: ReportOverrides = {},  # noqa: B006
        **changes: Any,
    ) -> None:
        """Run one check with these changes to the reports of n1 and n2. None sends no report."""
        now_ms = NOW + 60_000 * self.minute
        for number, overrides in ((1, first), (2, second)):
            if overrides is not None:
                self.nodes[number] = _build_node(number, dict(overrides), now_ms)
        state = replace(snapshot(*self.nodes.values()), cluster_id=self.name, **changes)
        cluster = HealthChecker(POLICY, lambda: now_ms).check_cluster(state, self.last_check)
        alerts, notifications = update_alerts(cluster, self.last_check, now_ms)
        self.last_check = replace(self.last_check, alerts=alerts)
        self.notifications += [(self.minute, each) for each in notifications]
        self.minute += 1

    def run_for(self, minutes: int, kind: str = "", **changes: Any) -> None:
        """Run one check per minute with a problem from `KINDS`, or without any problem."""
        for _ in range(minutes):
            self.check(*KINDS[kind][1:] if kind else (), **changes)

    @property
    def events(self) -> list[tuple[str, str]]:
        """Return "Opened" or "Resolved", and the alert's key, for each notification."""
        return [(each.detail_type.split()[1], each.detail["key"]) for _, each in self.notifications]


def _build_node(number: int, overrides: dict[str, Any], now_ms: int) -> Node:
    lost = overrides.pop("lost", ())
    defaults = {
        "state": "started" if number == 1 else "stopped",
        "for_ms": 5_000,
        "public_ips": (PUBLIC_IP,) if number == 1 else (),
        "members": [name for name in ("n1", "n2") if name not in lost],
        "suspects": dict.fromkeys(lost, 5_000),
    }
    return standing_by(number, ago_ms=NOW - now_ms + 100, **(defaults | overrides))


@pytest.mark.timeout(1_800)
def test_each_random_problem_opens_and_resolves_one_alert() -> None:
    cluster_count, minutes = (40, 2 * 24 * 60) if is_soak_run() else (6, 12 * 60)
    names = [f"c{number}" for number in range(cluster_count)]
    problems, pages = (
        generate_problems(names, minutes, seed=1, most_gap=120 if is_soak_run() else 30),
        [],
    )
    schedule = by_minute(problems)
    for name in names:
        cluster = MonitoredCluster(name)
        for minute in range(1, minutes):
            kind = schedule[name, minute].kind if (name, minute) in schedule else ""
            cluster.run_for(1, kind)
        for minute, each in cluster.notifications:
            key = each.detail["key"].replace(N1, "n1").replace(N2, "n2")
            pages.append(
                (minute, "trigger" if each.detail_type == PROBLEM_OPENED else "resolve", key)
            )
    assert {problem.kind for problem in problems} == KINDS.keys()
    assert list_paging_errors(problems, pages) == []


def test_standby_node_that_dies_stops_and_boots_causes_one_alert() -> None:
    web = MonitoredCluster()
    web.run_for(3, "standby dead")
    web.nodes[2] = with_ec2_state("stopped", web.nodes[2])
    web.run_for(3, "standby dead")
    for state in ("offline", "pending"):
        web.check({}, {"pacemaker_state": state})
    web.run_for(2)
    assert web.events == [("Opened", NODE), ("Resolved", NODE)]


def test_outage_opens_its_own_alert_without_resolving_an_open_alert() -> None:
    web = MonitoredCluster()
    web.run_for(4, "standby banned")
    web.run_for(4, "holder dead, standby banned")
    assert web.events == [("Opened", NODE), ("Opened", DOWN)]


def test_alert_stays_open_while_another_condition_hides_its_problem() -> None:
    with_request = {"eip": address(request=FailoverRequest("o", N2, False, NOW, 2**42))}
    for kind, hidden_by, changes in (
        ("split-brain", "both dead", {}),
        ("no scheduler", "standby dead", {}),
        ("standby banned", "standby banned", {"addresses": with_request}),
        ("failed on both", "holder's agent ended", {}),
    ):
        web = MonitoredCluster()
        web.run_for(4, kind)
        web.run_for(4, hidden_by, **changes)
        assert {event for event, _ in web.events} == {"Opened"}, kind


def test_problem_that_flaps_all_day_becomes_one_alert_with_a_count() -> None:
    web = MonitoredCluster()
    for _ in range(240):
        web.run_for(3, "standby sick")
        web.run_for(3)
    web.run_for(31)
    assert [event for event, _ in web.events] == ["Opened", "Resolved"] * 3
    assert "has occurred 3 times" in web.notifications[-2][1].detail["details"]
    assert "The problem occurred 240 times" in web.notifications[-1][1].detail["details"]


def test_brief_problem_opens_an_alert_once_it_repeats() -> None:
    web = MonitoredCluster()
    for _ in range(9):
        web.run_for(1, "a blip")
        web.run_for(2)
    assert web.events == [("Opened", NODE)]


def test_flapping_problem_that_persists_is_sent_again_under_its_open_alert() -> None:
    web = MonitoredCluster()
    for _ in range(3):
        web.run_for(2, "standby dead")
        web.run_for(2)
    web.run_for(60, "standby dead")
    assert web.events[-2:] == [("Opened", NODE)] * 2


def test_silence_resolves_the_alert_does_not_mute_an_outage_and_expires_on_time() -> None:
    web = MonitoredCluster()
    web.run_for(4, "standby banned")
    web.last_check = replace(web.last_check, silences={NODE: NOW + 20 * 60_000})
    web.run_for(4, "standby banned")
    assert (
        web.notifications[-1][1]
        .detail["message"]
        .startswith("Silenced until 2026-11-22 13:20:00 UTC")
    )
    web.run_for(2, "failed on both")
    web.run_for(12, "standby banned")
    assert web.events[1:] == [
        ("Resolved", NODE),
        ("Opened", DOWN),
        ("Resolved", DOWN),
        ("Opened", NODE),
    ]
    assert web.notifications[-1][0] == 20


def test_unconfirmed_outage_resolves_when_served_and_real_outage_includes_remediation() -> None:
    web = MonitoredCluster()
    web.run_for(3, "both dead")
    web.run_for(9, "holder's agent ended")
    assert ("Resolved", DOWN) not in web.events
    web.run_for(1)
    assert ("Resolved", DOWN) in web.events
    web.run_for(2, "holder dead, standby banned")
    assert web.notifications[-1][1].detail["command"] == "eip-agent doctor"


def test_open_outage_alert_is_sent_again_when_a_remediation_becomes_available() -> None:
    web = MonitoredCluster()
    web.run_for(3, "both dead")
    web.run_for(9, "holder dead, standby banned")
    commands = [each.detail["command"] for _, each in web.notifications]
    assert commands == ["systemctl restart eip-agent", "eip-agent doctor"]
    assert [each.detail.get("is_update") for _, each in web.notifications] == [None, True]
    assert [each.detail.get("is_unconfirmed") for _, each in web.notifications] == [True, None]


def test_flapping_alert_resolves_after_its_problem_was_hidden_for_a_long_time() -> None:
    web = MonitoredCluster()
    for _ in range(3):
        web.run_for(1, "no scheduler")
        web.run_for(1)
    web.run_for(70, "standby dead")
    web.run_for(1)
    assert web.events.count(("Resolved", "web/eip/failover")) == 1


def test_brief_downtime_during_repeated_switchovers_does_not_open_an_alert() -> None:
    web, with_request = (
        MonitoredCluster(),
        {"eip": address(request=FailoverRequest("o", N2, False, NOW, 2**42))},
    )
    for _ in range(5):
        web.check({"state": "stopped"}, addresses=with_request)
        web.run_for(20)
    assert web.events == []


def test_silenced_outage_does_not_suppress_a_later_problem() -> None:
    web = MonitoredCluster()
    web.last_check = replace(web.last_check, silences={DOWN: 2**42})
    for _ in range(10):
        web.check({"state": "stopped"})
    assert web.events == []
    for _ in range(3):
        web.check({"state": "stopped"}, {"pacemaker_state": "standby"})
    assert web.events == [("Opened", NODE)]


def test_outage_alert_stays_open_when_the_holder_is_removed() -> None:
    web = MonitoredCluster()
    web.run_for(3, "failed on both")
    web.run_for(3, "failed on both", addresses={"eip": address(holder=None, interface_id="eni-9")})
    assert [event for event, key in web.events if key == DOWN] == ["Opened"]


def test_problem_that_recurs_as_a_consequence_does_not_keep_its_old_count() -> None:
    web = MonitoredCluster()
    for kind in ("standby banned", "standby banned", "failed on both", "standby banned"):
        web.run_for(4, kind)
        web.run_for(45)
    assert [each.detail["count"] for _, each in web.notifications][-1] == 1


def test_outage_is_alerted_once_more_when_its_repair_becomes_known() -> None:
    unknown = {"state": "stopped", "for_ms": 20_000, "lost": ("n1", "n2"), "could_run": None}
    known = {**unknown, "could_run": False}
    cluster = MonitoredCluster()
    for fields in (unknown, known, unknown, known):
        cluster.check(fields, fields)
    assert [each.detail["action"] for _, each in cluster.notifications] == ["doctor", "repair"]
