"""What is counted, not timed: the same on every machine, so that a test can hold it."""

from __future__ import annotations

import json

from eip_arbiter.aws import codec

from tests.support import builders
from tools.bench.scale import watch

CLUSTERS = 1_000


def counts() -> dict[str, int]:
    """Bytes of what is sent in calm, and the calls of one look of the reconciler."""
    snapshot = builders.snapshot(builders.holding(), builders.standing_by())
    report = builders.node_report(1, state="started").to_detail()
    calls = watch(CLUSTERS)["calls"]
    return {
        "a calm report, bytes": len(json.dumps(report, separators=(",", ":"))),
        "the answer to it by the function's URL, bytes": len(
            json.dumps(codec.encode_state_response(snapshot), separators=(",", ":"))
        ),
        **{f"{name} of a look at {CLUSTERS:,} clusters": calls[name] for name in sorted(calls)},
    }
