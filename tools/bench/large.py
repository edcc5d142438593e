"""The steps of a move that could grow with the size of a cluster, as ratios within one run."""

from __future__ import annotations

import os
import re
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import boto3
from botocore.config import Config
from eip_agent.pacemaker import manager
from eip_agent.rules.snapshot import Task
from eip_arbiter.aws import clients, routes
from eip_contract.address import OverlayIp
from eip_contract.state import Node

from tests.support import route_server
from tests.support.agent import cibs
from tests.unit.agent import harness
from tools.bench.tables import render_table

_RUNS = 5
_CALL_SECONDS = 0.3
_TABLES, _ROUTES = 100, 45
_MONITOR_DIGEST = "4811cef7f7f94e3a35a70be7916cb2fd"


def _measure(function: Callable[[], object]) -> float:
    """Return the median duration of a function in seconds."""
    durations = []
    for _ in range(_RUNS):
        started_at = time.monotonic()
        function()
        durations.append(time.monotonic() - started_at)
    return round(statistics.median(durations), 2)


def build_history(name: str, *, is_running: bool) -> str:
    """Return a resource's history on a node, which leaves Pacemaker nothing to do."""
    if not is_running:
        return cibs.op_history(name, task="monitor", rc=7).replace("1:1:0:", "1:1:7:")
    history = cibs.op_history(name)
    (start,) = re.findall("<lrm_rsc_op[^>]*>", history)
    monitor = re.sub("_(last|start)_0", "_monitor_10000", start).replace("'start'", "'monitor'")
    monitor = monitor.replace("interval='0'", "interval='10000'").replace("id='5'", "id='6'")
    return history.replace(start, start + re.sub("[0-9a-f]{32}", _MONITOR_DIGEST, monitor))


def _build_cib(names: list[str], resources: int) -> str:
    """Return groups of three. Those with an IP run on n2, and the others alternate."""
    firsts = [*names, *(f"ip{number}" for number in range(len(names), resources // 3))]
    groups = [[first, f"fs{number}", f"app{number}"] for number, first in enumerate(firsts)]
    xml = "".join(
        f"<group id='g{number}'>{''.join(map(cibs.primitive, members))}</group>"
        for number, members in enumerate(groups)
    )
    hosts = ["n2" if number < len(names) or number % 2 else "n1" for number in range(len(groups))]
    nodes = {
        node: "".join(
            build_history(name, is_running=host == node)
            for members, host in zip(groups, hosts, strict=True)
            for name in members
        )
        for node in ("n1", "n2")
    }
    stickiness = "<nvpair id='d1' name='resource-stickiness' value='100'/>"
    defaults = (
        f"<rsc_defaults><meta_attributes id='d'>{stickiness}</meta_attributes></rsc_defaults>"
    )
    text = cibs.cib(xml, nodes=nodes, options="no-quorum-policy=ignore")
    return text.replace("</constraints>", f"</constraints>{defaults}")


def _measure_prediction(ips: int, resources: int, *, is_requested: bool) -> float:
    """Return how long the agent's task takes with Pacemaker's real scheduler."""
    names = ["eip", *(f"eip{number}" for number in range(1, ips))]
    node = harness.Node(resources=tuple(names)).run(5)
    if is_requested:
        node.request()
        node.agent.run(Task.DYNAMODB)
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as folder:
        path = Path(folder) / "cib.xml"
        path.write_text(_build_cib(names, resources))
        real = manager.PacemakerManager(mock.Mock(run_dir=folder))
        queries: dict[str, Any] = {
            "could_run": real.could_run,
            "would_take_over": real.would_take_over,
        }
        with mock.patch.dict(os.environ, CIB_file=str(path)), mock.patch.multiple(node, **queries):
            seconds = _measure(lambda: node.agent.run(Task.SCHEDULER))
    if node.snapshot.prediction.could_run != dict.fromkeys(names, True):
        raise RuntimeError(f"The prediction has failed: {node.snapshot.errors[Task.SCHEDULER]}")
    return seconds


def _measure_routes(*, is_fallback: bool) -> float:
    """Return how long it takes to read the route tables and to change the route in each."""
    with route_server.serve_routes(_TABLES, _ROUTES, _CALL_SECONDS) as server:
        address, ec2 = server.address, server.create_agent_client()

        def create_client(config: Config) -> Any:
            session = boto3.Session("key", "secret", region_name="eu-central-1")
            return session.client("ec2", endpoint_url=server.url, config=config)

        provider = routes.RouteProvider(
            create_client(clients.EC2_CONFIG), create_client(clients.EC2_ROUTE_READ_CONFIG)
        )

        def move() -> None:
            server.targets = dict.fromkeys(server.targets, route_server.OLD)
            if is_fallback:
                ec2.locate(address)
                ec2.move(address, Node("", route_server.NEW, ()))
            elif isinstance(address.floating_ip, OverlayIp):
                provider.associate(address.floating_ip, route_server.NEW, "")
            if route_server.OLD in server.targets.values():
                raise RuntimeError("A route has not moved")

        return _measure(move)


def measure_large() -> list[list[Any]]:
    """Return rows of a label, the seconds of the baseline, and those of the larger case."""
    return [
        [
            "Check before a switchover, with 300 resources: 1 IP, and 8 IPs",
            *(_measure_prediction(ips, 300, is_requested=True) for ips in (1, 8)),
        ],
        [
            "Check of a node failure: 60 resources, and 600",
            *(_measure_prediction(1, count, is_requested=False) for count in (60, 600)),
        ],
        [
            f"Move in {_TABLES} route tables: the arbiter, and the fallback",
            *(_measure_routes(is_fallback=each) for each in (False, True)),
        ],
    ]


def render(rows: list[list[Any]]) -> str:
    """Return the table of the results, and a paragraph on how they were measured."""
    cells = [[label, f"{a:.2f} s", f"{b:.2f} s", f"{b / a:.1f}"] for label, a, b in rows]
    method = (
        f"Each figure is the median of {_RUNS} runs. The checks use Pacemaker's real scheduler,\n"
        "on independent groups of three resources. "
        f"Each route table has {_ROUTES} routes, and\n"
        f"each EC2 call takes {_CALL_SECONDS} s and is never throttled."
    )
    return f"{render_table(['Step', 'First', 'Second', 'Ratio'], cells)}\n\n{method}"
