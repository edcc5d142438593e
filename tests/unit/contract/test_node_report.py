"""The JSON schema in events/ and the contract's parser agree on each sample report."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import jsonschema
import pytest
from eip_contract.envelope import build_event_source, parse_envelope, parse_instance_state
from eip_contract.report import ReportRejected, parse_report
from hypothesis import given
from hypothesis import strategies as st

from tests.support import report_mutations
from tests.support.report_mutations import Mutation

EVENTS = Path(__file__).parents[3] / "events"
SCHEMA = json.loads((EVENTS / "node-report.schema.json").read_text())
ACCEPTED = sorted((EVENTS / "accepted").glob("*.json"))
REJECTED = sorted((EVENTS / "rejected").glob("*.json"))
VALIDATOR = jsonschema.Draft202012Validator(SCHEMA)


def load(path: Path) -> Any:
    return json.loads(path.read_text())


def test_accepted_and_rejected_samples_exist() -> None:
    assert len(ACCEPTED) >= 10
    assert len(REJECTED) >= 3


@pytest.mark.parametrize("path", ACCEPTED, ids=lambda p: p.stem)
def test_accepted_sample_is_parsed_and_serialized_without_loss(path: Path) -> None:
    event = load(path)
    VALIDATOR.validate(event["detail"])
    report = parse_envelope(event).report
    assert report.to_detail() == event["detail"]


@pytest.mark.parametrize("path", REJECTED, ids=lambda p: p.stem)
def test_rejected_sample_is_rejected_for_its_stated_reason(path: Path) -> None:
    sample = load(path)
    with pytest.raises(ReportRejected) as caught:
        parse_envelope(sample["event"])
    assert caught.value.reason == sample["reason"]
    assert str(caught.value).isascii()
    assert str(caught.value).isprintable()


@pytest.mark.parametrize("mutation", report_mutations.REJECTED, ids=str)
def test_mutated_event_is_rejected_with_a_printable_message(mutation: Mutation) -> None:
    with pytest.raises(ReportRejected) as caught:
        parse_envelope(mutation.apply())
    assert caught.value.reason == mutation.result
    assert str(caught.value).isascii()
    assert str(caught.value).isprintable()


@pytest.mark.parametrize("mutation", report_mutations.REJECTED_BY_SCHEMA, ids=str)
def test_schema_rejects_each_report_body_that_the_parser_rejects(mutation: Mutation) -> None:
    assert not VALIDATOR.is_valid(mutation.apply().get("detail"))


@pytest.mark.parametrize("mutation", report_mutations.TOLERATED, ids=str)
def test_report_is_kept_without_an_invalid_value_that_only_informs(mutation: Mutation) -> None:
    event = mutation.apply()
    VALIDATOR.validate(event["detail"])
    expected = mutation._replace(value=mutation.result).apply()
    assert parse_envelope(event).report.to_detail() == expected["detail"]


def test_rejection_lists_all_invalid_fields() -> None:
    detail = load(ACCEPTED[0])["detail"] | {"seq": "x", "pacemaker_state": "up", "node_name": ""}
    with pytest.raises(ReportRejected, match=r"node_name.*seq.*pacemaker_state"):
        parse_report(detail)


def test_parser_accepts_the_event_source_that_the_agent_builds() -> None:
    event = load(ACCEPTED[0])
    report = parse_report(event["detail"])
    event["source"] = build_event_source("aws", "eu-central-1", "123456789012", report.instance_id)
    assert parse_envelope(event).report == report


def test_send_time_is_the_end_of_the_second_in_the_eventbridge_timestamp() -> None:
    event = {**load(ACCEPTED[0]), "time": "2026-11-22T13:00:00Z"}
    assert parse_envelope(event).sent_at_ms == 1_795_352_400_999


def test_ec2_event_yields_instance_id_state_and_time() -> None:
    event = load(EVENTS / "ec2-instance-stopping.json")
    sent_at_ms = 1_795_352_400_000  # 2026-11-22T13:00:00Z
    assert parse_instance_state(event) == (event["detail"]["instance-id"], "stopping", sent_at_ms)


@pytest.mark.parametrize("time", [None, "", 7, "yesterday", "2026-11-22T13:00:00"])
@pytest.mark.parametrize(
    ("parse", "path"),
    [
        (parse_instance_state, EVENTS / "ec2-instance-stopping.json"),
        (parse_envelope, ACCEPTED[0]),
    ],
)
def test_event_without_a_valid_timestamp_is_malformed(
    parse: Callable[[Any], object], path: Path, time: Any
) -> None:
    with pytest.raises(ReportRejected, match="the event has no valid timestamp") as caught:
        parse({**load(path), "time": time})
    assert caught.value.reason == "malformed"


@pytest.mark.parametrize("detail", [None, [], {}, {"instance-id": "i-1"}, {"instance-id": 7}])
def test_ec2_event_without_a_valid_instance_id_is_malformed(detail: Any) -> None:
    with pytest.raises(ReportRejected) as caught:
        parse_instance_state({"source": "aws.ec2", "detail": detail})
    assert caught.value.reason == "malformed"


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=8),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=6), inner, max_size=3)
    ),
    max_leaves=6,
)


@pytest.mark.slow
@given(field=st.sampled_from(sorted(SCHEMA["properties"])), value=JSON)
def test_parser_and_schema_agree_on_any_value_of_any_property(field: str, value: Any) -> None:
    detail = load(ACCEPTED[0])["detail"] | {field: value}
    try:
        parse_report(detail)
    except ReportRejected:
        accepted = False
    else:
        accepted = True
    is_cross_checked = field in {"pending_claims", "resources"}
    if is_cross_checked and VALIDATOR.is_valid(detail):
        return
    # JSON Schema accepts a whole float as an integer, but the parser is stricter.
    assert accepted == VALIDATOR.is_valid(detail) or isinstance(value, float)
