"""The fallback of a real daemon, with the AWS emulator and the real arbiter.

The daemon runs on the standby node n2. The active node n1 has no agent, and only exists in EC2, in
the arbiter's state, and in the status of the fake cluster manager.
"""

from __future__ import annotations

import json
import signal
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.decision.policy import Policy
from eip_contract.state_item import STATE_SORT_KEY, cluster_partition_key, parse_state_item

from tests.support.agent.fake_node import FakeNode, wait_until
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.connectivity import LAYOUTS, NO_LAG
from tools.lab.emulator.imds import MetadataServer
from tools.lab.simulated.node import NodeStatus

pytestmark = pytest.mark.timeout(300)

WAIT_SECONDS = 90.0
NOT_WORKING = "the fallback is not known to work: "


@dataclass
class Standby:
    """The node n2 and its cluster."""

    cluster: Cluster
    node: FakeNode
    metadata_url: str

    @property
    def state_file(self) -> Path:
        return self.node.machine.state_dir / "fallback.json"

    def configure(self, **overrides: object) -> None:
        aws = self.cluster.aws
        self.node.write_config(
            cluster_id=self.cluster.id,
            bus=aws.outputs["BusName"],
            table=aws.outputs["TableName"],
            function_url=aws.outputs["FunctionUrl"],
            endpoint_url=aws.endpoint_url,
            metadata_endpoint=self.metadata_url,
            node_name="n2",
            fallback="on",
            **overrides,
        )

    def start(self) -> None:
        """Start the daemon as a standby node, and wait until its check has passed."""
        self.node.spawn()
        self.wait_for_status(lambda status: not status["problems"])

    def lose_peer(self) -> None:
        """Make the cluster manager show that n1 is gone, and that the service runs on n2."""
        self.node.write_cluster(
            state="online",
            members={"n2": 2},
            lost=["n1"],
            resource_states={"n2": "started"},
            instance_ids=[self.cluster.instance("n2")],
        )

    def wait_for_status(self, condition: Callable[[dict[str, Any]], object]) -> None:
        """Wait until the daemon's status file meets a condition."""
        file, deadline = self.node.run_dir / "status.json", time.monotonic() + WAIT_SECONDS
        while True:
            status = json.loads(file.read_text()) if file.exists() else {}
            if status.get("resources") and condition(status):
                return
            assert time.monotonic() < deadline, f"{status}\n{self.node.log()}"
            time.sleep(0.05)

    def wait_for_problem(self, text: str) -> None:
        self.wait_for_status(lambda status: any(text in each for each in status["problems"]))

    def wait_for_objection(self, text: str) -> None:
        self.wait_for_status(
            lambda status: text in status["resources"]["eip"]["fallback_objection"]
        )

    def wait_for_ip(self) -> None:
        wait_until(lambda: self.cluster.world.holder() == "n2", "n2 has the IP", WAIT_SECONDS)

    def read_recorded_move(self) -> int | None:
        """Return the time of the last move by n2 that the arbiter has recorded, in milliseconds."""
        aws = self.cluster.aws
        key = {"pk": {"S": cluster_partition_key(self.cluster.id)}, "sk": {"S": STATE_SORT_KEY}}
        dynamodb = aws.client("dynamodb", "lab")
        status = parse_state_item(
            self.cluster.id, dynamodb.get_item(TableName=aws.outputs["TableName"], Key=key)["Item"]
        )
        return status.addresses["eip"].decision.fallback_moves.get(self.cluster.instance("n2"))

    def run_doctor(self) -> tuple[str, str]:
        """Return the level and the message of the doctor's finding about the fallback."""
        findings = json.loads(self.node.run_command("doctor", "--json").stdout)["findings"]
        (finding,) = (each for each in findings if each["check"] == "Fallback")
        return finding["level"], finding["message"]

    @contextmanager
    def outage(self, service: str = "lambda") -> Iterator[None]:
        aws = self.cluster.aws
        fault = aws.faults.set("error", service=service, status=503)
        aws.functions.async_queue_stalled = service == "lambda"
        yield
        fault.clear()
        if service == "lambda":
            aws.functions.async_queue_stalled = False


