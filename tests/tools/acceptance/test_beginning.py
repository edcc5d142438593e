"""Before a run makes anything: the quotas, the zones, and what an earlier run has answered."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.tools.acceptance.embedded_account import EmbeddedAccount, PlainPacker, embedded_account
from tests.tools.acceptance.internet import CLIENT
from tests.tools.acceptance.test_end_to_end import QUICK
from tools.acceptance import order, report
from tools.acceptance.measures import room
from tools.acceptance.rows import Row
from tools.acceptance.run import INSTANCE_TYPE, Run
from tools.acceptance.waiting import AcceptanceError
from tools.acceptance.whole import carry_out
from tools.lab.emulator.offerings import not_offered

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def account(tmp_path: Path) -> Iterator[EmbeddedAccount]:
    with embedded_account(tmp_path) as made:
        yield made


def run(account: EmbeddedAccount, folder: Path, *rows: str, **more: Any) -> int:
    more.setdefault("steps", tuple(step for step in order.STEPS if step.rows[0] in rows))
    return carry_out(account.account(), PlainPacker(), folder, pace=QUICK, say=print, **more)


def rows_in(folder: Path) -> dict[str, Any]:
    return {row["id"]: row for row in json.loads((folder / "acceptance.json").read_text())["rows"]}


def test_a_full_quota_refuses_the_run_and_one_that_cannot_be_read_does_not(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    for _ in range(4):
        account.client("ec2").allocate_address(Domain="vpc")
    with pytest.raises(AcceptanceError, match=r"2 Elastic IPs, and 1 of 5 .* --desired-value 6"):
        run(account, tmp_path)
    assert not account.buckets
    del account.quotas["L-0263D0A3"]
    row = room.quotas(account.account())
    assert row.verdict == "as expected"
    assert "vCPUs: 5 free; Elastic IPs: not readable" in row.measured


def test_the_nodes_go_to_two_zones_that_offer_their_type(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    with not_offered(INSTANCE_TYPE, "eu-central-1a"):
        assert room.zones(account.account()) == ("eu-central-1b", "eu-central-1c")
    lacking = not_offered(INSTANCE_TYPE, "eu-central-1a", "eu-central-1b")
    with lacking, pytest.raises(AcceptanceError, match="No two zones"):
        run(account, tmp_path)
    assert not account.buckets


def test_a_run_that_broke_while_it_had_tags_off_is_resumed_with_its_rows_and_its_stacks(
    account: EmbeddedAccount, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    untag = Run.untag

    def expired(self: Run, ids: list[str]) -> None:
        untag(self, ids)
        account.aws.faults.set("error", principal="operator", code="RequestExpired", status=400)

    with monkeypatch.context() as patch:
        patch.setattr(Run, "untag", expired)
        run(account, tmp_path, "associate", "untagged", keep=True)
    account.aws.faults.clear()
    before, stacks = rows_in(tmp_path), dict(account.stacks)
    assert before["untagged"]["verdict"] == "failed"
    looking = Run(account.account(), QUICK, print)
    assert looking.untagged(list(looking.instances().values())), "it left a node without its tag"
    with pytest.raises(AcceptanceError, match="--resume"):
        run(account, tmp_path)

    run(account, tmp_path, "associate", "order", "untagged", resume=True, keep=True)
    after = rows_in(tmp_path)
    assert {after[row]["verdict"] for row in ("order", "untagged")} == {"as expected"}
    assert after["associate"] == before["associate"], "it was not measured again"
    assert account.stacks == stacks


def test_resuming_needs_the_report_of_that_run(account: EmbeddedAccount, tmp_path: Path) -> None:
    with pytest.raises(AcceptanceError, match="no report to resume"):
        run(account, tmp_path, resume=True)
    other = {**report.as_json(account.names, "", {}, []), "region": "eu-west-1"}
    report.write(tmp_path, other)
    with pytest.raises(AcceptanceError, match="--region eu-west-1"):
        run(account, tmp_path, resume=True)


def test_a_failed_stack_is_made_again_by_a_resumed_run(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    account.fails = lambda _, given: "FirstNode: no capacity" if "AdminCidr" in given else ""
    assert run(account, tmp_path, "dry_run", keep=True) == 1
    account.fails = lambda *_: ""
    run(account, tmp_path, "dry_run", resume=True)
    assert rows_in(tmp_path)["nodes_stack"]["verdict"] == "as expected"
    assert account.is_empty()


def test_no_error_text_brings_the_account_or_the_person_into_the_report(
    account: EmbeddedAccount, tmp_path: Path
) -> None:
    private = account.names.account, CLIENT, "alice", "c2VjcmV0", "ASIAXXXXXXXXXXXXXXXX", "5ec2e7"
    said = (
        "User: arn:aws:sts::{0}:assumed-role/admin/{2}@example.org from {1}/32, bucket a-{0}-b. "
        "Encoded authorization failure message: {3} and https://b.example/a.deb?Key={4}&Sig={5} "
        "and, cut short, ial={4}%2F&X-Amz-Signature={5} or {4}. eni-0123456789abcdef0 stays"
    ).format(*private)
    account.fails = lambda *_: f"Bus: {said}"
    step = order.Step(("dry_run",), lambda _: [Row("dry_run", said, "otherwise")], 0, "")
    run(account, tmp_path, steps=(step,))
    for name in ("acceptance.md", "acceptance.json"):
        text = (tmp_path / name).read_text()
        assert [one for one in private if one in text] == []
        assert "eni-0123456789abcdef0 stays" in text
