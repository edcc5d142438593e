"""Fakes of AWS and instance metadata (IMDS), and a node that runs the real daemon against them.

The fake arbiter has no failover logic. It grants or ignores claims as the test specifies. The
cluster manager is the demo's fake, but the test sets its status.
"""

from __future__ import annotations

import calendar
import contextlib
import json
import os
import pkgutil
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TYPE_CHECKING, Any

from eip_agent.aws.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock, Credentials
from eip_agent.aws.imds import CredentialCache, Identity, ImdsClient
from eip_agent.config import Settings
from eip_contract.address import ElasticIp, FloatingIp
from eip_contract.envelope import parse_envelope
from eip_contract.records import to_map
from eip_contract.report import NodeReport, parse_report
from eip_contract.state_item import TABLE_VERSION, to_attribute

from tests.support.builders import last_report, node_report
from tools.lab.simulated.node import LAUNCHER, NodeStatus, SimulatedNode

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

ROOT = Path(__file__).parents[3]
ME, PEER = "i-0aaaaaaaaaaaaaaa1", "i-0bbbbbbbbbbbbbbb2"
PUBLIC_IP = "203.0.113.7"
ELASTIC_IP = ElasticIp("eipalloc-0123456789abcdef0", 0)
KEYS = Credentials("AKIDEXAMPLE", "wJalrXUtnFEMI/K7MDENG", "token+/=")
SOURCE_DIRS = "layers/contract/python", "node_agent/src"
MAX_SIGNATURE_SKEW_SECONDS = 300
STANDBY = NodeStatus(
    "online",
    members={"n1": 1, "n2": 2},
    resource_states={"n2": "started"},
    instance_ids=(ME, PEER),
    preferred_node="n1",
)
"""The initial status, in which the agent has no reason to change the cluster or to poll it fast."""


