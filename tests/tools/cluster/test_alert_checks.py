"""Each check of the status and the alerts rejects a wrong record, and accepts a similar one."""

from __future__ import annotations

from dataclasses import replace
from math import inf
from typing import Any
from unittest.mock import MagicMock

import pytest

from tests.cluster.harness.alert_checks import (
    ALERT_CHECKS,
    OUTAGE_CHECKS,
    STATUS_CHECKS,
    Alert,
    AlertRecord,
    StatusSample,
    find_alert_violations,
    format_timeline,
    list_evaluated_checks,
)
from tests.cluster.harness.alert_recorder import AlertRecorder, parse_alert, parse_recoveries
from tests.cluster.harness.history import Gap
from tools.lab.emulator.faults import FaultSwitch


def gap(start: float, end: float) -> Gap:
    return Gap(start, end, end)


def status(at: float, state: str) -> list[StatusSample]:
    """Return this sample, and later ones that satisfy all checks."""
    return [StatusSample(at, at + 1, state), *(StatusSample(t, t, "at_risk") for t in (80, 190))]


def build(*alert_times: float, **changes: Any) -> AlertRecord:
    """Return an outage from 0 to 200 s. The alerts alternately open and resolve a DOWN."""
    alerts = [Alert(at, "resolved" if n % 2 else "opened") for n, at in enumerate(alert_times)]
    record = AlertRecord(0, 400, [gap(0, 200)], status(5, "at_risk"), alerts, detections=[0])
    return replace(record, **changes)


OPENED, RESOLVED = Alert(20, "opened"), Alert(205, "resolved")
UNCONFIRMED = replace(OPENED, is_confirmed=False)
TWO_GAPS = [gap(0, 50), gap(55, 200)]

