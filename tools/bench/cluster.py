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
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from tools.lab.cluster import sandbox
from tools.lab.contest.light import corosync_to_wire, lightness
from tools.lab.contest.tables import OverlayTrials
from tools.lab.contest.trials import Trials
from tools.lab.deployment import OVERLAY_IP
from tools.lab.environment import Environment, real_cluster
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
        with real_cluster(token_ms=TOKEN_MS) as place:
            for contender in (Dummy(), Awseip(), EipArbiter()):
                trials = self._join(place, contender)
                self._keep("monitor CPU", contender, trials.monitor_cpu_seconds())
                for _ in range(self._arguments.rounds):
                    self._keep("planned stop", contender, trials.takeover("planned stop"))
                self._power_losses(trials, contender, TOKEN_MS)
                contender.leave(place)
            self._say(f"{self._arguments.flaps} flaps of the link")
            times = corosync_to_wire(place, trials, self._arguments.flaps)
            self.samples["Corosync to the wire"] = {contender.name: times}

    def slow_token(self) -> None:
        """Power losses where Corosync waits longer before it gives a node up."""
        with real_cluster(token_ms=SLOW_TOKEN_MS) as place:
            for contender in (Dummy(), Awseip(), EipArbiter()):
                self._power_losses(self._join(place, contender), contender, SLOW_TOKEN_MS)
                contender.leave(place)

    def _power_losses(self, trials: Trials, contender: Solution, token_ms: int) -> None:
        for _ in range(self._arguments.rounds):
            came = trials.takeover("power loss")
            self._keep(f"power loss, token {token_ms}", contender, came)

    def partitions(self) -> None:
        """Partitions, their heals and what can take over then."""
        with real_cluster(token_ms=TOKEN_MS) as place:
            for contender in (Awseip(), EipArbiter()):
                trials = self._join(place, contender)
                for _ in range(self._arguments.rounds):
                    self._keep("partition", contender, trials.partition())
                contender.leave(place)

    def calm(self) -> None:
        """What the agents take while nothing happens."""
        with real_cluster(token_ms=TOKEN_MS) as place:
            self._join(place, EipArbiter())
            self._say(f"agents at calm cadence for {self._arguments.calm:.0f} s")
            for name, found in lightness(place, self._arguments.calm).items():
                self.samples.setdefault("agent", {})[name] = [dataclasses.asdict(found)]

    def outages(self) -> None:
        """AWS away from both, and from the holder alone until it dies."""
        rounds = min(self._arguments.rounds, OUTAGES)
        with real_cluster(token_ms=TOKEN_MS) as place:
            for contender in (Awseip(), EipArbiter()):
                trials = self._join(place, contender)
                for _ in range(rounds):
                    self._keep("AWS refused", contender, trials.refused())
                for _ in range(rounds):
                    self._keep("AWS blackholed", contender, trials.blackholed())
                contender.leave(place)

    def overlay(self) -> None:
        """An overlay address in few route tables and in many; what comes of a table that fails."""
        overlays = {RESOURCE: OVERLAY_IP}
        for count in TABLES:
            with real_cluster(resources=(), overlays=overlays, tables=count) as place:
                for contender in (Dummy(), AwsVpcMoveIp(), EipArbiter()):
                    self._join(place, contender)
                    trials = OverlayTrials(place, contender)
                    for fault in ("planned stop", "power loss"):
                        trial = partial(trials.takeover, fault)
                        self._repeat(f"{count} tables, {fault}", contender, trial)
                    if count == TABLES[0] and contender.has_address:
                        # Once: each takes minutes, and ends as it must or does not.
                        self._keep("partition", contender, trials.partition())
                        self._keep("one table refused", contender, trials.tables_refused(1))
                        self._keep("all tables refused", contender, trials.tables_refused(count))
                        self._keep("drift", contender, trials.drift())
                    contender.leave(place)

    def _repeat(self, name: str, contender: Solution, trial: Callable[[], object]) -> None:
        for _ in range(self._arguments.rounds):
            self._keep(name, contender, trial())

    def _join(self, place: Environment, contender: Solution) -> Trials:
        self._say(f"{contender.name} joins a cluster")
        contender.join(place)
        trials = Trials(place, contender)
        trials.settle()
        return trials

    def _say(self, text: str) -> None:
        print(f"  {time.monotonic() - self._began:7.0f} s  {text}", flush=True)

    def _keep(self, trial: str, contender: Solution, came: Any) -> None:
        plain = dataclasses.asdict(came) if dataclasses.is_dataclass(came) else came  # type: ignore[arg-type]
        self.samples.setdefault(trial, {}).setdefault(contender.name, []).append(plain)
        text = " ".join(f"{k}={v}" for k, v in plain.items()) if isinstance(plain, dict) else plain
        self._say(f"{trial:24}{contender.name:12} {text}")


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
