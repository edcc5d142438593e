"""Failovers while Lambda or DynamoDB is failing, and the arbiter's return afterward."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.faults import INJECTORS
from tests.cluster.harness.scenario import ONE_FENCED_MOVE, ONE_MOVE, scenario
from tests.support.real_cluster.partitions import (
    merge,
    merge_without_late_attributes,
    partition_until_cluster_reacts,
)
from tools.lab.deployment import CLUSTER_ID
from tools.lab.mailbox import Mailbox

ADOPTION_REASON = "fallback"
ONE_MOVE_WITHOUT_DOWN = {**ONE_MOVE, "down_alerts": 0}
each_outage = pytest.mark.parametrize("aws_service", ["lambda", "dynamodb"])


def expect_adoption(cluster: Cluster, node: str) -> None:
    """End the outage. The arbiter must credit the move to the node, and leave the IP alone."""
    if cluster.is_control:
        return
    mailbox = Mailbox(cluster.aws)
    with cluster.expect_no_gap():
        cluster.observe(5)
        returned_at = time.monotonic()
        cluster.restore_aws()
        cluster.run_reconciler()  # At this moment, its reports are the most outdated.
        cluster.observe()
        cluster.run_reconciler()
    assert {address["active_node"] for address in cluster.read_status()["addresses"]} == {node}
    assert not [
        move for ip in cluster.world.resources for move in cluster.world.moves(ip, returned_at)
    ]
    entries = json.loads(cluster.run_cli("history", CLUSTER_ID, "--json").stdout)["entries"]
    assert any(
        each["rule"] == ADOPTION_REASON and f"{node} moved" in each["message"] for each in entries
    )
    emails = mailbox.receive()
    assert any(f"{node} moved" in email.text for email in emails), emails


@each_outage
@scenario("web", downtime_seconds=35, **ONE_MOVE_WITHOUT_DOWN)
@scenario("ordered", has_control=True, downtime_seconds=35, **ONE_MOVE_WITHOUT_DOWN)
@scenario("overlay", downtime_seconds=45, **ONE_MOVE_WITHOUT_DOWN)
@scenario("postgres", has_control=True, downtime_seconds=90, down_alerts=0, **ONE_FENCED_MOVE)
def test_service_fails_over_while_arbiter_is_down(cluster: Cluster, aws_service: str) -> None:
    cluster.fail_aws_service(aws_service)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    expect_adoption(cluster, cluster.standby)


@contextlib.contextmanager
def delay_reports(cluster: Cluster, seconds: float) -> Iterator[None]:
    """Throttle the function URL, and make EventBridge delay all reports during a block."""
    cluster.aws.faults.set("throttle", service="lambda", operation="InvokeFunctionUrl")
    delay = cluster.aws.events.tamper(
        delay_seconds=(seconds, seconds), match=lambda event: event["detail-type"] == "Node Report"
    )
    yield
    assert delay.hits
    delay.clear()


@scenario("defaults", downtime_seconds=30, **ONE_MOVE)
def test_late_claim_does_not_return_ip_to_dead_node(cluster: Cluster) -> None:
    """Reports take 15 s to arrive, and the standby node takes the IP with its fallback.

    The reconciler then finds the IP on that node while the dead node still appears to be alive.
    """
    with delay_reports(cluster, 15):
        cluster.observe(55)  # The agents report every 10 s again.
        cluster.power_off(cluster.active)
        cluster.wait_until_served(cluster.standby)
        with cluster.expect_no_gap():
            cluster.observe(3)  # DescribeAddresses lags behind.
            cluster.run_reconciler()
            cluster.observe(25)


@scenario("web", has_control=True, downtime_seconds=40, **ONE_MOVE)
def test_reconciler_does_not_return_ip_to_dead_node(cluster: Cluster) -> None:
    """The reports stop arriving just after the active node has died. The reconciler still runs."""
    senders: list[str] = []

    def is_claim(event: dict[str, Any]) -> bool:
        senders.append(event["detail"].get("node_name"))
        return bool(event["detail"].get("pending_claims"))

    cluster.observe(45)  # The reconciler ignores drift for a minute after a move.
    cluster.aws.faults.set("throttle", service="lambda", operation="InvokeFunctionUrl")
    loss = cluster.aws.events.tamper(drop=1, match=is_claim)
    if cluster.has_arbiter:  # The node's last claim must outlast the failover.
        cluster.wait(lambda: cluster.active in senders, "the active node reports")
    cluster.power_off(cluster.active)
    cluster.wait(lambda: cluster.world.holder() == cluster.standby, "the IP has moved")
    if cluster.has_arbiter:
        cluster.observe(cluster.aws.faults.describe_lag_seconds + 0.2)
        cluster.run_reconciler()
    cluster.observe(5)
    cluster.wait_until_served(cluster.standby)
    loss.clear()


@scenario("web", downtime_seconds=75, **ONE_MOVE)
def test_arbiter_acts_on_late_claim_if_fallback_is_broken(cluster: Cluster) -> None:
    """The standby node has lost its permissions for EC2 since the fallback's last check."""
    principal = cluster.world.nodes[cluster.standby].principal
    cluster.aws.faults.set(
        "error", service="ec2", principal=principal, code="UnauthorizedOperation", status=403
    )
    with delay_reports(cluster, 8):
        cluster.power_off(cluster.active)
        cluster.wait_until_served(cluster.standby)
    cluster.restore_aws()


