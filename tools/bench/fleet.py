"""The time that `eip-arbiter doctor` takes for a fleet, compared with one of its clusters."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from tools.bench.interfaces import build_cli, list_join_arguments, start_emulator
from tools.bench.interfaces_cluster import FakeNodes, Size
from tools.bench.interfaces_meter import Program

CLUSTERS = 100
CALL_SECONDS = 0.1
MAX_RATIO = 15


def measure_fleet() -> dict[str, float]:
    """Return the seconds that `doctor` takes, for `one` cluster and for `all`."""
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as name:
        folder = Path(name, "fleet")
        with start_emulator(folder / "aws") as aws:
            cli, nodes = (
                build_cli(aws, folder),
                FakeNodes(aws, folder / "metadata", Size(clusters=CLUSTERS)),
            )
            cli.finish(cli.start(*list_join_arguments(nodes), f"--save={folder}/installer"), "join")
            nodes.start()
            nodes.refresh_all_clusters()
            aws.invoke("Reconciler", {})
            aws.faults.set("slow", seconds=CALL_SECONDS)
            _run_doctor(cli)  # This starts the function's execution environments.
            return {"one": _run_doctor(cli, "other-1"), "all": _run_doctor(cli)}


def _run_doctor(cli: Program, *arguments: str) -> float:
    started_at = time.monotonic()
    cli.finish(cli.start("doctor", *arguments), "doctor", successes=(0, 1))
    return round(time.monotonic() - started_at, 1)


def render(data: Mapping[str, float]) -> str:
    """Return the paragraph of the benchmarks page for the data of `measure_fleet`."""
    return (
        f"With {CALL_SECONDS:g} s added to each AWS call, `eip-arbiter doctor` takes "
        f"{data['one']:g} s for one cluster, and {data['all']:g} s for all {CLUSTERS}. The ratio "
        f"is {data['all'] / data['one']:.1f}, and the goal is at most {MAX_RATIO}. The times "
        "include the emulator's own work."
    )
