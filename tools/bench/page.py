"""The generator of docs/internals/benchmarks.md, and of the README's downtime table."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from tests import ROOT
from tests.cluster.harness.variants import EC2_SECONDS
from tools.bench import downtime_tables, fleet, interfaces, large
from tools.bench.downtime_tables import SERVICES, TIE_SECONDS
from tools.bench.tables import render_table, summarize
from tools.lab.emulator.assumptions import PUBLISHED

PAGE_FILE = ROOT / "docs/internals/benchmarks.md"
README_FILE = ROOT / "README.md"
# The key, the label and the goal of each row of the agent's table.
_FOOTPRINT_ROWS = (
    ("resident_mb", "Resident memory (MB)", 32),
    ("own_cpu_percent", "Idle CPU: agent alone (%)", 1),
    ("cpu_percent", "Idle CPU: agent and its commands (%)", None),
)
_GENERATED_BLOCK = re.compile(r"(?<=<!--bench-->\n).*(?=<!--/bench-->)", re.DOTALL)

_TEMPLATE = """\
# Benchmarks

`make bench` generates this page from `tools/bench/results.json`.

The benchmarks of the downtime and the agent use real two-node Pacemaker clusters and
[emulated AWS](aws-assumptions.md). **They do not include the time that AWS takes to redirect
traffic.** Use them to compare solutions, and see [Recovery time](../how-it-works.md#recovery-time)
for the downtime to plan for.

{downtime}

{floor}

## Agent

This benchmark runs the scenario in `tests/cluster/test_footprint.py` once. CPU use is a percentage
of one core, averaged over four idle minutes on each node. The cluster has the alert that
`eip-agent setup` configures.

{agent}

## Cold start

This benchmark measures the CPU time to load the arbitration function in a new Python process,
from layers without bytecode, as `sam deploy` uploads them. The baseline imports boto3 and creates
clients for DynamoDB and EC2. The goal is a ratio of at most 1.5. The agents' regular reports keep
the function loaded, so a failover has a cold start only if more invocations overlap than before.

{cold-start}

## Large clusters

{large}

## Many clusters

The reconciler checks all clusters once a minute. The table shows the CPU time and the AWS
calls of a check in which nothing has changed.
For prices, see [Cost](../deploy.md#cost).

{scale}

{fleet}

{interfaces}
"""

_DOWNTIME_TEMPLATE = """\
## Downtime as a client sees it

These benchmarks repeat the [test scenarios](testing.md) in `tests/cluster` with an Elastic IP.
The nodes reach AWS without that IP, and EIP Arbiter has its fallback turned on.
Each run gets a new cluster, and only one cluster runs at a time. Every EC2 call that associates or
disassociates an IP takes {ec2_seconds:g} s. A run fails if its test fails, which includes a run in
which EIP Arbiter unexpectedly exceeds the scenario's limits.

A client sends ten requests per second, and reconnects after a failure or if the server does not
acknowledge a packet within 2 s. **Downtime** is the total length of the gaps in which its requests
failed. Medians that differ by less than {tie_seconds:g} s count as about equal. A single run
names a winner only if the difference is at least twofold. Times are in seconds, and cells show the
median and, if the runs differ, the range.

- **nginx** is in one group with the IP's resource, and starts after the IP has arrived, unless a
  row puts the IP last. The cluster has no fencing. Corosync has its default token timeout of
  3 s, unless a row names [another](../operations.md#fail-over-faster).
- **PostgreSQL** replicates asynchronously, and each request commits a row. A **lost write** is an
  acknowledged row that the final primary lacks. The token timeout is 5000 ms, and
  `migration-threshold` is 5. Pacemaker waits 10 s before it fences a primary, and an emulated
  instance takes {stop_seconds:g} s to stop. Expect fencing to take longer on EC2.

Both solutions get the same service, resource defaults, fencing and `api_delay`. That parameter is
0, which is the fastest setting, unless a row has its default of 3. `awseip` keeps its monitor
interval of 20 s and Pacemaker's default for `multiple-active`. It runs the AWS CLI twice for a
start and three times for a stop, so its times depend on the speed of the CPU.
**A slow machine therefore favors EIP Arbiter.**

The **tuned `awseip`** also has `on-fail=ignore` on its monitor, so a failed monitor cannot stop the
service. It keeps the default `api_delay`, without which it can stay down after a merge. It does
not have `multiple-active=stop_unexpected`, which `eip-agent setup` sets, because a merge can then
stop the copy that has the IP, and the service can stay down.

The tuned `awseip` runs only the nginx events in which a monitor fails. The last column compares
EIP Arbiter with the better of the two configurations. **No recovery** means that the service did
not return by itself. Such a run of `awseip` ends after 60 s of downtime, which is three monitor
intervals.

|Event|Steps|
|---|---|
|Credentials and EC2 API fail for 2 min|The service and both nodes are healthy. AWS rejects the \
nodes' credentials, and every EC2 call fails. The start of `awseip` fails on both nodes, so an \
operator runs `crm_resource --cleanup` 10 s after AWS works again. Otherwise, its downtime would \
not end.|
|Someone moves the IP by hand|An operator associates the Elastic IP with the standby node, which \
does not run the service. The move comes soon after the service has started, so `awseip` waits for \
most of its monitor interval. At a random time, it would wait for half of that interval on average.|
|Partition, and a quorum device picks the standby node|The cluster has a quorum device with the \
algorithm `ffsplit`, and `no-quorum-policy=stop`. The device votes for the lowest node ID, which \
is that of the standby node. The nodes merge after the failover. Without fencing, `awseip` stops \
on one node while it starts on the other. If the start replaces the association during the stop, \
the stop fails with `InvalidAssociationID.NotFound`, and Pacemaker blocks the service after the \
merge. This race depends on timing, and a quorum device with fencing was not measured.|
|Switchover|An operator requests a switchover. With `awseip`, that is `crm_resource --ban` for \
the active node.|
|Power loss|The active node loses power. After the failover, it boots and rejoins, and the \
measurement continues for 20 s. With the IP last or a token timeout of 1 s, the measurement ends \
after the failover.|
|Six broken links|The link between the nodes breaks for 2, 3.5, 5, 6.5, 8 and 10 s, and the \
service recovers in between. The figure is a run's total. A run ends early after 60 s without \
recovery.|
|Partition and merge|The nodes lose contact, but both reach AWS and the client. Without fencing, \
they merge 25 s after the standby node tries to take the IP. With fencing, the fenced node is \
started again after 25 s. The measurement continues for 20 s after both nodes are online.|
|Partition, then power loss|The node that serves the client loses power. Without \
fencing, that happens 2 s after the standby node has started the service too. By then, `awseip` \
has moved the IP there, while the arbiter has left it in place. With fencing, it happens after \
5 s, and the writes of that time are not replicated. After the replica is fenced, neither solution \
would have a node to fail over to.|
|Power loss while Lambda or DynamoDB is down|The AWS service fails when the active node loses \
power. The outage lasts until the failover, or until the downtime exceeds the scenario's limit, \
which counts as no recovery. EC2 keeps working, and no operator \
[fails over manually](../runbook.md#arbiter-unreachable). Without a failover, the downtime grows \
with the outage.|
|Power loss while DynamoDB is slow|Each write to DynamoDB takes 0.5 s longer.|

{tables}
"""


def render_files(results: Mapping[str, Any]) -> dict[Path, str]:
    """Return the text of every page that shows results. Missing results are omitted."""
    sections = defaultdict(str, {name: render_result(name, results) for name in results})
    sections["downtime"] = _render_downtime_section(results)
    if sections["floor"]:
        sections["floor"] = f"### The floor for a power loss\n\n{sections['floor']}"
    if sections["interfaces"]:
        sections["interfaces"] = f"## Every interface\n\n{sections['interfaces']}"
    files = {PAGE_FILE: re.sub(r"\n{3,}", "\n\n", _TEMPLATE.format_map(sections)).rstrip() + "\n"}
    table = downtime_tables.render_summary(results, "nginx")
    before, after = _GENERATED_BLOCK.split(README_FILE.read_text())
    files[README_FILE] = f"{before}\n{table}\n\n{after}" if table else before + after
    return files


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
        ec2_seconds=EC2_SECONDS,
        stop_seconds=PUBLISHED.power_off_seconds + PUBLISHED.stopped_seconds,
    )


def render_result(name: str, results: Mapping[str, Any]) -> str:
    """Return one benchmark's table after its machine, or "" if it has no results."""
    if name not in results:
        return ""
    result = results[name]
    renderers: dict[str, Callable[[Any], str]] = {
        "agent": _render_footprint,
        "cold-start": lambda data: _render_cold_start(**data),
        "fleet": fleet.render,
        "floor": _render_floor,
        "interfaces": interfaces.render,
        "large": large.render,
        "scale": lambda data: _render_scale(**data),
    }
    if name in SERVICES:
        table = downtime_tables.render_details(results, name)
    else:
        table = renderers[name](result["data"])
    labels = defaultdict(list)
    for case, run in result.get("earlier", {}).items():
        if run["machine"] != result["machine"]:
            labels[run["machine"]].append(downtime_tables.CASES[case])
    notes = [f"These events were measured on {each}: {'; '.join(labels[each])}." for each in labels]
    return table and "\n\n".join([f"Measured on {result['machine']}.", table, *notes])


def _render_floor(seconds: list[float]) -> str:
    totals = [each + EC2_SECONDS for each in seconds]
    return (
        f"The floor is {summarize(totals)} s, as the median of {len(seconds)} runs. It is the time "
        "from the power loss until Pacemaker has started nginx on the other node, in a cluster in "
        "which nothing waits for an IP, plus one EC2 call."
    )


def _render_footprint(data: Mapping[str, Any]) -> str:
    rows = []
    for key, label, limit in _FOOTPRINT_ROWS:
        values = [data[role][key] for role in ("active", "standby")]
        goal = f"at most {limit}" if limit else "-"
        if limit and max(values) > limit:
            goal += " (**missed**)"
        rows.append([label, *(f"{value:.3g}" for value in values), goal])
    return render_table(["Measurement", "Active node", "Standby node", "Goal"], rows)


def _render_cold_start(function_ms: float, baseline_ms: float) -> str:
    row = [f"{function_ms:.0f} ms", f"{baseline_ms:.0f} ms", f"{function_ms / baseline_ms:.2f}"]
    return render_table(["Function", "Baseline", "Ratio"], [row])


def _render_scale(checks: list[dict[str, Any]], instance_parsing_ms: float) -> str:
    operations = ("BatchGetItem", "GetItem", "PutItem", "UpdateItem", "AssociateAddress")
    rows = []
    for check in checks:
        calls = [str(check["calls"].get(operation, 0)) for operation in operations]
        rows.append([f"{check['clusters']:,}", f"{check['cpu_per_cluster_ms']} ms", *calls])
    table = render_table(["Clusters", "CPU per cluster", *operations], rows)
    return f"{table}\n\nParsing EC2's response adds {instance_parsing_ms} ms for each instance."
