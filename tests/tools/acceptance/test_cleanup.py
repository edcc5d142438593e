"""A run deletes everything that it created, however it ends, and touches nothing else."""

from __future__ import annotations

import os
import signal
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.tools.acceptance.emulated_account import CLIENT_IP, EmulatedAccount
from tests.tools.acceptance.fake_cloudformation import FakeSam
from tools.acceptance.__main__ import main
from tools.acceptance.checks import CHECKS, Check
from tools.acceptance.cleanup import delete_resources
from tools.acceptance.errors import AcceptanceError, CheckFailedError
from tools.acceptance.run import Run
from tools.acceptance.runner import ExitStatus, run_acceptance_test
from tools.acceptance.stacks import RUN_TAG

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(300)]

DEPLOY = CHECKS[0]
RESOURCES = ["stack", "stack", "bucket", "table"]
LATER = Check("later", "A later check", lambda _run: "", needs="broken")
Capture = pytest.CaptureFixture[str]


@pytest.fixture
def run(account: EmulatedAccount) -> Run:
    """Return a run that deploys a stack with only a DynamoDB table, which is much faster."""
    template = Path(__file__).with_name("minimal_arbiter.yaml")
    sam = FakeSam(account.aws.region, cloudformation=account.cloudformation, template=template)
    return replace(account.run, sam=sam)


def raise_in_check(error: BaseException) -> Check:
    return Check("broken", "A broken check", Mock(side_effect=error))


@pytest.mark.parametrize(
    ("error", "status"), [(CheckFailedError("no"), "failed"), (KeyError("bug"), "error")]
)
def test_error_skips_the_dependent_check_and_cleans_up(
    account: EmulatedAccount, run: Run, capsys: Capture, error: Exception, status: str
) -> None:
    assert run_acceptance_test(run, [DEPLOY, raise_in_check(error), LATER]) == ExitStatus.NOT_PASSED
    output = capsys.readouterr().out
    for line in ("passed   arbiter_stack:", f"{status:<8} broken:", "skipped  later:"):
        assert line in output
    assert account.list_resources() == []


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_signal_stops_the_run_and_more_signals_do_not_stop_the_cleanup(
    account: EmulatedAccount, run: Run, capsys: Capture, number: signal.Signals
) -> None:
    def send_signal(*_args: Any, **_options: Any) -> Any:
        os.kill(os.getpid(), number)

    handler = signal.getsignal(number)
    account.client("s3").meta.events.register("provide-client-params", send_signal)
    checks = [DEPLOY, Check("signal", "", send_signal), replace(LATER, needs="")]
    assert run_acceptance_test(run, checks) == ExitStatus.NOT_PASSED
    output = capsys.readouterr().out
    assert "Still cleaning up" in output
    assert "skipped  later:" in output
    assert account.list_resources() == []
    assert signal.getsignal(number) is handler


def test_leftover_is_named_and_the_other_resources_are_still_deleted(
    account: EmulatedAccount, run: Run, capsys: Capture
) -> None:
    account.client("s3").delete_object = Mock(side_effect=TypeError("bug"))
    assert run_acceptance_test(run, [DEPLOY]) == ExitStatus.RESOURCES_REMAIN
    output = capsys.readouterr().out
    assert "LEFT IN THE ACCOUNT: stack eip-acceptance-bucket: TypeError: bug" in output
    assert "RESOURCES REMAIN" in output
    assert account.list_resources() == ["stack", "bucket"]


def test_leftover_is_named_even_if_the_program_crashes(
    account: EmulatedAccount, run: Run, capsys: Capture
) -> None:
    account.aws.faults.set("error", operation="DeleteTable", code="InternalError")
    with pytest.raises(SystemExit):
        run_acceptance_test(run, [DEPLOY, raise_in_check(SystemExit())])
    assert "LEFT IN THE ACCOUNT: the state table" in capsys.readouterr().out
    assert account.list_resources() == ["table"]


def test_deletion_that_fails_once_is_repeated(account: EmulatedAccount, run: Run) -> None:
    account.aws.faults.set("error", operation="DeleteTable", code="InternalError", times=1)
    assert run_acceptance_test(run, [DEPLOY]) == ExitStatus.PASSED
    assert account.list_resources() == []


def test_run_does_not_start_or_delete_anything_if_its_names_are_taken(
    account: EmulatedAccount, run: Run
) -> None:
    DEPLOY.function(run)
    with pytest.raises(AcceptanceError, match="already exist: stack eip-acceptance,"):
        run_acceptance_test(run)
    assert account.list_resources() == RESOURCES


def test_clean_up_option_lists_resources_and_deletes_them_only_with_yes(
    account: EmulatedAccount, run: Run, capsys: Capture
) -> None:
    DEPLOY.function(run)
    arguments = ["--clean-up", "--region", run.region]
    assert main(arguments, account) == ExitStatus.PASSED
    found = "stack eip-acceptance, stack eip-acceptance-bucket, table eip-acceptance-Table-"
    assert found in capsys.readouterr().out
    assert account.list_resources() == RESOURCES
    assert main([*arguments, "--yes", "--account", run.account], account) == ExitStatus.PASSED
    assert account.list_resources() == []


@pytest.mark.parametrize(
    ("stack", "kept"),
    [("eip-acceptance", ["stack", "table"]), ("eip-acceptance-bucket", ["stack", "bucket"])],
)
def test_stack_of_another_owner_is_kept_with_its_data(
    account: EmulatedAccount, run: Run, stack: str, kept: list[str]
) -> None:
    DEPLOY.function(run)
    account.cloudformation.stacks[stack].tags = [{"Key": RUN_TAG, "Value": "another-run"}]
    assert "lacks this run's tag" in delete_resources(run, print)[0]
    assert account.list_resources() == kept
    assert all(account.cloudformation.buckets.values()), "the bucket must not be emptied"


def test_table_without_the_runs_tag_is_kept(account: EmulatedAccount, run: Run) -> None:
    DEPLOY.function(run)
    dynamodb = account.client("dynamodb")
    (name,) = dynamodb.list_tables()["TableNames"]
    arn = dynamodb.describe_table(TableName=name)["Table"]["TableArn"]
    dynamodb.untag_resource(ResourceArn=arn, TagKeys=[RUN_TAG])
    (leftover,) = delete_resources(run, print)
    assert "lacks this run's tag" in leftover
    assert dynamodb.describe_table(TableName=name)["Table"]["DeletionProtectionEnabled"]


def test_report_contains_neither_the_account_id_nor_the_users_address_or_home(
    run: Run, capsys: Capture
) -> None:
    error = AcceptanceError(f"arn:aws:iam::{run.account}:root {CLIENT_IP} {Path.home()}/project")
    run_acceptance_test(run, [raise_in_check(error)])
    output = capsys.readouterr().out
    assert "arn:aws:iam::ACCOUNT:root CLIENT-ADDRESS ~/project" in output
    assert run.account not in output
