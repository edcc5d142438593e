"""The judgement of what was measured, and the settings that follow from it."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
from eip_agent.config import Settings, load_settings
from eip_agent.tools.doctor.resources import START_TIMEOUT_SECONDS
from eip_arbiter.arbitration.mover import TRUST_DESCRIBE_AFTER_MS
from eip_arbiter.config import EC2_CONNECT_SECONDS, EC2_READ_SECONDS, EC2_RETRY_WINDOW_SECONDS
from eip_arbiter.decision.models import Policy
from eip_arbiter.health.readiness import DESCRIBE_LAG_MS

from tests.support import timing_rule
from tools.acceptance import advice, judge, product, rows
from tools.acceptance.judge import Outage, outage
from tools.acceptance.outside import Answer
from tools.acceptance.rows import QUESTIONS, Row
from tools.acceptance.waiting import Pace

ROOT = Path(__file__).parents[3]


def changes(*seen: tuple[float, bool]) -> list[dict[str, Any]]:
    return [{"at": at, "ok": ok} for at, ok in seen]


@pytest.mark.parametrize(
    ("seen", "seconds"),
    [
        ([(0, True)], 0.0),
        ([(0, True), (12, False), (18, True)], 6.0),
        ([(0, True), (12, False), (13, True), (14, False), (19, True)], 7.0),
        ([(0, True), (5, False), (6, True)], 0.0),
        ([(0, True), (12, False)], None),
        ([(0, True), (12, False), (31, True)], None),
    ],
    ids=["none", "one", "flapping", "before the cause", "for ever", "back after this cause"],
)
def test_an_outage_is_what_lies_between_its_cause_and_the_next_one(
    seen: list[tuple[float, bool]], seconds: float | None
) -> None:
    assert outage(changes(*seen), 10, 30).seconds == seconds


def test_ipv4_may_be_away_for_a_while_and_the_other_ways_not_at_all() -> None:
    short, long, never = Outage(6.0, 45), Outage(180.0, 300), Outage(None, 300)
    assert judge.way("way_ipv4", short, long).verdict == "as expected"
    assert judge.way("way_ipv4", short, never).verdict == "otherwise", "these nodes get another"
    assert judge.way("way_ipv4", short, Outage(301.0, 400)).verdict == "otherwise"
    assert judge.way("way_ipv4", Outage(25.0, 45), long).verdict == "otherwise"
    assert judge.way("way_ipv4", never, long).verdict == "otherwise"
    for row in ("way_ipv6", "way_endpoint"):
        assert judge.way(row, Outage(0.0, 45), Outage(0.5, 45)).verdict == "as expected"
        assert judge.way(row, short, Outage(0.0, 45)).verdict == "otherwise"
        assert judge.way(row, Outage(0.0, 45), never).verdict == "otherwise"


def test_a_call_or_a_look_that_is_too_slow_is_otherwise() -> None:
    assert judge.calls("associate", [0.4, 2.9]).verdict == "as expected"
    assert judge.calls("associate", [0.4, 5.1, 5.1]).verdict == "otherwise"
    assert judge.shown("describe", [0.0, 2.0], 180).measured.startswith(
        "1 of 2 moves were shown late"
    )
    assert judge.shown("describe", [0.0, 61.0], 180).verdict == "otherwise"
    assert judge.shown("describe", [0.0, None], 180).figures == {"most": None}
    assert judge.shown("describe_routes", [0.0, 14.0], 180).verdict == "as expected"
    assert judge.shown("describe_routes", [0.0, 16.0], 180).verdict == "otherwise"
    assert judge.metadata_lag(3.0, 44.0, (45, 300)).verdict == "as expected"
    assert judge.metadata_lag(3.0, None, (45, 300)).verdict == "otherwise"
    assert judge.metadata_alone(64, 0, 5).verdict == "as expected"
    assert judge.metadata_alone(64, 1, 5).verdict == "otherwise"
    assert judge.metadata_alone(0, 0, 5).verdict == "otherwise"


def test_a_node_that_may_speak_for_another_one_is_otherwise() -> None:
    refused = "refused: AccessDeniedException: not authorized to perform: events:PutEvents"
    assert judge.identity(refused).verdict == "as expected"
    assert judge.identity("accepted").verdict == "otherwise"
    assert judge.identity("timeout: no answer").verdict == "otherwise", "that says nothing"


def test_an_account_with_the_published_times_is_healthy() -> None:
    row = judge.calls("associate", [0.3] * 5 + [1.0] * 8 + [2.0, 2.0, 5.0, 10.0])
    assert row.verdict == "as expected"
    assert "would repeat 2 of them" in row.measured
    assert values({"associate": row})["EC2_READ_SECONDS"] == EC2_READ_SECONDS


def test_a_call_and_its_dry_run_have_to_agree() -> None:
    refused, allowed = "UnauthorizedOperation", judge.ALLOWED
    assert (
        judge.policy("untagged", refused, (refused,) * 2, (refused,) * 2).verdict == "as expected"
    )
    assert judge.policy("untagged", refused, (refused,) * 2, (allowed,) * 2).verdict == "otherwise"
    row = judge.policy("by_instance", allowed, (allowed, refused))
    assert (row.verdict, row.measured) == ("otherwise", f"allowed, but its dry run: {refused}")


def test_a_clients_gap_is_the_longest_time_without_a_page_since_the_cause() -> None:
    seen = [(0, "n1"), (9.9, "n1"), (10.5, "n1"), (12, "n2"), (17, "n2"), (17.1, "n2")]
    answers = [Answer(*one) for one in seen]
    row = judge.gap("order_client", answers, "n2", 10, 8)
    assert (row.verdict, row.figures) == ("as expected", {"gap": 5, "back": 2})
    assert judge.gap("order_client", answers, "n2", 10, 60).verdict == "otherwise", "it ended"
    assert (
        judge.gap("order_client", [*answers, Answer(18, "n1")], "n2", 10, 8).verdict == "otherwise"
    )
    assert judge.gap("order_client", answers[:3], "n2", 10, 60).verdict == "otherwise"
    late = [*answers[:3], Answer(41, "n2")]
    assert judge.gap("order_client", late, "n2", 10, 31).verdict == "otherwise"
    assert judge.reach([5.0, 21.0], 60).verdict == "otherwise"


def test_a_dry_run_of_a_route_changes_nothing() -> None:
    assert judge.dry_run_route("DryRunOperation", stays=True).verdict == "as expected"
    assert judge.dry_run_route("DryRunOperation", stays=False).verdict == "otherwise"
    assert judge.dry_run_route("no error", stays=True).verdict == "otherwise"


def test_a_failover_needs_a_grant_the_service_in_time_and_no_failure_that_stays() -> None:
    assert judge.moved("order", 0.1, 9.0, []).verdict == "as expected"
    assert judge.moved("order", None, 9.0, []).verdict == "otherwise"
    assert judge.moved("order", 0.1, 61.0, []).verdict == "otherwise"
    assert judge.moved("order", 0.1, 9.0, ["eip_start_0 on n1"]).verdict == "otherwise"
    astray = judge.moved("order", 0.1, 9.0, [], ["rtb-1"])
    assert astray.verdict == "otherwise"
    assert "rtb-1 does not lead there" in astray.measured


def test_a_page_and_graphs_without_content_are_otherwise() -> None:
    assert judge.page("<p>n1 and n2</p>", ["n1", "n2"]).verdict == "as expected"
    assert judge.page("<p>n1</p>", ["n1", "n2"]).verdict == "otherwise"
    assert judge.page({"errorMessage": "n1 n2"}, ["n1", "n2"]).verdict == "otherwise"
    assert judge.search({"moves": 3, "failed": 0}, []).verdict == "as expected"
    assert judge.search({"moves": 0}, []).verdict == "otherwise"
    assert judge.search({"moves": 3}, ["Invalid SEARCH"]).verdict == "otherwise"


def values(rows: dict[str, Row]) -> dict[str, int | None]:
    return {setting.name: setting.value for setting in advice.settings(rows)}


def why(rows: dict[str, Row], name: str) -> str:
    (found,) = [setting for setting in advice.settings(rows) if setting.name == name]
    return found.why


def lag(came: float | None, went: float | None) -> dict[str, Row]:
    return {"metadata_lag": judge.metadata_lag(came, went, (45, 300))}


def way(came: Outage) -> dict[str, Row]:
    return {"way_ipv4": judge.way("way_ipv4", came, Outage(180.0, 300))}


def slowest(seconds: float) -> dict[str, Row]:
    return {"associate": judge.calls("associate", [0.5, seconds, seconds, 60.0, 0.1])}


def test_settings_stay_at_their_defaults_where_the_figures_allow_it() -> None:
    quick = slowest(0.5) | lag(4.0, 9.0) | way(Outage(6.0, 45))
    assert values(quick) == {s.name: s.default for s in advice.settings({})}


def test_without_a_measurement_there_is_no_advice() -> None:
    assert set(values({}).values()) == {None}
    failed = {"associate": rows.failed("associate", "no answer")}
    assert why(failed, "EC2_READ_SECONDS") == "associate: failed"
    assert why({}, "EC2_READ_SECONDS") == "associate: not measured"


def test_settings_are_raised_to_twice_of_what_was_seen_and_something() -> None:
    slow = slowest(4.5) | lag(31.0, 28.0) | way(Outage(26.0, 45))
    assert values(slow) == {
        "EC2_READ_SECONDS": 6,
        "metadata_lag_seconds": 65,
        "start timeout": 80,
    }


def fits(name: str, value: int) -> bool:
    """What the product itself says of a value; independent of what the run asks it."""
    call_ms = 1000 * (EC2_CONNECT_SECONDS + EC2_READ_SECONDS + EC2_RETRY_WINDOW_SECONDS)
    start_seconds = START_TIMEOUT_SECONDS
    if name == "EC2_READ_SECONDS":
        call_ms += 1000 * (value - EC2_READ_SECONDS)
    elif name == "start timeout":
        start_seconds = value
    else:
        environment = {"EIP_AGENT_METADATA_LAG_SECONDS": str(value)}
        needed = {"EIP_AGENT_CLUSTER_ID": "c", "EIP_AGENT_BUS": "b", "EIP_AGENT_TABLE": "tab"}
        assert load_settings(os.devnull, {**environment, **needed}).metadata_lag_seconds == value
    return timing_rule.holds(Policy(ec2_call_ms=call_ms), start_seconds)


@pytest.mark.parametrize("seconds", [0.5, 2.4, 2.6, 3.0, 3.01, 3.2, 4.4, 5.2, 44.0, 160.0, 290.0])
def test_a_value_that_is_advised_is_one_that_the_product_takes_and_a_row_without_one_is_otherwise(
    seconds: float,
) -> None:
    for found in (slowest(seconds), lag(seconds, 1.0), lag(1.0, seconds), way(Outage(seconds, 45))):
        (row,) = found.values()
        (setting,) = [s for s in advice.settings(found) if row.id in s.why]
        if setting.value is None:
            assert "does not fit this account's EC2: please open an issue" in setting.why
            assert row.verdict == "otherwise", setting
            assert "does not fit" in row.measured
        else:
            assert setting.value >= (seconds + 1 if row.id == "associate" else 2 * seconds)
            assert fits(setting.name, setting.value)


def test_a_read_time_is_enough_for_the_slower_of_both_calls() -> None:
    slow = {"replace_route": judge.calls("replace_route", [4.5])}
    assert values(slowest(0.5) | slow)["EC2_READ_SECONDS"] == 6
    assert "replace_route" in why(slowest(0.5) | slow, "EC2_READ_SECONDS")
    assert "associate" in why(slowest(4.5) | slow, "EC2_READ_SECONDS")


def test_a_read_time_that_the_function_has_no_time_for_is_not_advised() -> None:
    assert judge.calls("associate", [4.9]).verdict == "as expected"
    told = why(slowest(5.2), "EC2_READ_SECONDS")
    assert told.startswith("5.20 s (associate) and 1 s, 7, is refused: one EC2 call (9000 ms)")


@pytest.mark.parametrize(
    ("found", "name", "told"),
    [
        (lag(None, 3.0), "metadata_lag_seconds", "more than 90 s: metadata_lag was not over"),
        (lag(3.0, None), "metadata_lag_seconds", "more than 600 s"),
        (way(Outage(None, 45)), "start timeout", "more than 110 s"),
    ],
)
def test_where_a_wait_ran_out_more_than_it_is_asked_for(
    found: dict[str, Row], name: str, told: str
) -> None:
    assert why(found, name).startswith(told)
    assert values(found)[name] is None
    (row,) = found.values()
    assert row.verdict == "otherwise"
    assert "as it is" not in str(advice.settings(found))


def test_a_wait_is_told_for_the_half_that_it_was_for() -> None:
    told = judge.metadata_lag(None, None, (45, 300)).measured
    assert told.startswith("that it came: not in 45 s; that it went: not in 300 s")


@pytest.mark.parametrize(
    ("name", "taken", "refused", "told"),
    [
        ("EC2_READ_SECONDS", 6, 7, "must be below the function timeout"),
        ("metadata_lag_seconds", 300, 301, "up to 300"),
    ],
)
def test_the_product_itself_is_asked_of_a_value(
    name: str, taken: int, refused: int, told: str
) -> None:
    assert product.problems(name, taken) == []
    (problem,) = product.problems(name, refused)
    assert told in problem
    assert product.problems("no_such_setting", 1) == ["no_such_setting: no such setting"]


def test_the_defaults_are_the_products() -> None:
    assert advice.READ_SECONDS == EC2_READ_SECONDS
    assert f"{EC2_READ_SECONDS} s" in QUESTIONS["associate"].expects
    assert f"{judge.GAP_SECONDS:.0f} s" in QUESTIONS["order_client"].expects
    assert Settings().metadata_lag_seconds == advice.METADATA_LAG_SECONDS
    assert judge.MOVED_SECONDS * 1000 == DESCRIBE_LAG_MS
    assert judge.TOLD_SECONDS * 1000 == TRUST_DESCRIBE_AFTER_MS
    assert f"{judge.TOLD_SECONDS} s" in QUESTIONS["describe_routes"].expects
    assert f"{judge.FOLLOWED_SECONDS:.0f} s" in QUESTIONS["packets"].expects
    assert Pace().went == judge.BACK_SECONDS, "so long it is waited for"
    for limit in (judge.MAPPING_SECONDS, judge.BACK_SECONDS):
        assert f"{limit:.0f} s" in QUESTIONS["way_ipv4"].expects
    assert START_TIMEOUT_SECONDS == advice.START_TIMEOUT_SECONDS
    told = QUESTIONS["metadata_lag"].expects + QUESTIONS["describe"].expects
    assert f"{advice.METADATA_LAG_SECONDS} s" in told
    assert f"{judge.MOVED_SECONDS} s" in told
