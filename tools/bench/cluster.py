"""Run one job of a benchmark on a real Pacemaker cluster, and write its samples to a JSON file."""

from __future__ import annotations

import argparse
import json
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

from eip_agent.timing import STATUS_POLL_SECONDS

from tools.bench import EC2_SECONDS
from tools.bench.footprint import measure_footprint, measure_report_delays
from tools.bench.phases import list_phases, wait_for_poll_phase, wait_for_token_phase
from tools.bench.tables import Samples
from tools.lab.cluster import sandbox
from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import fail_over
from tools.lab.scenarios.peers import (
    OVERLAY_VARIANTS,
    SUITE,
    SolutionContext,
    measure_takeover,
    start_cluster,
)
from tools.lab.scenarios.results import Result
from tools.lab.scenarios.runner import Options

Measurements = Iterator[tuple[str, dict[str, Any]]]
"""The scenario's key in the results, and the values of one sample."""

_SETTLE_SECONDS = 2.0
"""The time for Pacemaker to finish probing a node that has rejoined."""
_WARM_UP_SECONDS = 80
"""The time until the forecasts that follow a change have ended."""
_IDLE_SECONDS = 240
"""A multiple of the idle intervals, up to 240 s, so that infrequent tasks have their true share."""
_OPERATOR_REST_SECONDS = 20
_MAX_ATTEMPTS = 5
_MAX_OVERLAY_RUNS = 3
_CONTROLLER_EVENT = re.compile(
    r"(\d\d:\d\d:\d\d\.\d+) .*pacemaker-controld.*(state is now lost|-> S_TRANSITION_ENGINE)"
)


@dataclass(frozen=True)
class Job:
    """Measurements that get a cluster of their own.

    Attributes:
        variant: The solution, as a variant of the lab's `peers` suite.
        measure: Takes the cluster and the number of runs, and yields the samples.
        token_ms: Corosync's token timeout.
    """

    variant: str
    measure: Callable[[SolutionContext, int], Measurements]
    token_ms: int = 3000


def _run_scenario(context: SolutionContext, name: str, phase: float = 0.5) -> dict[str, Any]:
    """Start a `peers` scenario at a phase of Corosync's token, and return its measurements."""
    context.prepare()
    time.sleep(_SETTLE_SECONDS)
    wait_for_token_phase(context, phase)
    context.result, context.started_at = Result(name), time.monotonic()
    with context.observe():
        SUITE.by_name[name].run(context)
    if context.result.failures:
        raise ClusterError("; ".join(context.result.failures))
    return context.result.values


def _measure_planned_stop(context: SolutionContext, runs: int) -> Measurements:
    for phase in list_phases(runs):
        yield "planned-stop", _run_scenario(context, "planned-stop", phase)
    yield "monitor", _run_scenario(context, "monitor")


def _measure_power_loss(context: SolutionContext, runs: int) -> Measurements:
    """Yield every attempt, and for each phase the attempt in which Pacemaker paused once."""
    for phase in list_phases(runs):
        for _ in range(_MAX_ATTEMPTS):
            values = _run_scenario(context, "power-loss", phase)
            log = context.cluster.node(context.standby).disk / "var/log/pacemaker/pacemaker.log"
            values["pauses"] = count_scheduling_pauses(log.read_text(errors="replace"))
            yield "power-loss/all-attempts", values
            if values["pauses"] == 1:
                break
        yield "power-loss", values


def count_scheduling_pauses(log: str) -> int:
    """Return the whole seconds from the last node loss in Pacemaker's log to its reaction.

    The work takes a fraction of a second, but Pacemaker's controller often pauses for a second.
    """
    events = _CONTROLLER_EVENT.findall(log)
    loss = max(index for index, (_, event) in enumerate(events) if event == "state is now lost")
    lost_at, reacted_at = (
        datetime.strptime(f"{at}Z", "%H:%M:%S.%f%z") for at, _ in events[loss : loss + 2]
    )
    return (reacted_at - lost_at).seconds


def _measure_short_token(context: SolutionContext, runs: int) -> Measurements:
    for phase in list_phases(runs):
        # The arbiter's wait starts when a link fails. Other solutions depend only on the token.
        if not context.solution.is_baseline:
            context.wait_for_links()
        yield "power-loss/token-1000", _run_scenario(context, "power-loss", phase)


