"""A worker process, which executes runs on one real cluster at a time inside its own sandbox.

The main process passes three arguments: the `Options` as JSON, the batches as JSON, and a file
descriptor. A batch is a list of the numbers of runs that can share a cluster. The worker writes
each `Outcome` to the descriptor as a line of JSON.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import OVERLAY_IP
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.environment import install, real_cluster
from tools.lab.faults.base import Lab
from tools.lab.production.variants import VARIANTS, start_cluster
from tools.lab.random_faults.execution import execute_plan
from tools.lab.random_faults.health import UnhealthyClusterError
from tools.lab.random_faults.outcome import Outcome, evaluate_record
from tools.lab.random_faults.plan import draw_plan, get_cluster_size
from tools.lab.random_faults.production import ProductionRun
from tools.lab.random_faults.production_plan import draw_production_plan
from tools.lab.random_faults.recorder import Recorder
from tools.lab.random_faults.stalls import StallDetector

DEFAULT_LAYOUT = "dual-stack"
_MAX_CLUSTERS_PER_BATCH = 4
_LAB_ERRORS = UnhealthyClusterError, ClusterError, RuntimeError, OSError, subprocess.SubprocessError


@dataclasses.dataclass(frozen=True)
class Options:
    """The command-line options that affect a worker. `--help` describes them."""

    seed: int = 1
    layout: str = DEFAULT_LAYOUT
    new_address_seconds: float = 20.0
    overlay: bool = False
    production: str = ""
    logs: str = ""


@contextlib.contextmanager
def start_lab(
    size: int, layout: Layout = LAYOUTS[DEFAULT_LAYOUT], *, overlay: bool = False
) -> Iterator[tuple[Lab, Recorder]]:
    """Start a cluster for fault runs, install the product, and begin recording.

    Args:
        size: The number of nodes.
        layout: How the nodes reach AWS.
        overlay: Add an overlay IP to the Elastic IP.
    """
    overlays = {"vip": OVERLAY_IP} if overlay else None
    with real_cluster(size, token_ms=1000, layout=layout, overlays=overlays) as env:
        lab = Lab(install(env), env.cluster, env.aws, env.world)
        yield lab, Recorder(lab)


def run_batch(options: Options, numbers: Sequence[int]) -> Iterator[Outcome]:
    """Execute the runs in order, and replace the cluster whenever it becomes unusable.

    A run that produces no valid result is replayed once on a new cluster, and counts as a violation
    if that happens again. A run is replayed only if no fault had been injected yet.

    Raises:
        ClusterError: The batch needed too many clusters.
    """
    if options.production:
        yield from _run_on_production_clusters(options, numbers)
        return
    pending = list(numbers)
    replays: list[str] = []
    for _ in range(_MAX_CLUSTERS_PER_BATCH):
        try:
            for outcome in _run_faults(options, tuple(pending)):
                pending.remove(outcome.number)
                outcome.replays, replays = replays, []
                yield outcome
        except UnhealthyClusterError as error:
            message = f"{type(error).__name__}: {error}"
            if replays:
                outcome = _build_failure(options, pending.pop(0), f"lab_failure: {message}")
                outcome.replays, replays = replays, []
                yield outcome
            else:
                replays = [message]
        if not pending:
            return
    raise ClusterError(
        f"Cannot execute runs {pending}: {_MAX_CLUSTERS_PER_BATCH} clusters became unhealthy"
    )


def _run_faults(options: Options, numbers: Sequence[int]) -> Iterator[Outcome]:
    """Execute fault runs on a new cluster. Stop early if the cluster does not recover."""
    size, overlay = get_cluster_size(numbers[0]), options.overlay
    layout = LAYOUTS[options.layout]
    layout = dataclasses.replace(layout, new_address_seconds=options.new_address_seconds)
    with start_lab(size, layout, overlay=overlay) as (lab, recorder):
        for number in numbers:
            record = execute_plan(lab, recorder, draw_plan(options.seed, number, overlay=overlay))
            outcome = evaluate_record(record)
            if options.logs and outcome.violations:
                lab.cluster.save_logs(Path(options.logs, f"run-{number}"))
            yield outcome
            if record.final.problem:
                return


def _run_on_production_clusters(options: Options, numbers: Sequence[int]) -> Iterator[Outcome]:
    """Execute fault runs with a client, and replace the cluster after each violation.

    A cluster that fails to start is replaced once, because an error here ends all workers.
    """
    pending, variant, stalls = list(numbers), VARIANTS[options.production], StallDetector()
    replays: list[str] = []
    while pending:
        with contextlib.ExitStack() as stack:
            try:
                ctx = stack.enter_context(start_cluster(variant))
            except _LAB_ERRORS as error:
                if replays:
                    raise
                replays = [f"{type(error).__name__}: {error}"]
                continue
            while pending and ctx.is_reusable:
                plan = draw_production_plan(options.seed, pending.pop(0), variant)
                outcome = ProductionRun(ctx, variant, plan, stalls).evaluate()
                outcome.replays, replays = replays, []
                if options.logs and outcome.violations:
                    folder = Path(options.logs, f"run-{outcome.number}")
                    ctx.cluster.save_logs(folder)
                    lines = [outcome.plan, *outcome.violations, *outcome.details, ""]
                    (folder / "timeline.txt").write_text("\n".join(lines))
                yield outcome


def _build_failure(options: Options, number: int, violation: str) -> Outcome:
    plan = str(draw_plan(options.seed, number, overlay=options.overlay))
    return Outcome(number, get_cluster_size(number), plan, ["no result"], [violation])


def main() -> None:
    """Execute the batches. If this raises an exception, the main process prints the traceback."""
    options, batches, descriptor = map(json.loads, sys.argv[1:])
    with os.fdopen(descriptor, "w", buffering=1) as pipe:
        for batch in batches:
            for outcome in run_batch(Options(**options), batch):
                print(json.dumps(dataclasses.asdict(outcome)), file=pipe)


if __name__ == "__main__":
    main()
