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
from tests.cluster.harness.scenario import ONE_FENCED_MOVE, ONE_MOVE, scenario
from tests.cluster.harness.services.web import SlowService
from tests.support.real_cluster.alerts import observe_with_reconciler
from tools.lab.limits import Limit
from tools.lab.mailbox import Mailbox

MARGIN_SECONDS = 10
# Each agent reports at least once in this time, so a wrong resolution would be sent.
REPORT_SECONDS = Limit.HEARTBEAT.seconds + MARGIN_SECONDS
CRASH_LOOP_SECONDS = 150
CRASH_LOOP_MONITOR_SECONDS = 30
HEALTHY_SECONDS = 600


def expect_no_down_status(cluster: Cluster) -> None:
    seconds = REPORT_SECONDS + Limit.STATUS_IN_OUTAGE.seconds
    assert "down" not in observe_with_reconciler(cluster, seconds)


def wait_for_down_email(cluster: Cluster, mailbox: Mailbox) -> None:
    cluster.wait(
        lambda: any(email.subject.startswith("DOWN") for email in mailbox.receive()), "DOWN opens"
    )


def power_off_without_takeover(cluster: Cluster) -> None:
    """Power off the active node while its peer is in standby mode, and wait for the alert."""
    mailbox = Mailbox(cluster.aws)
    cluster.set_standby_mode(cluster.standby, "on")
    cluster.power_off(cluster.active)
    while not any(email.subject.startswith("DOWN") for email in mailbox.receive()):
        observe_with_reconciler(cluster, 1)


def start_pacemaker(cluster: Cluster) -> None:
    for node in cluster.nodes:
        cluster.machines.start(node)
    cluster.rejoin()


def follow_alerts(cluster: Cluster, mailbox: Mailbox) -> str:
    """Run the reconciler, and then each alert's command as an operator would. Return the emails."""
    observe_with_reconciler(cluster, 1)
    emails = mailbox.receive()
    for command in (command for email in emails for command in email.commands):
        program, action, *arguments = shlex.split(command)
        if program != "eip-arbiter":
            # A diagnosis exits with an error if it finds a problem.
            assert cluster.run(f"{command} 2>&1 || true", cluster.standby)
        elif action != "silence":
            assert cluster.run_cli(action, *arguments).stdout
    return "".join(email.text for email in emails)


def follow_alerts_until_takeover(cluster: Cluster, mailbox: Mailbox) -> str:
    text = ""
    while cluster.client.get_serving_node() != cluster.standby:
        text += follow_alerts(cluster, mailbox)
    return text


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


@scenario("web", downtime_seconds=100, down_alerts=1, restarts=1)
def test_down_opens_if_disabled_prerequisite_prevents_restart(cluster: Cluster) -> None:
    """With `symmetrical=false`, disabling `prepare` does not stop nginx, but blocks its start."""
    mailbox = Mailbox(cluster.aws)
    cluster.run(
        "pcs resource create prepare ocf:pacemaker:Dummy --disabled"
        " && pcs constraint order prepare then nginx symmetrical=false"
    )
    cluster.wait(lambda: cluster.read_status().get("state") == "at_risk", "the status warns")
    cluster.service.crash(cluster.active)
    wait_for_down_email(cluster, mailbox)
    assert cluster.read_status()["state"] == "down"
    cluster.run("pcs resource enable prepare")
    cluster.wait_until_served()


@scenario("overlay", downtime_seconds=180, down_alerts=1, **ONE_MOVE)
def test_down_opens_if_stop_hangs(cluster: Cluster) -> None:
    seconds = Limit.DOWN_ALERT.seconds + MARGIN_SECONDS
    cluster.get_service(SlowService).set_delay(cluster.active, "stop", seconds)
    # This adds no ban, which alone would keep the status from being ok.
    cluster.run(f"crm_resource --move --resource app --node {cluster.standby}")
    cluster.wait_until_served(cluster.standby)


@scenario("overlay", downtime_seconds=260, down_alerts=1, **ONE_MOVE)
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


@scenario("web", downtime_seconds=200, restarts=7, down_alerts=1)
def test_down_opens_during_crash_loop_with_slow_monitor(cluster: Cluster) -> None:
    """The service dies right after the first monitor operation that follows each start."""

    def count_monitors() -> int:
        return cluster.pacemaker.count_operations("monitor", "nginx")

    monitor = (
        f"op monitor interval={CRASH_LOOP_MONITOR_SECONDS}s timeout={CRASH_LOOP_MONITOR_SECONDS}s"
    )
    cluster.run(f"pcs resource update nginx {monitor}")
    deadline, crashes = time.monotonic() + CRASH_LOOP_SECONDS, 0
    while time.monotonic() < deadline:
        if count_monitors() > crashes:
            crashes = count_monitors()
            cluster.service.crash(cluster.active)
        cluster.observe(0.5)
        assert crashes < 2 or cluster.read_status().get("state") != "ok"
    cluster.wait_until_served()
    observe_with_reconciler(cluster, 2 * CRASH_LOOP_MONITOR_SECONDS + MARGIN_SECONDS)


