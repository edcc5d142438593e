"""The evaluation of measurements, and the recommended settings."""

from __future__ import annotations

import pytest
from eip_arbiter.arbitration.mover import TRUST_DESCRIBE_AFTER_MS
from eip_arbiter.config import EC2_CALL_MS, EC2_READ_SECONDS
from eip_arbiter.decision.models import Policy
from eip_arbiter.health.serving import DESCRIBE_LAG_MS

from tests import ROOT
from tools.acceptance import evaluation as ev
from tools.acceptance.checks import CHECKS, Result
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.measurements import failovers, routes
from tools.acceptance.recommendations import recommend_settings
from tools.acceptance.timing import Timing
from tools.acceptance.validation import validate_ec2_read_seconds
from tools.acceptance.web_client import Response

BEFORE = [Response(at, "n1") for at in (0, 9.9, 10.5)]
AFTER = [Response(at, "n2") for at in (12, 17, 17.1)]


def evaluate_outage(kind: str, associate: float | None, disassociate: float | None) -> Result:
    outages = ev.Outage(associate, 45), ev.Outage(disassociate, 300)
    return ev.evaluate_outages(f"{kind}_outage", *outages)


def evaluate_lag(associate: float | None, disassociate: float | None) -> Result:
    return ev.evaluate_metadata_lag(associate, disassociate, (45, 300))


def evaluate_median(median: float, check_id: str = "associate") -> Result:
    return ev.evaluate_call_times(check_id, [0.1, median, 60])


@pytest.mark.parametrize(
    "result",
    [
        evaluate_outage("ipv4", 19, 299),
        evaluate_outage("ipv6", 0, 0.5),
        evaluate_median(4.9),
        evaluate_lag(3, 44),
        ev.evaluate_describe_lag("describe_routes", [0, 14], 180),
        ev.evaluate_route_traffic([0.3, 1.9], [0, 1], 10),
    ],
    ids=lambda result: result.id,
)
def test_measurement_just_within_its_limit_passes(result: Result) -> None:
    assert result.status == "passed"


@pytest.mark.parametrize(
    "result",
    [
        evaluate_outage("ipv4", 6, None),
        evaluate_outage("ipv4", 6, 301),
        evaluate_outage("ipv4", 25, 180),
        evaluate_outage("ipv4", None, 180),
        evaluate_outage("ipv6", 6, 0),
        evaluate_outage("endpoint", 0, 6),
        evaluate_median(5.1),
        evaluate_lag(3, None),
        evaluate_lag(46, 3),
        ev.evaluate_describe_lag("describe_addresses", [0, 61], 180),
        ev.evaluate_describe_lag("describe_addresses", [0, None], 180),
        ev.evaluate_describe_lag("describe_routes", [0, 16], 180),
        ev.evaluate_metadata_availability(requests=64, failures=1, outage_seconds=5),
        ev.evaluate_metadata_availability(requests=0, failures=0, outage_seconds=5),
        ev.evaluate_forgery("impersonation", "timeout"),
        ev.evaluate_policy("policy_untagged", "denied", ("denied",) * 2, ("allowed",) * 2),
        ev.evaluate_policy("policy_instance", "allowed", ("allowed", "denied")),
        ev.evaluate_downtime("stops_again", BEFORE + AFTER, "n2", 10, 60),
        ev.evaluate_downtime("moves_back", [*BEFORE, *AFTER, Response(18, "n1")], "n2", 10, 8),
        ev.evaluate_downtime("never_recovers", BEFORE, "n2", 10, 60),
        ev.evaluate_downtime("recovers_late", [*BEFORE, Response(41, "n2")], "n2", 10, 31),
        ev.evaluate_address_traffic([5, 21], 60),
        ev.evaluate_address_traffic([5, None], 60),
        ev.evaluate_route_traffic([1, None], [1, 1], 10),
        ev.evaluate_route_traffic([1, 1], [1, 2], 10),
        ev.evaluate_route_dry_run("DryRunOperation", is_unchanged=False),
        ev.evaluate_route_dry_run("no error", is_unchanged=True),
        ev.evaluate_failover("no_grant", None, 9, []),
        ev.evaluate_failover("late_start", 0.1, 61, []),
        ev.evaluate_failover("failed_operation", 0.1, 9, ["eip_start_0 on n1"]),
        ev.evaluate_failover("stale_route", 0.1, 9, [], ["rtb-1"]),
        ev.evaluate_dashboard("<p>n1</p>", ["n1", "n2"]),
        ev.evaluate_dashboard({"errorMessage": "n1 n2"}, ["n1", "n2"]),
        ev.evaluate_metrics({"moves": 0}, []),
        ev.evaluate_metrics({"moves": 3}, ["Invalid SEARCH"]),
    ],
    ids=lambda result: result.id,
)
def test_bad_measurement_is_unexpected(result: Result) -> None:
    assert result.status == "unexpected"


