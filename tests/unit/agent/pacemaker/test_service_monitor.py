"""Tests when the agent reports a missing part of a service, and when it reads the CIB."""

from __future__ import annotations

import time
from typing import Any
from unittest.mock import Mock

import pytest
from eip_agent.node_state import LastAction
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.pacemaker.service_monitor import ServiceMonitor, ServiceReader
from eip_agent.report_rules import describe_resource
from eip_agent.state_store import StateStore
from eip_agent.system import CommandResult
from eip_agent.task import contain_errors
from eip_contract.report import MissingService, ResourceState

from tests.support.agent.builders import with_view
from tests.support.agent.records import update_store

EMPTY = "<resources/><constraints/>"


class Harness:
    """Runs the real monitor and reader, with a fake clock, CIB and missing part."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now, self.configuration, self.last_change, self.cib_reads = 100.0, EMPTY, 0, 0
        self.status = "<resources><resource id='eip'/></resources>"
        self.missing: MissingService | None = None
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        monkeypatch.setattr("eip_agent.pacemaker.cib.check_command", self._query_cib)
        monkeypatch.setattr(ServiceGraph, "find_missing_part", lambda *_: self.missing)
        self.store = StateStore("n1", "i-1", Mock(load=lambda _now: {}))
        self.monitor = ServiceMonitor(self.store, ServiceReader(["eip"]).read)

    def _query_cib(self, *_: str) -> CommandResult:
        self.cib_reads += 1
        sections = f"<configuration><crm_config/><nodes/>{self.configuration}</configuration>"
        return CommandResult("cibadmin", 0, f"<cib validate-with='x'>{sections}<status/></cib>")

    def configure(self, configuration: str) -> None:
        self.configuration, self.last_change = configuration, self.last_change + 1

    def poll(self, seconds: int = 1, **view: Any) -> ResourceState:
        """Poll Pacemaker once per second, and return the report's entry for a started resource."""
        summary = f"<summary><last_change time='{self.last_change}'/></summary>"
        xml = f"<result>{summary}{self.status}</result>"
        update_store(self.store, poll__crm_mon_xml=xml, pacemaker=with_view(**view))
        for _ in range(seconds):
            update_store(self.store, poll__read_at=self.now)
            with contain_errors(self.store, "check_services", self.monitor.record_error):
                self.monitor.step()
            self.now += 1
        return describe_resource(self.store.snapshot(), "eip", ResourceState("started", 5))


@pytest.fixture
def harness(monkeypatch: pytest.MonkeyPatch) -> Harness:
    return Harness(monkeypatch)


def report_service(harness: Harness, state: str, seconds: int, **view: Any) -> str:
    """Keep `db` in a state ("" for running) for some time, and return the reported state."""
    harness.missing = MissingService("db", state) if state else None
    missing = harness.poll(seconds, **view).missing_service
    return missing.state if missing else ""


def test_missing_service_is_reported_from_grace_period_until_it_runs(harness: Harness) -> None:
    assert report_service(harness, "stopped", 14) == ""
    assert report_service(harness, "stopped", 4) == "stopped"
    assert report_service(harness, "stopped", 60, is_in_transition=True) == "stopped"
    assert report_service(harness, "", 2) == ""
    assert report_service(harness, "stopped", 14) == ""


def test_slow_start_is_reported_after_a_longer_grace_period(harness: Harness) -> None:
    assert report_service(harness, "disabled", 60) == "disabled"
    assert report_service(harness, "stopped", 50, is_in_transition=True) == ""
    assert report_service(harness, "unpromoted", 10) == ""
    assert report_service(harness, "unpromoted", 30, is_in_transition=True) == ""
    assert report_service(harness, "unpromoted", 20, is_in_transition=True) == "unpromoted"


def test_slow_stop_on_the_peer_counts_toward_the_grace_period_of_a_start(harness: Harness) -> None:
    assert report_service(harness, "", 60, is_in_transition=True) == ""
    assert report_service(harness, "stopped", 25, is_in_transition=True) == ""
    assert report_service(harness, "stopped", 20, is_in_transition=True) == "stopped"


def test_finished_transition_does_not_shorten_the_next_grace_period(harness: Harness) -> None:
    assert report_service(harness, "", 80, is_in_transition=True) == ""
    assert report_service(harness, "", 30) == ""
    assert report_service(harness, "stopped", 80, is_in_transition=True) == ""


def test_failed_start_is_reported_while_pacemaker_retries(harness: Harness) -> None:
    assert report_service(harness, "failed", 70, is_in_transition=True) == "failed"


def test_only_a_new_poll_ends_the_grace_period(harness: Harness) -> None:
    assert report_service(harness, "stopped", 1) == ""
    harness.now += 60

    harness.monitor.step()

    services = harness.store.peek().services
    assert (services.get("eip").missing, services.is_in_grace_period) == (None, True)


@pytest.mark.parametrize("state", ["maintenance", "unknown"])
def test_missing_service_is_not_reported_unless_managed(harness: Harness, state: str) -> None:
    assert report_service(harness, "stopped", 60) == "stopped"
    unknown = MissingService("eip", "unknown") if state == "unknown" else None
    assert harness.poll(state=state).missing_service == unknown


def test_interruption_is_reported_immediately_with_its_age(harness: Harness) -> None:
    def poll(seconds: int, **view: Any) -> tuple[int, bool] | None:
        status = harness.poll(seconds, **view).service
        return (status.interrupted_for_ms, status.is_recovering) if status else None

    assert poll(1, is_in_transition=True) == (1_000, True)
    assert poll(3) == (4_000, True)  # Pacemaker shows no action between two steps.
    assert poll(6) == (10_000, False)
    assert poll(1, state="offline") is None
    assert poll(0) is None  # Pacemaker is back, but its state has not been evaluated yet.


