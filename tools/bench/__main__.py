"""`make bench`: a table for people, `tools/bench/results.json` for machines.

A figure says little about another machine; its ratio to the peer beside it says more. The contest
on real clusters needs root and the packages of `tools/install-packages.sh`; where it cannot run, that is said.
What was left out keeps the figures of its last run.
"""

from __future__ import annotations

import argparse
import json
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
PARTS = (".", "layers/contract/src", "layers/core/src", "node_agent/src")
sys.path[:0] = [str(ROOT / part) for part in PARTS]

from tools.bench import page, plot  # noqa: E402 - the path comes first
from tools.bench.cluster import PARTS as CLUSTER_PARTS  # noqa: E402
from tools.bench.counts import counts  # noqa: E402
from tools.bench.decision import calm_heartbeat, dropped, failover, read_json  # noqa: E402
from tools.bench.overload import overload  # noqa: E402
from tools.bench.rows import CONTENDERS, OVERLAY_CONTENDERS, Row, overlay_rows, rows  # noqa: E402
from tools.bench.scale import reading, watch  # noqa: E402
from tools.bench.ways import ways  # noqa: E402
from tools.lab.cluster import sandbox  # noqa: E402

ROUNDS, STARTS = 2_000, 7
RESULTS = ROOT / "tools" / "bench" / "results.json"
TIMED = ("takeovers", "slow_token", "overlay")
"""Parts of the contest that are told in tenths of a second; the others give way to them."""
PICTURE = ROOT / "docs" / "images" / "failover-times.svg"
ALONE = "overlay"
"""The part of the contest that has the machine for itself, since all others run at once."""
_SETTINGS = """
import os
os.environ.update(AWS_DEFAULT_REGION="eu-central-1", AWS_ACCESS_KEY_ID="x",
    AWS_SECRET_ACCESS_KEY="x", AWS_ENDPOINT_URL="http://127.0.0.1:9")
"""
_CLIENTS = f"""{_SETTINGS}
import boto3
boto3.client("dynamodb"); boto3.client("ec2")
"""


@dataclass(frozen=True)
class Figure:
    """A measured thing beside its peer: median, 90th percentile, and the medians' ratio."""

    name: str
    median_ms: float
    p90_ms: float
    peer: str
    peer_median_ms: float
    ratio: float
    goal: str


