"""Long outages, and situations that must not cause a DOWN.

The harness compares the status and the alerts of every scenario with the client's record. These
scenarios give those checks something to find. Each fault lasts slightly longer than its limit.
"""

from __future__ import annotations

import shlex
import signal
import time
from dataclasses import replace

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import ONE_FENCED_MOVE, ONE_MOVE, KnownDefect, scenario
from tests.cluster.harness.services.web import SlowService
from tools.lab.limits import Limit
from tools.lab.mailbox import Email, Mailbox

MARGIN_SECONDS = 10
# Each agent reports at least once in this time, so a wrong resolution would be sent.
REPORT_SECONDS = Limit.HEARTBEAT.seconds + MARGIN_SECONDS
CRASH_LOOP_SECONDS = 140


def observe_with_reconciler(cluster: Cluster, seconds: float) -> list[str]:
    """Run the reconciler often, so that a wrong alert needs no full minute. Return the states."""
    deadline, states = time.monotonic() + seconds, []
    while time.monotonic() < deadline:
        cluster.observe(Limit.HEARTBEAT.seconds)
        cluster.wait(lambda: not cluster.aws.invoke("Reconciler", {}).error, "the reconciler runs")
        states.append(cluster.read_status()["state"])
    return states


def expect_no_down_status(cluster: Cluster) -> None:
    assert "down" not in observe_with_reconciler(cluster, REPORT_SECONDS + Limit.DOWN_ALERT.seconds)


def wait_for_down_email(cluster: Cluster, mailbox: Mailbox) -> None:
    cluster.wait(
        lambda: any(email.subject.startswith("DOWN") for email in mailbox.receive()), "DOWN opens"
    )


def power_off_without_takeover(cluster: Cluster) -> None:
    """Power off the active node while its peer is in standby mode, and wait for the alert."""
    mailbox = Mailbox(cluster.aws)
    cluster.set_standby_mode(cluster.standby, "on")
    cluster.power_off(cluster.active)
    wait_for_down_email(cluster, mailbox)


def start_pacemaker(cluster: Cluster) -> None:
    for node in cluster.nodes:
        cluster.machines.start(node)
    cluster.rejoin()


def follow_advice(cluster: Cluster, email: Email) -> None:
    """Run the command in an email, as an operator would. No command may do harm."""
    command = email.commands[0]
    cluster.log(f"Email: {email.subject}")
    program, *arguments = shlex.split(command)
    assert "--force" not in arguments
    if program == "eip-arbiter":
        assert cluster.run_cli(*arguments, *(["--yes"] * (arguments[0] == "failover"))).stdout
    elif arguments[:2] == ["ec2", "start-instances"]:
        ids = [argument for argument in arguments if argument.startswith("i-")]
        cluster.aws.client("ec2").start_instances(InstanceIds=ids)
    else:
        cluster.run(command, str(email.node))