@scenario("web", downtime_seconds=28, **ONE_MOVE)
def test_service_fails_over_while_dynamodb_responses_are_lost(cluster: Cluster) -> None:
    """Each report is stored, so the arbiter appears to work, but it makes no decision."""
    fault = cluster.aws.faults.set("lost_reply", service="dynamodb", operation="UpdateItem")
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    assert fault.hits


@scenario("web", downtime_seconds=40, **ONE_MOVE)
def test_service_fails_over_while_arbiter_is_down_and_ec2_is_slow(cluster: Cluster) -> None:
    cluster.fail_aws_service("dynamodb")
    cluster.aws.faults.set("slow", service="ec2", seconds=3.5)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)


@each_outage
@pytest.mark.parametrize("fault", ["planned-stop", "reboot"])
@scenario("web", downtime_seconds=26, **ONE_MOVE_WITHOUT_DOWN)
@scenario("overlay", downtime_seconds=40, **ONE_MOVE_WITHOUT_DOWN)
@scenario("postgres", downtime_seconds=36, **ONE_MOVE_WITHOUT_DOWN)
def test_ip_follows_shutdown_while_arbiter_is_down(
    cluster: Cluster, aws_service: str, fault: str
) -> None:
    cluster.fail_aws_service(aws_service)
    shut_down = reboot if fault == "reboot" else Cluster.stop_corosync
    shut_down(cluster, cluster.active)
    cluster.wait_until_served(cluster.standby)
    expect_adoption(cluster, cluster.standby)


def reboot(cluster: Cluster, node: str) -> None:
    with INJECTORS["reboot"](cluster.environment, node) as verify:
        assert verify() == ""
        # The lab boots a node within seconds. If a primary returns during its replica's promotion,
        # Pacemaker moves the database back to it.
        cluster.wait_until_served(*(other for other in cluster.nodes if other != node))
    cluster.rejoin()


@scenario("reference", in_ci=True, downtime_seconds=35, **ONE_MOVE_WITHOUT_DOWN)
def test_node_takes_over_after_it_rebooted_during_outage(cluster: Cluster) -> None:
    cluster.fail_aws_service("dynamodb")
    reboot(cluster, cluster.standby)
    cluster.wait_until_idle()
    cluster.wait(
        lambda: "does not run on" in cluster.run("eip-agent status || true", cluster.standby),
        "the agent has seen its node join, and has no other objection",
    )
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
    expect_adoption(cluster, cluster.standby)