def _measure_overlay_ip(context: SolutionContext, runs: int) -> Measurements:
    for name in ("planned-stop", "power-loss"):
        # The arbiter waits longer for an active node that has not yet reported its peer's return.
        context.wait_for_links()
        for phase in list_phases(min(runs, _MAX_OVERLAY_RUNS)):
            yield f"{name}/overlay", _run_scenario(context, name, phase)


def _measure_operator_failover(context: SolutionContext, runs: int) -> Measurements:
    for phase in list_phases(runs):
        context.prepare()
        time.sleep(_OPERATOR_REST_SECONDS)
        wait_for_poll_phase(context, phase, STATUS_POLL_SECONDS)
        context.announce_fault("An operator requests a failover")
        if error := fail_over(context.aws, context.standby):
            raise ClusterError(error)
        yield "operator", {"address_seconds": round(measure_takeover(context), 4)}


def _measure_agent(context: SolutionContext, runs: int) -> Measurements:
    time.sleep(_WARM_UP_SECONDS)
    for node, footprint in measure_footprint(context.environment, _IDLE_SECONDS).items():
        yield "idle", asdict(footprint)
        if node == context.active:
            yield "idle/active", asdict(footprint)
    for delay in measure_report_delays(context, runs):
        yield "link-failure", {"report_seconds": delay}


def _measure_fault(key: str, context: SolutionContext, _runs: int) -> Measurements:
    """Run a scenario once. It takes minutes, and one run shows whether the solution recovers."""
    context.wait_for_links()
    yield key, _run_scenario(context, key)


_ELASTIC_IP_VARIANTS = ("awseip", "eip-arbiter")
_ALL_VARIANTS = ("dummy", *_ELASTIC_IP_VARIANTS)
BENCHMARKS = {
    "planned-stop": [Job(variant, _measure_planned_stop) for variant in _ALL_VARIANTS],
    "power-loss": [Job(variant, _measure_power_loss) for variant in _ALL_VARIANTS],
    "short-token": [Job(variant, _measure_short_token, token_ms=1000) for variant in _ALL_VARIANTS],
    "agent": [Job("eip-arbiter", _measure_agent)],
    "operator": [Job("eip-arbiter", _measure_operator_failover)],
    "overlay-ip": [Job(variant, _measure_overlay_ip) for variant in OVERLAY_VARIANTS],
    "elastic-ip-faults": [
        Job(variant, partial(_measure_fault, "offline-power-loss"))
        for variant in _ELASTIC_IP_VARIANTS
    ],
    "overlay-ip-faults": [
        Job(variant, partial(_measure_fault, key))
        for key in ("drift", "one-route-denied", "all-routes-denied")
        for variant in OVERLAY_VARIANTS
    ],
}
CONCURRENT_BENCHMARKS = ("elastic-ip-faults", "overlay-ip-faults")
"""The jobs of these benchmarks mostly wait, so they share the machine. All others run alone."""


def main() -> None:
    """Enter the lab's sandbox and run the selected job."""
    parser = argparse.ArgumentParser(prog="python -m tools.bench.cluster", description=__doc__)
    parser.add_argument("benchmark", choices=BENCHMARKS)
    parser.add_argument("job", type=int, help="the index of the job")
    parser.add_argument("--runs", type=int, required=True, help="repetitions")
    parser.add_argument("--json", type=Path, required=True, help="the output file")
    args = parser.parse_args()
    sandbox.ensure_inside()
    job = BENCHMARKS[args.benchmark][args.job]
    samples: Samples = {}
    with start_cluster(job.variant, Options(token_ms=job.token_ms)) as context:
        context.prepare()
        context.aws.latencies = replace(
            context.aws.latencies, associate_seconds=(EC2_SECONDS,), other_move_seconds=EC2_SECONDS
        )
        for key, values in job.measure(context, args.runs):
            runs = samples.setdefault(key, {}).setdefault(context.solution.name, [])
            runs.append(values)
            print(f"{key:24}{context.solution.name:16}{len(runs):2} {values}", flush=True)
    args.json.write_text(json.dumps(samples))


if __name__ == "__main__":
    main()
