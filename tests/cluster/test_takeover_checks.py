"""The status warns if the survivors would lack votes, or could not fence the active node.

These scenarios mostly wait, because they leave the agents' and the reconciler's intervals alone. A
power loss then shows whether the status was true.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from functools import partial

import pytest

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tools.lab.mailbox import Email, Mailbox

pytestmark = pytest.mark.timeout(1800)

ALERT_SECONDS = 600
"""The longest time from a fault to its alert, and from the repair to the resolution."""
OTHER_INSTANCE = "i-0123456789abcdef0"
FAILOVER_SECONDS = 45
"""How long to wait before concluding that no failover happens. This allows for fencing."""
ONE_OUTAGE = {"downtime_seconds": 200, **ONE_MOVE}


def receive_one_email(cluster: Cluster, mailbox: Mailbox, description: str) -> Email:
    emails: list[Email] = []

    def has_email() -> bool:
        emails.extend(mailbox.receive())
        return bool(emails)

    seconds = cluster.machines.wait_until(has_email, description, ALERT_SECONDS)
    cluster.log(f"After {seconds:.0f} s, {description}: {emails[0].text}")
    (email,) = emails
    assert len(email.headlines) == 2, "The email must have one notification and the footer"
    return email


def expect_alert_and_resolution(
    cluster: Cluster, cause: str, inject: Callable[[], object], repair: Callable[[], object]
) -> None:
    mailbox = Mailbox(cluster.aws)
    inject()
    assert cause in receive_one_email(cluster, mailbox, "the alert opens").text
    assert [problem["kind"] for problem in cluster.read_status()["problems"]] == ["no-standby"]
    assert cluster.machines.run(cluster.standby, ["eip-agent", "doctor"], check=False).returncode
    repair()
    assert receive_one_email(cluster, mailbox, "the alert resolves").subject.startswith("Resolved")
    assert is_ok_and_checked(cluster)


def is_ok_and_checked(cluster: Cluster) -> bool:
    status = cluster.read_status()
    return status["state"] == "ok" and "Not checked" not in status["message"]


def expect_ok(cluster: Cluster, seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert is_ok_and_checked(cluster), cluster.read_status()["message"]
        cluster.observe(5)


def expect_no_failover_after_power_loss(cluster: Cluster) -> None:
    cluster.power_off(cluster.active)
    cluster.observe(FAILOVER_SECONDS)
    assert cluster.list_service_nodes() == []


def wait_for_votes(cluster: Cluster, count: int) -> None:
    read_votes = partial(cluster.machines.shell, cluster.standby, "corosync-quorumtool -s")
    cluster.wait(lambda: f"Total votes:      {count}" in read_votes(), f"there are {count} votes")


@scenario("quorum-device", downtime_seconds=50, **ONE_MOVE)
def test_cluster_with_quorum_device_stays_ok_and_fails_over(cluster: Cluster) -> None:
    mailbox = Mailbox(cluster.aws)
    expect_ok(cluster, ALERT_SECONDS)
    assert mailbox.receive() == []
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)


@scenario("quorum-device", **ONE_OUTAGE)
def test_dead_quorum_server_opens_an_alert(cluster: Cluster) -> None:
    server = cluster.quorum_server
    expect_alert_and_resolution(cluster, "quorum device", server.stop, server.start)
    server.stop()
    wait_for_votes(cluster, 2)
    expect_no_failover_after_power_loss(cluster)
    server.start()


@scenario("two-fence-devices", fenced_nodes=1, **ONE_OUTAGE)
def test_broken_fence_device_opens_an_alert_until_a_cleanup(cluster: Cluster) -> None:
    def repair() -> None:
        cluster.fencing.install_agent()
        advice = cluster.run("! eip-agent doctor", cluster.standby)
        cluster.run(re.findall("Run: (crm_resource --cleanup .*)", advice)[0], cluster.standby)

    cluster.run(f"pcs stonith update fence-{cluster.active} op monitor interval=10s timeout=60s")
    with cluster.expect_no_gap():
        expect_alert_and_resolution(cluster, "unable to fence", cluster.fencing.break_agent, repair)
    cluster.fencing.break_agent()
    expect_no_failover_after_power_loss(cluster)
    cluster.fencing.install_agent()
    cluster.run(f"stonith_admin --fence {cluster.active}", cluster.standby)  # As in the runbook.


@scenario("fenced-web", downtime_seconds=70, fenced_nodes=1, **ONE_MOVE)
def test_wrong_instance_id_opens_an_alert_until_it_is_corrected(cluster: Cluster) -> None:
    set_host_map = cluster.fencing.set_host_map
    with cluster.expect_no_gap():
        inject = partial(set_host_map, **{cluster.active: OTHER_INSTANCE})
        expect_alert_and_resolution(cluster, "wrong instance ID", inject, set_host_map)
        set_host_map(**{cluster.standby: OTHER_INSTANCE})
        advice = cluster.run("! eip-agent doctor", cluster.active)
        assert f"wrong instance ID for {cluster.standby}" in advice
        assert OTHER_INSTANCE in cluster.run(re.findall("Run: (cibadmin .*)", advice)[0])
        set_host_map()
        cluster.run("eip-agent doctor", cluster.active)
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)


@scenario("fenced-web")
def test_disabled_device_of_a_fencing_level_opens_an_alert(cluster: Cluster) -> None:
    # Pacemaker does not use this device, because it is in no level.
    cluster.run(
        f"pcs stonith create unused fence_aws region={cluster.aws.region} pcmk_host_list=n1"
    )
    cluster.run(f"pcs stonith level add 1 {cluster.active} fence")
    disable, enable = (
        partial(cluster.run, f"pcs stonith {each} fence") for each in ("disable", "enable")
    )
    expect_alert_and_resolution(cluster, "could not fence", disable, enable)


@scenario("fenced-web")
def test_agent_and_doctor_call_no_fence_device(cluster: Cluster) -> None:
    """Without a host map, even `stonith_admin --list NODE` would call the device."""
    cluster.run("pcs stonith update fence pcmk_host_map= op monitor interval=3600s")
    cluster.wait_until_idle()
    since = cluster.aws.journal.now()
    cluster.observe(70)  # The agents repeat their checks within 30 s of a change.
    cluster.run("eip-agent doctor", cluster.standby)
    calls = cluster.aws.journal.calls(since=since, service="ec2")
    assert "fence_aws" not in {call.principal for call in calls}


@scenario("fenced-web", fenced_nodes=1, **ONE_OUTAGE)
def test_disabled_fence_device_opens_an_alert(cluster: Cluster) -> None:
    set_role = "crm_resource --resource fence --meta --set-parameter target-role --parameter-value"
    disable = partial(cluster.run, f"{set_role} Stopped", cluster.standby)
    enable = partial(cluster.run, f"{set_role} Started", cluster.standby)
    expect_alert_and_resolution(cluster, "fence device", disable, enable)
    disable()
    cluster.wait_until_idle()
    expect_no_failover_after_power_loss(cluster)
    enable()


@scenario("fenced-web", downtime_seconds=70, fenced_nodes=1, **ONE_MOVE)
def test_repaired_fence_device_works_although_the_status_warns(cluster: Cluster) -> None:
    """Pacemaker also fences with a device that has failed to start, so the status says "might"."""
    cluster.fencing.break_agent()
    cluster.run("pcs stonith update fence op monitor interval=5s timeout=60s")
    cluster.wait(
        lambda: cluster.pacemaker.run("crm_mon -1").count("fence start on") == len(cluster.nodes),
        "the device has failed to start on every node",
    )
    cluster.fencing.install_agent()
    cluster.wait(lambda: "might be unable" in cluster.read_status()["message"], "the status warns")
    assert cluster.machines.started_on("fence") == ()
    cluster.power_off(cluster.active)
    cluster.wait_until_served(cluster.standby)
