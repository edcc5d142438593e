"""The cost of every operation of every interface, at the usual size and with one dimension larger.

`python -m tools.bench.interfaces [DIMENSION...]` prints every sample, for work on one gap.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

from eip_contract.report import MAX_NODES, MAX_RESOURCES

from tests import ROOT
from tests.support.network_guard import forbid_network
from tools.bench import interfaces_agent
from tools.bench.interfaces_cluster import FakeNodes, Size
from tools.bench.interfaces_meter import Meter, Program, Sample
from tools.bench.tables import render_table
from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator

USUAL = "usual"
LARGE_SIZES = {
    "nodes": MAX_NODES,
    "ips": MAX_RESOURCES,
    "resources": 10 * Size.resources,
    "route_tables": 10 * Size.route_tables,
    "history_entries": 10 * Size.history_entries,
    "clusters": 10 * Size.clusters,
}
"""The large value of each field of `Size`."""
CLI_COMMANDS = {
    "list": "",
    "status": "{cluster}",
    "history": "{cluster}",
    "history --all": "{cluster}",
    "doctor": "{cluster}",
    "dashboard": "",
    "completion": "bash",
    "join (again)": "{cluster} --yes --save={installer}",
    "switchover": "{cluster} --yes --resource=vip --to=n2",
    "failover": "{cluster} --yes --resource=vip --to=n1",
    "cancel": "{cluster} --yes --resource=vip",
    "silence": "{cluster} --for=2h",
    "remove-ip": f"{{cluster}} {OVERLAY_IP} --yes",
    "remove-node": "{cluster} n2 --yes",
    "leave": "{cluster} --yes",
}
"""The other arguments of each command, in the order in which they run after the first `join`."""
_API_ACTIONS = ("list", "status", "history", "doctor", "failover", "switchover", "cancel")
_API_ACTIONS_OF_SETUP = ("silence", "sync", "remove-ip", "remove-node", "leave")
OPERATIONS = (
    *(f"eip-arbiter {command}" for command in ("join", *CLI_COMMANDS)),
    *(f"eip-agent {command}" for command in ("run", *interfaces_agent.COMMANDS)),
    *(f"API {action}" for action in (*_API_ACTIONS, *_API_ACTIONS_OF_SETUP)),
    "Dashboard: overview",
    "Dashboard: cluster",
    "Periodic check",
)
"""The rows of the table. The benchmark fails if the usual size has no sample of one."""
_UNSEEN_BY_AGENT = ("history_entries", "clusters")
_SEEN_ONLY_BY_AGENT = ("resources",)
_REPETITIONS = 3
_LABELS = {"ips": "IPs", "route_tables": "route tables", "history_entries": "history entries"}

_METHOD = """\
Each operation runs at the usual size, and then with one dimension ten times as large or at its
limit: {sizes}. One IP is an overlay IP, and each IP has its own service. The figures are those of
the product's process, not of the emulator. A command runs once and includes Python's start, so
small ratios are noise. A function is warm, and its fastest invocation counts. The agent runs on a
standby node, and its CPU time includes Pacemaker's tools, which work on a CIB file. Tools that need
a daemon are stubs. `eip-agent run` is measured until its first checks have ended. **Calls** is the
longest chain of AWS calls that do not overlap.

{table}

Not measured, because they need real nodes: the installation of the agent by `join`,
`switchover --probe`, the replacement of a resource agent by `eip-agent setup` and its
`--answer-check`, and the time that any command waits for the nodes. `join` includes building the
installer, which an installed CLI already has."""


def measure_interfaces(dimensions: Iterable[str] = (USUAL, *LARGE_SIZES)) -> dict[str, Any]:
    """Return the data of the `interfaces` benchmark.

    `usual` and `large` have the sizes. `samples` has a `Sample` for each operation and each
    dimension that the operation can see, where the dimension `usual` stands for the usual size.
    """
    samples: dict[str, dict[str, Sample]] = {name: {} for name in OPERATIONS}
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as folder:
        for dimension in dimensions:
            measured = _measure_size(Path(folder, dimension), dimension)
            if dimension == USUAL and (missing := samples.keys() - measured.keys()):
                raise RuntimeError(f"These operations did not run: {sorted(missing)}")
            for name, sample in measured.items():
                samples[name][dimension] = sample
    return {"usual": asdict(Size()), "large": LARGE_SIZES, "samples": samples}


def _measure_size(folder: Path, dimension: str) -> dict[str, Sample]:
    size = Size() if dimension == USUAL else replace(Size(), **{dimension: LARGE_SIZES[dimension]})
    with start_emulator(folder / "aws") as aws:
        meter, cli = Meter(aws), build_cli(aws, folder)
        nodes = FakeNodes(aws, folder / "metadata", size)
        installer = folder / "installer"
        arguments = [*list_join_arguments(nodes), f"--save={installer}"]
        # The first run writes the bytecode that an installed CLI has, and starts the API function.
        cli.finish(cli.start(*arguments, "--dry-run"), "join")
        meter.run("eip-arbiter join", cli, "operator", arguments)
        nodes.start()
        _check_periodically(aws, nodes, meter)
        nodes.fill_history(size.history_entries)
        nodes.keep_reporting()
        for page in _REPETITIONS * [{}, {"cluster": CLUSTER_ID}]:
            aws.invoke("ReadOnlyApi", {"widgetContext": {}, **page})
        for label, rest in CLI_COMMANDS.items():
            # The agent runs after the moves, whose records would otherwise lack their length.
            if label == "cancel" and dimension not in _UNSEEN_BY_AGENT:
                interfaces_agent.measure_agent(aws, nodes, meter, folder / "agent", size)
            if dimension not in _SEEN_ONLY_BY_AGENT:
                _prepare_command(aws, nodes, label)
                words = f"{label.removesuffix(' (again)')} {rest}".split()
                arguments = [word.format(cluster=CLUSTER_ID, installer=installer) for word in words]
                meter.run(f"eip-arbiter {label}", cli, "operator", arguments)
        samples = meter.summarize()
    if dimension in _SEEN_ONLY_BY_AGENT:
        return {name: sample for name, sample in samples.items() if name.startswith("eip-agent")}
    return samples


@contextmanager
def start_emulator(folder: Path) -> Iterator[AwsEmulator]:
    """Deploy the stack, and make even a boto3 client without arguments call only the emulator."""
    emulator = AwsEmulator(
        ROOT / "template.yaml",
        work_dir=folder,
        parameters={"EnableOverlayIps": "true"},
        latencies=INSTANT,
        minute_seconds=0,
    )
    with forbid_network(), emulator as aws, patch.dict(os.environ, _build_variables(aws, "local")):
        yield aws


def _build_variables(aws: AwsEmulator, principal: str) -> dict[str, str]:
    key, secret = aws.credentials(principal)
    return {
        "AWS_ENDPOINT_URL": aws.endpoint_url,
        "AWS_DEFAULT_REGION": aws.region,
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_EC2_METADATA_DISABLED": "true",
    }


def build_cli(aws: AwsEmulator, folder: Path) -> Program:
    """Return the CLI with an operator's credentials."""
    environment = {
        **_build_variables(aws, "operator"),
        "HOME": str(folder),
        "LANG": "C.UTF-8",
        "PYTHONPYCACHEPREFIX": str(folder.parent / "bytecode"),
    }
    path = os.pathsep.join(str(ROOT / each) for each in ("cli/src", "layers/contract/python"))
    return Program(folder / "cli", ["-P"], "eip_arbiter_cli.__main__", path, environment)


