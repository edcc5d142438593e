"""Notices an operator's request sooner than the next read of the arbiter's state would.

The arbiter cannot call a node. So between two reads, a node that could be a target asks only for
the state's version, which needs little CPU time. A newer version makes the read due. No rule
depends on this module.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from dataclasses import replace

from eip_agent.aws.http import AwsError
from eip_agent.daemon.tasks import SharedSnapshot
from eip_agent.rules.snapshot import STATE_READ_SECONDS, Snapshot, Task

QUERIES_PER_READ = 2
"""DynamoDB bills each query like a read. A third would raise the cost by more than a tenth."""
_INTERVAL_SECONDS = STATE_READ_SECONDS / (QUERIES_PER_READ + 1)


def watch(shared: SharedSnapshot, read_version: Callable[[], int]) -> None:
    """Wait until the next query is due, and make it."""
    time.sleep(get_pause_seconds(shared.snapshot, time.monotonic()))
    if needs_query(shared.snapshot, time.monotonic()):
        query(shared, read_version)


def get_pause_seconds(snapshot: Snapshot, now: float) -> float:
    """Return the time until the next query, so that the queries are evenly spaced between reads."""
    age_seconds = now - snapshot.state_read_at
    is_recent = age_seconds < STATE_READ_SECONDS
    return _INTERVAL_SECONDS - (age_seconds % _INTERVAL_SECONDS if is_recent else 0)


def needs_query(snapshot: Snapshot, now: float) -> bool:
    """Return True if this node could be a target, and no read is recent, due or failing."""
    margin_seconds = 0.9 * _INTERVAL_SECONDS
    return (
        margin_seconds < now - snapshot.state_read_at < STATE_READ_SECONDS - margin_seconds
        and snapshot.cluster.is_joined
        and not all(map(snapshot.is_holder, snapshot.addresses))
    )


def query(shared: SharedSnapshot, read_version: Callable[[], int]) -> None:
    """Make a read of the state due if the state has changed. That read reports any error."""
    with contextlib.suppress(AwsError):
        if read_version() > shared.snapshot.arbiter_state.version:
            shared.apply(lambda s: replace(s, rechecks={**s.rechecks, Task.DYNAMODB: s.now}))
