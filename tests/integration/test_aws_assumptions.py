"""Tests of each assumption about undocumented AWS behavior, both when it holds and when it fails.

docs/internals/aws-assumptions.md describes the expected behavior in each case. The assumptions
about the tags of network interfaces are tested with the arbitration function.
"""

from __future__ import annotations

import json
import re
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from html import unescape
from urllib.parse import urlencode

import pytest
from botocore.exceptions import ClientError
from eip_agent.aws.http import AwsError
from eip_arbiter.aws.ec2 import Ec2, ElasticIpProvider
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.ports import Ec2Error
from eip_contract.address import ElasticIp, Phase
from eip_contract.report import ReportRejected

from tests.support.arbiter.function_url import send_report
from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips
from tools.lab.demo.server import WidgetServer
from tools.lab.emulator import alternative_responses
from tools.lab.emulator.assumptions import Assumptions
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = pytest.mark.slow

LONG_DEADLINE_MS = 60_000
"""No agent repeats reports here, so the deadline must outlast a cold start on a busy machine."""


@dataclass(frozen=True)
class Setup:
    """The starting point of a scenario: a cluster whose active node is n1.

    Attributes:
        cluster: The cluster.
        local: The arbiter in this process.
        new_cluster: A factory for more clusters.
        assumption_holds: Whether the emulator behaves as assumed from now on.
    """

    cluster: Cluster
    local: LocalArbiter
    new_cluster: NewCluster
    assumption_holds: bool


@pytest.fixture
def assumptions(aws: AwsEmulator) -> Iterator[Assumptions]:
    yield aws.assumptions
    for name in Assumptions.__slots__:
        setattr(aws.assumptions, name, getattr(Assumptions(), name))


def assert_failover_works(cluster: Cluster) -> None:
    """Assert that `doctor` passes and that n2 gets the address, using the deployed functions."""
    cluster.send(cluster.runs("n1", next_report_within_ms=LONG_DEADLINE_MS))
    cluster.send(cluster.stands_by("n2", next_report_within_ms=LONG_DEADLINE_MS))
    response = cluster.call_api("doctor")
    assert response["outcome"] == "ok", response
    cluster.send(cluster.report("n1", for_ms=0, public_ips=()))
    assert cluster.send(cluster.keeps_claiming("n2", lost=())).error is None
    assert cluster.world.holder() == cluster.holder == "n2"


def get_function_url_error(cluster: Cluster) -> str:
    """Return the error that the agent's client gets from the function URL, or "" if it works."""
    try:
        send_report(cluster, cluster.stands_by("n2"))
    except AwsError as error:
        return f"{error.kind}: {error}"
    return ""


def terminate_without_event(cluster: Cluster, node: str) -> None:
    """Terminate a node's instance, and drop EC2's state-change event."""
    fault = cluster.aws.events.tamper(drop=1.0)
    cluster.aws.set_instance_state(cluster.instance(node), "terminated")
    fault.clear()


def test_dry_run_does_not_notice_a_terminated_standby_node(cluster, local):
    local.settle_on_n1(cluster)
    standby, local_reconciler = cluster.world.nodes["n2"], LocalReconciler(local, cluster)
    terminate_without_event(cluster, "n2")
    address = ElasticIp(cluster.world.addresses["eip"].allocation_id, 0)
    provider = ElasticIpProvider(local.ec2)
    assert provider.dry_run(address, standby.interface_id, standby.private_ip) is None
    local.deliver(cluster.runs("n1"), after_seconds=60)
    assert local_reconciler.run_once(1)["not_ready"] == 1
    assert local_reconciler.gauges[-1] == {"Down": 0, "AtRisk": 1, "Unchecked": 0}
    assert cluster.world.holder() == "n1"


def check_report_from_unknown_instance(setup: Setup) -> None:
    report = replace(setup.cluster.stands_by("n2"), instance_id="i-0123456789abcdef0")
    with pytest.raises(ReportRejected, match="is not tagged") as rejected:
        setup.local.deliver(report)
    assert rejected.value.reason == "not_tagged"


def test_terminated_active_node_loses_the_ip_and_is_replaced(cluster, local):
    local.settle_on_n1(cluster)
    instance = cluster.instance("n1")
    terminate_without_event(cluster, "n1")
    assert cluster.world.holder() is None
    assert Ec2(local.ec2).describe_node(instance) is None, "the instance is still a member"
    local.arbiter.on_instance_state(instance, "terminated", local.now_ms)
    local.deliver(cluster.claims("n2"))
    assert cluster.world.holder() == cluster.holder == "n2"


def test_removal_of_a_stale_association_changes_nothing(cluster, local):
    local.settle_on_n1(cluster)
    old = cluster.moves()[-1].association_id
    cluster.world.associate("n2")
    since = cluster.aws.journal.now()
    ElasticIpProvider(local.ec2).disassociate(old)
    (call,) = cluster.calls(since, "local")
    assert call.outcome == "InvalidAssociationID.NotFound"
    assert cluster.world.holder() == "n2"


