"""Tests of the emails and the `list` output when an Availability Zone with 40 clusters fails.

The production reconciler, notifier, API handler and CLI run on in-memory clusters and a fake clock.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any
from unittest.mock import Mock, patch

import pytest
from botocore.exceptions import EndpointConnectionError
from eip_arbiter.aws.email_limiter import COOLDOWN_MS, ROUTINE_SLOTS, SLOTS, EmailLimiter
from eip_arbiter.aws.fleet_store import decode_check_result, encode_check_result
from eip_arbiter.aws.notifier import AwsNotifier
from eip_arbiter.health.checker import ClusterRecord
from eip_arbiter.health.models import CheckResult
from eip_arbiter.reconciler import loop
from eip_arbiter_cli.__main__ import main
from eip_arbiter_cli.client import ControlPlane, ExitCode

from tests.support.builders import NOW, holding, snapshot, standing_by
from tests.support.fake_region import Region

NAMES = [f"c{number:02d}" for number in range(40)]
ZONE_A, ZONE_B, ZONE_C = (f"eu-central-1{letter}" for letter in "abc")
OPENED = "{} clusters are at risk: nodes in eu-central-1b are unreachable."
RESOLVED = "Resolved: unreachable nodes of {} clusters in eu-central-1b."
RunList = Callable[..., tuple[Any, list[str]]]


class Fleet(Region):
    """Clusters whose active node n1 is in zone a and whose standby node n2 is in zone b.

    Attributes:
        faults: Changes to a node's healthy report, by cluster ID and node number.
        zones: The zones of n1 and n2, by cluster ID. Only these clusters exist.
        emails: The body of each email that SNS accepted.
    """

    def __init__(self, size: int) -> None:
        super().__init__()
        self.zones = dict.fromkeys(NAMES[:size], (ZONE_A, ZONE_B))
        self.faults = dict[tuple[str, int], dict[str, Any]]()
        self.checks, self.silences = dict[str, CheckResult](), dict[str, int]()
        self.emails, self.events, self.is_sns_down = list[str](), list[Any](), False
        fake: Any = self
        limiter = EmailLimiter(fake, lambda: self.now_ms, self.telemetry)
        self.free_at_ms = dict.fromkeys(SLOTS, 0)
        notifier = AwsNotifier(fake, Mock(cli_options="", runbook_url=""), self.telemetry, limiter)
        notifier.sns = self
        arbiter = replace(self.arbiter, notifier=notifier)
        self.reconciler = loop.Reconciler(
            arbiter, self.ec2, fake, lambda _gauges: None, lambda _: None
        )

    def fail(self, names: Iterable[str], node: int = 2) -> None:
        self.faults |= {(name, node): {"received_at_ms": self.now_ms} for name in names}

    def take_down(self, names: Sequence[str]) -> None:
        """Fail the active nodes. The standby nodes notice, but do not start the service."""
        self.fail(names, node=1)
        lost = {"members": ("n2",), "suspects": {"n1": 59_000}}
        self.faults |= {(name, 2): lost for name in names}

    def run(self, minutes: int) -> list[str]:
        """Run the reconciler once a minute, and return the first line of each new email."""
        start = len(self.emails)
        for _ in range(minutes):
            self.now_ms += 60_000
            with patch("time.sleep", self.sleep):
                self.reconciler.run()
        return [email.splitlines()[0] for email in self.emails[start:]]

    def sleep(self, seconds: float) -> None:
        self.now_ms += int(seconds * 1000)

    def take_slot(self, now_ms: int, *, is_urgent: bool) -> str | None:
        """Return a free slot. test_email_rate.py tests the real store."""
        slots = SLOTS if is_urgent else ROUTINE_SLOTS
        return next((slot for slot in slots if self.free_at_ms[slot] <= now_ms), None)

    def release_slot(self, slot: str, _taken_at_ms: int, now_ms: int) -> None:
        self.free_at_ms[slot] = now_ms + COOLDOWN_MS

    def publish(self, **request: str) -> None:
        if self.is_sns_down:
            raise EndpointConnectionError(endpoint_url="sns")
        self.emails.append(request["Message"])

    def put_events(self, **request: Any) -> Any:
        self.events += [json.loads(entry["Detail"]) for entry in request["Entries"]]
        return {"Entries": [{}]}

    def record_run(self, at_ms: int) -> int:
        return at_ms - 60_000

    def list_cluster_ids(self) -> frozenset[str]:
        return frozenset(self.zones)

    def read_last_check(self, cluster_id: str) -> CheckResult:
        return replace(self.checks.get(cluster_id, CheckResult()), silences=self.silences)

    def save_outage_flag(self, cluster_id: str, *, has_outage: bool) -> None:
        """Do nothing, because no report triggers a check in these tests."""

    def save_check(self, cluster_id: str, result: CheckResult) -> bool:
        assert result.revision == self.read_last_check(cluster_id).revision
        stored = decode_check_result(encode_check_result(result), {})
        self.checks[cluster_id] = replace(stored, revision=result.revision + 1)
        return True

    def read_clusters(self, cluster_ids: Sequence[str]) -> Iterator[ClusterRecord]:
        healthy: dict[str, Any] = {"ago_ms": NOW - self.now_ms, "public_ips": ("203.0.113.10",)}
        for name in cluster_ids:
            n1 = holding(**healthy | self.faults.get((name, 1), {}))
            n2 = standing_by(**healthy | {"public_ips": ()} | self.faults.get((name, 2), {}))
            first, second = self.zones[name]
            state = snapshot(replace(n1, zone=first), replace(n2, zone=second))
            yield ClusterRecord(name, replace(state, cluster_id=name), self.read_last_check(name))


@pytest.fixture(autouse=True)
def _skip_tag_scan(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loop, "read_tags", lambda *_: loop.RegionTags(None, None))


def test_zone_outage_across_three_runs_sends_one_alert_and_one_resolution() -> None:
    fleet, waves = Fleet(40), (NAMES[:1], NAMES[1:25], NAMES[25:])
    for wave in waves:
        fleet.fail(wave)
        assert fleet.run(1) == []
    assert fleet.run(2) == [OPENED.format(40)]
    assert ", ".join(NAMES) in fleet.emails[0]
    assert fleet.emails[0].splitlines()[3:5] == [
        "Run:",
        f"eip-arbiter list --problems --zone {ZONE_B}",
    ]
    assert sorted(each["cluster_id"] for each in fleet.events if each.get("zone")) == NAMES
    # A booting node is reachable before it is healthy.
    fleet.faults = {key: {"health_failures": ("booting",)} for key in fleet.faults}
    for wave in waves:
        assert fleet.run(1) == []
        for name in wave:
            del fleet.faults[name, 2]
    assert fleet.run(2) == [RESOLVED.format(40)]


def test_outages_and_unrelated_problems_keep_their_own_emails() -> None:
    fleet = Fleet(6)
    fleet.zones |= {"c02": (ZONE_B, ZONE_A), "c03": (ZONE_B, ZONE_A), "c04": (ZONE_A, ZONE_C)}
    # The active node of c01 stops reporting, but its peer still sees it, so c01 is only at risk.
    fleet.zones["c01"] = ZONE_B, ZONE_A
    fleet.fail(["c01"], node=1)
    fleet.fail(["c00", "c04"])
    fleet.take_down(["c02", "c03"])
    fleet.faults["c05", 2] = {"health_failures": ("disk is full",)}
    assert sorted(fleet.run(4)) == [
        OPENED.format(2),
        "DOWN: no node is serving c02 (203.0.113.10).",
        "DOWN: no node is serving c03 (203.0.113.10).",
        "c04 is at risk: n2 cannot take over.",
        "c05 is at risk: n2 cannot take over.",
    ]


def test_one_run_emails_every_outage_before_any_warning() -> None:
    fleet = Fleet(40)
    fleet.faults = {(name, 2): {"health_failures": ("disk is full",)} for name in NAMES[::2]}
    assert fleet.run(2) == []
    fleet.take_down(NAMES[1::2])
    assert [subject.startswith("DOWN") for subject in fleet.run(1)] == [True] * 20 + [False] * 20


def test_emails_that_do_not_fit_into_one_run_are_sent_by_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(loop, "EMAIL_TIME_LIMIT_MS", 5_000)
    fleet = Fleet(40)
    fleet.take_down(NAMES)
    assert 0 < len(fleet.run(1)) < 40
    fleet.run(1)
    assert len(fleet.emails) == len(set(fleet.emails)) == 40


def test_nodes_that_are_partitioned_but_still_report_share_one_alert() -> None:
    fleet = Fleet(3)
    isolated = {"members": ("n2",), "quorate": False, "quorum_mode": "majority"}
    fleet.faults = {(name, 2): isolated for name in fleet.zones}
    assert fleet.run(4) == [OPENED.format(3)]


def test_single_failure_is_emailed_without_waiting() -> None:
    fleet = Fleet(2)
    fleet.fail(["c00"])
    assert fleet.run(2) == ["c00 is at risk: n2 cannot take over."]


def test_resolution_waits_only_two_minutes_for_a_node_that_stays_down() -> None:
    fleet = Fleet(3)
    fleet.fail(fleet.zones)
    fleet.run(2)
    del fleet.faults["c00", 2], fleet.faults["c01", 2]
    assert fleet.run(3) == [RESOLVED.format(2)]
    assert "c02" not in fleet.emails[-1]


def test_silenced_cluster_is_neither_alerted_nor_reported_as_resolved() -> None:
    fleet = Fleet(3)
    keys = [f"{name}/{standing_by().instance_id}/node" for name in fleet.zones]
    fleet.silences = {keys[0]: 2 * NOW}
    fleet.fail(fleet.zones)
    assert fleet.run(2) == [OPENED.format(2)]
    assert "c00" not in fleet.emails[0]
    fleet.silences = dict.fromkeys(keys, 2 * NOW)
    (subject,) = fleet.run(2)
    assert subject.startswith("Silenced (not resolved)")


def test_rejected_emails_are_retried_in_order_and_events_are_not_repeated() -> None:
    fleet = Fleet(3)
    fleet.is_sns_down = True
    fleet.fail(fleet.zones)
    fleet.run(3)
    fleet.faults.clear()
    fleet.run(1)
    fleet.is_sns_down = False
    assert fleet.run(2) == [OPENED.format(3), RESOLVED.format(3)]
    assert sum("key" in event for event in fleet.events) == 6


def test_last_email_is_an_alert_if_the_zone_failed_again_while_sns_was_down() -> None:
    fleet = Fleet(2)
    fleet.is_sns_down = True
    for _ in range(2):
        fleet.faults.clear()
        fleet.run(1)
        fleet.fail(fleet.zones)
        fleet.run(2)
    fleet.is_sns_down = False
    assert fleet.run(1) == [OPENED.format(2), RESOLVED.format(2), OPENED.format(2)]


@pytest.fixture
def run_list(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> RunList:
    """Return a function that runs `list` on a fleet, and returns the exit code and the lines."""

    def run(fleet: Fleet, *options: str) -> tuple[Any, list[str]]:
        monkeypatch.setattr(ControlPlane, "_invoke", lambda *args: fleet.call_api(args[-1]))
        monkeypatch.setattr("sys.argv", ["eip-arbiter", "list", *options])
        with pytest.raises(SystemExit) as exit_info:
            main()
        return exit_info.value.code, capsys.readouterr().out.splitlines()

    return run


def test_list_ends_with_every_outage_the_totals_and_the_zone(run_list: RunList) -> None:
    fleet = Fleet(40)
    fleet.zones |= dict.fromkeys(NAMES[30:35], (ZONE_B, ZONE_A))
    fleet.fail(NAMES[:30])
    fleet.take_down(NAMES[30:35])
    fleet.now_ms += 60_000
    code, lines = run_list(fleet)
    assert code == ExitCode.PROBLEMS
    assert len(lines) < 60
    assert sum(line.startswith("DOWN: ") for line in lines[-20:]) == 5
    assert lines[-1] == f"40 clusters: 5 DOWN, 30 at risk, 5 ok. Unreachable nodes in {ZONE_B}: 35."
    _, lines = run_list(fleet, "--problems")
    assert sum(" is at risk: " in line for line in lines) == 30
    assert not any(line.startswith("ok ") for line in lines)


def test_list_applies_the_zone_before_the_limit_and_refuses_a_typo(run_list: RunList) -> None:
    fleet = Fleet(3)
    fleet.zones["c02"] = ZONE_A, ZONE_C
    _, (_, row, _, totals) = run_list(fleet, "--zone", ZONE_C, "--limit", "1")
    assert (row.split()[1], row.split()[-1], totals) == ("c02", ZONE_A, "1 cluster: 1 ok.")
    assert run_list(fleet, "--zone", "eu-central-1") == (ExitCode.REFUSED, [])


def test_list_of_problems_succeeds_if_all_clusters_are_healthy(run_list: RunList) -> None:
    code, lines = run_list(Fleet(2), "--problems")
    assert (code, lines[-1]) == (ExitCode.OK, "2 clusters: 2 ok.")
