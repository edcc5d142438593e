"""Fuzz tests of the API handler, with nearly valid requests, random fields and arbitrary JSON."""

from __future__ import annotations

import json
from typing import Any

import pytest
from eip_arbiter.api.normalization import NOTE_LIMITS
from hypothesis import given
from hypothesis import strategies as st

from tests.support.fake_region import JSON, OF_CLUSTER, UNTAGGED_INSTANCE, Region

pytestmark = pytest.mark.nightly

ACTIONS = st.sampled_from(
    [
        *("status", "failover", "switchover", "cancel"),
        *("history", "doctor", "silence", "reboot", "", None, 7),
    ]
)

REQUESTS = st.fixed_dictionaries(
    {"action": ACTIONS},
    optional={
        "cluster": st.sampled_from(["web", "other", "unknown", "A" * 2000, "../web", 7]),
        "resource": st.sampled_from(["eip", "vip", "", None]),
        "target": st.sampled_from(
            ["n1", "n2", UNTAGGED_INSTANCE, *OF_CLUSTER["other"], {}, "n2; id"]
        ),
        "active_node": st.sampled_from(["n1", "n2", None, []]),
        "force": st.sampled_from([True, False, "yes", 1]),
        "node": st.sampled_from(["n1", "n2", "n9", None, []]),
        "limit": st.sampled_from([1, 10, 0, 101, "all", None, 1.5]),
        "dry_run": st.sampled_from([True, False, "yes", None]),
        "since": st.sampled_from(["2h", "9:00 UTC", "0001-01-01T00:00+23:59", "soon", 7, ""]),
        "until": st.sampled_from(["2026-11-22T23:00:00Z", "9999-12-31T00:00:00Z", "soon", 7, ""]),
        "minutes": st.sampled_from([0, 1, 5, -1, 10**9, 1.5, "5", None]),
        "request_id": st.sampled_from(["ops-1", "ops-2", "", "x" * 300, None]),
        "request": st.sampled_from(["ops-1", "ops-2", "", 7]),
        "by": st.sampled_from(["alice", "", "x" * 121, "a\nb", None]),
        "reason": st.sampled_from(["a drill", "", 7]),
        "problem": st.sampled_from(["web/down", "other/down", "web/../x", "x" * 2000, "", 7]),
        "end": st.sampled_from([True, False, "yes"]),
        "dryrun": st.booleans(),
    },
)


@st.composite
def nearly_valid_requests(draw: st.DrawFn) -> Any:
    """Generate a failover request with at most one invalid field, to reach the later checks."""
    action = draw(st.sampled_from(["failover", "switchover"]))
    request: dict[str, Any] = {
        "action": action,
        "cluster": draw(st.sampled_from(sorted(OF_CLUSTER))),
        "resource": "eip",
        "target": "n2",
        "force": draw(st.booleans()),
        "active_node": "n1",
        "wait_seconds": 0,
        "request_id": draw(st.sampled_from(["ops-1", "ops-2"])),
        "dry_run": draw(st.booleans()),
        "by": "alice",
        "reason": "a drill",
    }
    name = draw(st.sampled_from([None, *sorted(request)]))
    if name is not None:
        request[name] = draw(JSON)
    return request


REQUEST_FIELD_TYPES = {
    **dict.fromkeys(
        ("action", "cluster", "resource", "target", "active_node", "request_id"),
        str,
    ),
    **dict.fromkeys(("force", "dry_run"), bool),
    "wait_seconds": int,
}
MAX_MESSAGE_LENGTH = 1_200
"""An operator reads the message in a terminal, so it must not echo long input."""


@given(
    payloads=st.lists(st.one_of(nearly_valid_requests(), REQUESTS, JSON), min_size=1, max_size=6)
)
def test_request_never_raises_or_changes_another_cluster(payloads: list[Any]) -> None:
    region = Region()
    for payload in payloads:
        region.now_ms += 1_000
        before, call_count = region.state(), len(region.ec2.associations)
        response = region.call_api(payload)
        after = region.state()
        json.dumps(response)
        assert response["outcome"], payload
        assert response["message"], payload
        if response["outcome"] == "refused":
            assert response["message"].isprintable(), payload
            assert len(response["message"]) <= MAX_MESSAGE_LENGTH, payload
            assert after == before, payload
            assert len(region.ec2.associations) == call_count
        elif payload["action"] in ("failover", "switchover"):
            # An accepted request has only known fields of the expected types. Any note is accepted.
            assert all(
                name in NOTE_LIMITS or type(value) is REQUEST_FIELD_TYPES.get(name)
                for name, value in payload.items()
            ), payload
        for cluster_id in OF_CLUSTER:
            if not isinstance(payload, dict) or payload.get("cluster") != cluster_id:
                assert after[cluster_id] == before[cluster_id], payload
