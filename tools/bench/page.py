"""`python -m tools.bench.page`: docs/internals/benchmarks.md, written from tools/bench/results.json and nothing else."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tools.bench.rows import CONTENDERS, OVERLAY_CONTENDERS, Row, overlay_rows, rows

ROOT = Path(__file__).parents[2]
RESULTS, PAGE = ROOT / "tools" / "bench" / "results.json", ROOT / "docs" / "measured.md"

_HEAD = """# Measurements

*For people who compare. `make bench` writes this page from `tools/bench/results.json`.*

All figures come from one run on one machine (Debian 12, two cores, {machine}, Python {python}).
Compare the columns of one line with each other, not with another machine. AWS is
[emulated](timing.md#how-long-aws-takes), so the times are **control plane only**.

## On real clusters

Two nodes with Debian's Pacemaker and Corosync and the usual two-node properties.
`ocf:heartbeat:awseip` uses Debian's AWS CLI and Pacemaker's default `migration-threshold`. Dummy
is the cluster's own time. If another column is faster, Corosync's elections took longer for
Dummy by chance. The cells show the median (lowest to highest) of {runs} runs. Between the runs,
Dummy and `awseip` are cleaned up by hand. EIP Arbiter is not.

"""
_CONTEST = """
![Seconds after the fault until the other node serves](../images/failover-times.svg)

- **Planned stop:** SIGTERM to Pacemaker, then to Corosync.
- **Power loss:** all links and processes end at once. The links were 15 s old.
- **Partition:** the nodes do not see each other, and both reach AWS. 15 s after it heals, the
  node that serves loses its power.
- **AWS refused:** each packet to AWS gets a reset. **AWS silent:** no answer comes back.
- We read *Started* from `crm_mon` in a loop, which adds up to 0.2 s to each column. Starts and
  stops are from Pacemaker's log.
"""
_OVERLAY = """
## Overlay addresses

The same with an overlay address: a route in each of three or ten route tables leads to the active
node. `ocf:heartbeat:aws-vpc-move-ip` changes one table after the other. EIP Arbiter changes all at
once. *Started* includes the local address on the node. The cells show the median (lowest to
highest) of up to {runs} runs. After a power loss, the arbiter waits until the active node has been
silent for 3 s. In some runs of Dummy, Pacemaker needed less than that.

"""
_ALONE = """
## Without AWS and without a cluster

| | median | p90 | compared with | ratio | goal |
|---|---|---|---|---|---|
"""


_WAYS = """
## From a claim to its answer

If Pacemaker restarts a service on its node, the start waits for a grant from a state that has
recorded its own claim. The claim goes by the function's URL and by EventBridge at once, or by
one of them while the other is down. This runs on a simulated cluster without root. The last
column is the resource agent's monitor, which asks only the agent. {starts} starts by each path.

| | p50 | p99 | monitor, p50 |
|---|---|---|---|
"""


_MANY = """
## Many clusters

The per-minute check with a store that answers at once: its own time for each cluster, and the
calls of one check. To read what EC2 says about each instance takes {reading} ms more.

| clusters | ms for each | BatchGetItem | PutItem | dry runs |
|---|---|---|---|---|
"""


_COUNTS = """
These are counted, and a test compares them:

| | |
|---|---|
"""

_OVERLOAD = """
The nodes of other clusters send {rate:.0f} reports a second for {seconds:.0f} s. That is ten
times more than the functions can process, because DynamoDB is slow and only two of them run at
once. Meanwhile the service of one cluster restarts again and again.

| | starts | median, s | longest, s |
|---|---|---|---|
"""

NEEDED = frozenset({"contest", "figures", "ways", "counts", "scale", "overload"})
"""The parts of the results without which there is no page."""


def page(results: Mapping[str, Any]) -> str:
    """The page as Markdown."""
    samples = results["contest"]
    runs = max(len(found) for trial in samples.values() for found in trial.values())
    if "planned stop" in samples:
        runs = len(samples["planned stop"]["EIP Arbiter"])
    text = _HEAD.format(runs=runs, machine=results["machine"], python=results["python"])
    text += _table(rows(samples), CONTENDERS) + _CONTEST
    if samples := results.get("overlay"):
        runs = max(len(found) for trial in samples.values() for found in trial.values())
        text += _OVERLAY.format(runs=runs) + _table(overlay_rows(samples), OVERLAY_CONTENDERS)
    text += _ALONE
    for one in results["figures"]:
        text += _line(
            (
                one["name"],
                f"{one['median_ms']:.3g} ms",
                f"{one['p90_ms']:.3g} ms",
                f"{one['peer']}: {one['peer_median_ms']:.3g} ms",
                f"{one['ratio']:.3g}",
                one["goal"],
            )
        )
    text += _WAYS.format(starts=results["ways"][0]["starts"])
    for way in results["ways"]:
        text += _line(
            (way["way"], *(f"{way[what]:.3g} ms" for what in ("p50_ms", "p99_ms", "bare_ms")))
        )
    return text + _many(results)


def _many(results: Mapping[str, Any]) -> str:
    text = _MANY.format(reading=results["reading_ms"])
    for look in results["scale"]:
        calls = (look["calls"].get(name, 0) for name in ("BatchGetItem", "PutItem"))
        dry_runs = look["calls"].get("AssociateAddress", 0)
        text += _line((f"{look['clusters']:,}", str(look["ms"]), *map(str, calls), str(dry_runs)))
    text += _COUNTS
    for name, count in results["counts"].items():
        text += _line((name, f"{count:,}"))
    flood = results["overload"]
    text += _OVERLOAD.format(rate=flood["reports_a_second"], seconds=flood["seconds"])
    for when in ("before", "during", "after"):
        part = flood[when]
        text += _line((when, *(str(part[what]) for what in ("starts", "median_s", "longest_s"))))
    return text


def write() -> Path:
    """Writes the page; returns where."""
    results = json.loads(RESULTS.read_text(encoding="utf-8"))
    PAGE.write_text(page(results), encoding="utf-8")
    return PAGE


def _table(lines: Sequence[Row], contenders: Sequence[str]) -> str:
    text = _line(("", *contenders, "goal", "")) + _line(("---",) * (len(contenders) + 3))
    for row in lines:
        verdict = {True: "met", False: "**missed**", None: ""}[row.met]
        cells = (row.cell(name) for name in contenders)
        text += _line((row.name, *cells, row.goal, verdict))
    return text


def _line(cells: tuple[str, ...]) -> str:
    return "| " + " | ".join(cells) + " |\n"


if __name__ == "__main__":
    write()
