"""One complete run against the AWS emulator: both stacks, every step, and the cleanup."""

from __future__ import annotations

import itertools
import json
from dataclasses import replace

import pytest

from tests.tools.acceptance.emulated_account import LAYOUT, UNSUPPORTED, EmulatedAccount
from tests.tools.acceptance.fake_services import CLIENT_IP
from tests.tools.acceptance.stubs import Json
from tools.acceptance.checks import CHECKS
from tools.acceptance.on_node.commands import POWER_LOSS
from tools.acceptance.run import OVERLAY_IP

pytestmark = pytest.mark.nightly

BOUNDARY = "arn:aws:iam::123456789012:policy/boundary"
KEY = "arn:aws:kms:eu-central-1:123456789012:key/1234abcd"


@pytest.mark.timeout(600)
def test_full_run_with_boundary_and_key_passes_and_cleans_up(account: EmulatedAccount) -> None:
    account.iam.required_boundary = BOUNDARY
    account.access = replace(account.access, permissions_boundary=BOUNDARY, kms_key=KEY)

    exit_status = account.run_test()

    expected = dict.fromkeys(CHECKS, "passed") | dict.fromkeys(UNSUPPORTED, "unsupported")
    assert account.read_results("status") == expected, "\n".join(account.log)
    assert exit_status == 0
    assert account.is_empty()
    assert_topic_and_logs_used_the_key(account)
    assert_times_match_the_emulator(account.read_results("values"))
    assert_three_failovers_happened(account)
    assert_report_is_complete_and_anonymous(account)


def assert_topic_and_logs_used_the_key(account: EmulatedAccount) -> None:
    # The emulator does not delete these resources with their stack.
    arn = account.aws.outputs["AlertTopicArn"]
    topic = account.client("sns").get_topic_attributes(TopicArn=arn)["Attributes"]
    groups = account.client("logs").describe_log_groups()["logGroups"]
    assert {group.get("kmsKeyId") for group in groups} == {topic["KmsMasterKeyId"]} == {KEY}


def assert_times_match_the_emulator(values: Json) -> None:
    delay = LAYOUT.mapping_seconds
    outages = {"associate": delay, "disassociate": LAYOUT.new_address_seconds}
    assert values["ipv4_outage"] == pytest.approx(outages, abs=1.5)
    assert values["ipv4_outage"]["associate"] > 0
    lags = dict.fromkeys(outages, LAYOUT.metadata_lag_seconds)
    assert values["metadata_lag"] == pytest.approx(lags, abs=1.5)
    assert values["address_traffic"]["min"] == pytest.approx(delay, abs=1.5)
    assert values["failover_client"]["downtime"] >= delay - 0.2
    assert values["switchover_client"]["downtime"] >= delay - 0.2
    assert values["power_loss_client"]["downtime"] > 3
    assert values["power_loss_client"]["recovery"] > values["power_loss"]["grant"] + delay
    assert 3 < values["power_loss"]["grant"] < values["power_loss"]["service_start"]


def assert_three_failovers_happened(account: EmulatedAccount) -> None:
    journal = account.aws.journal
    moves = [m for m in journal.moves() if m.principal == "Arbitration" and m.to_instance]
    assert len(moves) >= 4, "the first start and three failovers"
    assert account.ssm
    scripts = account.ssm.scripts["n1"] + account.ssm.scripts["n2"]
    assert scripts.count(POWER_LOSS) == 1
    assert sum("crm_resource --move" in script for script in scripts) == 1

    by_table: dict[str, list[str]] = {}
    for change in journal.reroutes():
        if change.destination == f"{OVERLAY_IP}/32":
            by_table.setdefault(change.table_id, []).append(change.to_interface)
    histories = [[key for key, _ in itertools.groupby(targets)] for targets in by_table.values()]
    first, second = histories[0][:2]
    assert histories == [[first, second, first, second]] * 3, "all three route tables followed"


def assert_report_is_complete_and_anonymous(account: EmulatedAccount) -> None:
    markdown = (account.folder / "acceptance.md").read_text()
    report = json.loads((account.folder / "acceptance.json").read_text())
    for check in report["checks"]:
        assert f"| `{check['id']}` |" in markdown
        assert f"**{check['status']}**" in markdown
    for setting in report["settings"]:
        assert f"| `{setting['name']}` | {setting['default']} | {setting['value']} |" in markdown
    assert markdown.endswith("## Resources left in the account\n\nNone.\n")
    for private in (account.names.account, CLIENT_IP):
        assert private not in markdown + json.dumps(report)
