"""Each assumption turned false in turn: the run loses only the rows that docs/deploy.md names.

By default a few cases run, with only the steps of the rows that they lose. `make assumptions` runs
every case with every step.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.tools.acceptance.embedded_account import EmbeddedAccount, PlainPacker, embedded_account
from tests.tools.acceptance.test_end_to_end import QUICK
from tools.acceptance import order
from tools.acceptance.whole import carry_out

pytestmark = pytest.mark.timeout(900)

PAGE = Path(__file__).parents[3] / "docs/deploy.md"
IS_SWEEP = bool(os.environ.get("ALL_ASSUMPTIONS"))
PACE = replace(QUICK, message=15, moves=4)
IMPATIENT = replace(PACE, ready=60, command=45, failover=90)
"""For a cluster that is not going to be healthy."""
Turn = Callable[[EmbeddedAccount], object]


def guess(name: str) -> Turn:
    return lambda account: setattr(
        account.aws.assumptions, name, not getattr(account.aws.assumptions, name)
    )


def layout(**changes: Any) -> Turn:
    return lambda account: setattr(account, "layout", replace(account.layout, **changes))


def no_way_back(account: EmbeddedAccount) -> None:
    account.layout, account.has_ipv6 = replace(account.layout, reassigns_public_ip=False), False


def no_zones(account: EmbeddedAccount) -> None:
    account.fails = lambda _, given: "Zones: no answer" if given.get("FirstZone") == "" else ""


def slow_moves(account: EmbeddedAccount) -> None:
    account.aws.latencies = replace(account.aws.latencies, associate_seconds=(5.5,))


def dry_runs_act(account: EmbeddedAccount) -> None:
    """Only for the run's own calls: the functions' dry runs stay dry."""
    events = account.client("ec2").meta.events
    events.register(
        "before-parameter-build.ec2.ReplaceRoute", lambda params, **_: params.update(DryRun=False)
    )


def no_urls(account: EmbeddedAccount) -> None:
    account.fails = lambda stack, given: (
        "ArbitrationUrl: not in this region"
        if stack == account.names.control and given.get("EnableFunctionUrl") != "false"
        else ""
    )


def no_capacity(account: EmbeddedAccount) -> None:
    account.fails = lambda _, given: "FirstNode: no capacity" if "AdminCidr" in given else ""


def broken_boot(account: EmbeddedAccount) -> None:
    def never_began() -> None:
        assert account.commands
        account.commands.booted("n1", "running", "waiting for both nodes")
        account.commands.booted("n2", "error", "E: Could not get lock")

    account.aws.faults.set("refuse", principal="n[12]")  # as if they had no agent
    account.after_boot = never_began


def denied_moves(account: EmbeddedAccount) -> None:
    for function in ("Arbitration*", "Api", "Reconciler"):
        refusal: dict[str, Any] = {"code": "UnauthorizedOperation", "status": 403}
        account.aws.faults.set("error", principal=function, operation="AssociateAddress", **refusal)


# By the words of the page's table: how it is turned false, and what the report then has to say.
NO_URL = "EnableFunctionUrl=false"
CASES: dict[str, tuple[Turn, str]] = {
    "A move by instance id needs no tag on the interface": (
        guess("by_instance_checks_interface"), "Healthy after the run tagged the interfaces"),
    "A move by interface id needs no tag on the instance": (
        guess("by_interface_checks_instance"), "aws ec2 create-tags"),
    "CloudFormation leaves the interfaces untagged": (
        guess("launch_template_tags_interfaces"), "No row asks for anything"),
    "A dry run is quick": (guess("dry_runs_are_slow"), "No row asks for anything"),
    "A dry run checks only permissions": (guess("dry_runs_validate_target"), "No row asks for anything"),
    "A dry run changes no route": (dry_runs_act, "EnableOverlayIps=false"),
    "An unknown instance is an error": (guess("unknown_instances_are_omitted"), "do nothing"),
    "A terminated instance loses its address": (
        guess("terminated_instances_keep_addresses"), "The next failover takes"),
    "Removing an association that is gone is an error": (
        guess("disassociate_is_idempotent"), "No row asks for anything"),
    "AssociateAddress answers within 5 s": (slow_moves, "EC2_READ_SECONDS"),
    "Descriptions lag by less than a minute": (layout(describe_lag_seconds=70.0), "Wait a minute"),
    "The metadata service lags by less than 45 s": (
        layout(metadata_lag_seconds=50.0), "metadata_lag_seconds"),
    "Packets follow an Elastic IP within 20 s": (
        layout(mapping_seconds=35.0, independent=True), "plan with the measured time"),
    "The old node gets a new public address, or has IPv6": (
        no_way_back, "PrivateEndpoints=yes"),
    "IAM knows the instance of a node's credentials": (
        guess("credentials_identify_instance"), "without the condition on ec2:SourceInstanceARN"),
    "The nodes' policy opens the function URL": (guess("url_authorizes_nodes"), NO_URL),
    "The function URL names the instance": (guess("url_identifies_instance"), NO_URL),
    "The classic stack finds its zones": (no_zones, "FirstZone=eu-central-1a"),
    "The region has function URLs": (no_urls, NO_URL),
    "The account lets the functions move addresses": (denied_moves, "service control policy"),
    "The first boots finish": (broken_boot, "Could not get lock"),
    "The classic stack deploys": (no_capacity, "FirstNode: no capacity"),
}  # fmt: skip
ALWAYS = (
    "A move by instance id needs no tag on the interface",
    "The region has function URLs",
    "The first boots finish",
    "The classic stack deploys",
)


def table() -> dict[str, tuple[set[str], str]]:
    """By assumption, the rows that say so, and which others are not measured."""
    text = PAGE.read_text().partition("| assumption that is false |")[2].partition("\n\n")[0]
    lines = re.findall(r"^\| (.*?) \| (.*?) \| (.*?) \|$", text, re.MULTILINE)
    return {name: (set(re.findall(r"`(\w+)`", told)), lost) for name, told, lost in lines}


def named_by(cell: str) -> set[str]:
    """The rows that a cell names; "all that need `x`" is followed through the steps."""
    rows = set(re.findall(r"`(\w+)`", cell))
    needed = set(re.findall(r"all that need `(\w+)`", cell))
    for step in (*order.FIRST, *order.STEPS):
        if needed & set(step.needs):
            needed |= set(step.rows)
    return rows | needed


def test_the_page_has_every_case() -> None:
    assert list(table()) == list(CASES)


@pytest.mark.parametrize("assumption", CASES if IS_SWEEP else ALWAYS)
def test_a_false_assumption_costs_its_rows_and_the_report_names_the_cure(
    assumption: str, tmp_path: Path
) -> None:
    turn, cure = CASES[assumption]
    told, cell = table()[assumption]
    lost = named_by(cell) - told
    # With the step that needs neither stack, to see that the run goes on.
    wanted = {*told, *lost, "dry_run"}
    steps = tuple(step for step in order.STEPS if IS_SWEEP or wanted & set(step.rows))
    pace = IMPATIENT if "switchover" in lost else PACE
    with embedded_account(tmp_path) as account:
        turn(account)
        given = account.account()
        status = carry_out(given, PlainPacker(), tmp_path, pace=pace, say=print, steps=steps)
        assert account.is_empty()
    rows = json.loads((tmp_path / "acceptance.json").read_text())["rows"]

    def with_verdict(*verdicts: str) -> dict[str, str]:
        return {row["id"]: row["measured"] for row in rows if row["verdict"] in verdicts}

    assert set(with_verdict("otherwise", "failed")) == told
    assert set(with_verdict("not measured")) == lost - set(given.blind)
    assert set(with_verdict("not measured").values()) <= {f"needs `{row}`" for row in told}
    assert cure in (tmp_path / "acceptance.md").read_text().partition("## Rows")[0]
    assert status == (1 if told else 0)
