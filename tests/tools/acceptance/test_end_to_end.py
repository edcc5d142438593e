"""The whole program in an account on this machine: both stacks, every step, the clean-up."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.tools.acceptance.embedded_account import (
    BLIND,
    LAYOUT,
    EmbeddedAccount,
    PlainPacker,
    embedded_account,
)
from tests.tools.acceptance.internet import CLIENT
from tools.acceptance.clean_up import CleanUp
from tools.acceptance.on_node.commands import POWER_LOSS
from tools.acceptance.rows import QUESTIONS
from tools.acceptance.run import OVERLAY_ADDRESS
from tools.acceptance.waiting import Pace
from tools.acceptance.whole import carry_out
from tools.lab.deployment import ARBITRATION_FUNCTIONS

pytestmark = pytest.mark.timeout(600)  # the first test makes the stacks

QUICK = Pace(
    poll=0.5, look=0.1, stack=60, boot=120, ready=200, command=120, lead=1, came=5, went=9,
    message=40, metric=5, failover=180, moves=6, tags=3, client=15,
)  # fmt: skip


@dataclass(frozen=True)
class Whole:
    account: EmbeddedAccount
    said: list[str]
    status: int
    report: Any
    page: str

    def row(self, row_id: str) -> Any:
        return next(row for row in self.report["rows"] if row["id"] == row_id)


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Whole]:
    folder, said = tmp_path_factory.mktemp("account"), list[str]()
    with embedded_account(folder) as account:
        status = carry_out(
            account.account(), PlainPacker(), folder / "report", pace=QUICK, say=said.append
        )
        report = json.loads((folder / "report/acceptance.json").read_text())
        page = (folder / "report/acceptance.md").read_text()
        yield Whole(account, said, status, report, page)


def test_every_row_is_answered_and_those_that_cannot_be_seen_here_are_named(whole: Whole) -> None:
    assert [row["id"] for row in whole.report["rows"]] == list(QUESTIONS)
    hidden = {
        r["id"]: r["measured"] for r in whole.report["rows"] if r["verdict"] == "not seen here"
    }
    assert hidden == BLIND
    others = {r["id"]: r["verdict"] for r in whole.report["rows"] if r["id"] not in BLIND}
    assert set(others.values()) == {"as expected"}, others
    assert whole.status == 0


def test_what_is_measured_is_what_this_account_was_told_to_be(whole: Whole) -> None:
    """The figures come from the world, not from the program: they are its own times."""
    way = whole.row("way_ipv4")["figures"]
    assert way["came"] == pytest.approx(LAYOUT.mapping_seconds, abs=1.5)
    assert way["went"] == pytest.approx(LAYOUT.new_address_seconds, abs=1.5)
    assert way["came"] > 0
    lag = whole.row("metadata_lag")["figures"]
    assert lag["came"] == pytest.approx(LAYOUT.metadata_lag_seconds, abs=1.5)
    assert lag["went"] == pytest.approx(LAYOUT.metadata_lag_seconds, abs=1.5)


def test_the_client_was_without_a_page_while_the_packets_had_nowhere_to_go(whole: Whole) -> None:
    late = LAYOUT.mapping_seconds
    assert whole.row("reach")["figures"]["least"] == pytest.approx(late, abs=1.5)
    for failover in ("order", "switchover"):
        assert whole.row(f"{failover}_client")["figures"]["gap"] >= late - 0.2
    lost = whole.row("power_loss_client")["figures"]
    assert lost["back"] > whole.row("power_loss")["figures"]["grant"] + late
    assert lost["gap"] > 3, "the page was gone with the power"


def test_the_report_names_neither_the_account_nor_the_client(whole: Whole) -> None:
    for text in (whole.page, json.dumps(whole.report)):
        assert whole.account.names.account not in text
        assert CLIENT not in text
        assert "issue tracker" in text


def test_the_failovers_really_happened(whole: Whole) -> None:
    journal = whole.account.aws.journal
    arbiter = [m for m in journal.moves() if m.principal in ARBITRATION_FUNCTIONS and m.to_instance]
    assert len(arbiter) >= 4, "the first start, the order, the switchover and the power loss"
    assert whole.account.commands
    texts = [text for _, text in whole.account.commands.carried_out]
    assert sum(text == POWER_LOSS for text in texts) == 1
    assert sum("crm_resource --move" in text for text in texts) == 1
    assert (
        3
        < whole.row("power_loss")["figures"]["grant"]
        < whole.row("power_loss")["figures"]["served"]
    )


def test_all_route_tables_followed_each_failover(whole: Whole) -> None:
    tables: dict[str, list[str]] = {}
    for reroute in whole.account.aws.journal.reroutes():
        if reroute.destination == f"{OVERLAY_ADDRESS}/32":
            led = tables.setdefault(reroute.table_id, [])
            led += [reroute.to_interface] if reroute.to_interface not in led[-1:] else []
    assert len(tables) == 3
    first, second = next(iter(tables.values()))[:2]
    assert list(tables.values()) == [[first, second] * 2] * 3, "the first start, three failovers"


def test_nothing_is_left(whole: Whole) -> None:
    account = whole.account
    assert whole.report["left"] == []
    assert account.is_empty()
    assert CleanUp(account.account(), QUICK, whole.said.append).find() == []


def test_the_page_says_the_same_as_the_json(whole: Whole) -> None:
    for row in whole.report["rows"]:
        assert f"| `{row['id']}` |" in whole.page
        assert f"**{row['verdict']}**" in whole.page
    for setting in whole.report["settings"]:
        assert f"| `{setting['name']}` | {setting['default']} | {setting['value']} |" in whole.page
    assert whole.page.endswith("## Left in the account\n\nNothing.\n")
