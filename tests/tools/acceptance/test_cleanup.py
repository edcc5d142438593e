"""The cleanup deletes everything that a run created, however the run ended, and nothing else."""

from __future__ import annotations

import os
import signal
import time
from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.tools.acceptance.emulated_account import (
    MINIMAL_ARBITER,
    TIMING,
    EmulatedAccount,
    FakeBuilder,
)
from tests.tools.acceptance.fake_services import Bucket
from tools.acceptance import report
from tools.acceptance.__main__ import main
from tools.acceptance.cleanup import Cleanup
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.measurements import addresses, deployment
from tools.acceptance.packaging import create_bucket
from tools.acceptance.run import Run
from tools.acceptance.runner import RunStopped, stop_on_signal
from tools.acceptance.stacks import STACK_TAG

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(300)]

FAST = replace(TIMING, poll_interval=0.1)
LEFTOVER_TABLE_MESSAGE = "LEFT IN THE ACCOUNT: state table"


@pytest.fixture
def cleanup(account: EmulatedAccount) -> Cleanup:
    """Create the resources of a run that was killed, and return their cleanup."""
    run = Run(account.access, FAST, print, build_template=lambda: MINIMAL_ARBITER)
    deployment.deploy_arbiter(run)
    account.s3.buckets[run.names.bucket].objects["agent.deb"] = b"package"
    addresses.associate(run, addresses.create_interface(run))
    return Cleanup(account.access, FAST, print)


def test_run_cleans_up_after_a_signal(account: EmulatedAccount) -> None:
    builder = FakeBuilder(MINIMAL_ARBITER, lambda: os.kill(os.getpid(), signal.SIGTERM))
    assert account.run_test(builder) == 1
    assert "Deleting stack eip-acceptance" in account.log
    assert account.is_empty()
    messages = account.read_results("message")
    finished = [check_id for check_id in messages if messages[check_id] != "Stopped by SIGTERM"]
    assert finished == ["quotas", "arbiter_stack"]
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


def test_time_limit_interrupts_a_wait_and_the_run_cleans_up(account: EmulatedAccount) -> None:
    builder = Mock(build_template=lambda *_: time.sleep(500))
    assert account.run_test(builder, timing=replace(FAST, time_limit=2)) == 1
    assert "Stopped by the time limit" in account.log
    assert account.is_empty()


def test_second_signal_does_not_abort_the_cleanup() -> None:
    log: list[str] = []
    with stop_on_signal(log.append, 60):
        with pytest.raises(RunStopped, match="SIGINT"):
            os.kill(os.getpid(), signal.SIGINT)
        os.kill(os.getpid(), signal.SIGTERM)
    assert log == ["Still cleaning up. Please wait, or use kill -9 and run again with --clean-up."]


def test_leftovers_are_printed_even_if_the_report_cannot_be_written(
    account: EmulatedAccount, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(report, "write", Mock(side_effect=OSError("No space left on device")))
    account.aws.faults.set("error", operation="DeleteTable", code="InternalError")
    builder = FakeBuilder(MINIMAL_ARBITER, Mock(side_effect=AcceptanceError))
    assert account.run_test(builder, timing=FAST, steps=()) == 3
    assert "No space left" in "\n".join(account.log).partition(LEFTOVER_TABLE_MESSAGE)[2]


def test_leftovers_are_printed_even_if_the_program_crashes(account: EmulatedAccount) -> None:
    account.aws.faults.set("error", operation="DeleteTable", code="InternalError")
    with pytest.raises(SystemExit):
        account.run_test(FakeBuilder(MINIMAL_ARBITER, Mock(side_effect=SystemExit)), timing=FAST)
    assert LEFTOVER_TABLE_MESSAGE in "\n".join(account.log)


def test_clean_up_option_lists_resources_and_deletes_them_only_with_yes(
    account: EmulatedAccount, cleanup: Cleanup, capsys: pytest.CaptureFixture[str]
) -> None:
    names = [resource.name for resource in cleanup.find()]
    assert len(names) == 7, "address, interface, two stacks, table, queue, bucket"
    arguments = ["--clean-up", "--region", account.names.region]
    assert main(arguments, account) == 0
    output = capsys.readouterr().out
    assert all(f"Would delete {name}" in output for name in names)
    assert [resource.name for resource in cleanup.find()] == names
    assert main([*arguments, "--yes", "--account", account.names.account], account) == 0
    assert "No resources are left" in capsys.readouterr().out
    assert account.is_empty()


def test_aws_error_is_reported_and_other_resources_are_still_deleted(
    account: EmulatedAccount, cleanup: Cleanup
) -> None:
    fault = account.aws.faults.set("error", operation="ReleaseAddress", code="InternalError")
    (error,) = cleanup.delete()
    assert "ReleaseAddress" in error
    assert len(cleanup.find()) == 1
    fault.clear()
    assert cleanup.delete() == []
    assert account.is_empty()


def test_unexpected_errors_are_reported_and_other_resources_are_still_deleted(
    account: EmulatedAccount, cleanup: Cleanup, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(account.client("iam"), "get_role", Mock(return_value={}))
    monkeypatch.setattr(account.client("sqs"), "delete_queue", Mock(side_effect=TypeError("bug")))
    expected = ["role: KeyError: 'Role'", "queue eip-acceptance-alerts: TypeError: bug"]
    assert cleanup.delete() == expected
    assert not account.s3.buckets


@pytest.mark.parametrize(
    ("untagged", "kept"),
    [("stack", ["stack", "state table"]), ("table", ["state table"]), ("role", ["role"])],
)
def test_resource_without_the_runs_tag_is_kept_and_the_rest_is_deleted(
    account: EmulatedAccount, cleanup: Cleanup, untagged: str, kept: list[str]
) -> None:
    if untagged == "stack":
        account.stacks[account.names.arbiter_stack].tags = []
    elif untagged == "role":
        account.iam.handle_iam("CreateRole", {"RoleName": account.names.role, "Tags": []})
    else:
        dynamodb = account.client("dynamodb")
        (name,) = dynamodb.list_tables()["TableNames"]
        arn = dynamodb.describe_table(TableName=name)["Table"]["TableArn"]
        dynamodb.untag_resource(ResourceArn=arn, TagKeys=[STACK_TAG])
    assert sum("lacks this run's tag" in error for error in cleanup.delete()) == 1
    assert [resource.name.rpartition(" ")[0] for resource in cleanup.find()] == kept


def test_bucket_that_the_run_did_not_create_is_neither_used_nor_deleted(
    account: EmulatedAccount,
) -> None:
    names = account.names
    tag = {"Key": STACK_TAG, "Value": names.run}
    for bucket in (Bucket(names.account, tags=[]), Bucket("999999999999", tags=[tag])):
        bucket.objects["terraform.tfstate"] = b"state"
        account.s3.buckets[names.bucket] = bucket
        assert len(Cleanup(account.access, FAST, print).delete()) == 1
        assert account.s3.buckets[names.bucket].objects == {"terraform.tfstate": b"state"}
        with pytest.raises(AcceptanceError):
            create_bucket(account.client("s3"), names)


def test_only_one_address_is_allocated_even_if_ec2_lists_it_late() -> None:
    ec2, address = Mock(), {"AllocationId": "eipalloc-0"}
    ec2.allocate_address.return_value = address
    ec2.describe_addresses.side_effect = [{"Addresses": []}, {"Addresses": [address]}]
    run = Run(Mock(client=lambda _: ec2), FAST, print)
    assert [addresses.ensure_test_address(run) for _ in range(3)] == ["eipalloc-0"] * 3
    ec2.allocate_address.assert_called_once()