def check_overlay_ip_move(setup: Setup) -> None:
    """Check that a move is confirmed when the calls return, and not repeated while routes lag."""
    cluster, local = setup.new_cluster(resources=(), overlays={"eip": "10.99.0.10"}), setup.local
    enable_overlay_ips(cluster.aws, local)
    local.deliver(cluster.stands_by("n1"))
    since = cluster.aws.journal.now()
    local.deliver(cluster.claims("n2", lost=()))
    local.deliver(cluster.report("n2", state="started", for_ms=0))
    assert (cluster.holder, cluster.address.decision.phase) == ("n2", Phase.SETTLED)
    Invocations.eventually(lambda: [{}] * (cluster.world.holder() == "n2"), seconds=30)
    calls = [c for c in cluster.calls(since, "local") if c.operation == "ReplaceRoute"]
    assert len(calls) == len(cluster.world.overlays["eip"].tables)
    lag = cluster.world.moves("eip")[-1].at - max(call.at + call.seconds for call in calls)
    assert (lag > alternative_responses.ROUTE_SECONDS / 2) == setup.assumption_holds


def check_node_reporting(setup: Setup) -> None:
    """Check that only the function URL works if IAM does not resolve the instance's ARN."""
    cluster = setup.cluster
    if setup.assumption_holds:
        assert_failover_works(cluster)
        return
    with pytest.raises(ClientError, match="AccessDenied"):
        cluster.put(cluster.claims("n2"))
    assert cluster.world.holder() == "n1"
    send_report(cluster, cluster.report("n1", for_ms=0, public_ips=()))
    send_report(cluster, cluster.keeps_claiming("n2", lost=()))
    assert cluster.world.holder() == "n2"


def build_function_url_check(expected_error: str) -> Callable[[Setup], None]:
    """Build a scenario in which failover works via EventBridge even if the function URL fails."""

    def scenario(setup: Setup) -> None:
        error = get_function_url_error(setup.cluster)
        assert not error if setup.assumption_holds else expected_error in error
        assert_failover_works(setup.cluster)

    return scenario


def check_dashboard_refresh(setup: Setup) -> None:
    cluster, other = setup.cluster, setup.new_cluster()
    setup.local.settle_on_n1(other)  # The overview page requires two clusters.
    store = DynamoDbFleetStore(setup.local.dynamodb, cluster.table_name)
    store.save_cluster_ids(frozenset({cluster.id, other.id}))

    def page(**fields: str) -> str:
        host, port = server.server_address[:2]
        with urllib.request.urlopen(f"http://{host!s}:{port}/?{urlencode(fields)}") as response:
            return str(response.read().decode())

    with WidgetServer(cluster.aws) as server:
        opened = page(call=json.dumps({"cluster": cluster.id}))
        refreshed = page(forms=unescape(re.findall(r'name="forms" value="([^"]*)"', opened)[0]))
    assert "All clusters" in opened
    assert ("← All clusters" in refreshed) == setup.assumption_holds
    assert cluster.id in refreshed


SCENARIOS: dict[str, Callable[[Setup], None]] = {
    "unknown_instances_are_omitted": check_report_from_unknown_instance,
    "route_changes_are_delayed": check_overlay_ip_move,
    "instance_variable_is_resolved": check_node_reporting,
    "url_authorizes_nodes": build_function_url_check("refused"),
    "url_identifies_instance": build_function_url_check("identity"),
    "widgets_receive_forms": check_dashboard_refresh,
}


@pytest.mark.parametrize("assumption_holds", [False, True])
@pytest.mark.parametrize("assumption", SCENARIOS)
def test_behavior_is_as_documented_whether_or_not_assumption_holds(
    new_cluster: NewCluster,
    local: LocalArbiter,
    assumptions: Assumptions,
    assumption: str,
    assumption_holds: bool,
) -> None:
    cluster = new_cluster()
    cluster.settle_on_n1()
    setattr(assumptions, assumption, assumption_holds)
    SCENARIOS[assumption](Setup(cluster, local, new_cluster, assumption_holds))


@pytest.mark.parametrize(
    "assumption", sorted({*Assumptions.__slots__} - {"instance_variable_is_resolved"})
)
def test_new_cluster_starts_and_fails_over_when_nonessential_assumption_is_wrong(
    cluster: Cluster, local: LocalArbiter, assumptions: Assumptions, assumption: str
) -> None:
    setattr(assumptions, assumption, not getattr(assumptions, assumption))
    cluster.send(cluster.stands_by("n2", next_report_within_ms=LONG_DEADLINE_MS))
    cluster.send(cluster.keeps_claiming("n1", lost=()))
    cluster.send(cluster.runs("n1", for_ms=0, next_report_within_ms=LONG_DEADLINE_MS))
    local.now_ms = int(time.time() * 1000)
    assert LocalReconciler(local, cluster).run_once(0) == {"clusters": 1, "not_ready": 0}
    assert_failover_works(cluster)


def test_failover_succeeds_when_describe_instances_is_unavailable(
    aws: AwsEmulator, local_reconciler: LocalReconciler
) -> None:
    """`DescribeInstances` can fail while an Availability Zone is disrupted."""
    cluster, local = local_reconciler.cluster, local_reconciler.local
    aws.faults.set("error", operation="DescribeInstances", code="Unavailable", status=503)
    local.deliver(local.time_out_n1(cluster))
    assert cluster.world.holder() == "n2"
    with pytest.raises(Ec2Error, match="Unavailable"):
        local_reconciler.run_once(1)
    assert local_reconciler.gauges[-1]["Unchecked"] == 1
