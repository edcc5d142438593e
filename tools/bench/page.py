"""The generator of docs/internals/benchmarks.md, and of the figures on other pages."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests import ROOT
from tools.bench import EC2_SECONDS
from tools.bench.tables import (
    ARBITER,
    TABLES,
    Samples,
    collect_samples,
    compute_median,
    render_comparison,
    render_table,
)

PAGE_FILE = ROOT / "docs/internals/benchmarks.md"
CHART_FILE = ROOT / "docs/images/failover-times.svg"
_CHART_TITLES = {
    "planned-stop": "Planned stop",
    "power-loss": "Power loss, Corosync token of 3000 ms",
    "power-loss/token-1000": "Power loss, Corosync token of 1000 ms",
}
_CHART_LINK = "![Failover times of Dummy, awseip and EIP Arbiter](../images/failover-times.svg)"
_GENERATED_BLOCK = re.compile(r"(?<=<!--bench-->\n).*(?=<!--/bench-->)", re.DOTALL)

_TEMPLATE = """\
# Benchmarks

`make bench` generates this page from `tools/bench/results.json`.

The benchmarks use real two-node Pacemaker clusters without fencing, and
[emulated AWS](aws-assumptions.md). **They do not include the time that AWS takes to redirect
traffic.** Use them to compare solutions, and see [Recovery time](../how-it-works.md#recovery-time)
for the limits to plan with.

Values are in seconds unless stated otherwise. Cells show the median and, if the samples differ, the
range. `Dummy` is a resource agent that does nothing, so it shows the time that Pacemaker and
Corosync need by themselves. The goals apply to EIP Arbiter.

Every EC2 call that associates an IP, disassociates it or changes a route takes {ec2_seconds:g} s,
for every solution. Unless stated otherwise, only one cluster runs at a time, and Corosync has its
default token timeout of 3000 ms. The other resource agents use Debian's AWS CLI and Pacemaker's
default `migration-threshold`, and the benchmark clears their failures between runs.

## Elastic IP

{chart}

**IP moved** and **started** count from the fault. The start is detected by polling `crm_mon`, which
adds up to 0.2 s. The goal is Dummy's median, plus the EC2 call, plus 0.3 s. Runs follow each other
closely, so the Lambda functions are usually warm.

### Planned stop

Pacemaker and then Corosync shut down on the active node.

{planned-stop}

### Power loss

All of the active node's processes and links end. Two sources of variation exceed the goal's margin,
so the benchmark controls them in the same way for all solutions:

- An idle Corosync passes its token every 0.56 s, and the timeout counts from the last pass. The
  benchmark watches the packets, and cuts the power at evenly spread points of that interval.
- Pacemaker usually pauses once for 1 s before it schedules the takeover. If its log shows no pause
  or several, the run is repeated, up to four times. **All attempts** includes the replaced runs.

{power-loss}

With a token of 1000 ms, the arbiter's 3 s wait for the active node dominates, so there is no goal
and no run is repeated. That wait starts when a link fails, which Corosync detects later on a new
link. EIP Arbiter's runs therefore start when the links are 15 s old.

{short-token}

### Operator failover

The time counts from the API call on an idle cluster. Requests arrive at evenly
spread points between two status polls of the target's agent. A lower `status_seconds` shortens the
wait for the next poll, but costs more DynamoDB reads and idle CPU. The goal is a planned stop's
median plus 1.5 s. The two clusters run at the same time.

{operator}

## Overlay IP

`aws-vpc-move-ip` changes the three route tables one at a time, and EIP Arbiter changes them in
parallel. The IP counts as moved when the last route has changed. The goal is Dummy's median, plus
one EC2 call, plus 1 s.

{overlay-ip}

## Partitions and AWS faults

A **partition** separates the nodes for 40 s, while both can reach AWS. In an **AWS outage**,
connections to AWS are refused for 60 s. These runs show whether a solution recovers. Their clusters
share the machine, so the times are approximate.

{elastic-ip-faults}

{overlay-ip-faults}

## Agent

CPU use is a percentage of one core, averaged over four idle minutes on each node. Pacemaker's
alert and the 10 s monitor interval are those that `eip-agent setup` configures. The quorum device
and metrics are off; each of them adds CPU use.

{agent}

{idle_comparison}

## Cold start

This benchmark measures the CPU time to load the arbitration function in a new Python 3.13 process,
from the precompiled layers that a release ships. The baseline only imports boto3 and creates
clients for DynamoDB and EC2. The goal is a ratio of at most 1.25.

{cold-start}

## Many clusters

The reconciler checks all clusters once a minute. The table shows the CPU time and the DynamoDB and
dry-run calls of one check. For prices, see [Alternatives and cost](../alternatives-and-cost.md).

{scale}
"""


def render_files(results: Mapping[str, Any]) -> dict[Path, str]:
    """Return the text of every page that shows results. Missing results are omitted."""
    samples = collect_samples(results)
    sections = defaultdict(str, {name: render_result(name, results) for name in results})
    sections["idle_comparison"] = _compare_idle_cpu(samples)
    chart = _CHART_LINK if compute_chart_data(results) else ""
    text = _TEMPLATE.format_map(sections | {"chart": chart, "ec2_seconds": EC2_SECONDS})
    files = {PAGE_FILE: re.sub(r"\n{3,}", "\n\n", text)}
    for path, block in (
        (ROOT / "README.md", _render_summary(samples)),
        (ROOT / "docs/alternatives-and-cost.md", _render_alternatives(samples)),
    ):
        before, after = _GENERATED_BLOCK.split(path.read_text())
        files[path] = f"{before}\n{block}\n\n{after}" if block else before + after
    return files


def compute_chart_data(results: Mapping[str, Any]) -> dict[str, dict[str, list[float]]]:
    """Return the median seconds until the move and until the start, by panel title and solution."""
    samples = collect_samples(results)
    return {
        title: {
            solution: [
                compute_median(samples, scenario, solution, measurement)
                for measurement in ("address_seconds", "started_seconds")
            ]
            for solution in samples[scenario]
        }
        for scenario, title in _CHART_TITLES.items()
        if scenario in samples
    }


def _compare_idle_cpu(samples: Samples) -> str:
    """Compare the active node's idle CPU use with that of `awseip` at the same monitor interval."""
    if not {"idle/active", "monitor"} <= samples.keys():
        return ""
    interval_seconds, goal = 10, 0.25
    peer = 100 * compute_median(samples, "monitor", "awseip", "cpu_seconds") / interval_seconds
    ratio = compute_median(samples, "idle/active", ARBITER, "total_cpu_percent") / peer
    return (
        f"With a monitor every {interval_seconds} s, `awseip` would use {peer:.2g} % of a core. "
        f"The total on the active node\nis {ratio:.2f} times that, and the goal is less than {goal}"
        f"{'' if ratio < goal else ' (**missed**)'}."
    )


def _render_summary(samples: Samples) -> str:
    solutions = {"Dummy": "Pacemaker alone (no IP)", "awseip": "`awseip`", ARBITER: ARBITER}
    rows = [
        [label, *(f"{compute_median(samples, scenario, name):.1f} s" for name in solutions)]
        for scenario, label in (("planned-stop", "Planned stop"), ("power-loss", "Power loss"))
        if scenario in samples
    ]
    introduction = (
        "These [benchmarks](docs/internals/benchmarks.md) show the median time until the IP moves"
        f" on **emulated AWS**, where an EC2 change takes {EC2_SECONDS:g} s.\n"
        "They exclude the time that AWS needs to redirect traffic."
    )
    return f"{introduction}\n\n{render_table(['Event', *solutions.values()], rows)}" if rows else ""


def _render_alternatives(samples: Samples) -> str:
    solutions = ("awseip", ARBITER)
    rows = [
        [label, *(f"{round(compute_median(samples, key, name, value), 1):g}" for name in solutions)]
        for label, key, value in (
            ("Power loss: seconds until the IP moves", "power-loss", "address_seconds"),
            ("Planned stop: seconds until the IP moves", "planned-stop", "address_seconds"),
            ("Partition for 40 s: number of IP moves", "partition", "moves"),
            ("AWS outage for 60 s: nodes serving afterward", "aws-outage", "serving_nodes"),
        )
        if key in samples
    ]
    return render_table(["Scenario", "`awseip`", ARBITER], rows) if rows else ""


def render_result(name: str, results: Mapping[str, Any]) -> str:
    """Return one benchmark's table, preceded by the conditions of the measurement."""
    result = results[name]
    if name == "cold-start":
        table = _render_cold_start(**result["data"])
    elif name == "scale":
        table = _render_scale(**result["data"])
    else:
        table = render_comparison(TABLES[name], collect_samples(results))
    return f"Measured on {result['date']} ({result['machine']}).\n\n{table}"


def _render_cold_start(function_ms: float, baseline_ms: float) -> str:
    row = [f"{function_ms:.0f} ms", f"{baseline_ms:.0f} ms", f"{function_ms / baseline_ms:.2f}"]
    return render_table(["Function", "Baseline", "Ratio"], [row])


def _render_scale(checks: list[dict[str, Any]], instance_parsing_ms: float) -> str:
    operations = ("BatchGetItem", "GetItem", "PutItem", "AssociateAddress")
    rows = []
    for check in checks:
        calls = [str(check["calls"].get(operation, 0)) for operation in operations]
        rows.append([f"{check['clusters']:,}", f"{check['cpu_per_cluster_ms']} ms", *calls])
    table = render_table(["Clusters", "CPU per cluster", *operations], rows)
    return f"{table}\n\nParsing EC2's response adds {instance_parsing_ms} ms for each instance."
