"""What people are told of the pure list, minute by minute. `DAYS=7` plays a week."""

from __future__ import annotations

import os
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, Notification
from eip_arbiter.decision.models import FailoverRequest, Node
from eip_arbiter.health.models import CheckResult
from eip_arbiter.health.problems import HealthChecker
from eip_arbiter.reconciler.alerts import update_alerts
from support.builders import N1, N2, NOW, POLICY, PUBLIC_IP, address, going, snapshot, standing_by
from support.random_problems import IN_A_PAUSE, KINDS, Said, by_minute, drawn, wrong

DOWN, NODE = "web/eip/down", f"web/{N2}/node"


class Told:
    """One cluster, looked at each minute."""

    def __init__(self, name: str = "web") -> None:
        self.name, self.minute, self.seen = name, 0, CheckResult()
        self.nodes, self.news = dict[int, Node](), list[tuple[int, Notification]]()
        self.look()

    def look(self, first: Said = {}, second: Said = {}, **changes: Any) -> None:  # noqa: B006
        now_ms = NOW + 60_000 * self.minute
        for number, said in ((1, first), (2, second)):
            if said is not None:
                self.nodes[number] = _node(number, dict(said), now_ms)
        state = replace(snapshot(*self.nodes.values()), cluster_id=self.name, **changes)
        cluster = HealthChecker(POLICY, lambda: now_ms).check_cluster(state, self.seen)
        episodes, news = update_alerts(cluster, self.seen, now_ms)
        self.seen = replace(self.seen, alerts=episodes)
        self.news += [(self.minute, each) for each in news]
        self.minute += 1

    def lasts(self, minutes: int, kind: str = "", **changes: Any) -> None:
        for _ in range(minutes):
            self.look(*KINDS[kind][1:] if kind else (), **changes)

    @property
    def said(self) -> list[tuple[str, str]]:
        return [(each.detail_type.split()[1], each.detail["key"]) for _, each in self.news]


def _node(number: int, said: dict[str, Any], now_ms: int) -> Node:
    lost = said.pop("lost", ())
    calm = {
        "state": "started" if number == 1 else "stopped",
        "for_ms": 5_000,
        "public_ips": (PUBLIC_IP,) if number == 1 else (),
        "members": [name for name in ("n1", "n2") if name not in lost],
        "suspects": dict.fromkeys(lost, 5_000),
    }
    return standing_by(number, ago_ms=NOW - now_ms + 100, **(calm | said))


@pytest.mark.timeout(1_800)
def test_each_trouble_of_forty_clusters_is_one_alert_that_opens_and_closes() -> None:
    minutes, names = (
        round(1_440 * float(os.environ.get("DAYS", "0.5"))),
        [f"c{n}" for n in range(40)],
    )
    troubles, paged = drawn(names, minutes, seed=1, most_gap=120), []
    at = by_minute(troubles)
    for name in names:
        cluster = Told(name)
        for minute in range(1, minutes):
            kind = at[name, minute].kind if (name, minute) in at else ""
            cluster.lasts(1, kind, paused_until_ms=2**42 if kind == IN_A_PAUSE else 0)
        for minute, each in cluster.news:
            key = each.detail["key"].replace(N1, "n1").replace(N2, "n2")
            paged.append(
                (minute, "trigger" if each.detail_type == PROBLEM_OPENED else "resolve", key)
            )
    print(f"{len(troubles)} troubles, {len(paged) // 2} alerts")  # noqa: T201 - for `-rP`
    assert {trouble.kind for trouble in troubles} == KINDS.keys()
    assert wrong(troubles, paged) == []


def test_a_standby_that_dies_is_stopped_and_boots_is_one_alert() -> None:
    web = Told()
    web.lasts(3, "standby dead")
    web.nodes[2] = going("stopped", web.nodes[2])
    web.lasts(3, "standby dead")
    for state in ("offline", "pending"):
        web.look({}, {"pacemaker_state": state})
    web.lasts(2)
    assert web.said == [("Opened", NODE), ("Resolved", NODE)]


def test_an_outage_is_told_though_an_alert_is_open_and_does_not_close_that_one() -> None:
    web = Told()
    web.lasts(4, "standby banned")
    web.lasts(4, "holder dead, standby banned")
    assert web.said == [("Opened", NODE), ("Opened", DOWN)]


def test_a_pause_hides_no_outage_and_no_split_brain_and_nothing_once_it_is_over() -> None:
    for kind in ("failed on both", "split-brain"):
        web = Told()
        web.lasts(3, kind, paused_until_ms=2**42)
        assert web.said == [("Opened", f"web/{KINDS[kind][0]}")]
    web = Told()
    web.lasts(9, "standby dead", paused_until_ms=2**42)
    web.lasts(1, "standby dead")
    assert web.said == [("Opened", NODE)]