@pytest.fixture
def standby(
    request: pytest.FixtureRequest, new_cluster: NewCluster, node: FakeNode
) -> Iterator[Standby]:
    """Prepare n2 without starting its daemon. An indirect parameter selects the layout."""
    layout = LAYOUTS[request.param] if hasattr(request, "param") else NO_LAG
    cluster = new_cluster(role=uuid.uuid4().hex, layout=layout)
    cluster.world.enable_fallback()
    cluster.settle_on_n1()
    cluster.local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)))
    node.machine.write_status(
        NodeStatus(
            "online",
            members={"n1": 1, "n2": 2},
            resource_states={"n1": "started"},
            instance_ids=(cluster.instance("n1"), cluster.instance("n2")),
        )
    )
    # The daemon writes its status after each report.
    for name in (
        "rules.report.STEADY_SECONDS",
        "rules.fallback._SILENCE_SECONDS",
        "rules.schedule._LOOKUP_SECONDS",
    ):
        node.set_constant(name, 1.0)
    with ExitStack() as stack:
        metadata_file = cluster.world.nodes["n2"].metadata_file
        server = stack.enter_context(MetadataServer("127.0.0.1", 0, metadata_file))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        stack.callback(server.shutdown)
        standby = Standby(cluster, node, f"http://127.0.0.1:{server.server_port}")
        standby.configure()
        yield standby
    cluster.aws.functions.async_queue_stalled = False


def read_saved_moves(standby: Standby) -> dict[str, int]:
    return dict(json.loads(standby.state_file.read_text()).get("moves", {}))


@pytest.mark.slow
@pytest.mark.parametrize("service", ["lambda", "dynamodb"])
def test_node_moves_the_ip_during_an_outage_and_the_arbiter_adopts_the_move(
    standby: Standby, service: str
) -> None:
    # EC2 lags behind a move, so the arbiter makes no lookup soon after the fixture's move to n1.
    lookups_resume_at = time.monotonic() + Policy().drift_grace_ms / 1000
    standby.start()
    cluster = standby.cluster
    since = cluster.aws.journal.now()
    assert "because eip does not run on this node" in standby.node.run_command("status").stdout
    with standby.outage(service):
        standby.wait_for_problem("the arbiter has confirmed no report")
        standby.lose_peer()
        standby.wait_for_ip()
        standby.wait_for_objection("this node has the IP")
        text = "was last assigned by the arbiter to n1"
        wait_until(lambda: text in standby.node.run_command("status").stdout, text, WAIT_SECONDS)
        time.sleep(max(0.0, lookups_resume_at - time.monotonic()))
    standby.wait_for_status(lambda status: status["resources"]["eip"]["active_node"] == "n2")
    wait_until(standby.read_recorded_move, "the arbiter has recorded the move")
    wait_until(lambda: not read_saved_moves(standby), "n2 forgets it")
    assert [move.principal for move in cluster.world.moves("eip", since)] == ["n2"]


def test_node_that_reboots_during_an_outage_moves_the_ip_and_remembers_the_move(
    standby: Standby,
) -> None:
    standby.start()
    node, functions = standby.node, standby.cluster.aws.functions
    with standby.outage("dynamodb"):
        node.machine.power_off()
        standby.lose_peer()
        node.spawn()
        standby.wait_for_ip()
        wait_until(lambda: read_saved_moves(standby), "the move is saved")
        moved_at_ms = read_saved_moves(standby)["eip"]
        node.stop(signal.SIGKILL)
        # Only a report of the next daemon can now tell the arbiter about the move.
        functions.async_queue_stalled = True
        wait_until(lambda: not any(f.is_busy for f in functions.by_name.values()), "it is idle")
        time.sleep(1)  # The next incarnation must be higher.
    node.spawn()
    wait_until(lambda: standby.read_recorded_move() == moved_at_ms, "it is recorded", WAIT_SECONDS)


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["copied", "truncated"])
def test_node_without_its_own_saved_state_does_not_act(standby: Standby, damage: str) -> None:
    standby.start()
    cluster, text = standby.cluster, standby.state_file.read_text()
    standby.node.machine.power_off()
    # The first ID in the file is that of the instance that has saved it.
    copied = text.replace(cluster.instance("n2"), cluster.instance("n1"), 1)
    standby.state_file.write_text(copied if damage == "copied" else text[:-10])
    with standby.outage("dynamodb"):
        standby.lose_peer()
        standby.node.spawn()
        standby.wait_for_problem(f"{NOT_WORKING}the arbiter has not registered this instance")
        standby.wait_for_objection("the arbiter has not registered this instance")
        assert cluster.world.holder() == "n1"


