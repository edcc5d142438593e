"""The command line, the plan and the page: what is refused, and what is said before it costs."""

from __future__ import annotations

import math
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.tools.acceptance.answered import answered
from tests.tools.acceptance.embedded_account import BLIND
from tools.acceptance import plan
from tools.acceptance.__main__ import main
from tools.acceptance.order import FIRST, STEPS
from tools.acceptance.rows import QUESTIONS
from tools.acceptance.waiting import LIMIT_MINUTES, Pace

ROOT = Path(__file__).parents[3]
PAGE = ROOT / "docs/deploy.md"


class Keys:
    """A session whose keys are of one account, and that can do nothing else."""

    def __init__(self, account: str, region: str | None = "eu-central-1") -> None:
        self._account, self.region_name = account, region
        self.asked: list[str] = []

    def client(self, service: str, **_more: Any) -> Any:
        def answer(operation: str, _asked: dict[str, Any]) -> dict[str, Any]:
            self.asked.append(operation)
            assert operation == "GetCallerIdentity", f"{operation} before the account is known"
            arn = f"arn:aws:iam::{self._account}:user/somebody"
            return {"Account": self._account, "Arn": arn, "UserId": "somebody"}

        return answered(service, answer)


def test_without_yes_it_says_every_step_every_name_and_the_cost_and_asks_aws_nothing(
    capsys: pytest.CaptureFixture[str],
) -> None:
    keys = Keys("123456789012")
    for given in ([], ["--dry-run"], ["--account", "123456789012", "--region", "eu-central-1"]):
        assert main(given, keys) == 0
    told = capsys.readouterr().out
    assert keys.asked == []
    for step in STEPS:
        assert step.does in told
    for made in plan.MADE:
        assert made.what in told
    for name in ("eip-acceptance", "eip-acceptance-classic", "eip-acceptance-notices"):
        assert name in told
    assert "bucket eip-acceptance-123456789012-eu-central-1" in told
    assert "Nothing was done" in told


def test_it_runs_from_the_checkout_alone() -> None:
    """What it asks the product of is on no path but its own."""
    kept = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    done = subprocess.run(
        [sys.executable, "-m", "tools.acceptance"],
        cwd=ROOT, env=kept, capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip
    assert "Nothing was done" in done.stdout, done.stderr


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (["--yes"], "name the account"),
        (["--yes", "--dry-run", "--account", "123456789012"], "contradict"),
        (["--yes", "--account", "my-account"], "12 digits"),
        (["--clean-up", "--yes"], "name the account"),
        (["--name", "Not_a_Stack"], "a letter"),
        (["--resume"], "add --yes --account"),
        (["--client-address", "my-laptop"], "--client-address"),
        (["--now"], "unrecognized"),
    ],
)
def test_a_wrong_command_line_is_refused(
    given: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(given, Keys("123456789012"))
    assert ended.value.code == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("more", [[], ["--clean-up"]])
def test_keys_of_another_account_end_it_before_anything_else(
    more: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    keys = Keys("999999999999")
    assert main(["--yes", "--account", "123456789012", *more], keys) == 2
    assert "the keys are of account 999999999999" in capsys.readouterr().err
    assert keys.asked == ["GetCallerIdentity"]


def test_a_region_has_to_be_known(capsys: pytest.CaptureFixture[str]) -> None:
    keys = Keys("123456789012", region=None)
    assert main(["--yes", "--account", "123456789012"], keys) == 2
    assert "--region" in capsys.readouterr().err
    assert keys.asked == []


def test_the_steps_answer_every_row_once_and_the_last_one_ends_a_node() -> None:
    before = ["quotas"]
    for step in (*FIRST, *STEPS):
        assert set(step.needs) <= set(before)
        before += step.rows
    assert before == list(QUESTIONS), "the report has the order of the run"
    assert STEPS[-1].rows == ("terminated",)


def test_a_run_takes_less_than_an_hour_and_costs_less_than_a_dollar_even_at_its_limit() -> None:
    hours = math.ceil((Pace().whole + 2 * Pace().stack) / 3600)
    assert hours * plan.cost() < 1
    assert plan.minutes() < 60


def test_the_page_has_the_rows_the_costs_and_the_time_as_they_are() -> None:
    text = PAGE.read_text()
    rows = re.findall(r"^\| `(\w+)` \| (.*?) \| (.*?) \|$", text, re.MULTILINE)
    assert rows == [(row_id, q.asks, q.expects) for row_id, q in QUESTIONS.items()]
    hidden = text.partition("These rows are **not seen here**: ")[2].partition(".\n")[0]
    assert re.findall(r"`(\w+)`", hidden) == list(BLIND)
    assert f"**{plan.cost():.2f} USD**" in text
    assert f"about {plan.minutes():.0f} minutes" in text
    assert f"After {LIMIT_MINUTES} minutes" in text
    assert f"of {len(QUESTIONS)} rows" in text
