"""The `aws` command in an alert's email runs as printed and resolves the problem."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.e2e.cli.test_manual_move import run_aws_cli
from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import LocalReconciler
from tools.lab.mailbox import Email, Mailbox


class OnCall:
    """A cluster that is active on n1, and the mailbox that receives its alerts."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.mailbox, local = cluster, Mailbox(cluster.aws), cluster.local
        local.now_ms = int(time.time() * 1000)
        local.settle_on_n1(cluster)
        reconciler = LocalReconciler(local, cluster).reconciler
        local.arbiter = replace(local.arbiter, notifier=local.build_notifier(cluster.aws))
        self.reconciler = replace(
            reconciler, arbiter=local.arbiter, cli_options=local.settings.cli_options
        )

    def wait_for_email(self, prefix: str, send_reports: Callable[[], None]) -> Email:
        """Simulate minutes until an email arrives whose subject has the prefix."""
        for _ in range(6):
            self.cluster.local.wait_while_reporting(self.cluster, self.cluster.instance("n1"), 60)
            send_reports()
            self.reconciler.run()
            for email in self.mailbox.receive():
                if email.subject.startswith(prefix):
                    return email
        pytest.fail(f"no email starts with {prefix!r}")


@pytest.mark.parametrize("is_down", [False, True])
def test_command_in_the_email_starts_stopped_instances(cluster: Cluster, is_down: bool) -> None:
    on_call, ec2 = OnCall(cluster), cluster.aws.client("ec2", "lab")
    stopped = ["n1", "n2"] if is_down else ["n2"]

    def send_reports() -> None:
        for name, build in (("n1", cluster.runs), ("n2", cluster.stands_by)):
            response = ec2.describe_instances(InstanceIds=[cluster.instance(name)])
            if response["Reservations"][0]["Instances"][0]["State"]["Name"] == "running":
                cluster.local.deliver(build(name, incarnation=2 if name in stopped else 1))

    ec2.stop_instances(InstanceIds=[cluster.instance(name) for name in stopped])
    deadline = time.monotonic() + 60
    for name in stopped:
        while (
            getattr(cluster.snapshot.nodes[cluster.instance(name)].ec2_event, "state", "")
            != "stopped"
        ):
            assert time.monotonic() < deadline, "the arbiter did not record the EC2 event"
            time.sleep(0.2)
    email = on_call.wait_for_email("DOWN" if is_down else f"{cluster.id} is at risk", send_reports)
    assert "n2 is stopped according to EC2" in email.text
    assert "needs the ec2:StartInstances permission" in email.text
    run_aws_cli(cluster, email.commands[0])
    resolved = on_call.wait_for_email(f"Resolved: {email.subject[:40]}", send_reports)
    assert f"{cluster.id} is ok" in resolved.text


@pytest.mark.parametrize("is_down", [False, True])
def test_command_in_the_email_restores_the_permission(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, is_down: bool
) -> None:
    on_call, node = OnCall(cluster), cluster.world.nodes["n2"]
    # Apply the function's IAM policy to the in-process arbiter, which sends no session token.
    roles = cluster.aws.context.function_roles
    monkeypatch.setitem(roles, "", roles[cluster.aws.functions.get("Arbitration").spec.name])
    monkeypatch.setattr(cluster.aws.assumptions, "by_instance_checks_interface", True)

    def send_reports() -> None:
        cluster.local.deliver(cluster.stands_by("n1") if is_down else cluster.runs("n1"))
        if cluster.world.holder() == "n2":
            cluster.local.deliver(cluster.runs("n2"))
        else:
            cluster.local.deliver(
                cluster.claims("n2", lost=()) if is_down else cluster.stands_by("n2")
            )

    cluster.aws.client("ec2", "lab").delete_tags(
        Resources=[node.interface_id], Tags=[{"Key": "eip-arbiter:cluster"}]
    )
    email = on_call.wait_for_email("DOWN" if is_down else f"{cluster.id} is at risk", send_reports)
    assert "denied ec2:AssociateAddress" in email.text
    assert "needs the ec2:CreateTags permission" in email.text
    run_aws_cli(cluster, email.commands[0])
    on_call.wait_for_email(f"Resolved: {email.subject[:40]}", send_reports)
