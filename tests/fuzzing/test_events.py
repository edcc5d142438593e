"""Fuzz tests of the arbitration handler, with schema-generated and corrupted events."""

from __future__ import annotations

import copy
from typing import Any

import pytest
from eip_arbiter.arbitration.handler import ArbitrationHandler
from eip_arbiter.arbitration.ratelimit import BUCKET_CAPACITY
from eip_arbiter.aws.state_updates import encode_state_response
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support import builders
from tests.support.fake_region import (
    CONTEXT,
    JSON,
    OF_CLUSTER,
    SCHEMA,
    UNTAGGED_INSTANCE,
    Region,
    envelope,
    request,
)
from tests.support.schema_strategies import allowed_by

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]
REPORT_DETAILS = allowed_by(SCHEMA)
FEWER_EXAMPLES = settings(max_examples=settings().max_examples // 4)
"""Generating a report from its schema is slow."""


def list_paths(value: Any, path: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    """Return the path of every value in a document."""
    paths = [path]
    if isinstance(value, (dict, list)):
        for key, entry in value.items() if isinstance(value, dict) else enumerate(value):
            paths += list_paths(entry, (*path, key))
    return paths


@st.composite
def corrupted_copies(draw: st.DrawFn, document: Any) -> Any:
    """Generate a copy of a document with up to three values replaced, removed or added."""
    mutated = copy.deepcopy(document)
    for _ in range(draw(st.integers(1, 3))):
        path = draw(st.sampled_from(list_paths(mutated)))
        if not path:
            if draw(st.integers(0, 9)) == 0:
                return draw(JSON)
            continue
        parent = mutated
        for key in path[:-1]:
            parent = parent[key]
        mutation = draw(st.sampled_from(["replace", "replace", "drop", "grow"]))
        if mutation == "replace":
            parent[path[-1]] = draw(JSON)
        elif mutation == "drop":
            del parent[path[-1]]
        elif isinstance(parent, dict):
            parent[draw(st.text(max_size=8))] = draw(JSON)
        else:
            parent.append(draw(JSON))
    return mutated


TRANSPORTS = st.sampled_from([envelope, request])
INSTANCE_IDS = st.sampled_from([*OF_CLUSTER["web"], *OF_CLUSTER["other"], UNTAGGED_INSTANCE])


@st.composite
def schema_valid_reports(draw: st.DrawFn) -> Any:
    """Generate a schema-valid report from any sender about any instance."""
    detail, instance = draw(REPORT_DETAILS), draw(INSTANCE_IDS)
    # Use plausible IDs, because the first check would reject a report that is entirely random.
    detail["cluster_id"] = draw(st.sampled_from(["web", "other", "unknown"]))
    detail["instance_id"] = instance if draw(st.integers(0, 3)) else draw(INSTANCE_IDS)
    return draw(TRANSPORTS)(instance, detail)


@st.composite
def corrupted_reports(draw: st.DrawFn) -> Any:
    """Generate a typical report, usually with corruption anywhere in the event."""
    cluster_id = draw(st.sampled_from(sorted(OF_CLUSTER)))
    number = draw(st.integers(1, 2))
    report = builders.node_report(
        number,
        seq=draw(st.integers(0, 200)),
        state=draw(st.sampled_from(["started", "starting", "stopped", "failed"])),
        pending_claims=draw(st.sampled_from([(), ("eip",)])),
        lost=draw(st.sampled_from([(), ("n1",), ("n2",)])),
    )
    instance = OF_CLUSTER[cluster_id][number - 1]
    detail = {**report.to_detail(), "cluster_id": cluster_id, "instance_id": instance}
    event = draw(TRANSPORTS)(instance, detail)
    return draw(corrupted_copies(event)) if draw(st.integers(0, 4)) else event


@st.composite
def ec2_events(draw: st.DrawFn) -> Any:
    """Generate an EC2 state-change event, either intact or corrupted."""
    state = draw(st.sampled_from(["stopping", "stopped", "shutting-down", "terminated", "running"]))
    event = {
        "source": "aws.ec2",
        "detail-type": "EC2 Instance State-change Notification",
        "time": draw(st.sampled_from(["2026-11-22T13:00:00Z", "1999-01-01T00:00:00Z", "now"])),
        "detail": {"instance-id": draw(INSTANCE_IDS), "state": state},
    }
    return draw(corrupted_copies(event)) if draw(st.booleans()) else event


EVENTS = st.one_of(
    schema_valid_reports(), schema_valid_reports(), corrupted_reports(), ec2_events(), JSON
)


def get_sender(event: Any) -> str | None:
    """Return the ID of the instance that an event is authenticated for, if any.

    IAM vouches for the sender of a report, and EC2 vouches for its own events.
    """
    if not isinstance(event, dict):
        return None
    if isinstance(event.get("requestContext"), dict):
        signer = event["requestContext"].get("authorizer")
        signer = signer.get("iam") if isinstance(signer, dict) else None
        arn = signer.get("userArn") if isinstance(signer, dict) else None
        return arn.rpartition("/")[2] if isinstance(arn, str) else None
    source, detail = event.get("source"), event.get("detail")
    if source == "aws.ec2" and isinstance(detail, dict):
        return str(detail.get("instance-id"))
    return source.rpartition("/")[2] if isinstance(source, str) else None


@FEWER_EXAMPLES
@given(events=st.lists(st.tuples(EVENTS, st.integers(0, 5_000)), min_size=1, max_size=8))
def test_event_never_raises_affects_another_cluster_or_changes_state_when_rejected(
    events: list[tuple[Any, int]],
) -> None:
    region = Region()
    for event, wait_ms in events:
        region.now_ms += wait_ms
        region.telemetry.records.clear()
        before, call_count = region.state(), len(region.ec2.associations)
        region.handle(event)
        after = region.state()
        rejected = region.telemetry.get_labels("rejected")
        if rejected:
            assert after == before, event
            assert len(region.ec2.associations) == call_count
            assert all(text.isprintable() for _, _, text in region.telemetry.records)
        for cluster_id, instances in OF_CLUSTER.items():
            if get_sender(event) not in instances:
                assert after[cluster_id] == before[cluster_id], event
        for allocation_id, interface_id in region.ec2.associations[call_count:]:
            cluster_id = allocation_id.removeprefix("eipalloc-")
            assert interface_id.removeprefix("eni-") in OF_CLUSTER[cluster_id]
            assert get_sender(event) in OF_CLUSTER[cluster_id]
    assert set(region.state()) == set(OF_CLUSTER), "an event created a cluster"


@FEWER_EXAMPLES
@given(detail=REPORT_DETAILS)
def test_schema_valid_report_from_tagged_node_is_accepted(detail: dict[str, Any]) -> None:
    region = Region()
    instance = OF_CLUSTER["web"][1]
    detail |= {"cluster_id": "web", "instance_id": instance, "incarnation": 7}
    region.telemetry.records.clear()
    region.handle(envelope(instance, detail))
    if region.telemetry.get_labels("rejected"):
        # The parser adds one rule to the schema: `pending_claims` may name only reported resources.
        assert set(detail["pending_claims"]) - set(detail["resources"]), region.telemetry
        return
    cluster_state = region.store.read("web")
    assert cluster_state is not None
    report = cluster_state.nodes[instance].report
    assert report is not None
    assert (report.incarnation, report.seq) == (7, detail["seq"])


def test_report_flood_is_rate_limited_before_it_reaches_the_table() -> None:
    region, (_, flooder, *_) = Region(), OF_CLUSTER["web"]
    handler = ArbitrationHandler(region.arbiter, encode_state_response)
    events = [region.event("web", flooder, 2) for _ in range(500)]
    for event in events:
        handler(event, CONTEXT)
    cluster_state = region.store.read("web")
    assert cluster_state is not None
    report = cluster_state.nodes[flooder].report
    assert report is not None
    assert report.seq == events[int(BUCKET_CAPACITY) - 1]["detail"]["seq"]
    assert region.telemetry.get_labels("rejected") == ["rate_limited"]
