"""Fakes of AWS, instance metadata (IMDS) and the cluster commands for testing a real agent.

The fake arbiter has no failover logic. It grants or refuses claims as the test specifies.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TYPE_CHECKING, Any

from eip_agent import timing
from eip_agent.aws.client import Credentials
from eip_agent.config import Settings
from eip_agent.tools.status import query_agent
from eip_contract.envelope import parse_envelope
from eip_contract.report import SCHEMA_VERSION, parse_report
from eip_contract.state import CHECK_SORT_KEY, FINDINGS, to_attribute

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from eip_contract.report import NodeReport

ROOT = Path(__file__).parents[3]
RESOURCE_AGENT = ROOT / "node_agent/ocf/eip"
ME, PEER = "i-0aaaaaaaaaaaaaaa1", "i-0bbbbbbbbbbbbbbb2"
PUBLIC_IP = "203.0.113.7"
KEYS = Credentials("AKIDEXAMPLE", "wJalrXUtnFEMI/K7MDENG", "token+/=")
SOURCE_DIRS = "layers/contract/src", "node_agent/src"


@dataclass
class FakeRegion:
    """The state of the fake AWS services. Tests may change it while the agent runs."""

    holder: str | None = None
    term: int = 1
    phase: str = "settled"
    grants_claims: bool = True
    failover_request: dict[str, Any] | None = None
    reply_reason: str = ""
    """The reason code in the arbiter's reply to a waiting start."""
    findings_json: str = ""
    """The findings of the arbiter's periodic check, as JSON."""
    cluster_exists: bool = True
    untagged: bool = False
    peer_seq: int = 5
    schema_version: object = SCHEMA_VERSION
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
    metadata_sends_date: bool = True
    aws_sends_date: bool = True
    stored_report_number: tuple[int, int] | None = None
    """Overrides the incarnation and sequence number that the table stores for this node."""

    private_ip_index: int = 0
    """`NO_PRIVATE_IP` for an overlay IP."""

    clock_offset_seconds: float = 0.0
    token: str = "token"
    queued_public_ips: list[list[str]] = field(default_factory=list)
    """Address lists that IMDS returns, one per read, before it returns `public_ips`."""
    reports: list[NodeReport] = field(default_factory=list)
    function_url_reports: list[NodeReport] = field(default_factory=list)
    """The reports that arrived via the function URL."""
    reads: list[bool] = field(default_factory=list)
    metadata_reads: int = 0
    """The number of IMDS requests for the public addresses."""
    rewrite_response: Callable[[int, bytes], Iterator[bytes]] | None = None
    """Takes a response's status and body, and yields the raw bytes to send instead."""
    lock: threading.Lock = field(default_factory=threading.Lock)

    def build_item(self) -> dict[str, Any]:
        """Return the cluster's status as a DynamoDB item."""
        last = self.reports[-1] if self.reports else None
        records = {PEER: {"i": 1, "s": self.peer_seq, "n": "n2"}}
        if last is not None and not self.untagged:
            incarnation, seq = self.stored_report_number or (last.incarnation, last.seq)
            records[ME] = {"i": incarnation, "s": seq, "n": "n1"}
        address = {
            "al": "eipalloc-0123456789abcdef0",
            "h": self.holder,
            "t": self.term,
            "p": self.phase,
            "pub": PUBLIC_IP,
            "i": self.private_ip_index,
            "o": self.failover_request,
            "an": self._build_replies(last) if last else {},
        }
        places = {ME: ("eni-0aaaaaaaaaaaaaaa1", "10.0.0.10"), PEER: ("eni-0b", "10.0.1.10")}
        members = {i: {"e": eni, "ip": [ip], "ta": True} for i, (eni, ip) in places.items()}
        item = {"sc": self.schema_version, "v": 1, "m": members, "r": records}
        item["a"] = {self.resource: address}
        return {name: to_attribute(value) for name, value in item.items()}

    def _build_replies(self, last: NodeReport) -> dict[str, Any]:
        """Return the reply to a claim. A refused node may retry unless it has lost its peer."""
        resource_state = last.resources.get(self.resource)
        if resource_state is None or resource_state.claim is None:
            return {}
        reason = (
            self.reply_reason if last.pending_claims else "partition" if last.suspects else "free"
        )
        return {ME: [reason, last.incarnation, last.seq, 0]} if reason else {}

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

    def date_time_string(self, timestamp: float | None = None) -> str:
        sends_date = (
            self.region.aws_sends_date
            if self.command == "POST"
            else self.region.metadata_sends_date
        )
        if not sends_date:
            return ""
        at = time.time() if timestamp is None else timestamp
        return super().date_time_string(at + self.region.clock_offset_seconds)

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        region, target = self.region, self.headers.get("X-Amz-Target", "")
        service = {"AWSEvents": "events", "": "url"}.get(target.partition(".")[0], "dynamodb")
        if region.behavior == "drop" or service in region.unreachable_services:
            self.close_connection = True
        elif region.behavior == "hang":
            time.sleep(3)
        elif region.behavior == "throttle":
            self._send(400, json.dumps({"__type": "x#ThrottlingException", "message": "slow"}))
        elif service == "url":
            region.receive_via_function_url(request)
            self._send(200, json.dumps({"Item": region.build_item()}))
        elif target.endswith("GetItem") and request["Key"]["sk"]["S"] == CHECK_SORT_KEY:
            item = {"Item": {FINDINGS: {"S": region.findings_json}}} if region.findings_json else {}
            self._send(200, json.dumps(item))
        elif target.endswith("GetItem"):
            region.reads.append(request["ConsistentRead"])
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

    def do_PUT(self) -> None:
        self._send(200 if self.region.metadata_up else 503, self.region.token)

    def do_GET(self) -> None:
        if self.headers.get("X-aws-ec2-metadata-token") != self.region.token:
            return self._send(401, "")
        for suffix, response in list(self.region.metadata_faults.items()):
            if self.path.endswith(suffix):
                return self._send(*response) if response else time.sleep(3)
        base = "/latest/meta-data/"
        is_public_ip_read = self.path.endswith("public-ipv4s")
        self.region.metadata_reads += is_public_ip_read
        queued = (
            self.region.queued_public_ips.pop(0)
            if is_public_ip_read and self.region.queued_public_ips
            else None
        )
        ips = "\n".join(self.region.public_ips if queued is None else queued)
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
            f"{base}network/interfaces/macs/02:00:00:00:00:01/local-ipv4s": "10.0.0.10\n10.0.0.11",
            f"{base}network/interfaces/macs/02:00:00:00:00:01/interface-id": f"eni-{ME[2:]}",
            f"{base}services/domain": "amazonaws.com",
            f"{base}iam/security-credentials/": "node",
            f"{base}iam/security-credentials/node": json.dumps(credentials),
        }
        if ips:
            associations = f"{base}network/interfaces/macs/02:00:00:00:00:01/ipv4-associations/"
            responses[associations] = "\n".join(f"{ip}/" for ip in ips.split())
            responses |= {f"{associations}{ip}": "10.0.0.10" for ip in ips.split()}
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
    """A real agent in a temporary directory, with fake cluster commands and fake AWS services."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.region = folder, FakeRegion()
        self.python = sys.executable
        self.extra_environment: dict[str, str] = {}
        self._patch = ""
        self._timing: dict[str, float] = {}
        handler = type("Handler", (_Handler,), {"region": self.region})
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        self._server.daemon_threads = True
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        self.config = folder / "agent.conf"
        self.socket = folder / "run/agent.sock"
        self.process: subprocess.Popen[bytes] | None = None
        self.resource_state, self.peer_online = "Stopped", True
        self.peer_runs, self.peer_expected, self.start_failed = False, True, False
        self.links_up = True
        self.write_cluster()
        for name in ("crm_mon", "crm_resource", "cfgtool", "corosync-quorumtool", "attrd_updater"):
            self._install_command(name)
        # The fake scheduler plans no changes, even when a node fails.
        for name in ("cibadmin", "crm_simulate"):
            self._install_command(name)
        parts = "<crm_config/><nodes/><resources/><constraints/>"
        cib = f"<cib validate-with='x'><configuration>{parts}</configuration><status/></cib>"
        self._replace("cibadmin.out", cib)
        self.write_config()

    def write_config(self, **overrides: object) -> None:
        values = {
            "cluster_id": "classic",
            "bus": "eip-arbiter",
            "table": "eip-arbiter",
            "endpoint_url": self.url,
            "metadata_endpoint": self.url,
            "node_name": "n1",
            "socket": self.socket,
            "state_dir": self.folder / "state",
            "corosync_cfgtool": self.folder / "cfgtool",
            **overrides,
        }
        lines = [f"{name} = {value}" for name, value in values.items()]
        self.config.write_text("[agent]\n" + "\n".join(lines) + "\n")

    def replace_command(self, name: str, script: str) -> None:
        """Make the command `name` run a shell script for this node's agent."""
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def patch_agent(self, code: str) -> None:
        """Run Python code at the start of each `eip-agent` process that this node starts."""
        self._patch = code
        self._write_startup_code()

    def patch_timing(self, **seconds: float) -> None:
        """Replace constants in `eip_agent.timing`, by name. Call this before `start`."""
        self._timing.update(seconds)
        self._write_startup_code()

    def shorten_delay(self, module: str, constant: str, seconds: float) -> None:
        """Shorten a delay that another module of the agent defines. Call this before `start`."""
        name = f"eip_agent.{module}.{constant}"
        self.patch_agent(f"import eip_agent.{module}\n{name} = min({name}, {seconds})\n")

    def _write_startup_code(self) -> None:
        # The timing constants come first, because other modules copy them when they are imported.
        assert self._timing.keys() <= vars(timing).keys()
        code = f"import eip_agent.timing\nvars(eip_agent.timing).update({self._timing})\n"
        (self.folder / "sitecustomize.py").write_text(code + self._patch)
        self.extra_environment["PYTHONPATH"] = f"{self.folder}:{self.environment()['PYTHONPATH']}"

    def _install_command(self, name: str) -> None:
        path = self.folder / name
        records_calls = name in ("crm_resource", "attrd_updater", "cibadmin")
        log = f'echo "$@" >> {self.folder}/{name}.calls' if records_calls else ":"
        path.write_text(f"#!/bin/sh\n{log}\n[ ! -e {path}.out ] || exec cat {path}.out\n")
        path.chmod(0o755)

    def write_cluster(self, **changes: Any) -> None:
        """Set the given attributes and regenerate the output of the fake cluster commands."""
        self.__dict__.update(changes)
        places = ['<node name="n1" id="1"/>'] if self.resource_state != "Stopped" else []
        places += ['<node name="n2" id="2"/>'] if self.peer_runs else []
        role = "Started" if self.peer_runs else self.resource_state
        failure = '<failure op_key="eip_start_0" node="n1"/>' if self.start_failed else ""
        flag = str(self.peer_online).lower()
        expected = str(self.peer_expected).lower()
        self._replace(
            "crm_mon.out",
            f"""<pacemaker-result><summary>
            <current_dc name="n1" with_quorum="true"/></summary><nodes>
            <node name="n1" id="1" online="true" expected_up="true"/>
            <node name="n2" id="2" online="{flag}" expected_up="{expected}"/></nodes>
            <resources><resource id="eip" resource_agent="ocf:eip-arbiter:eip" role="{role}"
            failed="false">{"".join(places)}</resource>
            </resources><failures>{failure}</failures><status code="0"/></pacemaker-result>""",
        )
        reach = "reachable" if self.links_up else "not reachable"
        self._replace("cfgtool.out", f"Local node ID 1, transport knet\nnodeid: 2 {reach}\n")
        self._replace("corosync-quorumtool.out", "Flags:            2Node Quorate WaitForAll\n")

    def _replace(self, name: str, text: str) -> None:
        (self.folder / f"{name}.new").write_text(text)
        (self.folder / f"{name}.new").replace(self.folder / name)

    def environment(self) -> dict[str, str]:
        paths = ":".join(str(ROOT / part) for part in SOURCE_DIRS)
        command_path = f"{self.folder}{os.pathsep}{os.environ['PATH']}"
        return {
            "PATH": command_path,
            "PYTHONPATH": paths,
            "OCF_ROOT": str(self.folder),
            **self.extra_environment,
        }

    def start(self) -> None:
        """Start the agent. Wait until it is ready and, if AWS is reachable, has sent a report."""
        with (self.folder / "agent.log").open("ab") as log:
            self.process = subprocess.Popen(
                [self.python, "-m", "eip_agent", "run", "--config", str(self.config)],
                env=self.environment(),
                stdout=log,
                stderr=subprocess.STDOUT,
            )
        before = len(self.region.reports)
        wait_until(lambda: "The agent is ready" in self.log(), "the agent is ready")
        if self.region.behavior == "ok" and "events" not in self.region.unreachable_services:
            wait_until(lambda: len(self.region.reports) > before, "its first report arrives")

    def log(self) -> str:
        return (self.folder / "agent.log").read_text()

    def stop(self, signal_number: int = signal.SIGTERM) -> int:
        """Stop the agent, clear its log, and return its exit code."""
        assert self.process is not None
        self.process.send_signal(signal_number)
        status = self.process.wait(10)
        self.process = None
        with (self.folder / "agent.log").open("a") as log:
            log.truncate(0)
        return status

    def close(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait(10)
        self._server.shutdown()
        self._server.server_close()

    def run_action(self, action: str, **environment: str) -> subprocess.CompletedProcess[str]:
        """Run an action of the resource agent as Pacemaker would."""
        return subprocess.run(
            [RESOURCE_AGENT, action],
            env=self.ocf_environment() | environment,
            text=True,
            capture_output=True,
            timeout=40,
            check=False,
        )

    def ocf_environment(self) -> dict[str, str]:
        return {
            "PATH": os.environ["PATH"],
            "OCF_RESOURCE_INSTANCE": "eip",
            "OCF_ROOT": "/usr/lib/ocf",
            "OCF_RESKEY_socket": str(self.socket),
            "HA_RSCTMP": str(self.folder / "rsctmp"),
            "OCF_RESKEY_CRM_meta_timeout": "20000",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
        }

    def status(self) -> dict[str, Any]:
        """Return what `eip-agent status --json` prints, without the cost of a new process."""
        with query_agent("status", str(self.socket)) as response:
            return response

    def run_status_command(self) -> dict[str, Any]:
        """Run `eip-agent status --json`, and return its parsed output."""
        command = [self.python, "-m", "eip_agent", "status", "--json", "--config", str(self.config)]
        return dict(
            json.loads(subprocess.check_output(command, env=self.environment(), timeout=60))
        )

    def has_run_cibadmin(self, option: str) -> bool:
        """Return True if the agent has run `cibadmin` with this first argument."""
        return any(call.startswith(option) for call in self.calls("cibadmin"))

    def calls(self, program: str = "crm_resource") -> list[str]:
        """Return the arguments of each recorded call of a fake command."""
        path = self.folder / f"{program}.calls"
        return path.read_text().splitlines() if path.exists() else []


def wait_until(condition: Callable[[], object], what: str, seconds: float = 30.0) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.02)


def build_client_settings(node: FakeNode) -> Settings:
    """Return settings that direct an AWS client in this process to the node's fake services."""
    return Settings("c", "bus", "tab", "eu-central-1", node.url)


def send_request(node: FakeNode, text: bytes) -> dict[str, Any]:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(5)
        connection.connect(str(node.socket))
        connection.sendall(text)
        response: dict[str, Any] = json.loads(connection.makefile("rb").readline())
    return response