@scenario("three-nodes", downtime_seconds=50, **ONE_MOVE_WITHOUT_DOWN)
@scenario("two-ips", "ipv6-only", downtime_seconds=35, **ONE_MOVE_WITHOUT_DOWN)
def test_node_takes_over_after_its_agent_restarted_during_outage(cluster: Cluster) -> None:
    survivors = [node for node in cluster.nodes if node != cluster.active]
    cluster.fail_aws_service("dynamodb")
    for node in survivors:
        cluster.kill_agent(node)
        cluster.start_agent(node)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(*survivors)
    cluster.wait_until_idle()
    expect_adoption(cluster, str(cluster.world.holder()))


@scenario("defaults", "three-web", downtime_seconds=35, **ONE_MOVE_WITHOUT_DOWN)
def test_suspended_node_leaves_ip_alone_when_it_resumes_during_outage(cluster: Cluster) -> None:
    """When the node resumes, its Pacemaker does not show yet that a peer has taken over."""
    cluster.fail_aws_service("dynamodb")
    cluster.observe(12)  # A report is now unconfirmed.
    cluster.machines.freeze(cluster.active)
    cluster.wait_until_served(*(node for node in cluster.nodes if node != cluster.active))
    cluster.observe(5)
    with cluster.expect_no_gap():
        cluster.machines.thaw(cluster.active)
        merge(cluster)


@scenario("reference", restarts=1)
def test_cloned_instance_does_not_act_while_arbiter_is_down(cluster: Cluster) -> None:
    """The clone has the standby node's disk, tags and permissions, and can read the table."""
    clone = cluster.standby
    cluster.power_off(clone)
    cluster.partition(clone)
    cluster.world.replace(clone)
    cluster.machines.power_on(clone)
    cluster.observe()
    cluster.fail_aws_service("lambda")
    cluster.wait(lambda: cluster.machines.started_on("eip"), "Pacemaker runs the resource")
    cluster.observe()
    assert "no other node has confirmed" in cluster.run("eip-agent status || true", clone)
    cluster.power_off(clone)


@scenario("no-fallback", downtime_seconds=75, **ONE_MOVE)
def test_failover_waits_for_arbiter_if_fallback_is_disabled(cluster: Cluster) -> None:
    cluster.fail_aws_service("lambda")
    cluster.power_off(cluster.active)
    cluster.observe(25)
    assert cluster.world.holder() == cluster.active
    assert "the fallback is disabled" in cluster.run("eip-agent status || true", cluster.standby)
    cluster.restore_aws()
    cluster.wait_until_served(cluster.standby)


@each_outage
@scenario("web", active_node="n2", restarts=1, down_alerts=0)
def test_short_outage_during_partition_causes_no_move(cluster: Cluster, aws_service: str) -> None:
    partition_until_cluster_reacts(cluster)
    cluster.fail_aws_service(aws_service)
    cluster.observe(12)
    cluster.restore_aws()
    cluster.observe(10)
    merge(cluster)


def partition_during_outage(cluster: Cluster, aws_service: str) -> None:
    """Partition the cluster for 75 s. The standby node cannot know that its peer is alive."""
    cluster.fail_aws_service(aws_service)
    ends_at = time.monotonic() + 75
    cluster.partition(cluster.standby)
    cluster.wait_until_served(cluster.standby)
    cluster.observe(3)
    with cluster.expect_no_gap():
        cluster.observe(ends_at - time.monotonic())


@each_outage
@scenario("web", downtime_seconds=14, **ONE_MOVE_WITHOUT_DOWN)
def test_long_partition_during_outage_causes_one_move(cluster: Cluster, aws_service: str) -> None:
    partition_during_outage(cluster, aws_service)
    with cluster.expect_no_gap():
        merge(cluster)
    expect_adoption(cluster, cluster.standby)


@each_outage
@scenario("web", downtime_seconds=14, **ONE_MOVE_WITHOUT_DOWN)
@scenario("overlay", downtime_seconds=30, **ONE_MOVE_WITHOUT_DOWN)
def test_arbiter_adopts_move_during_partition(cluster: Cluster, aws_service: str) -> None:
    partition_during_outage(cluster, aws_service)
    expect_adoption(cluster, cluster.standby)
    with cluster.expect_no_gap():
        merge_without_late_attributes(cluster)


