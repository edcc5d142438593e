"""Run the benchmarks, and update tools/bench/results.json and docs/internals/benchmarks.md.

A benchmark that is not run keeps its previous result. The benchmarks on real clusters require root
and the packages that tools/install-packages.sh installs. Use an otherwise idle machine.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from tests import ROOT
from tools.bench import RESULTS_FILE, cluster, cold_start, page, plot, scale
from tools.lab.cluster import sandbox

BENCHMARKS = ("cold-start", "scale", *cluster.BENCHMARKS)


def run_benchmark(name: str, runs: int) -> Any:
    """Run one benchmark and return its data."""
    if name == "cold-start":
        return cold_start.measure_cold_start(runs)
    if name == "scale":
        return scale.measure_scale()
    # A process enters the lab's sandbox by restarting itself, so clusters need a subprocess.
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as folder:
        output = Path(folder) / "samples.json"
        options = [name, f"--runs={runs}", f"--json={output}"]
        subprocess.run([sys.executable, "-m", cluster.__name__, *options], cwd=ROOT, check=True)
        return json.loads(output.read_text())


def main() -> None:
    """Run the selected benchmarks and regenerate the page."""
    parser = argparse.ArgumentParser(prog="python -m tools.bench", description=__doc__)
    parser.add_argument(
        "--only", nargs="+", choices=BENCHMARKS, default=BENCHMARKS, help="run these benchmarks"
    )
    parser.add_argument("--runs", type=int, default=5, help="repetitions (default: %(default)s)")
    parser.add_argument("--no-save", action="store_true", help="only print the results")
    parser.add_argument("--page-only", action="store_true", help="only regenerate the page")
    args = parser.parse_args()

    results = json.loads(RESULTS_FILE.read_text())
    machine = f"{os.cpu_count()} {platform.machine()} cores, Python {platform.python_version()}"
    for name in () if args.page_only else args.only:
        if name in cluster.BENCHMARKS and (missing := sandbox.find_missing_requirements()):
            print(f"Skipping {name}. Missing: {'; '.join(missing)}")
            continue
        print(f"Running {name}", flush=True)
        results[name] = {
            "date": datetime.now(UTC).date().isoformat(),
            "machine": machine,
            "data": run_benchmark(name, args.runs),
        }
        print(page.render_result(name, results[name]), flush=True)
        if not args.no_save:
            RESULTS_FILE.write_text(json.dumps(results, indent=1) + "\n")
    if not args.no_save:
        page.PAGE_FILE.write_text(page.render_page(results))
        plot.draw_failover_times(results["elastic-ip"])
        print(f"Wrote {page.PAGE_FILE.relative_to(ROOT)}")


if __name__ == "__main__":
    main()
