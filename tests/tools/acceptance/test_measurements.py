"""Measurements that the full run does not reach, mostly because the emulator cannot support them.

The tests share one cluster, and stub the responses that only real AWS could give.
"""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.tools.acceptance.emulated_account import (
    TIMING,
    EmulatedAccount,
    FakeBuilder,
    start_account,
)
from tests.tools.acceptance.stubs import Handler, Json, ServiceError, create_stub
from tools.acceptance.checks import Result
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.measurements import (
    addresses,
    alerts,
    connectivity,
    deployment,
    event_bus,
    monitoring,
    routes,
)
from tools.acceptance.on_node import probe
from tools.acceptance.run import Run
from tools.acceptance.runner import set_up

# The first test deploys the stacks, so it needs a long timeout.
pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]

SHORT = replace(TIMING, associate_window=1, disassociate_window=0.1, route_window=1.2)


@pytest.fixture(scope="module")
def account(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmulatedAccount]:
    with start_account(tmp_path_factory.mktemp("account")) as started:
        started.aws.assumptions.by_instance_checks_interface = True  # The setup must repair this.
        yield started


@pytest.fixture(scope="module")
def run(account: EmulatedAccount) -> Run:
    run = Run(account.access, SHORT, print)
    set_up(run, FakeBuilder())
    return run


def stub_service(run: Run, service: str, handler: Handler) -> Run:
    """Return a copy of the run in which `handler` replaces one service."""
    stub = create_stub(service, handler)
    access = replace(run.account, client=lambda name: stub if name == service else run.client(name))
    return replace(run, account=access)


def test_setup_tags_the_interfaces_if_iam_requires_it(run: Run) -> None:
    assert run.results["doctor"].status == "unexpected"
    assert "Healthy after the test tagged the network interfaces" in run.results["doctor"].message


def test_failed_boot_is_reported_with_its_output(account: EmulatedAccount, run: Run) -> None:
    assert account.ssm
    account.ssm.set_boot_output("n1", "status: running")
    account.ssm.set_boot_output("n2", "status: error\nCould not get lock")
    (result,) = deployment.wait_for_boot(run)
    assert result.status == "error"
    assert "Could not get lock" in result.message


def test_forgery_checks_pass_only_if_access_is_denied(account: EmulatedAccount, run: Run) -> None:
    (run.results["node_report"],) = event_bus.check_node_report(run)
    results = event_bus.check_impersonation(run) + event_bus.check_forged_events(run)
    assert [(r.status, r.message) for r in results] == [("unexpected", "accepted")] * 3

    code, (_, node) = "AccessDeniedException", run.get_active_and_standby()
    denying = stub_service(run, "events", Mock(side_effect=ServiceError(code)))
    account.aws.faults.set("error", principal=node, operation="PutEvents", code=code, status=400)
    results = event_bus.check_impersonation(run) + event_bus.check_forged_events(denying)
    account.aws.faults.clear()
    assert [result.status for result in results] == ["passed"] * 3


@pytest.mark.parametrize(
    ("group", "status"), [("/eip-acceptance", "unexpected"), ("/other", "passed")]
)
def test_arbiter_events_check_fails_if_a_function_logged_a_denial(
    run: Run, group: str, status: str
) -> None:
    def handle(_operation: str, request: Json) -> Json:
        denial = {"message": '{"error": "AccessDeniedException"}'}
        return {"events": [denial] if request["logGroupName"].endswith(group) else []}

    run.results["logs"] = Result("logs", "", "passed")
    assert event_bus.check_arbiter_events(stub_service(run, "logs", handle))[0].status == status


def test_event_latency_is_read_for_the_node_report_rule(run: Run) -> None:
    milliseconds = {"p50": [80.0], "p99": [400.0], "Maximum": [900.0]}

    def handle(_operation: str, request: Json) -> Json:
        stats = {query["Id"]: query["MetricStat"] for query in request["MetricDataQueries"]}
        bus, rule = (dimension["Value"] for dimension in stats["median"]["Metric"]["Dimensions"])
        assert run.client("events").describe_rule(Name=rule, EventBusName=bus)
        series = [{"Id": key, "Values": milliseconds[stats[key]["Stat"]]} for key in stats]
        return {"MetricDataResults": series}

    stubbed = stub_service(run, "cloudwatch", handle)
    (result,) = monitoring.measure_event_latency(stubbed)
    assert (result.status, result.values) == ("passed", {"median": 0.08, "p99": 0.4, "max": 0.9})
    milliseconds["p50"] = [1200.0]
    assert monitoring.measure_event_latency(stubbed)[0].status == "unexpected"
    milliseconds["p50"] = []
    with pytest.raises(AcceptanceError, match="has no IngestionTo"):
        monitoring.measure_event_latency(stubbed)


def test_alarm_check_passes_only_for_the_state_change_that_it_triggered(run: Run) -> None:
    name = run.stacks.get_resources(run.names.arbiter_stack)["NotificationsAlarm"]
    topic = run.stacks.get_outputs(run.names.arbiter_stack)["AlertTopicArn"]
    run.client("sns").publish(TopicArn=topic, Message=f"{name}: no data points")
    impatient = replace(run, timing=replace(SHORT, propagation_timeout=0.5))
    assert alerts.check_alarm(impatient)[0].status == "unexpected"
    (alarm,) = run.client("cloudwatch").describe_alarms(AlarmNames=[name])["MetricAlarms"]
    assert alarm["StateValue"] == "ALARM"
    run.client("sns").publish(TopicArn=topic, Message=f"{name}: {alarm['StateReason']}")
    assert alerts.check_alarm(run)[0].status == "passed"