@pytest.mark.parametrize(
    ("toggle_times", "seconds"),
    [([], 0), ([12, 18], 6), ([12, 13, 14, 19], 7), ([5, 6], 0), ([12], None), ([12, 31], None)],
    ids=["none", "single", "flapping", "before the window", "permanent", "beyond the window"],
)
def test_outage_lasts_from_the_first_failure_to_the_last_recovery(
    toggle_times: list[int], seconds: int | None
) -> None:
    changes = [{"at": at, "ok": index % 2 == 0} for index, at in enumerate([0, *toggle_times])]
    assert ev.find_outage(changes, 10, 30).seconds == seconds


def test_downtime_is_the_longest_gap_since_the_trigger() -> None:
    result = ev.evaluate_downtime("failover_client", BEFORE + AFTER, "n2", started_at=10, waited=8)
    assert (result.status, result.values) == ("passed", {"downtime": 5, "recovery": 2})


def test_traffic_lag_is_measured_from_each_route_change() -> None:
    changes = [{"at": at, "ok": at in {14, 41}} for at in (9, 14, 21, 41, 42)]
    assert routes.find_traffic_lags(changes, [10, 20, 30, 40], 10) == [4, 1, None, 2]


@pytest.mark.parametrize(
    ("sample", "failures"), [("healthy.n1", []), ("failed_monitor.n1", ["eip_monitor_10000 on n2"])]
)
def test_failures_are_parsed_from_real_crm_mon_output(sample: str, failures: list[str]) -> None:
    xml = (ROOT / f"tests/support/agent/samples/{sample}.xml").read_text()
    assert failovers.parse_failures(xml) == failures


@pytest.mark.parametrize("output", ["", "1795000000.%N", "nan"])
def test_invalid_timestamp_from_a_node_is_rejected(output: str) -> None:
    with pytest.raises(AcceptanceError, match="Expected a timestamp"):
        failovers.parse_timestamp(output)


@pytest.mark.parametrize(
    ("results", "values", "reason"),
    [
        ([evaluate_median(0.5)], [5], ""),
        ([evaluate_median(1), evaluate_median(4.5, "replace_route")], [6], "_route`"),
        ([Result("associate", "timeout", "error")], [None], "(`associate`: error)"),
        ([evaluate_median(5.2)], [None], "7 is invalid: one EC2 call (9000 ms)"),
        ([evaluate_median(5.2)], [None], "No valid value"),
    ],
)
def test_settings_are_recommended_only_if_measured_and_valid(
    results: list[Result], values: list[int | None], reason: str
) -> None:
    recommendations = recommend_settings({result.id: result for result in results})
    assert [recommendation.value for recommendation in recommendations] == values
    assert any(reason in recommendation.reason for recommendation in recommendations)


def test_largest_valid_settings_satisfy_the_products_limits() -> None:
    assert validate_ec2_read_seconds(6) is None
    assert validate_ec2_read_seconds(7)
    policy = Policy(ec2_call_ms=EC2_CALL_MS + 1000 * (6 - EC2_READ_SECONDS))
    assert policy.ec2_call_ms < policy.function_timeout_ms < policy.move_timeout_ms


def test_limits_match_the_product_and_the_text_of_the_report() -> None:
    defaults = [recommendation.default for recommendation in recommend_settings({})]
    assert defaults == [EC2_READ_SECONDS]
    assert ev.MAX_METADATA_LAG * 1000 < DESCRIBE_LAG_MS
    assert ev.MAX_DESCRIBE_ADDRESSES_LAG * 1000 == DESCRIBE_LAG_MS
    assert ev.MAX_DESCRIBE_ROUTES_LAG * 1000 == TRUST_DESCRIBE_AFTER_MS
    assert Timing().disassociate_window == ev.MAX_DISASSOCIATE_OUTAGE
    for check_id, limit in (
        ("associate", EC2_READ_SECONDS),
        ("metadata_lag", ev.MAX_METADATA_LAG),
        ("failover_client", ev.MAX_CLIENT_DOWNTIME),
        ("describe_addresses", ev.MAX_DESCRIBE_ADDRESSES_LAG),
        ("describe_routes", ev.MAX_DESCRIBE_ROUTES_LAG),
        ("route_traffic", ev.MAX_ROUTE_TRAFFIC_LAG),
        ("ipv4_outage", ev.MAX_ASSOCIATE_OUTAGE),
        ("ipv4_outage", ev.MAX_DISASSOCIATE_OUTAGE),
    ):
        assert f"less than {limit:.0f} s" in CHECKS[check_id].expected