def follow_alerts(cluster: Cluster, mailbox: Mailbox, seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        cluster.observe(1)
        for email in mailbox.receive():
            follow_advice(cluster, email)


# Outages


@scenario("web", downtime_seconds=200, down_alerts=1, **ONE_MOVE)
def test_down_opens_if_nodes_reboot_without_pacemaker(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    for node in cluster.nodes:
        cluster.power_off(node)
    for node in cluster.nodes:
        cluster.machines.boot(node)
    wait_for_down_email(cluster, mailbox)
    assert cluster.read_status()["state"] == "down"
    start_pacemaker(cluster)


@scenario("web", downtime_seconds=250, down_alerts=1, **ONE_MOVE)
def test_down_stays_open_if_nodes_boot_without_pacemaker(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    for node in (cluster.standby, cluster.active):
        cluster.power_off(node)
    wait_for_down_email(cluster, mailbox)
    for node in cluster.nodes:
        cluster.machines.boot(node)
    observe_with_reconciler(cluster, REPORT_SECONDS)
    start_pacemaker(cluster)


@scenario("overlay", downtime_seconds=180, down_alerts=1, **ONE_MOVE)
def test_down_opens_if_stop_hangs(cluster: Cluster) -> None:
    seconds = Limit.DOWN_ALERT_IN_RECOVERY.seconds + MARGIN_SECONDS
    cluster.get_service(SlowService).set_delay(cluster.active, "stop", seconds)
    # This adds no ban, which alone would keep the status from being ok.
    cluster.run(f"crm_resource --move --resource app --node {cluster.standby}")
    cluster.wait_until_served(cluster.standby)


@scenario("overlay", downtime_seconds=200, down_alerts=1, **ONE_MOVE)
def test_down_opens_if_switchover_hangs(cluster: Cluster) -> None:
    seconds = Limit.SWITCHOVER_WITHOUT_DOWN.seconds + Limit.DOWN_ALERT.seconds
    cluster.get_service(SlowService).set_delay(cluster.active, "stop", seconds)
    cluster.request_move("--no-wait")
    cluster.wait(cluster.measure_gaps, "the service stops")
    cluster.wait_until_served()


@scenario("overlay", in_ci=True, downtime_seconds=100, down_alerts=1, **ONE_MOVE)
def test_down_stays_open_during_slow_start(cluster: Cluster) -> None:
    cluster.get_service(SlowService).set_delay(cluster.standby, "start", REPORT_SECONDS)
    power_off_without_takeover(cluster)
    cluster.set_standby_mode(cluster.standby, "off")
    cluster.wait_until_served(cluster.standby)


@scenario("web", downtime_seconds=120, down_alerts=1, **ONE_MOVE)
def test_down_closes_if_service_is_disabled(cluster: Cluster) -> None:
    power_off_without_takeover(cluster)
    with cluster.disable_service():
        cluster.wait(lambda: cluster.read_status().get("state") != "down", "the status changes")
        assert "down" not in observe_with_reconciler(cluster, REPORT_SECONDS)
        cluster.set_standby_mode(cluster.standby, "off")


@scenario(
    "web",
    known_defect=KnownDefect("A crash loop with a slow monitor shows as ok", "down_alerts"),
    downtime_seconds=200,
    restarts=7,
    down_alerts=1,
)
def test_down_opens_during_crash_loop_with_slow_monitor(cluster: Cluster) -> None:
    """The service dies right after the first monitor operation that follows each start."""

    def count_monitors() -> int:
        return cluster.pacemaker.count_operations("monitor", "nginx")

    cluster.run("pcs resource update nginx op monitor interval=30s timeout=30s")
    deadline, crashes = time.monotonic() + CRASH_LOOP_SECONDS, 0
    while time.monotonic() < deadline:
        if count_monitors() > crashes:
            crashes = count_monitors()
            cluster.service.crash(cluster.active)
        cluster.observe(0.5)


# An operator who runs every suggested command while Pacemaker fences a node


@scenario("postgres", downtime_seconds=100, down_alerts=1, **ONE_FENCED_MOVE)
def test_advice_is_harmless_during_fencing(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    cluster.power_off(cluster.active)
    while cluster.active not in cluster.machines.powered_nodes:  # An alert advises starting it.
        follow_alerts(cluster, mailbox, seconds=1)
    follow_alerts(cluster, mailbox, REPORT_SECONDS)
    assert len(cluster.measure_gaps()) == 1


@scenario("postgres", downtime_seconds=190, down_alerts=1, **ONE_FENCED_MOVE)
def test_advice_is_harmless_during_slow_fencing(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    cluster.aws.latencies = replace(cluster.aws.latencies, stopped_seconds=60)
    cluster.power_off(cluster.active)
    while cluster.client.get_serving_node() != cluster.standby:
        follow_alerts(cluster, mailbox, seconds=1)
    assert len(cluster.measure_gaps()) == 1


@scenario("postgres", downtime_seconds=220, down_alerts=1, **ONE_FENCED_MOVE)
def test_advice_is_harmless_while_fencing_is_denied(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    # fence_aws ignores the denial, and keeps waiting until Pacemaker ends it.
    cluster.run("crm_resource --resource fence --set-parameter pcmk_off_timeout -v 45")
    cluster.wait_until_idle()
    cluster.aws.faults.set(
        "error", operation="StopInstances", code="UnauthorizedOperation", status=403
    )
    cluster.power_off(cluster.active)
    follow_alerts(cluster, mailbox, seconds=90)
    assert not cluster.list_service_nodes()
    assert f"failed to fence {cluster.active}" in cluster.run("eip-agent doctor || true")
    cluster.restore_aws()
    while cluster.client.get_serving_node() != cluster.standby:
        follow_alerts(cluster, mailbox, seconds=1)


# Situations without an outage


@scenario("web", down_alerts=0)
def test_stopped_agent_is_not_down(cluster: Cluster) -> None:
    cluster.kill_agent(cluster.active, signal.SIGTERM)
    expect_no_down_status(cluster)
    cluster.start_agent(cluster.active)


@scenario("web", down_alerts=0)
def test_stopped_pacemaker_in_maintenance_mode_is_not_down(cluster: Cluster) -> None:
    cluster.run("crm_attribute --name maintenance-mode --update true")
    cluster.wait_until_idle()
    cluster.stop_corosync(cluster.active)
    cluster.observe()  # The standby node must not take the IP from the unmanaged service.
    cluster.stop_corosync(cluster.standby)
    expect_no_down_status(cluster)
    start_pacemaker(cluster)
    cluster.wait_until_idle()
    cluster.run("crm_attribute --name maintenance-mode --delete")
    cluster.wait_until_idle()


@scenario("web", downtime_seconds=110, restarts=1, moves=1, down_alerts=0)
def test_disabled_service_is_not_down(cluster: Cluster) -> None:
    with cluster.disable_service():
        expect_no_down_status(cluster)
        assert not cluster.list_service_nodes()


@scenario("web", downtime_seconds=30, **ONE_MOVE)
def test_agent_does_not_report_a_frozen_view_while_corosync_hangs(cluster: Cluster) -> None:
    cluster.machines.node(cluster.active).kill("corosync", signal.SIGSTOP)
    cluster.wait(
        lambda: "not responding" in cluster.run("eip-agent status || true", cluster.active),
        "the agent notices that Corosync hangs",
    )
    cluster.wait_until_served(cluster.standby)
    cluster.machines.node(cluster.active).resume_wrappers()  # A power loss waits for them to end.
    cluster.power_off(cluster.active)
