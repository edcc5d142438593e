"""What a run made is taken away: at its end, when it is stopped, and after it was killed."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.tools.acceptance.embedded_account import (
    BLIND,
    EmbeddedAccount,
    PlainPacker,
    embedded_account,
)
from tools.acceptance import order, report
from tools.acceptance.__main__ import main
from tools.acceptance.clean_up import CleanUp, Left
from tools.acceptance.measures import addresses
from tools.acceptance.measures.notices import queue_url
from tools.acceptance.order import Step
from tools.acceptance.packaging import CLASSIC, make_bucket
from tools.acceptance.rows import QUESTIONS, Row
from tools.acceptance.run import Account, Run
from tools.acceptance.stacks import STACK_TAG
from tools.acceptance.waiting import AcceptanceError, Pace
from tools.acceptance.whole import StoppedError, carry_out, stoppable

pytestmark = pytest.mark.timeout(600)  # the first test makes the stacks

PACE = Pace(poll=0.1, look=0.1, stack=5, boot=20, ready=60, command=20, message=5, lead=0)
PARAMETERS = {
    "AgentPackageUrl": "https://packages.example/eip-agent.deb",
    "AgentPackageSha256": "0" * 64,
    "AdminCidr": "127.0.0.1/32",
    "ClusterId": "acceptance",
}


@pytest.fixture
def account(tmp_path: Path) -> Iterator[EmbeddedAccount]:
    with embedded_account(tmp_path) as made:
        yield made


class Stopping(PlainPacker):
    """Is told to stop when the product's stack is there and the nodes' is not."""

    def agent(self, folder: Path) -> Path:
        os.kill(os.getpid(), signal.SIGTERM)
        return super().agent(folder)


def empty(account: EmbeddedAccount) -> bool:
    return not account.stacks and not account.buckets and not left(account)


def left(account: EmbeddedAccount) -> list[str]:
    said: list[str] = []
    return [found.what for found in CleanUp(account.account(), PACE, said.append).find()]


def test_a_run_that_is_stopped_half_way_takes_away_what_it_made(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    said: list[str] = []
    status = carry_out(account.account(), Stopping(), tmp_path, pace=PACE, say=said.append)
    assert "stopped by SIGTERM" in said
    assert "removing the stack eip-acceptance" in said, "it was there"
    assert status == 1
    assert empty(account)
    report = json.loads((tmp_path / "acceptance.json").read_text())
    answered = [row["id"] for row in report["rows"] if row["measured"] != "stopped by SIGTERM"]
    assert answered == ["quotas", "control_stack"]
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL, "as it was"


def test_the_time_limit_ends_any_wait_and_the_run_cleans_up(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    class Hanging(PlainPacker):
        def control(self, _bucket: str, folder: Path) -> Path:
            time.sleep(500)
            return folder

    said, pace = list[str](), replace(PACE, whole=2)
    assert carry_out(account.account(), Hanging(), tmp_path, pace=pace, say=said.append) == 1
    assert "stopped by the time limit" in said
    assert empty(account)


def test_a_second_signal_does_not_end_the_clean_up() -> None:
    said: list[str] = []
    with stoppable(said.append, 60) as no_more:
        with pytest.raises(StoppedError, match="SIGINT"):
            os.kill(os.getpid(), signal.SIGINT)
        no_more()
        os.kill(os.getpid(), signal.SIGTERM)
    assert said == ["still cleaning up: wait, or kill -9 and run again with --clean-up"]


def stepping(*raised: BaseException) -> tuple[Step, ...]:
    """A step that raises each of these, then one that measures something."""

    def fails(error: BaseException) -> Callable[[Run], list[Row]]:
        def measure(_run: Run) -> list[Row]:
            raise error

        return measure

    seen = (row for row in QUESTIONS if row not in BLIND)
    failing = [Step((row,), fails(e), 0, "") for row, e in zip(seen, raised, strict=False)]
    last = Step(("terminated",), lambda _: [Row("terminated", "seen", "as expected")], 0, "")
    return (*failing, last)


def test_a_step_that_raises_anything_is_a_row_and_the_next_one_is_measured(
    account: EmbeddedAccount,
) -> None:
    """What a node printed, or what AWS answered, may be anything."""
    run = Run(account.account(), PACE, lambda _: None)
    raised = [
        AcceptanceError("no answer"), ClientError({}, "DescribeAddresses"), ValueError("''"),
        KeyError("Addresses"), TypeError("NoneType"), json.JSONDecodeError("bad", "", 0),
        RecursionError("deep"), OSError("gone"),
    ]  # fmt: skip
    order.measure(run, stepping(*raised))
    rows = list(run.rows.values())
    assert [row.verdict for row in rows] == ["failed"] * len(raised) + ["as expected"]
    assert rows[0].measured == "no answer"
    assert rows[3].measured == "KeyError: 'Addresses'", "by its name, where the text says little"


def test_a_signal_is_no_measurement_that_failed(account: EmbeddedAccount) -> None:
    run = Run(account.account(), PACE, lambda _: None)
    with pytest.raises(StoppedError):
        order.measure(run, stepping(StoppedError("SIGTERM")))
    assert run.rows == {}


class Refusing(PlainPacker):
    """Makes the product's stack, and the account then refuses to delete a thing of it."""

    def __init__(self, account: EmbeddedAccount) -> None:
        self._account = account

    def agent(self, folder: Path) -> Path:
        self._account.aws.faults.set("error", operation="DeleteTable", code="InternalError")
        raise AcceptanceError(f"no agent in {folder}")


