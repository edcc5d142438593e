"""The rows that the embedded AWS cannot show, measured where each is told what AWS would say."""

from __future__ import annotations

import json
import socket
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from tests.tools.acceptance.answered import RefusedError, answered
from tests.tools.acceptance.embedded_account import EmbeddedAccount, embedded_account
from tools.acceptance import judge
from tools.acceptance.measures import notices, rights, routes, watching, ways
from tools.acceptance.on_node import probe
from tools.acceptance.rows import Row
from tools.acceptance.run import Account, Run
from tools.acceptance.waiting import AcceptanceError, Pace

pytestmark = pytest.mark.timeout(600)  # the first test makes the stacks

PACE = Pace(
    poll=0.2, look=0.05, stack=20, boot=20, ready=100, command=20, lead=0.5, came=2, went=2,
    message=5, metric=1, names=0,
)  # fmt: skip
FIRST_ROWS: dict[str, Row] = {}


@pytest.fixture(scope="module")
def account(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedAccount]:
    folder = tmp_path_factory.mktemp("blind")
    with embedded_account(folder) as made:
        FIRST_ROWS.update(made.make_well(PACE))
        yield made


@pytest.fixture
def run(account: EmbeddedAccount) -> Iterator[Run]:
    yield Run(account.account(), PACE, lambda _: None, dict(FIRST_ROWS))
    account.aws.faults.clear()


def with_client(account: EmbeddedAccount, service: str, client: Any) -> Run:
    """A run in which one service is answered by something else."""

    def of(asked: str) -> Any:
        return client if asked == service else account.client(asked)

    return Run(Account(of, account.names), PACE, lambda _: None, dict(FIRST_ROWS))


def test_identity_where_iam_refuses_and_where_nothing_does(
    account: EmbeddedAccount, run: Run
) -> None:
    (run.rows["own_report"],) = rights.own_report(run)
    (row,) = rights.identity(run)
    assert (row.verdict, row.measured[:8]) == ("otherwise", "accepted"), "no policy is judged here"
    _, standby = run.holder()
    account.aws.faults.set(
        "error", principal=standby, operation="PutEvents", code="AccessDeniedException", status=400
    )
    (row,) = rights.identity(run)
    assert row.verdict == "as expected"
    assert "AccessDeniedException" in row.measured


def test_a_bus_with_a_policy_and_one_without(account: EmbeddedAccount, run: Run) -> None:
    assert [row.verdict for row in rights.forged(run)] == ["otherwise"] * 2
    assert rights.own_report(run)[0].verdict == "as expected"

    def answer(_operation: str, _asked: dict[str, Any]) -> dict[str, Any]:
        raise RefusedError("AccessDeniedException", "an explicit deny")

    guarded = with_client(account, "events", answered("events", answer))
    assert [row.verdict for row in rights.forged(guarded)] == ["as expected"] * 2


