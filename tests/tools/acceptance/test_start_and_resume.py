"""When a run refuses to start, how it continues after errors, and how it resumes."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.tools.acceptance.emulated_account import (
    MINIMAL_ARBITER,
    TIMING,
    EmulatedAccount,
    FakeBuilder,
)
from tests.tools.acceptance.fake_services import CLIENT_IP
from tools.acceptance import report
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.measurements import capacity
from tools.acceptance.packaging import create_bucket
from tools.acceptance.run import INSTANCE_TYPE, Run
from tools.acceptance.runner import run_acceptance_test
from tools.acceptance.steps import MEASUREMENT_STEPS, Step
from tools.lab.emulator.offerings import not_offered

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]


def select_steps(*check_ids: str) -> list[Step]:
    return [step for step in MEASUREMENT_STEPS if step.check_ids[0] in check_ids]


def test_low_quota_blocks_the_run_but_an_unreadable_one_does_not(account: EmulatedAccount) -> None:
    for _ in range(4):
        account.client("ec2").allocate_address(Domain="vpc")
    with pytest.raises(AcceptanceError, match=r"2 Elastic IPs, but only 1 of 5 .*desired-value 6"):
        account.run_test()
    assert not account.s3.buckets
    del account.quotas["L-0263D0A3"]
    result = capacity.check_quotas(account.access)
    assert result.status == "passed"
    assert "vCPUs: 5 free; Elastic IPs: not readable" in result.message


def test_run_requires_two_zones_that_offer_the_instance_type(account: EmulatedAccount) -> None:
    with not_offered(INSTANCE_TYPE, "eu-central-1a"):
        assert capacity.find_zones(account.access) == ("eu-central-1b", "eu-central-1c")
    one_zone = not_offered(INSTANCE_TYPE, "eu-central-1a", "eu-central-1b")
    with one_zone, pytest.raises(AcceptanceError, match="Fewer than two zones"):
        account.run_test()
    assert not account.s3.buckets


def test_resources_of_another_run_block_the_run_and_are_kept(account: EmulatedAccount) -> None:
    create_bucket(account.client("s3"), account.names)
    with pytest.raises(AcceptanceError, match="--clean-up"):
        account.run_test()
    with pytest.raises(AcceptanceError, match="Cannot resume from"):
        account.run_test(resume=True)
    report.write(account.folder, report.build(account.names, "", {}, []) | {"region": "eu-west-1"})
    with pytest.raises(AcceptanceError, match="--region eu-west-1"):
        account.run_test(resume=True)
    assert account.s3.buckets
    assert account.log == [f"Found existing bucket {account.names.bucket}"]


@pytest.mark.parametrize("path", ["file", "file/below", "blocked"])
def test_unwritable_report_blocks_the_run_before_any_aws_call(tmp_path: Path, path: str) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "blocked/acceptance.md").mkdir(parents=True)
    access = Mock()
    with pytest.raises(AcceptanceError, match="--report"):
        run_acceptance_test(access, FakeBuilder(), tmp_path / path, timing=TIMING, log=print)
    access.client.assert_not_called()


def test_checking_the_report_directory_changes_no_files(tmp_path: Path) -> None:
    (tmp_path / "acceptance.md").write_text("old")
    report.require_writable(tmp_path)
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"acceptance.md": "old"}


def test_run_continues_after_errors_and_reports_what_to_do(account: EmulatedAccount) -> None:
    def find_failure(parameters: dict[str, str]) -> str:
        if "FirstZone" in parameters:
            return "FirstNode: no capacity" if parameters["FirstZone"] else "Zones: timed out"
        return ""

    account.stack_failure = find_failure
    crash = Step("Crash", Mock(side_effect=KeyError("Addresses")), ["associate"])
    steps = [crash, *select_steps("dry_run", "failover")]
    assert account.run_test(FakeBuilder(MINIMAL_ARBITER), steps=steps) == 1
    statuses, messages = account.read_results("status"), account.read_results("message")
    assert (statuses["arbiter_stack"], statuses["cluster_stack"]) == ("passed", "error")
    assert (statuses["associate"], messages["associate"]) == ("error", "KeyError: 'Addresses'")
    assert (statuses["failover"], messages["failover"]) == ("skipped", "requires `cluster_stack`")
    assert statuses["dry_run"] == "passed", "measured in the fallback network"
    problems = (account.folder / "acceptance.md").read_text().partition("## All checks")[0]
    assert "FirstNode: no capacity" in problems
    assert account.is_empty()


def test_error_messages_in_the_report_are_redacted(account: EmulatedAccount) -> None:
    private = account.names.account, CLIENT_IP, "alice", "c2VjcmV0", "ASIA" + "X" * 16, "5ec2e7"
    account.stack_failure = lambda _: (
        "Bus: arn:aws:sts::{0}:assumed-role/admin/{2}@example.org from {1}/32, bucket a-{0}-b. "
        "Encoded authorization failure message: {3} and https://b.example/a.deb?Key={4}&Sig={5} "
        "and the truncated ial={4}%2F&X-Amz-Signature={5} or {4}. eni-0123456789abcdef0"
    ).format(*private)
    account.run_test(steps=())
    for name in ("acceptance.md", "acceptance.json"):
        text = (account.folder / name).read_text()
        assert [value for value in private if value in text] == []
        assert "eni-0123456789abcdef0" in text


def test_resume_replaces_failed_stacks_and_reuses_intact_stacks_and_results(
    account: EmulatedAccount, monkeypatch: pytest.MonkeyPatch
) -> None:
    # First attempt: the example cluster fails to deploy.
    account.stack_failure = lambda given: "FirstNode: no capacity" if "AdminCidr" in given else ""
    account.run_test(FakeBuilder(MINIMAL_ARBITER), steps=select_steps("associate"), keep=True)
    assert account.read_results("status")["cluster_stack"] == "error"
    first_measurement = account.read_results("values")["associate"]
    assert first_measurement

    # Second attempt: the credentials expire while the policy step has removed a node's tags.
    account.stack_failure, untag = lambda _: "", Run.untag
    steps = select_steps("associate", "policy_untagged")

    def untag_and_expire(run: Run, ids: list[str]) -> None:
        untag(run, ids)
        account.aws.faults.set("error", principal="operator", code="RequestExpired", status=400)

    with monkeypatch.context() as patch:
        patch.setattr(Run, "untag", untag_and_expire)
        account.run_test(steps=steps, resume=True, keep=True)
    account.aws.faults.clear()
    statuses, stacks = account.read_results("status"), dict(account.stacks)
    assert (statuses["cluster_stack"], statuses["policy_untagged"]) == ("passed", "error")
    run = Run(account.access, TIMING, print)
    assert run.find_untagged(list(run.get_instances().values()))

    # Third attempt: the tags are restored, so a failover works.
    steps = select_steps("associate", "failover", "policy_untagged")
    account.run_test(steps=steps, resume=True, keep=True)
    statuses = account.read_results("status")
    assert statuses["failover"] == statuses["policy_untagged"] == "passed", "\n".join(account.log)
    assert account.read_results("values")["associate"] == first_measurement
    assert account.stacks == stacks