@scenario("three-nodes", has_control=True, downtime_seconds=35, **ONE_MOVE)
def test_majority_takes_ip_if_outage_follows_partition(cluster: Cluster) -> None:
    """The active node stops the service when it loses quorum, but can no longer report that."""
    cluster.partition(cluster.active)
    cluster.observe(3.5)  # The active node reports that it is serving in a partition.
    cluster.fail_aws_service("dynamodb")
    cluster.wait_until_served(*(node for node in cluster.nodes if node != cluster.active))
    cluster.restore_aws()
    cluster.rejoin()


@scenario("clone", restarts=1, down_alerts=0)
def test_node_without_quorum_leaves_ip_of_clone_alone(cluster: Cluster) -> None:
    """The node runs the clone for a few more seconds, and it no longer sees the active node."""
    cluster.fail_aws_service("dynamodb")
    cluster.observe()
    cluster.partition(cluster.standby)
    cluster.wait(lambda: not cluster.service.is_active(cluster.standby), "the minority stops")
    cluster.observe(10)
    cluster.restore_aws()
    cluster.rejoin()


@scenario("clone", restarts=3, down_alerts=0)
def test_node_whose_cib_still_shows_quorum_leaves_ip_of_clone_alone(cluster):
    """This stretches the moment in which the CIB shows the new members with the old quorum."""
    cluster.run("crm_attribute --name transition-delay --update 10s")  # As on a slow node.
    cluster.wait_until_idle()
    cluster.fail_aws_service("dynamodb")
    cluster.observe()
    node = cluster.standby
    cluster.partition(node)
    cluster.run("until cibadmin -Q | grep -q 'have-quorum=\"0\"'; do sleep 0.1; done", node)
    cluster.run("cibadmin --modify --xml-text '<cib have-quorum=\"1\"/>'", node)
    cluster.observe(8)
    assert "partition with quorum" in cluster.run("crm_mon -1", node)
    cluster.run("cibadmin --modify --xml-text '<cib have-quorum=\"0\"/>'", node)
    cluster.wait(lambda: not cluster.service.is_active(node), "the minority stops")
    cluster.restore_aws()
    cluster.rejoin()
    cluster.run("crm_attribute --name transition-delay --delete")


@scenario("overlay", downtime_seconds=55, moves=2, restarts=2, down_alerts=0)
def test_route_returns_if_node_dies_before_it_reports_its_move(cluster: Cluster) -> None:
    """The arbiter never learns that the route has left the node that it considers active."""
    cluster.fail_aws_service("dynamodb")
    cluster.set_standby_mode(cluster.active, "on")
    cluster.wait_until_served(cluster.standby)
    cluster.set_standby_mode(cluster.active, "off")
    cluster.observe(10)
    cluster.power_off(cluster.standby)
    cluster.observe(1)
    cluster.restore_aws()
    # The reconciler would also repair the route, but its next run can be a minute away.
    cluster.aws.faults.set("error", principal="Reconciler", service="ec2", status=503)
    cluster.wait_until_served(cluster.active)
    cluster.restore_aws()


@scenario("web", restarts=1, down_alerts=0)
def test_isolated_standby_node_waits_for_arbiter_when_its_network_returns(cluster: Cluster) -> None:
    """The node's first call that succeeds goes to EC2, and not to the arbiter."""
    principal = cluster.world.nodes[cluster.standby].principal
    cluster.block_aws(cluster.standby)
    partition_until_cluster_reacts(cluster)
    cluster.observe(10)
    for service in ("lambda", "events", "dynamodb"):
        cluster.aws.faults.set("refuse", principal=principal, service=service)
    lookup = cluster.aws.faults.set("slow", principal=principal, service="ec2", seconds=0)
    cluster.machines.restore_aws(cluster.standby)
    cluster.wait(lambda: lookup.hits, "the standby node looks up the IP")
    cluster.restore_aws()
    merge(cluster)
