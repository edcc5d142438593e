"""Runs a scenario while recording the cluster, and applies the checks that all scenarios share."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from math import inf

from tests.cluster.harness import alert_checks
from tests.cluster.harness.alert_recorder import AlertRecorder
from tests.cluster.harness.checks import (
    Measurements,
    Violation,
    find_limit_violations,
    list_evaluated_limits,
)
from tests.cluster.harness.cluster import Cluster, DowntimeExceededError
from tests.cluster.harness.scenario import Case
from tools.lab.cluster.protocol import ClusterError

# This includes a monitor of a restarted resource, and a run of the reconciler.
_FINAL_STATUS_SECONDS = 170.0
NO_RECOVERY_SECONDS = 60.0
"""The downtime after which a run with `awseip` ends and is recorded as "No recovery". This equals
three monitor intervals, and applies only to cases in which the service can stay down forever."""


@dataclass(frozen=True)
class Outcome:
    """The result of a case.

    Attributes:
        measurements: What the client, Pacemaker and EC2 have recorded.
        violations: The failed checks. A control has none.
        evaluated_checks: The names of the checks that had something to check.
        has_finished: False if the scenario was ended early, because its downtime was too long.
    """

    measurements: Measurements
    violations: list[Violation]
    evaluated_checks: set[str]
    has_finished: bool


def run_case(cluster: Cluster, case: Case, run_scenario: Callable[[], object]) -> Outcome:
    """Run a scenario on a cluster that is ready, and return what the checks found."""
    first_node, recorder = cluster.active, AlertRecorder(cluster)
    cluster.pacemaker.skip_logs()
    cluster.timeline.start_section(f"The scenario begins, and {first_node} is the active node")
    cluster.started_at = time.monotonic()
    cluster.max_downtime_seconds = inf if case.is_control else case.limits.downtime_seconds
    if case.is_tuned:
        cluster.max_downtime_seconds = NO_RECOVERY_SECONDS
    violations, has_finished = list[Violation](), True
    with recorder.run():
        try:
            run_scenario()
            cluster.restore_aws()
            _wait_for_single_instance(cluster)
            if cluster.has_arbiter:
                violations += _check_final_status(cluster, recorder)
        except DowntimeExceededError as error:
            cluster.log(f"The downtime has exceeded its limit {error}")
            has_finished = False
    record = recorder.build_record()
    measurements = _measure(cluster, first_node, None if case.is_control else record.count_downs())
    if case.is_control:
        return Outcome(measurements, [], set(), has_finished)
    violations += find_limit_violations(measurements, case.limits)
    if alert_violations := alert_checks.find_alert_violations(record):
        cluster.log(f"Status and alerts:\n{alert_checks.format_timeline(record, alert_violations)}")
    evaluated = list_evaluated_limits(measurements, case.limits)
    evaluated |= alert_checks.list_evaluated_checks(record)
    return Outcome(measurements, violations + alert_violations, evaluated, has_finished)


def _wait_for_single_instance(cluster: Cluster) -> None:
    def has_single_instance() -> bool:
        node = cluster.client.get_serving_node()
        resources = set(cluster.world.resources).difference(cluster.separate_ips)
        holders = set(map(cluster.world.holder, resources))
        return cluster.has_expected_instances(node) and holders == {node}

    cluster.wait_until_served()
    cluster.wait(has_single_instance, "one node has all IPs, and only that node runs the service")


def _check_final_status(cluster: Cluster, recorder: AlertRecorder) -> Iterator[Violation]:
    """Require that the status names the serving node, and is not ok without a standby node."""

    def is_truthful() -> bool:
        status = cluster.read_status()
        active_nodes = {
            address["active_node"]
            for address in status.get("addresses", ())
            if address["resource"] not in cluster.separate_ips
        }
        has_standby_node = len(cluster.machines.powered_nodes) > 1
        return (
            active_nodes == {cluster.client.get_serving_node()}
            and status["state"] != "down"
            and (has_standby_node or status["state"] != "ok")
            and not recorder.has_open_down()
        )

    try:
        cluster.machines.wait_until(is_truthful, "the status is true", _FINAL_STATUS_SECONDS)
    except ClusterError:
        text = f"the status or an open DOWN contradicts the cluster: {cluster.read_status()}"
        yield Violation("final_status", text)


def _measure(cluster: Cluster, first_node: str, down_alerts: int | None) -> Measurements:
    node = cluster.client.get_serving_node()
    lost_writes = cluster.find_missing_writes(node) if node else None
    return Measurements(
        downtime_seconds=round(sum(cluster.measure_gaps(), 0.0), 2),
        lost_writes=None if lost_writes is None else len(lost_writes),
        moves=max(cluster.count_moves(ip, first_node) for ip in cluster.world.resources),
        restarts=cluster.count_restarts(),
        fenced_nodes=len(cluster.fencing.fenced) if cluster.fencing.is_enabled else None,
        down_alerts=down_alerts,
    )
