"""The generator of docs/internals/benchmarks.md, and of the figures on other pages."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests import ROOT
from tools.bench import EC2_SECONDS, downtime_tables
from tools.bench.downtime_tables import SERVICES, START_WAIT_SECONDS, TIE_SECONDS
from tools.bench.tables import (
    ARBITER,
    TABLES,
    Samples,
    collect_samples,
    compute_median,
    render_comparison,
    render_table,
)
from tools.lab.emulator.assumptions import PUBLISHED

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

The benchmarks use real two-node Pacemaker clusters and
[emulated AWS](aws-assumptions.md). **They do not include the time that AWS takes to redirect
traffic.** Use them to compare solutions, and see [Recovery time](../how-it-works.md#recovery-time)
for the downtime to plan for.

Values are in seconds unless stated otherwise. Cells show the median and, if the samples differ, the
range. `Dummy` is a resource agent that does nothing, so it shows the time that Pacemaker and
Corosync need by themselves. The goals apply to EIP Arbiter.

Every EC2 call that associates an IP, disassociates it or changes a route takes {ec2_seconds:g} s,
for every solution. Unless stated otherwise, only one cluster runs at a time, and Corosync has its
default token timeout of 3000 ms. The other resource agents use Debian's AWS CLI and Pacemaker's
default `migration-threshold`, and the benchmark clears their failures between runs.

{downtime}

## Elastic IP

The clusters in this and the following sections have no service, no client and no fencing, and
`awseip` has its default settings.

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
spread points between two status polls of the target's agent. The goal is a planned stop's median
plus 1.5 s.

{operator}

## Overlay IP

`aws-vpc-move-ip` changes the three route tables one at a time, and EIP Arbiter changes them in
parallel. The IP counts as moved when the last route has changed. The goal is Dummy's median, plus
one EC2 call, plus 1 s.

{overlay-ip}

## AWS faults

These runs show whether a solution recovers. Their clusters share the machine, so the times are
approximate. The [production suite](testing.md#production-clusters) compares the solutions in more
situations, such as an outage of all AWS APIs while the nodes stay healthy.

{elastic-ip-faults}

{overlay-ip-faults}

## Agent

CPU use is a percentage of one core, averaged over four idle minutes on each node. Pacemaker's
alert and the 10 s monitor interval are those that `eip-agent setup` configures.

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

_DOWNTIME_TEMPLATE = """\
## Downtime as a client sees it

These benchmarks use the [production clusters](testing.md#production-clusters) with an Elastic IP.
A client sends ten requests per second, and reconnects after a failure or if the server does not
acknowledge a packet within 2 s. **Downtime** is the total length of the gaps in which its requests
failed. Medians that differ by at most {tie_seconds:g} s count as about equal. A result from a
single run is only an indication.

- **nginx** starts after the IP, in one group. The cluster has no fencing.
- **PostgreSQL** replicates asynchronously, and each request commits a row. A **lost write** is an
  acknowledged row that the final primary lacks. The token timeout is 5000 ms, and
  `migration-threshold` is 5. Pacemaker waits 10 s before it fences a primary, and an emulated
  instance takes {stop_seconds:g} s to stop. Expect fencing to take longer on EC2.

Both solutions get the same service, resource defaults and fencing. `awseip` runs with
`api_delay=0`, which is its fastest setting; by default, it sleeps for 3 s after each change. It
keeps its monitor interval of 20 s and Pacemaker's default for `multiple-active`. It runs the AWS
CLI twice for a start and three times for a stop, so its times depend on the speed of the CPU.

|Event|Steps|
|---|---|
|Switchover|An operator requests a switchover. With `awseip`, that is `crm_resource --move`.|
|Power loss|The active node loses power. In the runs for version 0.4.0, the lab removed its \
replication link just before its link to the client, so either solution could \
lose a write by chance.|
|Partition and merge|The nodes lose contact, but both reach AWS and the client. Without fencing, \
they merge 25 s after the standby node tries to take the IP. With fencing, the fenced node is \
started again. The measurement continues for 20 s, and until the cluster is \
ready for a switchover.|
|Partition, then power loss|The node that was active before the partition loses power. Without \
fencing, that happens as soon as the standby node's start of the IP has ended: `awseip` has \
already taken the IP, while the arbiter has refused it. With fencing, it happens after 5 s, and \
the writes of that time are not replicated. After the replica is fenced, neither solution would \
have a node to fail over to.|
|Power loss while Lambda or DynamoDB is down|The AWS service fails when the active node loses \
power. It recovers after the failover, or {start_wait_seconds:g} s after the standby node tries \
to take the IP. EC2 keeps working, and nobody \
[fails over manually](../runbook.md#arbiter-unreachable). Without a failover, the downtime grows \
with the outage.|

{tables}
"""


def render_files(results: Mapping[str, Any]) -> dict[Path, str]:
    """Return the text of every page that shows results. Missing results are omitted."""
    samples = collect_samples(results)
    sections = defaultdict(str, {name: render_result(name, results) for name in results})
    sections["idle_comparison"] = _compare_idle_cpu(samples)
    sections["downtime"] = _render_downtime_section(results)
    chart = _CHART_LINK if compute_chart_data(results) else ""
    text = _TEMPLATE.format_map(sections | {"chart": chart, "ec2_seconds": EC2_SECONDS})
    files = {PAGE_FILE: re.sub(r"\n{3,}", "\n\n", text)}
    for path, block in (
        (ROOT / "README.md", _render_downtime(results, "docs/") or _render_summary(samples)),
        (ROOT / "docs/how-it-works.md", _render_downtime(results, "")),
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


def _render_downtime_section(results: Mapping[str, Any]) -> str:
    tables = [
        f"### {title}\n\n{table}"
        for service, title in SERVICES.items()
        if (table := render_result(service, results))
    ]
    if not tables:
        return ""
    return _DOWNTIME_TEMPLATE.format(
        tables="\n\n".join(tables),
        tie_seconds=TIE_SECONDS,
        start_wait_seconds=START_WAIT_SECONDS,
        stop_seconds=PUBLISHED.power_off_seconds + PUBLISHED.stopped_seconds,
    )


def _render_downtime(results: Mapping[str, Any], docs_path: str) -> str:
    """Return the downtime table for a page from which `docs_path` leads to the docs folder."""
    table = downtime_tables.render_summary(results)
    return table and (
        "This table shows the median downtime that a client saw on real Pacemaker clusters with"
        " **emulated AWS**.\nIt excludes the time that AWS needs to redirect traffic."
        " nginx runs without fencing. PostgreSQL uses fencing and\nasynchronous replication, so"
        " any power loss can lose acknowledged writes with either solution.\nThe table shows the"
        " most writes that one run lost.\n"
        f"[Benchmarks]({docs_path}internals/benchmarks.md#downtime-as-a-client-sees-it) describes"
        f" the events and gives the number of runs.\n\n{table}"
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
        )
        if key in samples
    ]
    return render_table(["Scenario", "`awseip`", ARBITER], rows) if rows else ""


def render_result(name: str, results: Mapping[str, Any]) -> str:
    """Return one benchmark's table after its date and machine, or "" if it has no results."""
    if name not in results:
        return ""
    result = results[name]
    if name == "cold-start":
        table = _render_cold_start(**result["data"])
    elif name == "scale":
        table = _render_scale(**result["data"])
    elif name in SERVICES:
        table = downtime_tables.render_details(results, name)
    else:
        table = render_comparison(TABLES[name], collect_samples(results))
    return table and f"Measured on {result['date']} ({result['machine']}).\n\n{table}"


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
