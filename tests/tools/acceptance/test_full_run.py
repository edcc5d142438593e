"""Complete runs on the AWS emulator, with the real templates, functions and agents."""

from __future__ import annotations

import itertools
import re
from dataclasses import replace

import pytest

from tests.support.deploy.full_run import parse_statuses
from tests.tools.acceptance.emulated_account import LAYOUT, TIMING, EmulatedAccount, SimulatedNodes
from tools.acceptance.checks import CHECKS, Check
from tools.acceptance.run import OVERLAY_IP, Run
from tools.acceptance.runner import ExitStatus, run_acceptance_test

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(1500)]

BOUNDARY = "arn:aws:iam::123456789012:policy/boundary"
KEY = "arn:aws:kms:eu-central-1:123456789012:key/1234abcd"


def select_checks(*ids: str) -> list[Check]:
    prerequisites = {check.needs for check in CHECKS}
    return [check for check in CHECKS if check.id in {*prerequisites, *ids}]


def test_full_run_passes_every_check_and_cleans_up(
    account: EmulatedAccount, capsys: pytest.CaptureFixture[str]
) -> None:
    account.run.permissions_boundary, account.run.kms_key = BOUNDARY, KEY
    records = {}

    def remember_stacks(_run: Run) -> str:
        records.update(account.cloudformation.stacks)
        return ""

    status = run_acceptance_test(account.run, [*CHECKS, Check("last", "", remember_stacks)])

    output = capsys.readouterr().out
    expected = dict.fromkeys([*(check.id for check in CHECKS), "last"], "passed")
    assert (parse_statuses(output), status) == (expected, ExitStatus.PASSED), output
    assert account.list_resources() == []
    arbiter, cluster = records["eip-acceptance"], records["eip-acceptance-cluster"]
    assert arbiter.parameters["KmsKeyArn"] == KEY
    assert {each.parameters["PermissionsBoundaryArn"] for each in (arbiter, cluster)} == {BOUNDARY}

    assert isinstance(account.run.web_client, SimulatedNodes)
    assert sorted(account.run.web_client.installed_on) == ["n1", "n2"], "`join` installs the agent"

    switchover, fallback, power_loss = map(float, re.findall(r"downtime was ([0-9.]+) s", output))
    assert min(fallback, switchover) >= LAYOUT.mapping_seconds
    assert power_loss >= LAYOUT.mapping_seconds + 2, "Corosync needs 2 s to drop a node"
    moves = [move for move in account.aws.journal.moves() if move.to_instance]
    targets = [key for key, _ in itertools.groupby(move.to_instance for move in moves)]
    first, second = targets[:2]
    # The first start, the switchover, the standby node's own call, its repair, the fallback, the
    # power loss, and two measurements that each move the IP there and back.
    assert targets == [first, second] * 5
    movers = [
        next(group).principal for _, group in itertools.groupby(moves, lambda m: m.to_instance)
    ]
    assert [index for index, mover in enumerate(movers) if mover in {"n1", "n2"}] == [2, 4]
    (new_address_seconds,) = map(float, re.findall(r"new address after (\d+) s", output))
    assert new_address_seconds >= LAYOUT.new_address_seconds - 1
    reroutes = [r for r in account.aws.journal.reroutes() if r.destination == f"{OVERLAY_IP}/32"]
    assert len({(each.table_id, each.to_interface) for each in reroutes}) >= 3 * 2


def test_false_assumptions_about_permissions_are_reported_as_failed(
    account: EmulatedAccount, capsys: pytest.CaptureFixture[str]
) -> None:
    """IAM ignores the bus policy and the fallback's conditions, and Lambda hides the caller."""
    account.aws.assumptions.url_identifies_instance = False

    def allow_any_association(run: Run) -> str:
        # The agents need time to try the function URL, and their check then fails at its timeout.
        run.timing = replace(TIMING, settle_seconds=25, wait_seconds=30)
        statement = {"Effect": "Allow", "Action": "ec2:AssociateAddress", "Resource": "*"}
        for arn, policies in account.aws.context.policies.items():
            if "NodeRole" in arn:
                policies.append({"PolicyDocument": {"Statement": [statement]}})
        return ""

    def remove_bus_policy(_run):
        account.aws.context.bus_policies.clear()
        return ""

    failing = ["agents", "report_from_peer", "report_from_administrator"]
    failing += ["fallback_other_ip", "fallback_other_node"]
    checks = select_checks("doctor", "own_report", *failing)
    checks.insert(
        [check.id for check in checks].index("agents"), Check("widen", "", allow_any_association)
    )

    checks.insert(1, Check("open_bus", "", remove_bus_policy))

    status = run_acceptance_test(account.run, checks)

    output = capsys.readouterr().out
    expected = {check.id: "failed" if check.id in failing else "passed" for check in checks}
    assert (parse_statuses(output), status) == (expected, ExitStatus.NOT_PASSED), output
    assert output.count("had the outcome 'allowed' instead of") == 4
    assert "Problem: function_url: " in output
    assert account.list_resources() == []
