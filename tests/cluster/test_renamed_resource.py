"""After a rename or an ungrouping in Pacemaker, one command restores failover."""

import shlex

from tests.cluster.harness.procedures import (
    Procedure,
    allocate_ip,
    expect_no_restart,
    leave,
    lose_power,
    migrate,
    move_with_resource_agent,
)
from tests.cluster.harness.renames import NEW_NAME, rename_followed_resource
from tests.cluster.harness.scenario import scenario
from tests.cluster.harness.verdicts import expect_risk, list_failures
from tools.lab.deployment import CLUSTER_ID
from tools.lab.mailbox import Mailbox


def wait_for_email(cluster, mailbox, text):
    emails = []

    def has_arrived():
        cluster.observe(5)
        cluster.run_reconciler()
        emails.extend(mailbox.receive())
        return any(text in each.text for each in emails)

    cluster.wait(has_arrived, f"an email says '{text}'")
    return emails


@scenario("web", migrates_from="awseip", downtime_seconds=150, moves=3, restarts=4, down_alerts=0)
def test_renamed_resource_fails_over_after_one_command(cluster):
    migrate(cluster)
    mailbox = Mailbox(cluster.aws)
    rename_followed_resource(cluster)
    (email,) = wait_for_email(cluster, mailbox, "no longer follows the service")
    (command,) = (each for each in email.commands if "--resource NEW" in each)
    pids = [min(cluster.machines.node(each).pids("eip-agent")) for each in cluster.nodes]
    with cluster.expect_no_gap(), expect_no_restart(cluster):
        typo = cluster.run_cli("join", CLUSTER_ID, "--resource=typo", "--yes")
        assert (bool(typo.returncode), "no resource named typo" in typo.stderr) == (True, True)
        result = cluster.run_cli(*shlex.split(command.replace("NEW", NEW_NAME))[1:], "--yes")
        assert (result.returncode, cluster.read_status()["state"]) == (0, "ok")
    assert "The change is in effect" in result.stdout
    assert pids == [min(cluster.machines.node(each).pids("eip-agent")) for each in cluster.nodes]
    assert "Nothing to change" in cluster.run("eip-agent setup --dry-run", cluster.active)
    assert [list_failures(cluster, each) for each in cluster.nodes] == [[], []]
    (email,) = wait_for_email(cluster, mailbox, "Resolved")
    assert "moved" not in email.text

    cluster.fail_aws_service("lambda")
    for old, new in ((cluster.active, cluster.standby), (cluster.standby, cluster.active)):
        cluster.power_off(old)  # In the second round, the survivor has rebooted.
        cluster.wait_until_served(new)
        cluster.rejoin()
        cluster.wait(
            lambda n=old: "service_state" in cluster.run("eip-agent status --json || :", n),
            "it runs",
        )
        cluster.wait_until_idle()
    cluster.restore_aws()
    cluster.wait_until_ready()
    leave(cluster)
    move_with_resource_agent(cluster)


@scenario("web", migrates_from="awseip", downtime_seconds=200, moves=2, restarts=2)
def test_ungrouping_is_repaired_during_an_outage(cluster):
    cluster.followed_resource = "website"
    migrate(cluster)
    active, standby, mailbox = cluster.active, cluster.standby, Mailbox(cluster.aws)
    with expect_risk(cluster, active, "Resource", "no resource named website"):
        cluster.run("pcs constraint colocation add nginx with eip; pcs resource ungroup website")
    cluster.power_off(active)
    emails = wait_for_email(cluster, mailbox, "DOWN")
    assert "--resource NEW" in emails[-1].text
    cluster.rejoin()
    cluster.run_reconciler()
    assert cluster.read_status()["state"] == "down"

    values = {"203.0.113.10": cluster.client.network.address, "public-ip": "eip"}
    Procedure(cluster, "runbook.md", "Not-following", values).run("eip-arbiter join")
    cluster.followed_resource = "eip"
    cluster.wait_until_served(standby)
    cluster.run("eip-agent setup --yes", standby)
    with cluster.expect_no_gap(), expect_no_restart(cluster):
        for name in ("nginx", "eip"):
            assert not cluster.run_cli("join", CLUSTER_ID, f"--resource={name}", "--yes").returncode
            assert cluster.read_status()["state"] == "ok"
    lose_power(cluster)


@scenario("web", migrates_from="awseip", downtime_seconds=20, moves=1, restarts=2)
def test_awkward_renames_neither_wait_nor_restart(cluster):
    migrate(cluster)
    cluster.set_standby_mode(cluster.standby, "on")
    rename_followed_resource(cluster)
    cluster.wait(lambda: "no resource named" in str(cluster.read_status()), "the rename is seen")
    result = cluster.run_cli("join", CLUSTER_ID, f"--resource={NEW_NAME}", "--yes")
    assert (result.returncode, "is in standby mode" in result.stdout) == (0, True)
    cluster.set_standby_mode(cluster.standby, "off")

    other = f"--address={allocate_ip(cluster).public_ip}"
    result = cluster.run_cli("join", CLUSTER_ID, other, "--resource=eip", "--yes")
    assert "has followed eip before" in result.stderr
    assert "tag the" not in result.stdout

    # The replacement starts before nginx, so it must not wait for an IP that follows nginx.
    cluster.wait_until_ready()
    assert not cluster.run_cli("join", CLUSTER_ID, "--resource=nginx", "--yes").returncode
    cluster.followed_resource = "nginx"
    cluster.switch_over()
    cluster.wait_until_ready()
    leave(cluster)
