"""The state item's format must survive a stack update. The sample has the format of 0.3.0."""

from __future__ import annotations

import json
from pathlib import Path

from eip_arbiter.aws import codec as shape
from eip_arbiter.decision.models import (
    Address,
    FailoverRequest,
    HistoryEntry,
    HistoryFacts,
    InstanceStateEvent,
    RequestOutcome,
    TagChange,
)

SAMPLE = Path(__file__).with_name("item-0.3.json").read_text()


def test_item_of_an_older_release_is_decoded() -> None:
    state = shape.decode_state("web", json.loads(SAMPLE))
    assert state.addresses["eip"] == Address("eip", "eipalloc-1", "203.0.113.1")
    vip = state.addresses["vip"]
    assert (vip.denied_term, vip.term, vip.deadline_ms, vip.changed_at_ms) == (20, 21, 22, 23)
    assert (vip.private_ip_index, vip.require_address, vip.throttled) == (None, True, True)
    assert vip.request == FailoverRequest("ops-1", "i-1", force=False, issued_at_ms=24, until_ms=25)
    assert state.nodes["i-2"].ec2_event == InstanceStateEvent("stopped", 52, 53)


def test_item_is_encoded_as_before() -> None:
    item = json.loads(SAMPLE)
    state = shape.decode_state("web", item)
    written = shape.encode_state_for_nodes(state)
    assert written == {name: item[name] for name in written}
    assert {str(entry.version): shape.encode_outbox_entry(entry) for entry in state.outbox} == item[
        "x"
    ]


def test_history_entry_keeps_its_rule_and_every_fact_when_it_is_stored() -> None:
    facts = HistoryFacts(
        "n2", "n1", "n3", "ops-2", "ops-1", RequestOutcome.REPLACED, "alice",
        TagChange.ADDED, "why"
    )  # fmt: skip
    entry = HistoryEntry(
        "web", 3, "eip", 1, 2, "update", "failover: any: text", "{}", "failover", facts
    )
    item = json.loads(SAMPLE) | {"x": {"3": shape.encode_outbox_entry(entry)}}
    assert shape.decode_state("web", item).outbox == (entry,)


def test_history_facts_of_a_newer_release_are_ignored() -> None:
    stored = {"node": "n2", "request_outcome": "superseded", "zone": "a"}
    assert HistoryFacts.from_json(stored) == HistoryFacts(node="n2")