def test_eventbridges_times_are_those_of_the_reports_rule(account: EmbeddedAccount) -> None:
    milliseconds = {"p50": [80.0], "p99": [400.0], "Maximum": [900.0]}

    def answer(_operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        stats = {query["Id"]: query["MetricStat"] for query in asked["MetricDataQueries"]}
        bus, rule = (each["Value"] for each in stats["median"]["Metric"]["Dimensions"])
        assert account.client("events").describe_rule(Name=rule, EventBusName=bus)
        found = [{"Id": key, "Values": milliseconds[of["Stat"]]} for key, of in stats.items()]
        return {"MetricDataResults": found}

    run = with_client(account, "cloudwatch", answered("cloudwatch", answer))
    (row,) = watching.event_latency(run)
    assert (row.verdict, row.figures) == ("as expected", {"median": 0.08, "p99": 0.4, "most": 0.9})
    milliseconds["p50"] = [1200.0]
    assert watching.event_latency(run)[0].verdict == "otherwise"
    milliseconds["p50"] = []
    with pytest.raises(AcceptanceError, match="has no IngestionTo"):
        watching.event_latency(run)


def test_an_alarm_that_comes_and_one_that_does_not(account: EmbeddedAccount, run: Run) -> None:
    (row,) = notices.alarm(run)
    assert (row.verdict, row.measured) == ("otherwise", "nothing came")
    name = run.stacks.resources(run.names.control)["ReconcilerAlarm"]
    shown = account.client("cloudwatch").describe_alarms(AlarmNames=[name])["MetricAlarms"]
    assert shown[0]["StateValue"] == "ALARM", "it was told to go off"
    topic = run.stacks.outputs(run.names.control)["AlertTopicArn"]
    for reason, verdict in (("no datapoints", "otherwise"), (notices.SET_OFF, "as expected")):
        message = json.dumps({"AlarmName": name, "NewStateReason": reason})
        account.client("sns").publish(TopicArn=topic, Message=message)
        (row,) = notices.alarm(run)
        assert row.verdict == verdict


class CloudWatch:
    """A CloudWatch that has the dashboard of the account, and these sums for "moves"."""

    def __init__(self, account: EmbeddedAccount, *sums: float, message: str = "") -> None:
        self._account, self._sums, self._message = account, list(sums), message
        self.expressions: list[str] = []

    def run(self) -> Run:
        return with_client(self._account, "cloudwatch", answered("cloudwatch", self._answer))

    def _answer(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        if operation == "GetDashboard":
            found = self._account.client("cloudwatch").get_dashboard(**asked)
            return {"DashboardBody": found["DashboardBody"]}
        assert operation == "GetMetricData"
        queries = {q["Label"]: q for q in asked["MetricDataQueries"]}
        self.expressions = [q["Expression"] for q in queries.values()]
        total = self._sums.pop(0) if len(self._sums) > 1 else self._sums[0]
        # One result for each cluster that the expression finds.
        results = [{"Id": queries["moves"]["Id"], "Values": [total, 0.0]}] * 2
        messages = [{"Code": "x", "Value": self._message}] if self._message else []
        return {"MetricDataResults": results, "Messages": messages}


def test_the_dashboards_own_expressions_are_asked_until_the_moves_are_there(
    account: EmbeddedAccount,
) -> None:
    late = CloudWatch(account, 0.0, 3.0)
    (row,) = watching.search(late.run())
    assert (row.verdict, row.figures) == ("as expected", {"moves_counted": 6.0})
    assert len(late.expressions) == 4
    assert all('"EipArbiter/eip-acceptance"' in text for text in late.expressions)
    (row,) = watching.search(CloudWatch(account, 0.0).run())
    assert row.verdict == "otherwise"
    (row,) = watching.search(CloudWatch(account, 0.0, message="a SEARCH is not valid").run())
    assert "a SEARCH is not valid" in row.measured


def logs(account: EmbeddedAccount, *pages: list[dict[str, Any]]) -> Run:
    given = list(pages)

    def answer(operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        assert operation == "FilterLogEvents"
        assert asked["logGroupName"] == "/aws/lambda/eip-acceptance-arbitration"
        page = given.pop(0) if len(given) > 1 else given[0]
        events = [{"message": json.dumps(line)} for line in page]
        return {"events": events, **({"nextToken": "more"} if len(given) > 1 else {})}

    return with_client(account, "logs", answered("logs", answer))


def decision(account: EmbeddedAccount) -> dict[str, Any]:
    """A line that the deployed function really wrote."""
    for text in (account.aws.work_dir / "functions.jsonl").read_text().splitlines():
        line = json.loads(text)["line"]
        if isinstance(line, dict) and str(line.get("rule", "")).startswith("R"):
            return line
    raise AssertionError("no decision was logged")


def test_a_decision_is_found_by_its_level_and_its_rule(account: EmbeddedAccount) -> None:
    line = decision(account)
    (row,) = watching.logs(logs(account, [], [line]))
    assert row.verdict == "as expected", row.measured
    assert line["rule"] in row.measured
    (row,) = watching.logs(logs(account, [{**line, "timestamp": "29/11/2026 09:00"}]))
    assert row.verdict == "otherwise"
    (row,) = watching.logs(logs(account, []))
    assert row.measured == "no line with level INFO and a rule"


def test_endpoints_are_asked_for_and_a_name_that_stays_public_is_not_measured_as_one(
    account: EmbeddedAccount, run: Run
) -> None:
    run.await_well()
    (row,) = ways.with_endpoints(run)
    assert row.verdict == "failed"
    assert "has public addresses on this node" in row.measured
    made = account.stacks[account.names.classic][0].resources
    assert "EventsEndpoint" in made, "the stack was updated"


class Packets:
    """Nodes between which packets follow a changed route so many seconds later, or never."""

    def __init__(self, account: EmbeddedAccount, seconds: float | None) -> None:
        self._account, self._seconds = account, seconds
        self.commands: list[str] = []

    def run(self) -> Run:
        run = with_client(self._account, "ssm", answered("ssm", self._answer))
        run.pace = replace(PACE, follow=1.2)
        return run

    def _answer(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        if operation == "SendCommand":
            self.commands += asked["Parameters"]["commands"]
            return {"Command": {"CommandId": "0" * 36}}
        assert operation == "GetCommandInvocation"
        shown = json.dumps({"changes": self._seen()}) if " show " in self.commands[-1] else ""
        told = {"StandardOutputContent": shown, "StandardErrorContent": ""}
        return {"Status": "Success", "StatusDetails": "Success", **told}

    def _seen(self) -> list[dict[str, Any]]:
        """What the probe would have noted: it is answered while the route leads to a node."""
        assert self._account.world
        nodes = {node.interface_id for node in self._account.world.nodes.values()}
        return [
            {"at": entry.wall + self._seconds, "ok": entry.to_interface in nodes}
            for entry in self._account.aws.journal.reroutes()
            if entry.destination == f"{routes.OWN_ADDRESS}/32" and self._seconds is not None
        ]


def test_packets_are_timed_from_each_change_of_the_route(account: EmbeddedAccount) -> None:
    nodes = Packets(account, 0.4)
    (row,) = routes.packets(nodes.run())
    assert row.verdict == "as expected", row.measured
    assert row.figures == {name: pytest.approx(0.4, abs=0.2) for name in ("came", "went")}
    address = f"{routes.OWN_ADDRESS}/32"
    changed = [text for text in nodes.commands if address in text]
    assert changed == [f"ip address {verb} {address} dev lo" for verb in ("replace", "delete")]
    last = account.aws.journal.reroutes()[-1]
    assert (last.operation, last.destination) == ("DeleteRoute", address), "nothing is left of it"
    with pytest.raises(AcceptanceError, match="never answered"):
        routes.packets(Packets(account, None).run())


def test_packets_that_do_not_follow_in_time_are_otherwise() -> None:
    came, went = [14, 41], [9, 21, 42]
    seen = [{"at": at, "ok": at in came} for at in sorted([*came, *went])]
    lags = routes.followed(seen, [10, 20, 30, 40], 10)
    assert lags == [4, 1, None, 2]
    assert judge.packets(lags[::2], lags[1::2], 10).verdict == "otherwise"
    assert "more than 10 s" in judge.packets(lags[::2], lags[1::2], 10).measured
    assert judge.packets([0.3, 1.9], [0.0, 1.0], 10).verdict == "as expected"


def test_a_page_is_reached_while_something_listens(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(probe, "FOLDER", tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        threading.Timer(0.5, server.close).start()
        probe.watch_page("p", "127.0.0.1", 1.0, port)
    seen = json.loads((tmp_path / "eip-acceptance-p.json").read_text())
    assert [change["ok"] for change in seen["changes"]] == [True, False]


def test_a_way_is_probed_by_one_family_only(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "getaddrinfo", socket.getaddrinfo)  # put back at the end
    probe.only(socket.AF_INET6)
    assert {entry[0] for entry in socket.getaddrinfo("::1", 443)} == {socket.AF_INET6}
    with pytest.raises(OSError, match=r"[Aa]ddress family|not supported"):
        socket.getaddrinfo("127.0.0.1", 443, family=socket.AF_INET)


def test_a_probe_notes_changes_from_the_first_failure_to_the_first_answer(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(probe, "FOLDER", tmp_path)
    answers, asked_at = [True, True, False, False, True], list[float]()

    def ask() -> bool:
        asked_at.append(time.time())
        time.sleep(0.02)
        return answers.pop(0) if len(answers) > 1 else answers[0]

    began = datetime.now(UTC).timestamp()
    probe.watch("w", 2.0, 0.01, ask, {"key": "ok"})
    seen = json.loads((tmp_path / "eip-acceptance-w.json").read_text())
    first, lost, back = seen["changes"]
    assert [first["ok"], lost["ok"], back["ok"]] == [True, False, True]
    assert asked_at[1] < lost["at"] < asked_at[3] < back["at"] < asked_at[5]
    assert seen["silent"] == 2
    assert seen["asked"] > 5
    assert began < first["at"] < seen["until"]
