"""The two modes of the demo: a series of failures, or a cluster that the user operates."""

from __future__ import annotations

import contextlib
import shlex
import socket
import tempfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tools.lab.demo.results import Result, align_columns, format_measurements, format_verdict
from tools.lab.demo.scenarios import SCENARIOS, Demo
from tools.lab.demo.server import LOOPBACK, WidgetServer
from tools.lab.deployment import CLUSTER_ID, ROOT, Deployment, simulated_deployment
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.server import explain_bind_errors
from tools.lab.mailbox import print_alerts
from tools.lab.timeline import Timeline, Verbosity

_READY_TIMEOUT_SECONDS = 120.0
_INTRODUCTION = """\
EIP Arbiter demo

Two nodes, n1 and n2, share an Elastic IP. EIP Arbiter moves it, in place of the
resource agent awseip. The Lambda functions and the node agents are the real
code. AWS is emulated and Pacemaker is simulated.

Starting the cluster..."""
_CONCLUSION = """
These times come from the emulator. On AWS, traffic needs additional seconds to
follow the IP. See docs/how-it-works.md#recovery-time.

To operate the cluster in a browser:  make demo ARGS=--serve
To see each decision of the arbiter:  make demo ARGS=--verbose"""


@contextlib.contextmanager
def _start_cluster(aws_port: int) -> Iterator[Deployment]:
    print(_INTRODUCTION, flush=True)
    with (
        tempfile.TemporaryDirectory(prefix="eip-arbiter-demo-") as folder,
        simulated_deployment(Path(folder), aws_port=aws_port) as deployment,
    ):
        print("Both nodes are up.", flush=True)
        yield deployment


def show_scenarios(names: Sequence[str], verbosity: Verbosity, aws_port: int) -> list[Result]:
    """Run the scenarios while a client uses the Elastic IP, then print a summary."""
    results = []
    with _start_cluster(aws_port) as deployment:
        demo = Demo(deployment)
        demo.timeline.verbosity = verbosity
        with demo.timeline.run_client(deployment.probe_client):
            demo.wait_for_steady_state()
            active, standby = demo.active, demo.standby
            demo.wait(lambda: demo.timeline.is_client_served_by(active), f"{active} serves")
            print(f"{active} has the IP and serves clients. {standby} is the standby node.")
            for number, name in enumerate(names, 1):
                result = demo.run_scenario(name, label=f"{number}/{len(names)} ")
                if result.ok and not result.values["moves"]:
                    demo.log(f"{demo.active} kept the IP and ran the service the whole time")
                    demo.timeline.flush()
                results.append(result)
    if verbosity is Verbosity.VERBOSE:
        print(f"\n{format_measurements(results)}")
    print(f"\n{_format_summary(results)}\n\n{format_verdict(results)}\n{_CONCLUSION}")
    return results


def _format_summary(results: Sequence[Result]) -> str:
    rows = [["Summary", "IP moves", "Downtime", "Result"]]
    for result in results:
        downtime = result.values.get("downtime_seconds")
        rows.append(
            [
                SCENARIOS[result.scenario].title,
                str(result.values.get("moves", "-")),
                "-" if downtime is None else f"{downtime:.1f} s",
                "passed" if result.ok else "FAILED",
            ]
        )
    return align_columns(rows)


def _try_invoke(aws: AwsEmulator, function: str, payload: dict[str, str]) -> dict[str, Any]:
    """Return a function's response, or an empty dictionary if it failed or timed out."""
    invocation = aws.invoke(function, payload)
    return {} if invocation.error else invocation.result or {}


def serve(port: int, aws_port: int) -> None:
    """Serve the dashboard and the emulated AWS API until the process is interrupted."""
    # Report a busy port now, before the slow start of the cluster.
    for number in (port, aws_port):
        with explain_bind_errors(LOOPBACK, number):
            socket.create_server((LOOPBACK, number)).close()
    with _start_cluster(aws_port) as deployment, print_alerts(deployment.aws):
        deployment.world.add_internet_route(has_ipv6=True)
        aws, doctor = deployment.aws, {"action": "doctor", "cluster": CLUSTER_ID}

        def is_ready() -> bool:
            active = deployment.world.holder()
            if active not in deployment.running_on():
                return False
            is_healthy = _try_invoke(aws, "Api", doctor).get("outcome") == "ok"
            # A slow start can leave n2 active, but the tutorial and the samples expect n1.
            if is_healthy and active != "n1":
                aws.invoke("Api", {"action": "failover", "cluster": CLUSTER_ID, "target": "n1"})
            return is_healthy and active == "n1"

        # The user's first command may be a switchover, which needs a ready standby node.
        print("Waiting until the cluster is ready for a failover...", flush=True)
        deployment.cluster.wait_until(
            is_ready, "n1 serves and the doctor finds no problem", _READY_TIMEOUT_SECONDS
        )
        # The dashboard lists a cluster only after a reconciler run has checked it. A run can fail,
        # and it is skipped while another run is in progress.
        deployment.cluster.wait_until(
            lambda: bool(_try_invoke(aws, "Reconciler", {}).get("clusters")),
            "the reconciler has checked the cluster",
            _READY_TIMEOUT_SECONDS,
        )
        key, secret = aws.credentials("operator")
        variables = {
            "AWS_ENDPOINT_URL": aws.endpoint_url,
            "AWS_REGION": aws.region,
            "AWS_DEFAULT_REGION": aws.region,
            "AWS_ACCESS_KEY_ID": key,
            "AWS_SECRET_ACCESS_KEY": secret,
            "EIP_ARBITER_STACK": aws.context.name,
        }
        timeline = Timeline(aws, deployment.world)
        with (
            timeline.run_client(deployment.probe_client),
            WidgetServer(aws, port, deployment.cluster, timeline) as server,
        ):
            print("\nTo use the CLI with this cluster, run in a new terminal:\n")
            print(f"  pipx install {shlex.quote(str(ROOT / 'cli'))}")
            for name, value in variables.items():
                print(f"  export {name}={shlex.quote(value)}")
            print(f"  eip-arbiter status {CLUSTER_ID}")
            print(f"\nOpen the dashboard: {server.url}")
            print("Alerts appear here. Press Ctrl-C to stop the demo.", flush=True)
            threading.Event().wait()
