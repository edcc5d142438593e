"""Executes one prediction run: changes the cluster, requests a prediction, and tests it."""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Iterator, Sequence

from botocore.exceptions import BotoCoreError

from tools.lab.cluster.protocol import ClusterError
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.limits import Allowance, Limit
from tools.lab.random_faults.outcome import Outcome
from tools.lab.random_faults.plan import create_rng
from tools.lab.random_faults.predictions.changes import CHANGES
from tools.lab.random_faults.predictions.cluster import POLL_SECONDS, PredictionLab
from tools.lab.random_faults.predictions.editor import DATABASE, ClusterEditor
from tools.lab.random_faults.predictions.invariants import Prediction, check_prediction
from tools.lab.random_faults.predictions.plan import PredictionPlan

_STABLE_SECONDS = 2.0
"""A node has taken over once it has served for this long."""
_NO_FAILOVER_SECONDS = 20.0
"""How long a run watches for a failover that was predicted not to happen."""
_AGENT_CALL_TIMEOUT_SECONDS = 1.5
_SCHEDULER_DONE_SCRIPT = """
cd /run/eip-agent/scheduler || exit
epoch() { grep -o -m 1 ' epoch="[0-9]*"'; }
[ "$(epoch < cib.xml)" = "$(cibadmin --query --no-children | epoch)" ] &&
    [ -z "$(find . -newermt '2 seconds ago')" ]
"""
"""Succeeds if the agent has finished running Pacemaker's scheduler on the current configuration."""


class SlowMachineError(RuntimeError):
    """A prediction was wrong, but the machine was too slow for the result to count."""


def evaluate_prediction(lab: PredictionLab, plan: PredictionPlan) -> Outcome:
    """Execute a run, and restore the cluster afterward.

    Raises:
        UnhealthyClusterError: The cluster was not healthy before or after the run.
        SlowMachineError: A prediction was wrong while the agents' AWS calls may have timed out.
    """
    with _measure_latency(lab.aws) as latencies:
        rng = create_rng(plan.seed, plan.number, "details")
        editor = ClusterEditor(lab, lab.wait_until_healthy(), rng)
        with editor.undo:
            editor.undo.callback(lambda: lab.restore_configuration(editor.holder))
            outcome = _execute(editor, plan)
        lab.wait_until_healthy()
    slowest = max(latencies, default=0.0)
    if outcome.violations and slowest > _AGENT_CALL_TIMEOUT_SECONDS:
        raise SlowMachineError(f"an AWS call took {slowest:.1f} s; found {outcome.violations}")
    return outcome


def _execute(editor: ClusterEditor, plan: PredictionPlan) -> Outcome:
    for name in plan.changes:
        # These two changes contradict each other, so Pacemaker would keep moving the resources.
        if name != "database_follows_ip" or "ip_avoids_database" not in plan.changes:
            _, apply_change = CHANGES[name]
            apply_change(editor)
    allowances = _wait_for_agents(editor, plan)
    services = _list_required_services(editor, plan)
    prediction = _request_prediction(editor, services)
    category, new_node, seconds = "not serving", None, None
    if prediction.is_serving:
        category = "predicted not ready" if prediction.not_ready else "predicted ready"
        timeout = _NO_FAILOVER_SECONDS if prediction.not_ready else Limit.PREDICTED_FAILOVER.seconds
        failed_at = _fail_active_node(editor, plan.fault)
        new_node, seconds = _wait_for_failover(editor, services, failed_at, timeout)
    is_changed = plan.changes != ("no_change",)
    return Outcome(
        number=plan.number,
        size=plan.cluster.size,
        plan=str(plan),
        categories=[category],
        violations=list(check_prediction(prediction, new_node, plan.fault, is_changed=is_changed)),
        details=[str(prediction), f"{new_node or 'No node'} took over from {editor.holder}"],
        moves=1 if new_node else 0,
        recovery_seconds=seconds,
        allowances_used={allowance.key: 1 for allowance in allowances},
    )


def _wait_for_agents(editor: ClusterEditor, plan: PredictionPlan) -> set[Allowance]:
    """Give the product the documented time to detect the changes, and return those allowances."""
    delay = Allowance.STOPPED_AGENT if "agent_killed" in plan.changes else Allowance.STALE_READINESS
    time.sleep(delay.seconds)
    editor.refresh_holder()
    allowances, cluster = {delay}, editor.cluster
    deadline = time.monotonic() + Allowance.SLOW_SCHEDULER.seconds
    for node in (editor.holder, *editor.live_standby_nodes):
        while time.monotonic() < deadline and cluster.node(node).pids("eip-agent"):
            if cluster.run(node, ["sh", "-c", _SCHEDULER_DONE_SCRIPT], check=False).returncode == 0:
                break
            allowances.add(Allowance.SLOW_SCHEDULER)
            time.sleep(1.0)
    return allowances