def test_what_nobody_can_see_any_more_is_not_over() -> None:
    order = {"eip": address(request=FailoverRequest("o", N2, False, NOW, 2**42))}
    for kind, hidden_by, changes in (
        ("split-brain", "both dead", {}),
        ("no fencing", "standby dead", {}),
        ("standby banned", "standby banned", {"addresses": order}),
        ("failed on both", "holder's agent ended", {}),
    ):
        web = Told()
        web.lasts(4, kind)
        web.lasts(4, hidden_by, **changes)
        assert {what for what, _ in web.said} == {"Opened"}, kind


def test_what_comes_and_goes_all_day_is_one_alert_with_a_count() -> None:
    web = Told()
    for _ in range(240):
        web.lasts(3, "standby sick")
        web.lasts(3)
    web.lasts(31)
    assert [what for what, _ in web.said] == ["Opened", "Resolved"] * 3
    assert "has occurred 3 times" in web.news[-2][1].detail["details"]
    assert "The problem occurred 240 times" in web.news[-1][1].detail["details"]


def test_blips_that_never_last_are_told_once_they_repeat() -> None:
    web = Told()
    for _ in range(9):
        web.lasts(1, "a blip")
        web.lasts(2)
    assert web.said == [("Opened", NODE)]


def test_an_outage_that_comes_back_and_stays_is_told_again_under_its_open_alert() -> None:
    web = Told()
    for _ in range(3):
        web.lasts(2, "both dead")
        web.lasts(2)
    web.lasts(60, "both dead")
    assert web.said[-2:] == [("Opened", DOWN)] * 2


def test_a_silence_closes_the_alert_mutes_no_outage_and_ends_at_its_date() -> None:
    web = Told()
    web.lasts(4, "standby banned")
    web.seen = replace(web.seen, silences={NODE: NOW + 20 * 60_000})
    web.lasts(4, "standby banned")
    assert web.news[-1][1].detail["message"].startswith("Silenced until 2026-11-22 13:20:00 UTC")
    web.lasts(2, "failed on both")
    web.lasts(12, "standby banned")
    assert web.said[1:] == [
        ("Resolved", NODE),
        ("Opened", DOWN),
        ("Resolved", DOWN),
        ("Opened", NODE),
    ]
    assert web.news[-1][0] == 20


def test_no_word_is_over_once_a_node_is_heard_and_the_real_outage_brings_its_cure() -> None:
    web = Told()
    web.lasts(3, "both dead")
    web.lasts(9, "holder's agent ended")
    assert ("Resolved", DOWN) in web.said
    web.lasts(2, "holder dead, standby banned")
    assert web.news[-1][1].detail["command"].endswith("--to n2 --force")


def test_an_open_outage_is_sent_again_when_there_is_a_cure() -> None:
    web = Told()
    web.lasts(3, "both dead")
    web.lasts(9, "holder dead, standby banned")
    assert [each.detail["command"].split()[1] for _, each in web.news] == ["doctor", "failover"]


def test_an_alert_that_flapped_is_closed_however_long_nobody_could_see_it() -> None:
    web = Told()
    for _ in range(3):
        web.lasts(1, "no fencing")
        web.lasts(1)
    web.lasts(70, "standby dead")
    web.lasts(1)
    assert web.said.count(("Resolved", "web/eip/failover")) == 1


def test_the_gaps_of_switchovers_do_not_add_up_to_an_alert() -> None:
    web, order = Told(), {"eip": address(request=FailoverRequest("o", N2, False, NOW, 2**42))}
    for _ in range(5):
        web.look({"state": "stopped"}, addresses=order)
        web.lasts(20)
    assert web.said == []


def test_a_silenced_outage_covers_no_trouble_that_begins_later() -> None:
    web = Told()
    web.seen = replace(web.seen, silences={DOWN: 2**42})
    for _ in range(10):
        web.look({"state": "stopped"})
    assert web.said == []
    for _ in range(3):
        web.look({"state": "stopped"}, {"pacemaker_state": "standby"})
    assert web.said == [("Opened", NODE)]


def test_an_outage_is_not_over_because_its_holder_is_forgotten() -> None:
    web = Told()
    web.lasts(3, "failed on both")
    web.lasts(3, "failed on both", addresses={"eip": address(holder=None, interface_id="eni-9")})
    assert [what for what, key in web.said if key == DOWN] == ["Opened"]


def test_a_consequence_keeps_no_old_count_alive() -> None:
    web = Told()
    for kind in ("standby banned", "standby banned", "failed on both", "standby banned"):
        web.lasts(4, kind)
        web.lasts(45)
    assert [each.detail["count"] for _, each in web.news][-1] == 1
