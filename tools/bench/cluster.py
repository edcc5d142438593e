"""The contest on a real cluster: Dummy, awseip and the project, one machine, one run.

`python -m tools.bench.cluster PART --json FILE` runs a part in a sandbox of its own, on clusters
of its own, and writes the samples.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import sys
import time
from pathlib import Path
from typing import Any

from tools.bench.footprint import measure_footprint, measure_report_delays
from tools.lab.cluster import sandbox
from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import OVERLAY_IP
from tools.lab.environment import Environment, real_cluster
from tools.lab.scenarios.peers import SUITE, SolutionContext
from tools.lab.solutions import (
    RESOURCE,
    Awseip,
    AwsVpcMoveIp,
    Dummy,
    EipArbiter,
    Solution,
)

TABLES = (3, 10)
"""The route tables that carry an overlay address."""
TOKEN_MS, SLOW_TOKEN_MS = 1000, 3000
OUTAGES = 3
"""So many runs of each outage at the most: each lasts a minute."""
Samples = dict[str, dict[str, list[Any]]]
"""Trial -> contender (or node) -> what came of each run, as plain values."""


class Contest:
    """Runs trials and keeps what came of them."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.samples: Samples = {}
        self._arguments, self._began = arguments, time.monotonic()

    def takeovers(self) -> None:
        """Planned stops and power losses; what one monitor costs; link flaps."""
        with real_cluster(token_ms=TOKEN_MS) as environment:
            for solution in (Dummy(), Awseip(), EipArbiter()):
                context = self._join(environment, solution)
                self._measure("monitor CPU", context, "monitor")
                for _ in range(self._arguments.rounds):
                    self._measure("planned stop", context, "planned-stop")
                self._power_losses(context, TOKEN_MS)
                solution.remove(environment)
            self._say(f"{self._arguments.flaps} flaps of the link")
            times = measure_report_delays(context, self._arguments.flaps)
            self.samples["Corosync to the wire"] = {solution.name: times}

    def slow_token(self) -> None:
        """Power losses where Corosync waits longer before it gives a node up."""
        with real_cluster(token_ms=SLOW_TOKEN_MS) as environment:
            for solution in (Dummy(), Awseip(), EipArbiter()):
                self._power_losses(self._join(environment, solution), SLOW_TOKEN_MS)
                solution.remove(environment)

    def _power_losses(self, context: SolutionContext, token_ms: int) -> None:
        self._repeat(f"power loss, token {token_ms}", context, "power-loss")

    def partitions(self) -> None:
        """Partitions, their heals and what can take over then."""
        with real_cluster(token_ms=TOKEN_MS) as environment:
            for solution in (Awseip(), EipArbiter()):
                context = self._join(environment, solution)
                for _ in range(self._arguments.rounds):
                    self._measure("partition", context, "partition")
                solution.remove(environment)

    def calm(self) -> None:
        """What the agents take while nothing happens."""
        with real_cluster(token_ms=TOKEN_MS) as environment:
            self._join(environment, EipArbiter())
            self._say(f"agents at calm cadence for {self._arguments.calm:.0f} s")
            for name, found in measure_footprint(environment, self._arguments.calm).items():
                self.samples.setdefault("agent", {})[name] = [dataclasses.asdict(found)]

    def outages(self) -> None:
        """AWS away from both, and from the holder alone until it dies."""
        rounds = min(self._arguments.rounds, OUTAGES)
        with real_cluster(token_ms=TOKEN_MS) as environment:
            for solution in (Awseip(), EipArbiter()):
                context = self._join(environment, solution)
                for _ in range(rounds):
                    self._measure("AWS refused", context, "aws-outage")
                for _ in range(rounds):
                    self._measure("AWS blackholed", context, "offline-power-loss")
                solution.remove(environment)

    def overlay(self) -> None:
        """An overlay address in few route tables and in many; what comes of a table that fails."""
        overlays = {RESOURCE: OVERLAY_IP}
        for count in TABLES:
            with real_cluster(resources=(), overlays=overlays, tables=count) as environment:
                for solution in (Dummy(), AwsVpcMoveIp(), EipArbiter()):
                    context = self._join(environment, solution)
                    for fault in ("planned stop", "power loss"):
                        self._repeat(f"{count} tables, {fault}", context, fault.replace(" ", "-"))
                    if count == TABLES[0] and solution.has_address:
                        # Once: each takes minutes, and ends as it must or does not.
                        self._measure("partition", context, "partition")
                        self._measure("one table refused", context, "one-route-denied")
                        self._measure("all tables refused", context, "all-routes-denied")
                        self._measure("drift", context, "drift")
                    solution.remove(environment)

    def _repeat(self, name: str, context: SolutionContext, scenario: str) -> None:
        for _ in range(self._arguments.rounds):
            self._measure(name, context, scenario)

    def _join(self, environment: Environment, solution: Solution) -> SolutionContext:
        self._say(f"{solution.name} joins a cluster")
        solution.install(environment)
        context = SolutionContext(environment, solution)
        context.prepare()
        return context

    def _say(self, text: str) -> None:
        print(f"  {time.monotonic() - self._began:7.0f} s  {text}", flush=True)

    def _measure(self, name: str, context: SolutionContext, scenario: str) -> None:
        result = SUITE.run_scenario(context, scenario)
        if result.failures:
            raise ClusterError("; ".join(result.failures))
        solution = context.solution.name
        self.samples.setdefault(name, {}).setdefault(solution, []).append(result.values)
        self._say(f"{name:24}{solution:12} {result.values}")


PARTS = ("takeovers", "slow_token", "partitions", "outages", "calm", "overlay")


def main() -> int:
    """Runs one part of the contest and writes the samples."""
    parser = argparse.ArgumentParser(prog="python -m tools.bench.cluster", description=__doc__)
    parser.add_argument("part", choices=PARTS)
    parser.add_argument("--rounds", type=int, default=5, help="runs of each trial")
    parser.add_argument("--calm", type=float, default=600.0, help="seconds of calm to watch")
    parser.add_argument("--flaps", type=int, default=50, help="flaps of the link")
    parser.add_argument("--json", type=Path, required=True)
    arguments = parser.parse_args()
    if missing := sandbox.find_missing_requirements():
        print(*(f"missing: {what}" for what in missing), sep="\n", file=sys.stderr)
        return 2
    sandbox.ensure_inside()
    contest = Contest(arguments)
    getattr(contest, arguments.part)()
    arguments.json.write_text(json.dumps(contest.samples, indent=1) + "\n", encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