def crash_until_down_opens(cluster: Cluster, mailbox: Mailbox) -> None:
    """Kill the service after each start. When this returns, the service has just been killed."""
    cluster.run("crm_resource --resource app --meta -p migration-threshold -v INFINITY")
    while True:
        cluster.wait(cluster.list_service_nodes, "the service runs")
        cluster.wait_until_idle()
        has_email = any(email.subject.startswith("DOWN") for email in mailbox.receive())
        cluster.service.crash(cluster.active)
        if has_email:
            return
        cluster.observe(2)
        cluster.run_reconciler()


@scenario("two-ips", downtime_seconds=120, restarts=10, down_alerts=1)
def test_down_opens_during_crash_loop_next_to_disabled_resource(cluster: Cluster) -> None:
    cluster.run("pcs resource create backup ocf:pacemaker:Dummy --group service --disabled")
    crash_until_down_opens(cluster, Mailbox(cluster.aws))
    cluster.run("pcs resource delete backup")


@scenario("two-ips", downtime_seconds=180, restarts=10, down_alerts=1)
def test_down_stays_open_if_crash_loop_enters_maintenance_mode(cluster: Cluster) -> None:
    """No monitor runs in maintenance mode, so Pacemaker shows the dead service as started."""
    # With this monitor, a restarted resource would normally count as recovered after 30 s.
    cluster.run("pcs resource update app op monitor interval=10s timeout=15s")
    crash_until_down_opens(cluster, Mailbox(cluster.aws))
    cluster.run("crm_resource --resource service --meta -p maintenance -v true")
    assert set(observe_with_reconciler(cluster, 60)) == {"down"}
    cluster.run("crm_resource --resource service --meta -d maintenance")


# An operator who runs every suggested command while Pacemaker fences a node


@scenario("postgres", downtime_seconds=190, down_alerts=1, **ONE_FENCED_MOVE)
def test_advice_is_harmless_during_slow_fencing(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    cluster.aws.latencies = replace(cluster.aws.latencies, stopped_seconds=60)
    cluster.power_off(cluster.active)
    assert f"fencing {cluster.active}" in follow_alerts_until_takeover(cluster, mailbox)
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
    deadline = time.monotonic() + 90
    while time.monotonic() < deadline:
        follow_alerts(cluster, mailbox)
    assert f"failed to fence {cluster.active}" in cluster.read_status()["message"]
    assert not cluster.list_service_nodes()
    assert f"failed to fence {cluster.active}" in cluster.run("eip-agent doctor || true")
    cluster.restore_aws()
    follow_alerts_until_takeover(cluster, mailbox)


# Situations without an outage


@scenario("reference", "postgres", "two-fence-devices", down_alerts=0)
def test_healthy_cluster_stays_ok_without_an_alert(cluster: Cluster) -> None:
    mailbox, deadline = Mailbox(cluster.aws), time.monotonic() + HEALTHY_SECONDS
    while time.monotonic() < deadline:
        cluster.observe(5)
        status = cluster.read_status()
        assert status["state"] == "ok", status["message"]
    services = {node["node"]: node["service"] for node in status["nodes"]}
    assert ("replica" in services[cluster.standby]) == cluster.service.is_promotable
    cluster.run_reconciler()
    assert mailbox.receive() == []


@scenario("two-services", downtime_seconds=20, down_alerts=0, **ONE_MOVE)
def test_switchover_that_moves_a_second_ip_is_not_down(cluster: Cluster) -> None:
    """The second service is still stopping long after the request has ended."""
    assert cluster.world.holder("eip2") == cluster.standby
    cluster.get_service(SlowService).set_delay(cluster.standby, "stop", 50, "app2")
    # Without a timeout, the CLI waits for a healthy cluster, which can outlast the stop.
    assert cluster.request_move("--timeout=35").returncode == 0
    assert cluster.world.holder("eip2") == cluster.standby
    assert cluster.read_status()["state"] == "at_risk"
    while cluster.world.holder("eip2") != cluster.active:
        assert "down" not in observe_with_reconciler(cluster, 1)
    cluster.wait_until_ready()


@scenario("web", down_alerts=0)
def test_stopped_agent_is_not_down(cluster: Cluster) -> None:
    cluster.kill_agent(cluster.active, signal.SIGTERM)
    expect_no_down_status(cluster)
    cluster.start_agent(cluster.active)


@scenario("two-ips", down_alerts=0)
def test_adding_a_slow_resource_is_not_down(cluster: Cluster) -> None:
    cluster.run("pcs resource create backup ocf:lab:slow delay=50 --group service")
    assert "down" not in observe_with_reconciler(cluster, 30)
    assert "backup was added to the service" in cluster.read_status()["message"]
    cluster.wait_until_idle()


@scenario("web", down_alerts=0)
def test_added_resource_that_fails_in_the_followed_group_is_not_down(cluster: Cluster) -> None:
    start = "op start timeout=20s on-fail=block"
    # The Dummy agent cannot start, because the directory of its state file does not exist.
    options = f"state=/nonexistent/backup {start} --group website"
    cluster.run(f"pcs resource create backup ocf:pacemaker:Dummy {options}")
    assert "down" not in observe_with_reconciler(cluster, 30)
    assert "backup was added to the service" in cluster.read_status()["message"]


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