LEFT = "LEFT IN THE ACCOUNT: the state table"


def test_what_is_left_is_told_before_a_report_that_cannot_be_written(
    account: EmbeddedAccount, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: Any) -> Any:
        raise OSError("No space left on device")

    monkeypatch.setattr(report, "write", full)
    said: list[str] = []
    packer = Refusing(account)
    assert carry_out(account.account(), packer, tmp_path, pace=PACE, say=said.append, steps=()) == 3
    (at,) = [n for n, line in enumerate(said) if line.startswith(LEFT)]
    assert "No space left" in " ".join(said[at + 1 :])


def test_what_is_left_is_told_after_a_mistake_in_the_program_itself(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    class Broken(Refusing):
        def agent(self, folder: Path) -> Path:
            with contextlib.suppress(AcceptanceError):
                super().agent(folder)
            raise SystemExit(str(folder))

    said: list[str] = []
    with pytest.raises(SystemExit):
        carry_out(account.account(), Broken(account), tmp_path, pace=PACE, say=said.append)
    assert any(line.startswith(LEFT) for line in said)


def test_a_removal_that_raises_anything_is_told_and_stops_no_other(
    account: EmbeddedAccount, monkeypatch: pytest.MonkeyPatch
) -> None:
    killed(account)

    def odd(_self: CleanUp) -> Iterator[Left]:
        raise KeyError("moon")
        yield

    def odder() -> None:
        raise RuntimeError("an answer that nobody knows")

    monkeypatch.setattr(CleanUp, "_interfaces", odd)
    monkeypatch.setattr(CleanUp, "_queues", lambda _: iter([Left("the queue", odder)]))
    problems = CleanUp(account.account(), PACE, lambda _: None).remove()
    assert any("KeyError: 'moon'" in problem for problem in problems)
    assert "the queue: RuntimeError: an answer that nobody knows" in problems
    assert not account.buckets, "it comes last"


@pytest.mark.parametrize("place", ["a file", "a file/below", "a folder that is a page"])
def test_a_report_that_could_not_be_written_is_refused_before_anything_is_made(
    account: EmbeddedAccount, tmp_path: Path, place: str
) -> None:
    (tmp_path / "a file").write_text("")
    (tmp_path / "a folder that is a page/acceptance.md").mkdir(parents=True)
    made = account.account()

    def nothing(service: str) -> Any:
        raise AssertionError(f"{service} was asked")

    given = Account(nothing, made.names, made.blind)
    with pytest.raises(AcceptanceError, match="--report"):
        carry_out(given, PlainPacker(), tmp_path / place, pace=PACE, say=lambda _: None)


def test_trying_the_reports_folder_changes_no_report_that_is_there(tmp_path: Path) -> None:
    page = tmp_path / "new/acceptance.md"
    report.try_folder(page.parent)
    assert list(page.parent.iterdir()) == []
    page.write_text("of last time")
    report.try_folder(page.parent)
    assert [path.name for path in page.parent.iterdir()] == [page.name]
    assert page.read_text() == "of last time"


def killed(account: EmbeddedAccount) -> Run:
    """What a run leaves that was killed in the middle of its measurements."""
    run = Run(account.account(), PACE, lambda _: None)
    make_bucket(account.client("s3"), run.names)
    account.client("s3").put_object(Bucket=run.names.bucket, Key="a.deb", Body=b"x")
    control = {"TemplateBody": PlainPacker().control("", CLASSIC).read_text()}
    run.stacks.make(run.names.control, control, {})
    classic = {"TemplateBody": CLASSIC.read_text()}
    parameters = {**PARAMETERS, "ArbiterStack": run.names.control}
    run.stacks.make(run.names.classic, classic, parameters)
    queue_url(run)
    addresses.associate(run, addresses.spare_interface(run))
    return run


class Session:
    """boto3's session, in the account on this machine."""

    region_name = "eu-central-1"

    def __init__(self, account: EmbeddedAccount) -> None:
        self._account = account

    def client(self, service: str, **_more: Any) -> Any:
        return self._account.client(service)


def test_clean_up_removes_what_a_killed_run_left_and_only_says_so_without_yes(
    account: EmbeddedAccount, capsys: pytest.CaptureFixture[str]
) -> None:
    killed(account)
    there = left(account)
    assert len(there) == 7, "address, interface, two stacks, queue, table, bucket"
    assert main(["--clean-up"], Session(account)) == 0
    told = capsys.readouterr().out
    assert all(f"would remove {what}" in told for what in there)
    assert left(account) == there
    assert main(["--clean-up", "--yes", "--account", "123456789012"], Session(account)) == 0
    assert "nothing is left" in capsys.readouterr().out
    assert empty(account)


def test_a_new_run_does_not_begin_beside_an_older_one(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    make_bucket(account.client("s3"), account.names)
    said: list[str] = []
    with pytest.raises(AcceptanceError, match="--clean-up"):
        carry_out(account.account(), PlainPacker(), tmp_path, pace=PACE, say=said.append)
    assert account.buckets, "it is not this run's to take away"
    assert said == [f"there already: the bucket {account.names.bucket}"]


@pytest.mark.parametrize("owner", ["this account", "another account"])
def test_bucket_that_the_run_did_not_create_is_neither_used_nor_deleted(
    account: EmbeddedAccount, owner: str
) -> None:
    name = account.names.bucket
    account.buckets[name] = {"terraform.tfstate": b"state"}
    if owner == "another account":
        account.bucket_owners[name] = "999999999999"
        account.bucket_tags[name] = [{"Key": STACK_TAG, "Value": account.names.run}]
    problems = CleanUp(account.account(), PACE, lambda _: None).remove()
    assert account.buckets == {name: {"terraform.tfstate": b"state"}}
    assert len(problems) == 1
    with pytest.raises(AcceptanceError):
        make_bucket(account.client("s3"), account.names)


def forget_tag(account: EmbeddedAccount) -> None:
    stack, _ = account.stacks[account.names.control]
    account.stacks[account.names.control] = stack, []


def untag_table(account: EmbeddedAccount) -> None:
    client = account.client("dynamodb")
    (name,) = client.list_tables()["TableNames"]
    arn = client.describe_table(TableName=name)["Table"]["TableArn"]
    client.untag_resource(ResourceArn=arn, TagKeys=[STACK_TAG])


@pytest.mark.parametrize(
    ("make_foreign", "told"),
    [(forget_tag, "was not made by this program"), (untag_table, "does not have the tag")],
)
def test_what_is_somebody_elses_is_left_alone_and_all_else_goes(
    account: EmbeddedAccount, make_foreign: Callable[[EmbeddedAccount], None], told: str
) -> None:
    killed(account)
    make_foreign(account)
    problems = CleanUp(account.account(), PACE, lambda _: None).remove()
    assert len([problem for problem in problems if told in problem]) == 1
    assert not account.buckets
    assert account.names.classic not in account.stacks
    assert account.client("dynamodb").list_tables()["TableNames"], "the state is there"


def test_a_removal_that_aws_refuses_is_told_and_stops_no_other(account: EmbeddedAccount) -> None:
    killed(account)
    fault = account.aws.faults.set("error", operation="ReleaseAddress", code="InternalError")
    problems = CleanUp(account.account(), PACE, lambda _: None).remove()
    assert len([p for p in problems if "ReleaseAddress" in p]) >= 1
    assert not account.buckets
    assert account.client("dynamodb").list_tables()["TableNames"] == []
    fault.clear()
    assert CleanUp(account.account(), PACE, lambda _: None).remove() == []
    assert empty(account)