@pytest.mark.parametrize("has_run", [False, True])
def test_boot_is_distinguished_from_a_stop_of_pacemaker(harness: Harness, has_run: bool) -> None:
    harness.poll(state="offline")
    if has_run:
        harness.store.set_last_action("eip", LastAction("started", 0))
    entry = describe_resource(harness.store.snapshot(), "eip", ResourceState("unknown", 5))
    assert entry.never_started is not has_run


@pytest.mark.parametrize("configuration", ["<truncated", "<resources/>"], ids=["garbage", "ACL"])
@pytest.mark.parametrize(
    ("before", "expected"), [("", "unknown"), ("disabled", "unknown"), ("stopped", "stopped")]
)
def test_unreadable_cib_makes_the_service_unknown_and_resolves_no_fault(
    harness: Harness, configuration: str, before: str, expected: str
) -> None:
    assert report_service(harness, before, 30) == before
    harness.configure(configuration)
    assert report_service(harness, "", 30) == expected

    harness.configuration = EMPTY
    assert report_service(harness, "", 1) == ""


def test_cib_is_read_at_each_change_and_once_more_a_second_later(harness: Harness) -> None:
    harness.poll(60)
    assert harness.cib_reads == 2

    harness.configure(EMPTY)
    harness.poll(60)
    assert harness.cib_reads == 4


def test_missing_promotion_order_is_reported(harness: Harness) -> None:
    order = "<rsc_order first='db' first-action='promote' then='eip' then-action='start'/>"
    for orders, expected in (("", True), (order, False)):
        harness.configure(
            "<resources><master id='db'/></resources><constraints>"
            "<rsc_colocation rsc='eip' with-rsc='db' with-rsc-role='Master' score='1'/>"
            f"{orders}</constraints>"
        )
        assert harness.poll().starts_before_promotion is expected


@pytest.mark.parametrize("is_fenced", [False, True])
@pytest.mark.parametrize(
    ("resources", "symmetrical", "needs_setup"),
    [
        ("<group id='web'>{}<primitive id='app'/></group>", "false", True),
        ("{}", "true", True),
        ("{}", "false", False),
    ],
)
def test_missing_merge_settings_are_reported_only_without_fencing(
    harness: Harness, resources: str, symmetrical: str, *, needs_setup: bool, is_fenced: bool
) -> None:
    ip = "<primitive id='eip' provider='eip-arbiter'/>"
    harness.configure(
        f"<crm_config><nvpair name='stonith-enabled' value='{is_fenced}'/></crm_config>"
        f"<resources>{resources.format(ip)}</resources><constraints><rsc_order "
        f"id='eip-local-then-eip' first='eip-local' then='eip' symmetrical='{symmetrical}'/>"
        "</constraints>"
    )
    assert harness.poll().lacks_merge_settings is (needs_setup and not is_fenced)


def test_group_member_that_inherits_block_is_reported(harness: Harness) -> None:
    harness.configure(
        "<resources><group id='web'><meta_attributes>"
        "<nvpair id='eip-agent-merge-block-web' name='multiple-active' value='block'/>"
        "</meta_attributes><primitive id='eip' provider='eip-arbiter'/><primitive id='app'/>"
        "</group></resources><constraints/>"
    )
    assert harness.poll().inherits_block == "app"
    assert harness.store.peek().services.get("eip").parts == ("eip", "app")


def test_failed_stop_in_standby_mode_is_reported(harness: Harness) -> None:
    harness.missing = MissingService("db", "failed")
    assert harness.poll(20, state="standby").missing_service == harness.missing


def run_after_restart(harness: Harness, fail_count: int, seconds: int, node: str = "n1") -> int:
    """Show a resource that has failed on n1 as started, and return its interruption's seconds."""
    harness.status = (
        f"<resources><resource id='eip' role='Started'><node name='{node}'/></resource></resources>"
        f"<node_history><node name='n1'><resource_history id='eip' fail-count='{fail_count}'/>"
        "</node></node_history>"
    )
    status = harness.poll(seconds).service
    assert status
    assert status.is_recovering == (not status.uninterrupted)
    return status.interrupted_for_ms // 1000


def test_crash_loop_is_one_interruption_until_the_service_is_stable(harness: Harness) -> None:
    assert [run_after_restart(harness, count, 10) for count in range(1, 6)] == [0, 0, 10, 20, 30]
    assert run_after_restart(harness, 5, 11) == 0


def test_occasional_crashes_are_no_crash_loop(harness: Harness) -> None:
    for count in range(1, 6):
        assert run_after_restart(harness, count, 1) == 0
        harness.poll(30)


def test_failover_ends_a_crash_loop_immediately(harness: Harness) -> None:
    assert [run_after_restart(harness, count, 10) for count in range(1, 4)] == [0, 0, 10]
    assert run_after_restart(harness, 4, 1, "n2") == 0


@pytest.mark.parametrize("role", ["Stopped", "Started"])
def test_disabled_service_is_still_reported_after_pacemaker_stops(
    harness: Harness, role: str
) -> None:
    harness.status = f"<resources><resource id='eip' target_role='{role}'/></resources>"
    harness.poll()
    harness.poll(state="offline")
    status = describe_resource(harness.store.snapshot(), "eip", ResourceState("stopped", 5)).service
    assert bool(status and status.is_disabled) == (role == "Stopped")