def _list_required_services(editor: ClusterEditor, plan: PredictionPlan) -> list[str]:
    """Return the resources that must move with the IP for a failover to count as successful."""
    services = [] if "group_member_disabled" in plan.changes else list(editor.lab.group_members)
    view = editor.cluster.view(editor.holder) if "database_follows_ip" in plan.changes else None
    if view is not None and editor.holder in view.started_on(DATABASE):
        services.append(DATABASE)
    return services


def _request_prediction(editor: ClusterEditor, services: Sequence[str]) -> Prediction:
    lab = editor.lab
    metrics = lab.aws.invoke("Reconciler", {}).result
    doctor = lab.call_api("doctor")
    (planned,) = doctor["failovers"]
    agent_node = next(iter(editor.live_standby_nodes), "")
    levels = _run_agent_doctor(lab, agent_node) if agent_node else {}
    return Prediction(
        is_serving=lab.is_serving(editor.holder, services),
        not_ready=int(metrics["not_ready"]),
        plan_target=planned["to"],
        plan_obstacles=tuple(planned["reasons"]),
        plan_message=planned["message"],
        doctor_ok=doctor["outcome"] == "ok",
        doctor_message=doctor["message"],
        agent_node=agent_node,
        agent_level=_get_failover_level(levels, editor.ip),
        agent_failures=tuple(check for check, level in levels.items() if level == "failure"),
    )


def _run_agent_doctor(lab: PredictionLab, node: str) -> dict[str, str]:
    """Return the level of each check of `eip-agent doctor`, or no checks if it prints no JSON."""
    output = lab.cluster.run(node, ["eip-agent", "doctor", "--json"], check=False).stdout
    try:
        return {finding["check"]: finding["level"] for finding in json.loads(output)["findings"]}
    except ValueError:
        return {}


def _get_failover_level(levels: dict[str, str], resource: str) -> str:
    """Return the worst level among the checks that concern a failover of the resource."""
    checks = (f"Failover of {resource}", "Pause", "Tag nofailover", "Tags")
    relevant = {levels.get(check) for check in checks}
    worst = next((level for level in ("failure", "warning", "ok") if level in relevant), "")
    # If any other check fails, the command does not claim that a failover would work.
    return "warning" if worst == "ok" and "failure" in levels.values() else worst


def _fail_active_node(editor: ClusterEditor, fault: str) -> float:
    """Stop or power off the active node, and return the time at which that began."""
    cluster, node = editor.cluster, editor.holder
    if fault == "stop":
        # The stop times out if Pacemaker may not stop a resource. Power the node off in that case.
        with contextlib.suppress(ClusterError):
            started_at = time.monotonic()
            cluster.stop(node)
            editor.undo.callback(cluster.start, node)
            return started_at
    started_at = time.monotonic()
    cluster.power_off(node)
    editor.undo.callback(cluster.power_on, node)
    return started_at


def _wait_for_failover(
    editor: ClusterEditor, services: Sequence[str], failed_at: float, timeout_seconds: float
) -> tuple[str | None, float | None]:
    """Return the node that took over and the seconds that it needed, or None for both."""
    candidate, serving_since = None, failed_at
    while time.monotonic() < failed_at + timeout_seconds:
        serving = (n for n in editor.live_standby_nodes if editor.lab.is_serving(n, services))
        node = next(serving, None)
        if node is None or node != candidate:
            candidate, serving_since = node, time.monotonic()
        elif time.monotonic() - serving_since > _STABLE_SECONDS:
            return node, round(serving_since - failed_at, 1)
        time.sleep(POLL_SECONDS)
    return None, None


@contextlib.contextmanager
def _measure_latency(aws: AwsEmulator) -> Iterator[list[float]]:
    """Call DynamoDB once a second, as an agent does, and collect the duration of each call."""
    dynamodb = aws.client("dynamodb", "lab", read_timeout=30, connect_timeout=30)
    latencies: list[float] = []
    done = threading.Event()

    def poll() -> None:
        while not done.wait(1.0):
            started_at = time.monotonic()
            with contextlib.suppress(BotoCoreError):  # A timeout shows up as a long duration.
                dynamodb.describe_table(TableName=aws.outputs["TableName"])
            latencies.append(time.monotonic() - started_at)

    threading.Thread(target=poll, daemon=True).start()
    try:
        yield latencies
    finally:
        done.set()
