# ruff: noqa: SLF001 - what a page says of a figure, it says of a private one as well
"""Figures that the pages take from the code: each stands in one sentence, and is the code's."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

import pytest
import timing_rule
from docs.pages import ROOT
from eip_agent.calls import ways
from eip_agent.doctor import region, resources
from eip_agent.observe import watchers
from eip_agent.settings import Settings
from eip_arbiter import settings as core
from eip_arbiter.aws import dynamodb_store
from eip_arbiter.decision import policy, snapshot
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

TEMPLATE: dict[str, Any] = yaml_parse((ROOT / "template.yaml").read_text())
AGENT = Settings()
WORDS = {"twice": "2", "ten": "10"}


@dataclass(frozen=True)
class Figure:
    """A sentence of a page, `#` for each figure in it, and the figures."""

    page: str
    sentence: str
    values: tuple[float, ...]


FIGURES = (
    Figure(
        "docs/nodes.md",
        "start timeout should be # s. Less is a warning; less than # s",
        (resources.START_TIMEOUT_SECONDS, resources.LEAST_START_TIMEOUT_SECONDS),
    ),
    Figure(
        "docs/nodes.md", "failed is tried last for # minutes", (ways._DECIDE_AGAIN_SECONDS / 60,)
    ),
    Figure("docs/nodes.md", "the last view stands for # s", (watchers._STANDING_SECONDS,)),
    Figure("docs/nodes.md", "(beyond # minutes AWS", (region._SIGNATURE_SECONDS / 60,)),
    Figure(
        "docs/nodes.md",
        "checks them every # s, each within # s",
        (AGENT.health_seconds, AGENT.health_timeout_seconds),
    ),
    Figure("docs/nodes.md", "when a check has failed # times in a row", (AGENT.health_failures,)),
    Figure("docs/nodes.md", "all of them have succeeded #.", (AGENT.health_successes,)),
    Figure(
        "docs/design.md",
        "A node reports every # s when nothing happens, and at once on any change. It reports every"
        " second while it suspects a node, is the challenged holder, or cannot read its cluster,"
        " and every # s",
        (AGENT.calm_seconds, AGENT.claim_seconds),
    ),
    Figure(
        "docs/design.md",
        "plus # s, and at most # s after it was sent",
        (policy.FRESH_SLACK_MS / 1000, policy.LATE_MS / 1000),
    ),
    Figure(
        "docs/design.md", "grant, refusal and order, for # days", (dynamodb_store.HISTORY_DAYS,)
    ),
    Figure("docs/operate.md", "Lines are kept for # days", (dynamodb_store.HISTORY_DAYS,)),
    Figure("docs/runbook.md", "more than # minutes ahead", (snapshot.AHEAD_SECONDS / 60,)),
    Figure(
        "docs/runbook.md", "of the function's # s", (TEMPLATE["Globals"]["Function"]["Timeout"],)
    ),
    Figure(
        "docs/runbook.md",
        "# s after a refusal, # s after a timeout",
        (policy.Policy().retry_ms / 1000, policy.Policy().move_ms / 1000),
    ),
    Figure(
        "docs/concepts.md",
        "has not answered for # seconds",
        (policy.Policy().answer_ms / 1000,),
    ),
    Figure(
        "docs/timing.md",
        "function's timeout (# s) must be below a move's deadline (# s), and one EC2 call (# s)",
        (
            TEMPLATE["Globals"]["Function"]["Timeout"],
            policy.Policy().move_ms / 1000,
            core.EC2_CALL_MS / 1000,
        ),
    ),
    Figure(
        "docs/timing.md",
        "The # s are # s to connect, # s to read the answer, and # s within",
        (
            core.EC2_CALL_MS / 1000,
            core.EC2_CONNECT_SECONDS,
            core.EC2_READ_SECONDS,
            core.EC2_AGAIN_SECONDS,
        ),
    ),
    Figure(
        "docs/timing.md",
        "A waiting start gives up # s before its timeout",
        (timing_rule.START_RESERVE_MS / 1000,),
    ),
    Figure(
        "docs/timing.md",
        "agent's own `metadata_lag_seconds` (#)",
        (AGENT.metadata_lag_seconds,),
    ),
)


def text(page: str) -> str:
    """A page as one line, figures that are words as figures."""
    flat = " ".join((ROOT / page).read_text().split())
    return re.sub(r"\b(twice|ten)\b", lambda found: WORDS[found[1]], flat)


@pytest.mark.parametrize("figure", FIGURES, ids=lambda f: f"{f.page}: {f.sentence[:40]}")
def test_a_figure_in_a_sentence_is_the_codes(figure: Figure) -> None:
    pattern = re.escape(figure.sentence).replace(r"\#", r"([0-9.]*[0-9])")
    found = re.findall(pattern, text(figure.page))
    assert len(found) == 1, "the sentence is worded otherwise: look at both"
    said = found[0] if isinstance(found[0], tuple) else (found[0],)
    assert tuple(map(float, said)) == figure.values


def test_every_command_for_a_start_timeout_gives_what_the_doctor_wants() -> None:
    pages = [
        ROOT / "README.md",
        *(ROOT / "docs").glob("*.md"),
        *(ROOT / "node_agent/man").glob("*"),
    ]
    sources = [
        ROOT / "node_agent/src/eip_agent/setup/shells.py",
        ROOT / "node_agent/src/eip_agent/doctor/cluster.py",
    ]
    found = {
        (path.name, int(seconds))
        for path in (*pages, *sources)
        for seconds in re.findall(r"start timeout=(\d+)s", path.read_text())
    }
    assert len(found) >= 2, "else this sees nothing"
    assert {seconds for _, seconds in found} == {resources.START_TIMEOUT_SECONDS}