@dataclass
class FakeRegion:
    """The state of the fake AWS services. Tests may change it while the agent runs."""

    holder: str | None = PEER
    term: int = 1
    phase: str = "settled"
    grants_claims: bool = True
    failover_request: dict[str, Any] | None = None
    """The findings of the arbiter's periodic check, as JSON."""
    cluster_exists: bool = True
    untagged: bool = False
    peer_seq: int = 5
    schema_version: object = TABLE_VERSION
    resource: str = "eip"
    public_ips: list[str] = field(default_factory=list)
    behavior: str = "ok"
    """How AWS handles requests: `ok`, `drop`, `hang`, `throttle` or `reject`."""
    unreachable_services: tuple[str, ...] = ()
    """The services that drop every request: any of `events`, `dynamodb` and `url`."""
    processes_reports: bool = True
    """Whether the arbiter processes reports. EventBridge accepts them either way."""
    metadata_up: bool = True
    metadata_faults: dict[str, tuple[int, str] | None] = field(default_factory=dict)
    """The status and body that IMDS returns for paths with a given suffix. None hangs."""
    stored_report_number: tuple[int, int] | None = None
    """The incarnation and sequence number of this node's newest report. Older ones are dropped."""
    floating_ip: FloatingIp = ELASTIC_IP

    clock_offset_seconds: float = 0.0
    token: str = "token"
    reports: list[NodeReport] = field(default_factory=list)
    function_url_reports: list[NodeReport] = field(default_factory=list)
    """The reports that arrived via the function URL."""
    state_reads: int = 0
    metadata_reads: int = 0
    """The number of IMDS requests for the public addresses."""
    rewrite_response: Callable[[int, bytes], Iterator[bytes]] | None = None
    """Takes a response's status and body, and yields the raw bytes to send instead."""
    lock: threading.Lock = field(default_factory=threading.Lock)

    def build_item(self) -> dict[str, Any]:
        """Return the cluster's status as a DynamoDB item."""
        view = to_map(last_report(1, resources={}))
        records = {PEER: {**view, "seq": self.peer_seq, "node_name": "n2"}}
        if self.stored_report_number and not self.untagged:
            incarnation, seq = self.stored_report_number
            records[ME] = {**view, "incarnation": incarnation, "seq": seq}
        decision = {
            "holder": self.holder,
            "term": self.term,
            "phase": self.phase,
            "request": self.failover_request,
        }
        address = {"floating_ip": to_map(self.floating_ip), "ip": PUBLIC_IP, "decision": decision}
        places = {ME: ("eni-0aaaaaaaaaaaaaaa1", "10.0.0.10"), PEER: ("eni-0b", "10.0.1.10")}
        nodes = {
            instance_id: {"interface_id": eni, "private_ips": [ip], "source_dest_check_off": True}
            for instance_id, (eni, ip) in places.items()
        }
        item = {
            "schema_version": self.schema_version,
            "version": 1,
            "nodes": nodes,
            "reports": records,
            "addresses": {self.resource: address},
        }
        return {name: to_attribute(value) for name, value in item.items()}

    def receive_event(self, entry: Mapping[str, Any]) -> None:
        event = {
            "id": "e",
            "account": "123456789012",
            "source": entry["Source"],
            "detail-type": entry["DetailType"],
            "time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
            "detail": json.loads(entry["Detail"]),
        }
        self._process_report(parse_envelope(event).report)

    def receive_via_function_url(self, detail: Mapping[str, Any]) -> None:
        report = parse_report(detail)
        self.function_url_reports.append(report)
        self._process_report(report)

    def _process_report(self, report: NodeReport) -> None:
        if not self.processes_reports:
            return
        with self.lock:
            if (report.incarnation, report.seq) <= (self.stored_report_number or (0, -1)):
                return
            self.stored_report_number = report.incarnation, report.seq
            self.reports.append(report)
            if self.grants_claims and report.pending_claims and self.holder != report.instance_id:
                self.holder, self.term = report.instance_id, self.term + 1
                self.public_ips = [PUBLIC_IP] if self.phase == "settled" else []

    def grant(self, holder: str | None) -> None:
        """Assign the address to `holder` in a new term, and update IMDS to match."""
        with self.lock:
            self.holder, self.term = holder, self.term + 1
            self.public_ips = [PUBLIC_IP] if holder == ME else []


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    region: FakeRegion

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - inherited name
        """Suppress the access log."""

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):  # The agent may time out or be killed.
            super().handle()

    def date_time_string(self, timestamp: float | None = None) -> str:
        at = time.time() if timestamp is None else timestamp
        return super().date_time_string(at + self.region.clock_offset_seconds)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if body.startswith(b"Action="):  # Only the AWS emulator implements EC2.
            self._send(501, "")
            return
        request = json.loads(body)
        region, target = self.region, self.headers.get("X-Amz-Target", "")
        service = {"AWSEvents": "events", "": "url"}.get(target.partition(".")[0], "dynamodb")
        if region.behavior == "drop" or service in region.unreachable_services:
            self.close_connection = True
        elif region.behavior == "hang":
            time.sleep(3)
        elif self._has_expired_signature():
            self._send(400, json.dumps({"__type": "x#InvalidSignatureException"}))
        elif region.behavior == "throttle":
            self._send(400, json.dumps({"__type": "x#ThrottlingException", "message": "slow"}))
        elif service == "url":
            region.receive_via_function_url(request)
            self._send(200, json.dumps({"Item": region.build_item()}))
        elif target.endswith("GetItem"):
            region.state_reads += 1
            self._send(
                200, json.dumps({"Item": region.build_item()} if region.cluster_exists else {})
            )
        elif region.behavior == "reject":
            failed = {"ErrorCode": "InternalFailure", "ErrorMessage": "no"}
            self._send(200, json.dumps({"FailedEntryCount": 1, "Entries": [failed]}))
        else:
            for entry in request["Entries"]:
                region.receive_event(entry)
            self._send(200, json.dumps({"FailedEntryCount": 0, "Entries": [{"EventId": "e"}]}))

    def _has_expired_signature(self) -> bool:
        signed_at = calendar.timegm(time.strptime(self.headers["X-Amz-Date"], "%Y%m%dT%H%M%SZ"))
        skew = signed_at - time.time() - self.region.clock_offset_seconds
        return abs(skew) > MAX_SIGNATURE_SKEW_SECONDS

    def do_PUT(self) -> None:
        self._send(200 if self.region.metadata_up else 503, self.region.token)

    def do_GET(self) -> None:
        if self.headers.get("X-aws-ec2-metadata-token") != self.region.token:
            return self._send(401, "")
        for suffix, response in list(self.region.metadata_faults.items()):
            if self.path.endswith(suffix):
                return self._send(*response) if response else time.sleep(3)
        base = "/latest/meta-data/"
        self.region.metadata_reads += self.path.endswith("public-ipv4s")
        ips = "\n".join(self.region.public_ips)
        document = {
            "instanceId": ME,
            "region": "eu-central-1",
            "accountId": "123456789012",
            "availabilityZone": "eu-central-1a",
        }
        credentials = {
            "AccessKeyId": "AK",
            "SecretAccessKey": "SK",
            "Token": "T",
            "Expiration": "2999-01-01T00:00:00Z",
        }
        responses = {
            "/latest/dynamic/instance-identity/document": json.dumps(document),
            f"{base}services/partition": "aws",
            f"{base}network/interfaces/macs/": "02:00:00:00:00:01/",
            f"{base}network/interfaces/macs/02:00:00:00:00:01/public-ipv4s": ips,
            f"{base}services/domain": "amazonaws.com",
            f"{base}iam/security-credentials/": "node",
            f"{base}iam/security-credentials/node": json.dumps(credentials),
        }
        if not self.region.metadata_up:
            return self._send(503, "")
        text = responses.get(self.path)
        return self._send(200 if text else 404, text or "")

    def _send(self, status: int, text: str) -> None:
        body = text.encode()
        if self.region.rewrite_response is not None:
            self.close_connection = True
            with contextlib.suppress(OSError):  # The client may disconnect.
                for part in self.region.rewrite_response(status, body):
                    self.wfile.write(part)
            return
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class FakeNode:
    """The node n1, which runs the real daemon with fake AWS services and a fake cluster manager.

    Attributes:
        region: The state of the fake AWS services.
        url: The endpoint of all fake services, including IMDS and the function URL.
        machine: The node's files and processes.
        python: The interpreter that runs the agent.
        extra_environment: Variables to add to the environment of new processes.
        process: The daemon, once it has been started.
    """

    def __init__(self, folder: Path) -> None:
        self.region, self.machine = FakeRegion(), SimulatedNode(folder)
        self.folder, self.config, self.run_dir = folder, self.machine.config, self.machine.run_dir
        self.python = sys.executable
        self.extra_environment: dict[str, str] = {}
        self.process: subprocess.Popen[bytes] | None = None
        handler = type("Handler", (_Handler,), {"region": self.region})
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        self._server.daemon_threads = True
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        self.machine.write_status(STANDBY)
        self.write_config()

    def write_config(self, **overrides: object) -> None:
        values = {
            "cluster_id": "classic",
            "bus": "eip-arbiter",
            "table": "eip-arbiter",
            "endpoint_url": self.url,
            "metadata_endpoint": self.url,
            "node_name": "n1",
            "run_dir": self.run_dir,
            "state_dir": self.machine.state_dir,
            **overrides,
        }
        lines = [f"{name} = {value}" for name, value in values.items()]
        self.config.write_text("[agent]\n" + "\n".join(lines) + "\n")

    def write_cluster(self, *, alert: bool = True, **changes: Any) -> None:
        """Change fields of the cluster's `NodeStatus`, and make the agent poll."""
        self.machine.write_status(replace(self.machine.status, **changes))
        if alert:
            self.machine.send_alert()

    def run_service_on(self, node: str) -> None:
        """Make the cluster show that the service runs only on this node."""
        self.write_cluster(resource_states={node: "started"})

    def patch_agent(self, code: str) -> None:
        """Run Python code at the start of each process that this node starts from now on."""
        with (self.folder / "sitecustomize.py").open("a") as file:
            file.write(f"{code}\n")

    def set_constant(self, name: str, value: float) -> None:
        """Replace a constant such as `schedule.FAST_SECONDS`, in that module only."""
        pkgutil.resolve_name(f"eip_agent.{name}")  # This fails if the constant does not exist.
        self.patch_agent(f"import eip_agent.daemon.main\neip_agent.{name} = {value}")

    def environment(self) -> dict[str, str]:
        paths = [self.folder, *(ROOT / part for part in SOURCE_DIRS)]
        return {
            "PATH": f"{self.folder}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": os.pathsep.join(map(str, paths)),
            **self.extra_environment,
        }

    def spawn(self) -> subprocess.Popen[bytes]:
        """Start the daemon with an empty log, and return immediately."""
        (self.folder / "agent.log").write_text("")
        command = [self.python, str(LAUNCHER), str(self.config)]
        self.process = self.machine.spawn(command, log="agent.log", env=self.environment())
        return self.process

    def start(self) -> None:
        """Start the daemon. Wait until it is ready and, if AWS is reachable, has sent a report."""
        before, process = len(self.region.reports), self.spawn()
        wait_until(
            lambda: "The agent is ready" in self.log() or process.poll() is not None,
            "the agent is ready",
        )
        assert process.poll() is None, self.log()
        if self.region.behavior == "ok" and "events" not in self.region.unreachable_services:
            wait_until(lambda: len(self.region.reports) > before, "its first report arrives")

    def log(self) -> str:
        return (self.folder / "agent.log").read_text()

    def stop(self, signal_number: int = signal.SIGTERM) -> int:
        """Send a signal to the daemon, and return its `returncode`."""
        assert self.process is not None
        self.process.send_signal(signal_number)
        return self.process.wait(30)

    def close(self) -> None:
        self.machine.power_off()
        self._server.shutdown()
        self._server.server_close()

    def run_command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `eip-agent` with these arguments and this node's configuration file."""
        command = [self.python, "-m", "eip_agent", *arguments, "--config", str(self.config)]
        return subprocess.run(
            command, env=self.environment(), capture_output=True, text=True, timeout=60, check=False
        )

    def wait_for_report(self, condition: Callable[[NodeReport], object], what: str) -> NodeReport:
        """Wait for a report that meets a condition. Only the newest and later reports count."""
        first = max(0, len(self.region.reports) - 1)
        wait_until(lambda: any(map(condition, self.region.reports[first:])), what)
        return next(filter(condition, self.region.reports[first:]))

    def wait_for_log(self, text: str) -> None:
        wait_until(lambda: text in self.log(), f"the log contains {text}")


def wait_until(condition: Callable[[], object], what: str, seconds: float = 30.0) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.02)


def build_client_settings(node: FakeNode) -> Settings:
    """Return settings that direct an AWS client in this process to the node's fake services."""
    return Settings("c", "bus", "tab", "eu-central-1", node.url, function_url=node.url)


def build_arbiter_client(node: FakeNode) -> AwsArbiterClient:
    """Return a client in this process that calls the node's fake services."""
    identity = Identity(ME, "eu-central-1", "123456789012", "aws")
    credentials = CredentialCache(ImdsClient(node.url), KEYS)
    return AwsArbiterClient(build_client_settings(node), identity, credentials, AwsClock())


def build_report() -> NodeReport:
    """Return a minimal report of the fake node."""
    return node_report(cluster_id="c", instance_id=ME, seq=0)