def test_metrics_check_repeats_the_dashboards_queries_until_moves_appear(run: Run) -> None:
    counts = iter([0.0, 3.0])

    def handle(operation: str, request: Json) -> Json:
        if operation == "GetDashboard":
            body = run.client("cloudwatch").get_dashboard(**request)["DashboardBody"]
            return {"DashboardBody": body}
        queries = {query["Label"]: query for query in request["MetricDataQueries"]}
        assert sum('"EipArbiter/eip-acceptance"' in q["Expression"] for q in queries.values()) == 5
        return {"MetricDataResults": [{"Id": queries["moves"]["Id"], "Values": [next(counts)]}] * 2}

    patient = replace(run, timing=replace(SHORT, metric_timeout=60))
    (result,) = monitoring.check_metrics(stub_service(patient, "cloudwatch", handle))
    assert (result.status, result.values) == ("passed", {"move_count": 6})


def test_log_check_requires_a_decision_with_a_timestamp(account: EmulatedAccount, run: Run) -> None:
    def check_logs(*entries: Json) -> str:
        def handle(_operation: str, request: Json) -> Json:
            assert request["logGroupName"] == "/aws/lambda/eip-acceptance"
            if "nextToken" not in request:
                return {"events": [], "nextToken": "second page"}
            return {"events": [{"message": json.dumps(entry)} for entry in entries]}

        return monitoring.check_logs(stub_service(run, "logs", handle))[0].status

    lines = (account.aws.work_dir / "functions.jsonl").read_text().splitlines()
    entries = (json.loads(line)["line"] for line in lines)
    decision = next(e for e in entries if isinstance(e, dict) and str(e.get("rule"))[:1] == "R")
    assert check_logs(decision) == "passed"
    assert check_logs({**decision, "timestamp": "29/11/2026 09:00"}) == "unexpected"
    assert check_logs() == "unexpected"


@pytest.mark.parametrize("is_private", [True, False])
def test_endpoint_check_tolerates_clock_skew_and_rejects_a_public_endpoint(
    run: Run, monkeypatch: pytest.MonkeyPatch, is_private: bool
) -> None:
    record: Json = {"url": "url", "private": is_private, "changes": [{"at": 0, "ok": True}]}

    def record_outage(*_: object) -> None:
        node_time = time.time() - 0.1
        record["changes"] += [{"at": node_time, "ok": False}, {"at": node_time + 0.3, "ok": True}]

    monkeypatch.setattr(addresses, "associate", record_outage)
    monkeypatch.setattr(addresses, "disassociate", Mock())
    monkeypatch.setattr(run.nodes, "run", lambda *_, **__: json.dumps(record))
    (result,) = connectivity.measure_with_endpoints(run)
    assert "EventsEndpoint" in run.stacks.get_resources(run.names.cluster_stack)
    assert result.status == ("passed" if is_private else "error")
    assert ("association: 0.3 s" if is_private else "public addresses") in result.message


def test_route_traffic_check_times_each_change_and_cleans_up(
    account: EmulatedAccount, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    cidr, commands = f"{routes.TEST_IP}/32", list[str]()
    attached = {run.get_interface(instance) for instance in run.get_instances().values()}

    def run_command(_instance: str, command: str) -> str:
        commands.append(command)
        moves = [move for move in account.aws.journal.reroutes() if move.destination == cidr]
        changes = [{"at": move.wall + 0.4, "ok": move.to_interface in attached} for move in moves]
        return json.dumps({"changes": changes})

    monkeypatch.setattr(run.nodes, "run", run_command)
    (result,) = routes.measure_traffic(run)
    assert result.values == pytest.approx({"start": 0.4, "stop": 0.4}, abs=0.2)
    expected = [f"ip address {verb} {cidr} dev lo" for verb in ("replace", "delete")]
    assert [command for command in commands if cidr in command] == expected
    last = account.aws.journal.reroutes()[-1]
    assert (last.operation, last.destination) == ("DeleteRoute", cidr)
    attached.clear()
    monkeypatch.setattr(run, "timing", replace(SHORT, route_window=0))
    with pytest.raises(AcceptanceError, match="never reachable"):
        routes.measure_traffic(run)


def test_page_probe_records_state_changes(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(probe, "FOLDER", tmp_path)
    attempts = [Mock(), Mock(), OSError, OSError, Mock(), SystemExit]
    monkeypatch.setattr(probe, "socket", Mock(create_connection=Mock(side_effect=attempts)))
    with pytest.raises(SystemExit):
        probe.main(["page", "test", routes.TEST_IP, "60"])
    record = json.loads((tmp_path / "eip-acceptance-test.json").read_text())
    assert [change["ok"] for change in record["changes"]] == [True, False, True]
    assert (record["requests"], record["failures"]) == (5, 2)


def test_probe_resolves_only_the_selected_address_family(monkeypatch: pytest.MonkeyPatch) -> None:
    module = Mock(getaddrinfo=socket.getaddrinfo)  # The running emulator needs the real module.
    monkeypatch.setattr(probe, "socket", module)
    probe.restrict_address_family(socket.AF_INET6)
    assert {entry[0] for entry in module.getaddrinfo("::1", 443)} == {socket.AF_INET6}
    with pytest.raises(socket.gaierror):
        module.getaddrinfo("127.0.0.1", 443, family=socket.AF_INET)
