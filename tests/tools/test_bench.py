"""A smoke test of the benchmarks, and limits for the costs that do not depend on the machine."""

from __future__ import annotations

import json
from collections import Counter

from eip_arbiter.aws import codec

from tests.support import builders
from tools.bench import RESULTS_FILE, page, scale

RESULTS = json.loads(RESULTS_FILE.read_text())


def test_page_matches_recorded_results() -> None:
    assert page.PAGE_FILE.read_text() == page.render_page(RESULTS), (
        "Run: make bench ARGS=--page-only"
    )


def test_reconciler_makes_no_more_calls_than_recorded() -> None:
    recorded = RESULTS["scale"]["data"]["checks"][1]
    measured = scale.measure_reconciler(recorded["clusters"])
    assert measured["calls"].keys() == recorded["calls"].keys()
    assert Counter(measured["calls"]) <= Counter(recorded["calls"])


def test_heartbeat_and_its_response_have_not_grown() -> None:
    report = builders.node_report(1, state="started").to_detail()
    state = builders.snapshot(builders.holding(), builders.standing_by())
    assert len(json.dumps(report, separators=(",", ":"))) <= 543
    assert len(json.dumps(codec.encode_state_response(state), separators=(",", ":"))) <= 1253