def measured(work: Callable[[], object], rounds: int) -> list[float]:
    """Milliseconds of each round, after a tenth of them to warm up."""
    for _ in range(rounds // 10):
        work()
    times = []
    for _ in range(rounds):
        began = time.perf_counter()
        work()
        times.append((time.perf_counter() - began) * 1000)
    return times


def started(code: str) -> Callable[[], object]:
    """One start of a fresh interpreter that runs this code to its end."""
    path = [str(ROOT / part) for part in PARTS[2:4]]
    setup = f"import sys\nsys.path[:0] = {path!r}\n"
    return lambda: subprocess.run([sys.executable, "-c", setup + code], check=True)


def handler_start() -> str:
    """Code that starts the arbitration function as Lambda's init phase does."""
    sys.path.insert(0, str(ROOT))
    from tools.lab.emulator.translate import translate  # noqa: PLC0415 - slow, and for this only

    translation = translate(ROOT / "template.yaml", {}, "eu-central-1")
    function = translation.template["Resources"]["Arbitration"]["Properties"]
    variables = {
        name: value if isinstance(value, str) else "bench"
        for name, value in function["Environment"]["Variables"].items()
    }
    defaults = {name: str(value) for name, value in translation.parameters.items()}
    for name, value in function["Environment"]["Variables"].items():
        if isinstance(value, dict) and value.get("Ref") in defaults:
            variables[name] = defaults[value["Ref"]]
    folder = str(ROOT / "functions" / "arbitration")
    return (
        f"{_SETTINGS}\nos.environ.update({variables!r})\nsys.path.insert(0, {folder!r})\n"
        "import handler"
    )


def figure(name: str, times: list[float], peer: str, peer_times: list[float], goal: str) -> Figure:
    """Both measured in this run."""
    median, peer_median = statistics.median(times), statistics.median(peer_times)
    p90 = statistics.quantiles(times, n=10)[8]
    return Figure(
        name,
        round(median, 4),
        round(p90, 4),
        peer,
        round(peer_median, 4),
        round(median / peer_median, 2),
        goal,
    )


def decisions() -> list[Figure]:
    """Decisions and cold starts, without AWS."""
    print("measuring decisions", flush=True)
    peer = measured(read_json(), ROUNDS)
    reading = "json.loads of one report's event"
    figures = [
        figure("calm heartbeat", measured(calm_heartbeat(), ROUNDS), reading, peer, "1 ms"),
        figure("failover decided", measured(failover(), ROUNDS), reading, peer, "1 ms"),
        figure("one of a flood dropped", measured(dropped(), ROUNDS), reading, peer, "1 ms"),
    ]
    print("measuring cold starts", flush=True)
    start, bare = started(handler_start()), started(_CLIENTS)
    pairs = [(measured(start, 1), measured(bare, 1)) for _ in range(STARTS)]
    figures.append(
        figure(
            "cold start of arbitration",
            [one[0] for one, _ in pairs],
            "boto3 and the same two clients",
            [other[0] for _, other in pairs],
            "ratio 1.25",
        )
    )
    print(f"\n{'':26}{'median':>10}{'p90':>10}{'ratio':>8}  beside                    goal")
    for one in figures:
        print(
            f"{one.name:26}{one.median_ms:8.3f}ms{one.p90_ms:8.3f}ms{one.ratio:8.2f}  "
            f"{one.peer:34}{one.goal}"
        )
    return figures


def contest(parts: list[str], options: list[str]) -> dict[str, Any]:
    """The contest's samples: each part on clusters of its own, all parts at once."""
    print(f"\nthe contest on real clusters: {', '.join(parts)}", flush=True)
    samples: dict[str, Any] = {}
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as folder:
        files = {part: Path(folder) / f"{part}.json" for part in parts}
        running = {
            part: subprocess.Popen(
                [
                    *(() if part in TIMED else ("nice", "-n", "10")),
                    *(sys.executable, "-m", "tools.bench.cluster", part),
                    *(*options, "--json", str(file)),
                ],
                cwd=ROOT,
            )
            for part, file in files.items()
        }
        try:
            failed = [part for part, process in running.items() if process.wait() != 0]
        finally:
            for process in running.values():
                process.terminate()
        if failed:
            raise SystemExit(f"not measured: {', '.join(failed)}")
        for file in files.values():
            samples |= json.loads(file.read_text(encoding="utf-8"))
    return samples


def render(lines: list[Row], contenders: tuple[str, ...] = CONTENDERS) -> str:
    """The contest as text: median (lowest to highest)."""
    table: list[tuple[str, ...]] = [("", *contenders, "goal", "")]
    for row in lines:
        verdict = {True: "met", False: "MISSED", None: ""}[row.met]
        table.append((row.name, *(row.cell(name) for name in contenders), row.goal, verdict))
    widths = [max(len(line[i]) for line in table) for i in range(len(table[0]))]
    return "\n".join(
        "  ".join(f"{cell:<{w}}" for cell, w in zip(line, widths, strict=True)).rstrip()
        for line in table
    )


def on_clusters(arguments: argparse.Namespace) -> dict[str, Any]:
    """The contest's parts that were asked for: their samples and rows, printed and drawn."""
    parts = [part for part in CLUSTER_PARTS if part in arguments.only]
    missing = sandbox.find_missing_requirements() if parts else []
    if missing:
        print("\nthe contest on real clusters is left out; missing: " + "; ".join(missing))
    if missing or not parts:
        return {}
    options = [f"--{name}={getattr(arguments, name)}" for name in ("rounds", "calm", "flaps")]
    told: dict[str, Any] = {}
    if together := [part for part in parts if part != ALONE]:
        samples = contest(together, options)
        print(f"\nmedian (lowest to highest), embedded AWS\n{render(rows(samples))}")
        if plot.draw(samples, PICTURE):
            print(f"\ndrawn: {PICTURE.relative_to(ROOT)}")
        told = {"contest": samples, "rows": [asdict(row) for row in rows(samples)]}
    if ALONE in parts:
        samples = contest([ALONE], options)
        lines = overlay_rows(samples)
        print(f"\nan overlay address\n{render(lines, OVERLAY_CONTENDERS)}")
        told |= {"overlay": samples, "overlay_rows": [asdict(row) for row in lines]}
    return told


def main() -> int:
    """Measures, prints and writes."""
    parser = argparse.ArgumentParser(prog="python -m tools.bench", description=__doc__)
    known = ("decisions", "ways", "counts", "scale", "overload", *CLUSTER_PARTS)
    parser.add_argument("--only", nargs="+", choices=known, default=list(known), metavar="PART")
    parser.add_argument("--rounds", type=int, default=5, help="runs of each trial of the contest")
    parser.add_argument("--calm", type=float, default=600.0, help="seconds of calm to watch")
    parser.add_argument("--flaps", type=int, default=50, help="flaps of the link")
    parser.add_argument("--claims", type=int, default=200, help="claims by each way")
    parser.add_argument("--flood", type=float, default=120.0, help="seconds of an overload")
    arguments = parser.parse_args()
    told = json.loads(RESULTS.read_text(encoding="utf-8")) if RESULTS.exists() else {}
    told |= {"python": platform.python_version(), "machine": platform.machine()}
    if "decisions" in arguments.only:
        told["figures"] = [asdict(one) for one in decisions()]
    if "ways" in arguments.only:
        told["ways"] = ways(arguments.claims)
    if "counts" in arguments.only:
        told["counts"] = counts()
        print("\n".join(f"{name}: {count:,}" for name, count in told["counts"].items()))
    if "scale" in arguments.only:
        told["scale"] = [watch(clusters) for clusters in (100, 1_000, 10_000)]
        told["reading_ms"] = reading()
        print(f"EC2's words of an instance are read in {told['reading_ms']} ms")
        for look in told["scale"]:
            print(f"a look at {look['clusters']} clusters: {look['ms']} ms each, {look['calls']}")
    if "overload" in arguments.only:
        told["overload"] = overload(arguments.flood)
    told |= on_clusters(arguments)
    RESULTS.write_text(json.dumps(told, indent=1) + "\n", encoding="utf-8")
    print(f"\nwritten to {RESULTS.relative_to(ROOT)}")
    if told.keys() >= page.NEEDED:
        print(f"told in {page.write().relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
