"""The commands of the runbook and of `doctor` run as printed and resolve the problem."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from dataclasses import replace

import pytest
from eip_arbiter.decision.liveness import shutdown_state
from eip_arbiter_cli.client.errors import ExitCode

from tests import ROOT
from tests.support.cli.manual_move import run_aws_cli
from tests.support.cli.onboarding import fake_installer, join_args, reset_setup
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import LocalReconciler
from tools.lab.mailbox import Email, Mailbox

pytestmark = pytest.mark.slow

__all__ = ["fake_installer"]


class OnCall:
    """A cluster that is active on n1, and the mailbox that receives its alerts."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.mailbox, local = cluster, Mailbox(cluster.aws), cluster.local
        local.now_ms = int(time.time() * 1000)
        local.settle_on_n1(cluster)
        scheduled = LocalReconciler(local, cluster)
        scheduled.send_to_aws()
        self.reconciler = replace(scheduled.reconciler, cli_options=local.settings.cli_options)

    def wait_for_email(self, prefix: str, send_reports: Callable[[], None]) -> Email:
        """Simulate minutes until an email arrives whose subject has the prefix."""
        subjects = []
        for _ in range(6):
            n1 = self.cluster.snapshot.nodes[self.cluster.instance("n1")]
            if shutdown_state(n1):
                self.cluster.local.wait(60)
            else:
                self.cluster.local.wait_while_reporting(self.cluster, n1.instance_id, 60)
            send_reports()
            self.reconciler.run()
            for email in self.mailbox.receive():
                if email.subject.startswith(prefix):
                    return email
                subjects.append(email.subject)
        status = self.cluster.local.query("status", self.cluster)["message"]
        pytest.fail(f"no email starts with {prefix!r}, but {subjects} arrived. Status: {status}")


@pytest.mark.parametrize("is_down", [False, True])
def test_command_in_the_runbook_starts_stopped_instances(cluster: Cluster, is_down: bool) -> None:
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
    runbook = (ROOT / "docs/runbook.md").read_text()
    (template,) = re.findall(r"(?m)^aws ec2 start-instances .*", runbook)
    for name in stopped:
        command = template.replace("$INSTANCE", cluster.instance(name))
        run_aws_cli(cluster, f"{command} --region {cluster.aws.region}")
    resolved = on_call.wait_for_email(f"Resolved: {cluster.id} ", send_reports)
    assert f"{cluster.id} is ok" in resolved.text


@pytest.mark.parametrize("is_down", [False, True])
def test_command_from_doctor_restores_the_permission(
    run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, is_down: bool
) -> None:
    assert run(*join_args(reset_setup(cluster))).status == ExitCode.OK
    on_call, node = OnCall(cluster), cluster.world.nodes["n2"]
    cluster.confirm_members()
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
    assert ("EC2 refused to move" if is_down else "UnauthorizedOperation") in email.text
    checks = cluster.local.query("doctor", cluster)["checks"]
    (message,) = (check["message"] for check in checks if check["check"] == "tags")
    command = message.partition("Run: eip-arbiter ")[2]
    assert run(*command.split(), "--yes").status == ExitCode.OK
    on_call.wait_for_email(f"Resolved: {cluster.id} ", send_reports)