def list_join_arguments(nodes: FakeNodes) -> list[str]:
    """Return the command line that adds the measured cluster."""
    ips = {name: address.public_ip for name, address in nodes.world.addresses.items()}
    arguments = ["join", CLUSTER_ID, "--yes", "--fallback"]
    for resource, ip in (ips | {"vip": OVERLAY_IP}).items():
        arguments += f"--address={ip}", f"--resource={resource}"
    return arguments + [f"--node={node.instance_id}" for node in nodes.world.nodes.values()]


def _check_periodically(aws: AwsEmulator, nodes: FakeNodes, meter: Meter) -> None:
    """Run the periodic check, whose first run makes the daily dry runs and does not count."""
    for number in range(1 + _REPETITIONS):
        nodes.refresh_all_clusters()
        if (summary := aws.invoke("Reconciler", {}).result)["not_ready"]:
            raise RuntimeError(f"Expected healthy clusters, but got {summary}")
        if not number:
            meter.discard("Periodic check")


def _prepare_command(aws: AwsEmulator, nodes: FakeNodes, command: str) -> None:
    nodes.keep_reporting()
    if command == "cancel":
        nodes.completes_requests = False
        request = {"cluster": CLUSTER_ID, "resource": "vip", "target": "n2", "wait_seconds": 0}
        aws.invoke("Api", {"action": "failover", **request})
    elif command == "leave":
        nodes.report(except_for="n2", has_left=True, externally_managed=tuple(nodes.active))


def render(data: Mapping[str, Any]) -> str:
    """Return the section of the benchmarks page for the data of `measure_interfaces`."""
    labels = {key: f"{value:,} {_LABELS.get(key, key)}" for key, value in data["large"].items()}
    rows = []
    for name, samples in data["samples"].items():
        usual, large = samples[USUAL], {k: x for k, x in samples.items() if k != USUAL}
        by_cpu = max(large, key=lambda key: large[key]["cpu_ms"])
        by_calls = max(large, key=lambda key: large[key]["sequential_calls"])
        calls = usual["sequential_calls"], large[by_calls]["sequential_calls"]
        rows.append(
            [
                f"`{name}`" if name.startswith("eip-") else name,
                f"{usual['cpu_ms']:,.0f} ms, {usual['peak_mb']:.0f} MB",
                labels[by_cpu],
                f"{large[by_cpu]['cpu_ms'] / usual['cpu_ms']:.1f}",
                f"{max(sample['peak_mb'] for sample in samples.values()):.0f} MB",
                str(calls[0]) + (f" ({calls[1]} with {labels[by_calls]})" * (calls[1] > calls[0])),
            ]
        )
    header = ["Operation", "Usual size", "Most CPU with", "CPU ratio", "Most memory", "Calls"]
    sizes = ", ".join(f"{data['usual'][key]} to {label}" for key, label in labels.items())
    return _METHOD.format(sizes=sizes, table=render_table(header, rows))


def main() -> None:
    """Print the samples of the dimensions on the command line, or of all."""
    data = measure_interfaces(sys.argv[1:] or (USUAL, *LARGE_SIZES))
    rows = [
        [name, dimension, *map(str, sample.values())]
        for name, samples in data["samples"].items()
        for dimension, sample in samples.items()
    ]
    print(render_table(["operation", "dimension", *Sample.__annotations__], rows))


if __name__ == "__main__":
    main()
