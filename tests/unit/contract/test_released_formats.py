"""This version reads the reports and the stored items of earlier releases without losing a value.

Never edit a file in `releases/`. If one of these tests fails, an upgrade would break running
clusters. Make the change compatible, or follow "Change a format" in CONTRIBUTING.md.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.fleet_store import decode_check_item, encode_check_result
from eip_contract.envelope import parse_envelope
from eip_contract.history import HistoryEntry
from eip_contract.records import from_map, to_map
from eip_contract.state_item import decode_state

from tests.support.arbiter.released_formats import list_lost_paths
from tests.support.stored_items import encode_sample_state

RELEASES = sorted(Path(__file__).with_name("releases").glob("*.json"))

DROPPED_FROM_CHECK_ITEM = ("/result/seen_tags/", "/result/lost_tags/")
"""Notes on optional tags that only 0.6.0 wrote, and that no later release has a use for."""


@pytest.fixture(params=RELEASES, ids=lambda path: path.stem)
def samples(request: pytest.FixtureRequest) -> Any:
    return json.loads(request.param.read_text())


def test_samples_of_a_release_exist() -> None:
    assert RELEASES


def test_reports_keep_every_value(samples: Any) -> None:
    assert samples["events"]
    for name, event in samples["events"].items():
        rewritten = parse_envelope(event).report.to_detail()
        assert list_lost_paths(event["detail"], rewritten) == [], name


def test_state_item_keeps_every_value(samples: Any) -> None:
    rewritten = encode_sample_state(decode_state("web", samples["state_item"]))
    assert list_lost_paths(samples["state_item"], rewritten) == []


def test_check_item_keeps_every_value(samples: Any) -> None:
    check = decode_check_item(samples["check_item"])
    rewritten = {
        "result": encode_check_result(check),
        "dry_runs": to_map(check.dry_runs),
        **{f"silence {key}": until_ms for key, until_ms in check.silences.items()},
    }
    lost_paths = list_lost_paths(samples["check_item"], rewritten)
    assert [path for path in lost_paths if not path.startswith(DROPPED_FROM_CHECK_ITEM)] == []


def test_history_entry_keeps_every_value(samples: Any) -> None:
    entry = from_map(HistoryEntry, samples["history_entry"])
    assert list_lost_paths(samples["history_entry"], to_map(entry)) == []
