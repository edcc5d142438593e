"""Run one benchmark on real Pacemaker clusters, and write its samples to a JSON file."""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from tools.bench.footprint import measure_footprint, measure_report_delays
from tools.bench.tables import Samples
from tools.lab.cluster import sandbox
from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import OVERLAY_IP
from tools.lab.environment import Environment, real_cluster
from tools.lab.scenarios.peers import SUITE, SolutionContext
from tools.lab.solutions import RESOURCE, Awseip, AwsVpcMoveIp, Dummy, EipArbiter, Solution

_MAX_OUTAGE_RUNS = 3
"""Outage scenarios are repeated less often, because each takes over a minute."""
_FEW_ROUTE_TABLES, _MANY_ROUTE_TABLES = 3, 10
_WARM_UP_SECONDS = 30
"""Right after setup, the agent and its subprocesses use about ten times their idle CPU time."""
_IDLE_SECONDS_PER_RUN = 120
_LINK_FAILURES_PER_RUN = 10


@dataclass
class Recorder:
    """A runner for the lab's `peers` scenarios that collects their measurements.

    Attributes:
        runs: The default number of runs of each scenario.
        samples: The measurements so far.
    """

    runs: int
    samples: Samples = field(default_factory=dict)

    def measure(
        self, context: SolutionContext, scenario: str, variant: str = "", runs: int | None = None
    ) -> None:
        """Run a scenario repeatedly, and record it as `scenario` or `scenario/variant`."""
        for _ in range(runs or self.runs):
            result = SUITE.run_scenario(context, scenario)
            if result.failures:
                raise ClusterError("; ".join(result.failures))
            self.add(context, f"{scenario}/{variant}" if variant else scenario, result.values)

    def add(self, context: SolutionContext, name: str, values: dict[str, Any]) -> None:
        """Record and print one sample."""
        solution = context.solution.name
        self.samples.setdefault(name, {}).setdefault(solution, []).append(values)
        print(f"{name:24}{solution:16}{values}", flush=True)


@contextmanager
def _install(environment: Environment, solution: Solution) -> Iterator[SolutionContext]:
    """Install a solution for the duration of the block."""
    solution.install(environment)
    context = SolutionContext(environment, solution)
    context.prepare()
    yield context
    solution.remove(environment)


def _measure_elastic_ip(recorder: Recorder) -> None:
    with real_cluster(token_ms=1000) as environment:
        for solution in (Dummy(), Awseip(), EipArbiter()):
            with _install(environment, solution) as context:
                recorder.measure(context, "monitor", runs=1)
                recorder.measure(context, "planned-stop")
                recorder.measure(context, "power-loss")
                if solution.has_address:
                    recorder.measure(context, "partition")
                    outage_runs = min(recorder.runs, _MAX_OUTAGE_RUNS)
                    recorder.measure(context, "aws-outage", runs=outage_runs)
                    recorder.measure(context, "offline-power-loss", runs=outage_runs)
    with real_cluster(token_ms=3000) as environment:
        for solution in (Dummy(), Awseip(), EipArbiter()):
            with _install(environment, solution) as context:
                recorder.measure(context, "power-loss", "token-3000")


def _measure_overlay_ip(recorder: Recorder) -> None:
    overlays = {RESOURCE: OVERLAY_IP}
    slow_scenarios = ("partition", "one-route-denied", "all-routes-denied", "drift")
    for tables in (_FEW_ROUTE_TABLES, _MANY_ROUTE_TABLES):
        with real_cluster(resources=(), overlays=overlays, tables=tables) as environment:
            for solution in (Dummy(), AwsVpcMoveIp(), EipArbiter()):
                with _install(environment, solution) as context:
                    recorder.measure(context, "planned-stop", f"{tables}-tables")
                    recorder.measure(context, "power-loss", f"{tables}-tables")
                    if tables == _FEW_ROUTE_TABLES and solution.has_address:
                        # Each takes minutes, and one run shows whether the solution recovers.
                        for scenario in slow_scenarios:
                            recorder.measure(context, scenario, runs=1)


def _measure_agent(recorder: Recorder) -> None:
    with real_cluster(token_ms=1000) as environment, _install(environment, EipArbiter()) as context:
        time.sleep(_WARM_UP_SECONDS)
        footprints = measure_footprint(environment, recorder.runs * _IDLE_SECONDS_PER_RUN)
        for footprint in footprints.values():
            recorder.add(context, "idle", asdict(footprint))
        for delay in measure_report_delays(context, recorder.runs * _LINK_FAILURES_PER_RUN):
            recorder.add(context, "link-failure", {"report_seconds": delay})


BENCHMARKS = {
    "elastic-ip": _measure_elastic_ip,
    "overlay-ip": _measure_overlay_ip,
    "agent": _measure_agent,
}


def main() -> None:
    """Enter the lab's sandbox and run the selected benchmark."""
    parser = argparse.ArgumentParser(prog="python -m tools.bench.cluster", description=__doc__)
    parser.add_argument("benchmark", choices=BENCHMARKS)
    parser.add_argument("--runs", type=int, required=True, help="repetitions")
    parser.add_argument("--json", type=Path, required=True, help="the output file")
    args = parser.parse_args()
    sandbox.ensure_inside()
    recorder = Recorder(args.runs)
    BENCHMARKS[args.benchmark](recorder)
    args.json.write_text(json.dumps(recorder.samples))


if __name__ == "__main__":
    main()