# Each case has an accepted record, a rejected record, and the checks that the latter violates.
CASES = {
    "ok status": (
        build(20, 205, statuses=status(29, "ok")),
        build(20, 205, statuses=status(31, "ok")),
        "status_leaves_ok",
    ),
    "ok status during an operation": (
        build(20, 205, recoveries=[(0, 200)]),
        build(20, 205, recoveries=[(0, 200)], statuses=status(31, "ok")),
        "status_leaves_ok",
    ),
    "no status": (build(20, 205), build(20, 205, statuses=[]), "status_is_available"),
    "no alert": (build(gaps=[gap(0, 92)]), build(gaps=[gap(0, 94)]), "down_opens"),
    "late alert": (build(89, 205), build(91, 205), "down_opens"),
    "late detection": (
        build(99, 205, detections=[10]),
        build(99, 205, detections=[10], node_losses=[5]),
        "down_opens",
    ),
    "no detection": (build(105, 205, detections=[]), build(107, 205, detections=[]), "down_opens"),
    "earlier outage": (build(20, 205, gaps=TWO_GAPS), build(20, 56, gaps=TWO_GAPS), "down_opens"),
    "reopening without a resolution": (
        build(alerts=[OPENED, Alert(50, "updated"), RESOLVED]),
        build(alerts=[OPENED, Alert(50, "opened"), RESOLVED]),
        "down_opens_once",
    ),
    "reopening after a resolution": (
        build(20, 56, 80, 205, gaps=TWO_GAPS),
        build(20, 56, 80, 205),
        "down_stays_open down_opens_once",
    ),
    "early resolution": (build(20, 198), build(20, 196), "down_stays_open"),
    "resolution without Pacemaker": (
        build(20, 100, deliberate_stops=[(90, 195)]),
        build(20, 100, unmonitored=[(0, 195)]),
        "down_stays_open",
    ),
    "late resolution": (build(20, 289), build(20, 291), "down_resolves"),
    "late resolution after a crash": (
        build(20, 369, failed_monitors=[0]),
        build(20, 371, failed_monitors=[0]),
        "down_resolves",
    ),
    "late resolution after a failed start": (
        build(20, 369, failed_starts=[-79]),
        build(20, 369, failed_starts=[-81]),
        "down_resolves",
    ),
    "no resolution": (build(20, unreachable=[(210, inf)]), build(20), "down_resolves"),
    "open while disabled": (
        build(20, 179, deliberate_stops=[(90, 195)]),
        build(20, 181, deliberate_stops=[(90, 195)]),
        "down_resolves",
    ),
    "served client": (
        build(gaps=[], alerts=[UNCONFIRMED, RESOLVED], unmonitored=[(0, 200)]),
        build(gaps=[], alerts=[OPENED, RESOLVED], unmonitored=[(0, 200)]),
        "no_false_down",
    ),
    "served client without AWS": (
        build(gaps=[], alerts=[UNCONFIRMED, RESOLVED], unreachable=[(0, 200)], node_losses=[5]),
        build(20, 205, gaps=[], unreachable=[(0, 200)], node_losses=[5]),
        "no_false_down",
    ),
    "alert long after a gap": (
        build(21, 25, gaps=[gap(0, 20)]),
        build(51, 55, gaps=[gap(0, 20)]),
        "no_false_down",
    ),
    "alert while disabled": (
        build(deliberate_stops=[(0, 195)]),
        build(20, 25, deliberate_stops=[(0, 195)]),
        "no_false_down",
    ),
    "alert in a switchover": (
        build(121, 205, switchovers=[0]),
        build(119, 205, switchovers=[0]),
        "no_down_in_switchover",
    ),
    "failed switchover": (
        build(40, 205, switchovers=[0], aborts=[39]),
        build(40, 205, switchovers=[0], aborts=[41]),
        "no_down_in_switchover",
    ),
    "status in a switchover": (
        build(130, 205, switchovers=[0], statuses=status(121, "down")),
        build(130, 205, switchovers=[0], statuses=status(10, "down")),
        "no_down_in_switchover",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_check_rejects_only_the_wrong_record(name: str) -> None:
    accepted, rejected, checks = CASES[name]
    assert find_alert_violations(accepted) == []
    violations = find_alert_violations(rejected)
    assert [each.check for each in violations] == checks.split()
    assert f"VIOLATION  {violations[0].check}" in format_timeline(rejected, violations)


@pytest.mark.parametrize(
    ("record", "checks"),
    [
        (build(gaps=[gap(0, 20)]), ()),
        (build(21, 25, gaps=[gap(0, 20)]), ALERT_CHECKS),
        (build(gaps=[gap(0, 60)], recoveries=[(0, 60)]), STATUS_CHECKS),
        (build(20, 205), STATUS_CHECKS + OUTAGE_CHECKS + ALERT_CHECKS),
    ],
)
def test_check_counts_as_evaluated_only_if_it_could_fail(
    record: AlertRecord, checks: tuple[str, ...]
) -> None:
    assert list_evaluated_checks(record) == set(checks)


@pytest.mark.parametrize(
    ("changes", "deadline"),
    [
        ({"recoveries": [(0, inf)]}, 90),
        ({"switchovers": [0], "gaps": [gap(0, 300)]}, 210),
        ({"switchovers": [0], "aborts": [25]}, 115),
        ({"unmonitored": [(0, 200)]}, 90),
        ({"unreachable": [(10, 50)]}, 140),
        ({"stalls": [(10, 15), (100, 110)]}, 95),
    ],
)
def test_alert_is_due_at_the_documented_time(changes: dict[str, Any], deadline: float) -> None:
    (violation,) = find_alert_violations(build(**changes))
    assert (violation.check, violation.at) == ("down_opens", deadline)


def test_timeline_lists_changes_in_order() -> None:
    record = build(20, 100, statuses=status(9, "at_risk"))
    lines = format_timeline(record, find_alert_violations(record)).splitlines()
    assert [" ".join(line.split()) for line in lines] == [
        "0.0 s client not served",
        "0.0 s client the outage counts",
        "10.0 s status at_risk",
        "20.0 s alert opened:",
        "100.0 s VIOLATION down_stays_open: DOWN resolves, but the gap lasts another 100 s",
        "100.0 s alert resolved:",
        "200.0 s client served",
    ]


@pytest.mark.parametrize(
    ("event_type", "fields", "expected"),
    [
        ("Problem Opened", {}, ("opened", True)),
        ("Problem Opened", {"is_unconfirmed": True}, ("opened", False)),
        ("Problem Opened", {"is_update": True}, ("updated", True)),
        ("Problem Resolved", {}, ("resolved", True)),
        ("Problem Opened", {"kind": "no-standby"}, None),
    ],
)
def test_only_events_about_a_down_are_alerts(
    event_type: str, fields: dict[str, Any], expected: object
) -> None:
    detail = {"kind": "down", "message": "DOWN: web", "details": "", **fields}
    alert = parse_alert({"detail-type": event_type, "detail": detail}, 0)
    assert (alert and (alert.change, alert.is_confirmed)) == expected


def test_recovery_lasts_until_its_result_or_a_power_loss() -> None:
    lines = [
        "Mar 01 10:00:00.000 n1 pacemaker-execd executing - rsc:app action:stop call_id:4",
        "Mar 01 10:00:10.000 n2 pacemaker-controld Requesting fencing (off) of node n1",
        "Mar 01 10:00:30.000 n2 pacemaker-controld Peer n1 was terminated (off) by n2",
        "Mar 01 10:00:40.000 n2 pacemaker-execd executing - rsc:app action:start call_id:5",
        "Mar 01 10:00:50.000 n2 pacemaker-controld Result of start operation for app on n2: ok",
    ]
    periods = parse_recoveries(lines, {"n1": [], "n2": []})
    assert [end - start for start, end in periods] == pytest.approx([inf, 20, 10], abs=2)
    power_lost_at = periods[0][0] + 25
    assert parse_recoveries(lines, {"n1": [power_lost_at], "n2": []})[0][1] == power_lost_at


@pytest.mark.parametrize(
    ("powered", "blocked", "failed_service", "is_unreachable"),
    [
        ("n1 n2", "", "dynamodb", True),
        ("n1 n2", "", "ec2", False),
        ("n1 n2", "n1", "", True),
        ("n1 n2", "n2", "", False),
        ("n2", "n2", "", True),
        ("", "", "", False),
    ],
)
def test_only_aws_faults_make_the_arbiter_unreachable(
    powered: str, blocked: str, failed_service: str, is_unreachable: bool
) -> None:
    cluster = MagicMock()
    cluster.world.holder.return_value = "n1"
    cluster.machines.powered_nodes = powered.split()
    cluster.machines.nodes_without_aws = set(blocked.split())
    cluster.aws.faults = FaultSwitch()
    cluster.aws.faults.set("error").clear()
    cluster.aws.faults.set("error", operation="StopInstances")
    cluster.aws.faults.set("error", service=failed_service)
    recorder = AlertRecorder(cluster)
    recorder.sample_faults()
    assert bool(recorder.build_record().unreachable) is is_unreachable


def test_repeated_request_and_dry_run_are_not_further_switchovers() -> None:
    cluster = MagicMock()
    recorder = AlertRecorder(cluster)
    (notify,) = cluster.aws.subscribe_to_invocations.call_args.args
    for field in (b'"dry_run": true', b'"request_id": "a"', b'"request_id": "a"'):
        notify(MagicMock(payload=b'{"action": "switchover", %s}' % field, seconds=0))
    assert len(recorder.build_record().switchovers) == 1
