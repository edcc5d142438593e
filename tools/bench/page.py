"""The generator of docs/internals/benchmarks.md."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from tests import ROOT
from tools.bench.tables import TABLES, render_comparison, render_table

PAGE_FILE = ROOT / "docs/internals/benchmarks.md"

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

## Elastic IP

{elastic-ip}

![Failover times of Dummy, awseip and EIP Arbiter](../images/failover-times.svg)

- **IP moved** and **started** count from the fault. The start is detected by polling `crm_mon`,
  which adds up to 0.2 s.
- A **planned stop** shuts down Pacemaker and then Corosync on the active node.
- A **power loss** ends all of the active node's processes and links. Corosync's token timeout is
  1000 ms unless stated otherwise.
- A **partition** separates the nodes for 40 s, while both can reach AWS.
- In an **AWS outage**, connections to AWS are refused for 60 s.

`awseip` uses Debian's AWS CLI and Pacemaker's default `migration-threshold`. The benchmark clears
the failures of the other resource agents between runs. EIP Arbiter clears its own.

## Overlay IP

`aws-vpc-move-ip` changes route tables one at a time, and EIP Arbiter changes them in parallel. The
IP counts as moved when the last route has changed. After a power loss, the arbiter waits 3 s for
the active node, even if Pacemaker is ready sooner.

{overlay-ip}

## Agent

{agent}

## Cold start

This benchmark loads the arbitration function in a new Python process. The baseline only imports
boto3 and creates clients for DynamoDB and EC2. The goal is a ratio of at most 1.25.

{cold-start}

## Many clusters

The reconciler checks all clusters once a minute. The table shows the CPU time and the DynamoDB and
dry-run calls of one check. For prices, see [Alternatives and cost](../alternatives-and-cost.md).

{scale}
"""


def render_page(results: Mapping[str, Any]) -> str:
    """Return the page for the contents of the results file."""
    sections = {name: render_result(name, result) for name, result in results.items()}
    return _TEMPLATE.format_map(sections)


def render_result(name: str, result: Mapping[str, Any]) -> str:
    """Return one benchmark's table, preceded by the conditions of the measurement."""
    if name == "cold-start":
        table = _render_cold_start(**result["data"])
    elif name == "scale":
        table = _render_scale(**result["data"])
    else:
        table = render_comparison(TABLES[name], result["data"])
    conditions = f"Measured on {result['date']} ({result['machine']}). {result.get('note', '')}"
    return f"{conditions.strip()}\n\n{table}"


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
