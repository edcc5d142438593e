"""Tests of the formats in which history entries and check results are stored."""

from __future__ import annotations

from dataclasses import fields, is_dataclass

import pytest
from eip_arbiter.aws import codec, fleet_store
from eip_arbiter.decision.models import HistoryEntry, HistoryFacts, RequestOutcome, TagChange
from eip_arbiter.health.models import CheckResult
from eip_contract.report import ResourceState
from eip_contract.service import ServiceInstance, ServiceStatus

from tests.support.builders import N1, holding, snapshot


def test_history_entry_keeps_its_rule_and_every_fact_when_it_is_stored() -> None:
    facts = HistoryFacts(
        node="n2",
        previous_node="n1",
        claimant="n3",
        request_id="ops-2",
        ended_request_id="ops-1",
        request_outcome=RequestOutcome.REPLACED,
        by="alice",
        tag_change=TagChange.ADDED,
        reason="why",
        fallback_moved_at_ms=8,
    )
    entry = HistoryEntry(
        "web", 3, "eip", 1, 2, "update", "failover: any: text", "{}", "failover", facts
    )
    item = codec.encode_state_for_nodes(snapshot()) | {
        codec.CHALLENGES: {},
        codec.INSTANCE_EVENTS: {},
        codec.OUTBOX: {"3": codec.encode_outbox_entry(entry)},
    }
    assert codec.decode_state("web", item).outbox == (entry,)


def test_report_keeps_every_field_of_a_resource_when_it_is_stored() -> None:
    instances = (ServiceInstance("n1"), ServiceInstance("n2", "stopping", "nginx"))
    service = ServiceStatus(instances, ("n1", "n2"), ("eip", "nginx"), 7, True)
    resource = ResourceState("started", 5, "eip", service, False, "nginx", True, True, 8)
    node = holding(
        has_fallback=True,
        fallback_error="denied",
        resources={"eip": resource},
        age_ms=9_000,
        fencing={"n3": "down"},
    )
    item = codec.encode_state_for_nodes(snapshot(node))
    item |= {codec.CHALLENGES: {}, codec.INSTANCE_EVENTS: {}}
    assert codec.decode_state("web", item).nodes[N1].report == node.report


@pytest.mark.parametrize("document", ["{", '{"alerts": [1, 2]}', '{"alerts": {"down": {}}}'])
def test_damaged_check_result_is_discarded_and_silences_are_kept(document: str) -> None:
    silences = {"web": 5}
    assert fleet_store.decode_check_result(document, silences) == CheckResult(silences=silences)


def test_every_field_of_a_check_result_has_a_stored_key() -> None:
    """A field without a key would silently lose its value between two checks."""
    codecs = [value for value in vars(fleet_store).values() if isinstance(value, codec.Codec)]
    assert codecs
    for each in codecs:
        assert is_dataclass(each._record_type)  # noqa: SLF001
        unstored = {field.name for field in fields(each._record_type)} - set(each._keys)  # noqa: SLF001
        assert unstored <= {"silences"}  # Each silence is a separate attribute.