@pytest.mark.slow
def test_unwritable_state_directory_is_a_problem_but_does_not_prevent_a_move(
    standby: Standby,
) -> None:
    standby.configure(state_dir=standby.node.config / "state")  # Even root cannot create it.
    standby.node.spawn()
    standby.wait_for_problem(f"{NOT_WORKING}[Errno 20] Not a directory")
    standby.wait_for_objection("eip does not run on this node")
    with standby.outage():
        standby.wait_for_problem("the arbiter has confirmed no report")
        standby.lose_peer()
        standby.wait_for_ip()


@pytest.mark.slow
def test_missing_permission_is_shown_until_it_is_granted(standby: Standby) -> None:
    standby.cluster.world.revoke_fallback()
    standby.node.set_constant("rules.pending.STARTUP_SECONDS", 1)
    standby.node.spawn()
    error = "refused: DescribeAddresses: UnauthorizedOperation"
    standby.wait_for_problem(NOT_WORKING + error)
    level, message = standby.run_doctor()
    assert (level, message.endswith(error)) == ("failure", True)
    standby.cluster.world.enable_fallback()
    standby.wait_for_status(lambda status: not status["problems"])


@pytest.mark.slow
def test_deleted_policy_is_noticed_without_a_dry_run_and_reaches_the_status(
    standby: Standby,
) -> None:
    standby.node.set_constant("rules.schedule._CHECK_SECONDS", 1.0)
    standby.start()
    cluster = standby.cluster

    def read_fallback_state() -> str:
        cluster.send(cluster.runs("n1", has_fallback=True))
        status = cluster.aws.invoke("Api", {"action": "status", "cluster": cluster.id}).result
        return str(status["fallback"]["state"])

    wait_until(lambda: read_fallback_state() == "ready", "the fallback is ready", WAIT_SECONDS)
    since = cluster.aws.journal.now()
    cluster.world.revoke_fallback()
    wait_until(lambda: read_fallback_state() == "at_risk", "the status changes", WAIT_SECONDS)
    calls = cluster.aws.journal.calls(since=since, principal=cluster.world.nodes["n2"].principal)
    operations = {call.operation for call in calls if call.service == "ec2"}
    assert operations - {"DescribeInstances"} == {"DescribeAddresses"}
    cluster.world.enable_fallback()
    wait_until(lambda: read_fallback_state() == "ready", "the fallback is ready", WAIT_SECONDS)


@pytest.mark.slow
@pytest.mark.parametrize("standby", ["dual-stack", "private"], indirect=True)
def test_check_and_doctor_pass_with_a_route_to_ec2(standby: Standby) -> None:
    standby.start()
    assert standby.run_doctor()[0] == "ok"
    assert standby.cluster.world.holder() == "n1"


@pytest.mark.slow
@pytest.mark.parametrize("standby", ["private-without-ec2"], indirect=True)
def test_check_and_doctor_fail_without_a_vpc_endpoint_for_ec2(standby: Standby) -> None:
    standby.node.set_constant("rules.pending.STARTUP_SECONDS", 1)
    standby.node.spawn()
    standby.wait_for_problem(f"{NOT_WORKING}timeout")
    level, message = standby.run_doctor()
    assert (level, "to itself: timeout" in message) == ("failure", True)


@pytest.mark.slow
@pytest.mark.parametrize("standby", ["ipv4-only-ec2"], indirect=True)
def test_check_fails_once_the_node_loses_the_public_ip_that_it_needs_for_ec2(
    standby: Standby,
) -> None:
    standby.start()
    for name in ("n2", "n1"):
        standby.cluster.world.associate(name)
    standby.wait_for_problem(f"{NOT_WORKING}timeout")
