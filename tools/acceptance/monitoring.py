"""The checks of the arbiter's events, its dashboard and its alarm."""

from __future__ import annotations

import json
import time
from datetime import UTC, datetime, timedelta

from tools.acceptance.errors import CheckFailedError
from tools.acceptance.run import Run


def check_arbiter_events(run: Run) -> str:
    """Wait for an event about a move in the queue that subscribes to the arbiter's bus."""
    url = run.stacks.get_outputs(run.stack_names.fixtures)["QueueUrl"]
    if not run.timing.poll(lambda: run.client("sqs").receive_message(QueueUrl=url).get("Messages")):
        raise CheckFailedError("No event about a move has arrived")
    return "an event about a move has arrived"


def check_metrics(run: Run) -> str:
    """Evaluate the dashboard's SEARCH expression for moves, until it finds a move."""
    cloudwatch = run.client("cloudwatch")
    name = run.stacks.get_physical_id(run.stack_names.arbiter, "CloudWatchDashboard")
    widgets = json.loads(cloudwatch.get_dashboard(DashboardName=name)["DashboardBody"])["widgets"]
    (graph,) = (each["properties"] for each in widgets if each["properties"]["title"] == "Moves")
    expression = graph["metrics"][0][0]["expression"]

    def count_moves() -> float:
        now = datetime.now(UTC)
        results = cloudwatch.get_metric_data(
            MetricDataQueries=[{"Id": "moves", "Expression": expression}],
            StartTime=now - timedelta(hours=1),
            EndTime=now,
        )["MetricDataResults"]
        return float(sum(sum(result["Values"]) for result in results))

    if not run.timing.poll(count_moves):
        raise CheckFailedError(f"{expression} found no move")
    return "the dashboard's expression found the moves"


def check_arbiter_alarm(run: Run) -> str:
    """Wait until `ArbiterAlarm` is OK. Then throttle the arbiter until the alarm fires."""
    name = run.stacks.get_physical_id(run.stack_names.arbiter, "ArbiterAlarm")

    def describe_alarm() -> dict[str, str]:
        return dict(run.client("cloudwatch").describe_alarms(AlarmNames=[name])["MetricAlarms"][0])

    def wait_for_state(state: str, situation: str) -> None:
        timeout_seconds = run.timing.long_wait_seconds
        if not run.timing.poll(lambda: describe_alarm()["StateValue"] == state, timeout_seconds):
            alarm = describe_alarm()
            raise CheckFailedError(
                f"The state is {alarm['StateValue']} {situation}: {alarm.get('StateReason', '')}"
            )

    wait_for_state("OK", "although the arbiter is not throttled")
    with run.throttle_arbiter():
        throttled_at = time.monotonic()
        wait_for_state("ALARM", "although the arbiter is throttled")
        return f"the alarm was OK, and fired after {time.monotonic() - throttled_at:.0f} s"
