"""Rate limits that keep one misbehaving node from delaying the failovers of other clusters.

`ReportLimiter` drops excess node reports before they cause any AWS call. `DescribeBackoff` limits
how often an instance is looked up in EC2. Both are keyed by instance ID, because that is the only
identifier in a report that a node cannot choose. Both keep their data in memory, so each Lambda
execution environment has its own limits. Neither is thread-safe.

The agent on each node numbers its reports. The incarnation identifies one run of the agent, and
`seq` counts the reports of that run. All times are in milliseconds since the epoch.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from eip_contract.report import NodeReport, ReportRejected
from eip_contract.state import MAX_INCARNATION_AHEAD_SECONDS

TOKENS_PER_SECOND = 5.0
"""The refill rate of a token bucket. An agent sends up to four reports per second, plus changes."""

BUCKET_CAPACITY = 300.0
"""The size of a token bucket, which allows for a backlog of one minute that arrives in one burst.

An agent sends four reports per second for at most 30 s, and one per second after that.
"""

OUT_OF_ORDER_TOKENS = 3
"""The cost of a report that is repeated, is out of order, or has a different incarnation.

A node might repeat one report endlessly. If DynamoDB then throttles the writes, an execution
environment handles only about two reports per second. At one token each, the bucket would refill
faster than it drains, and no report would be dropped. Two reports must therefore cost more than
`TOKENS_PER_SECOND`.
"""

DROP_LOG_INTERVAL_MS = 10_000
"""How often a sender's drops are logged. Logging each drop would cost more than the report."""

MAX_BUCKETS = 10_000
"""The number of senders that `ReportLimiter` tracks, which bounds its memory."""

MIN_BACKOFF_MS = 5_000
"""The initial delay between two EC2 lookups of an instance."""

MAX_BACKOFF_MS = 300_000
"""The longest delay between two EC2 lookups of a registered node."""

MAX_UNREGISTERED_BACKOFF_MS = 60_000
"""The longest delay for an unregistered node. It is shorter because a tag might be added soon."""

BACKOFF_RESET_MS = 2 * MAX_BACKOFF_MS
"""The time without a lookup after which the delay returns to `MIN_BACKOFF_MS`."""

MAX_TRACKED_INSTANCES = 1_000
"""The number of instances that `DescribeBackoff` tracks, which bounds its memory."""


@dataclass
class _TokenBucket:
    """The rate limit state of one sender.

    Attributes:
        tokens: The number of tokens that were available at `updated_at_ms`.
        updated_at_ms: The time of the last refill.
        last_report: The highest (incarnation, seq) so far, if any.
        drop_count: The number of events that were dropped since `logged_at_ms`.
        logged_at_ms: The time at which drops were last logged.
    """

    tokens: float
    updated_at_ms: int
    last_report: tuple[int, int] | None = None
    drop_count: int = 0
    logged_at_ms: int = 0


@dataclass
class ReportLimiter:
    """Limits the rate of each node's reports with a token bucket, without calling AWS.

    Attributes:
        clock: Returns the current time.
        log_rejection: Called with a reason code and a message to log a summary of dropped events.
        _buckets: The bucket of each sender, ordered from least to most recently used.
    """

    clock: Callable[[], int]
    log_rejection: Callable[[str, str], None]
    _buckets: dict[str, _TokenBucket] = field(default_factory=dict)

    def should_drop(self, report: NodeReport) -> bool:
        """Count a report against its node's limit, and return True if the limit is exceeded.

        Lambda spreads a flood of reports over many execution environments, so each limiter sees
        only some of them. The gap in `seq` shows how many reports the node has sent since the last
        report that this limiter saw. The report costs one token for each of those reports.
        """
        bucket = self._get_bucket(report.instance_id)
        # Both values are (incarnation, seq). `previous` is None for a new bucket.
        previous, current = bucket.last_report, (report.incarnation, report.seq)
        if previous and current <= previous:
            # After an outage, a backlog of old reports arrives between the current ones. Old
            # reports have their own bucket, so that they cannot make a live node appear silent.
            description = f"old reports of {report.instance_id}"
            return self._charge(self._get_bucket(description), OUT_OF_ORDER_TOKENS, description)
        cost = 1 if previous is None else OUT_OF_ORDER_TOKENS
        if previous and previous[0] == report.incarnation:
            cost = report.seq - previous[1]
        # The arbiter rejects a future incarnation, so it must not make later reports appear old.
        if report.incarnation <= self.clock() // 1000 + MAX_INCARNATION_AHEAD_SECONDS:
            bucket.last_report = current
        return self._charge(bucket, cost, f"reports of {report.instance_id}")

    def should_log_rejection(self, source: str) -> bool:
        """Count a rejected event against its source's limit; return True if it should be logged."""
        return not self._charge(self._get_bucket(source), 1, f"rejected events of {source}")

    def _get_bucket(self, sender: str) -> _TokenBucket:
        """Return a sender's bucket. An unknown sender gets a new, full bucket.

        If there are too many buckets, the least recently used bucket is deleted.
        """
        bucket = self._buckets.pop(sender, None) or _TokenBucket(BUCKET_CAPACITY, self.clock())
        if len(self._buckets) >= MAX_BUCKETS:
            del self._buckets[next(iter(self._buckets))]
        self._buckets[sender] = bucket
        return bucket

    def _charge(self, bucket: _TokenBucket, cost: int, description: str) -> bool:
        """Take `cost` tokens from a bucket, or take none and return True if it has too few.

        A dropped event costs nothing, so a sender above the limit loses only its excess events.
        Drops are counted and logged periodically. `description` names the events in that message.
        """
        now_ms = self.clock()
        # The elapsed time can be negative, because the clock can step backward.
        refill = max(0, now_ms - bucket.updated_at_ms) * TOKENS_PER_SECOND / 1000
        available = bucket.tokens + refill
        is_allowed = available >= cost
        balance = available - cost if is_allowed else available
        bucket.tokens, bucket.updated_at_ms = min(BUCKET_CAPACITY, balance), now_ms
        if is_allowed:
            return False
        bucket.drop_count += 1
        # Log the drops if the log interval has passed, or if the clock has stepped backward.
        if not 0 <= now_ms - bucket.logged_at_ms < DROP_LOG_INTERVAL_MS:
            limit = f"more than {TOKENS_PER_SECOND:g} a second"
            self.log_rejection(
                "rate_limited", f"{bucket.drop_count} {description} dropped: {limit}"
            )
            bucket.drop_count, bucket.logged_at_ms = 0, now_ms
        return True


class NotTaggedError(ReportRejected):
    """The instance is not tagged for the cluster that its report names.

    Attributes:
        tagged_for: The cluster in the instance's tag, or "" if the instance has no cluster tag.
            None if EC2 did not find the instance or its network interface.
    """

    def __init__(self, message: str, tagged_for: str | None) -> None:
        super().__init__("not_tagged", message)
        self.tagged_for = tagged_for


@dataclass(frozen=True, slots=True)
class _Lookup:
    """The most recent EC2 lookup of an instance.

    Attributes:
        started_at_ms: The time of the lookup.
        backoff_ms: The delay before the next lookup is allowed.
        has_response: True if EC2 responded.
        tagged_for: The cluster that the instance was tagged for, if the lookup showed that.
        rejection: The error with which the node's report was rejected, if it was rejected.
    """

    started_at_ms: int
    backoff_ms: int
    has_response: bool = False
    tagged_for: str | None = None
    rejection: ReportRejected | None = None


@dataclass
class DescribeBackoff:
    """Applies exponential backoff to the EC2 lookups that an instance's reports trigger.

    Call `begin_lookup` for an unregistered node, or `may_refresh` and `record_lookup` for a
    registered node. If EC2 responds, call `record_success` or `record_rejection`.

    Attributes:
        _lookups: The most recent lookup of each instance by instance ID, oldest first.
    """

    _lookups: dict[str, _Lookup] = field(default_factory=dict)

    def may_refresh(self, report: NodeReport, now_ms: int) -> bool:
        """Return True if the backoff allows another EC2 lookup of a registered node.

        A new incarnation triggers a lookup, so a node could cause endless lookups by changing its
        incarnation. To prevent that, the delay doubles even after a successful lookup. A long delay
        is harmless, because the reconciler function also refreshes every node once a minute.
        """
        last = self._lookups.get(report.instance_id)
        # A negative elapsed time means that the clock has stepped backward, which ends the delay.
        return last is None or not 0 <= now_ms - last.started_at_ms < last.backoff_ms

    def begin_lookup(self, report: NodeReport, now_ms: int) -> None:
        """Record the start of a lookup for an unregistered node, unless it is too early.

        The shortest delay applies if EC2 did not respond last time, or if the instance was tagged
        for the report's cluster. Such a node is probably legitimate, and it cannot get a floating
        IP until it is registered.

        Raises:
            ReportRejected: The delay has not passed. If the previous lookup led to a rejection,
                that rejection is raised again. Otherwise the reason is `describe_backoff`.
        """
        instance_id = report.instance_id
        last = self._lookups.get(instance_id)
        if last is not None:
            backoff_ms = min(last.backoff_ms, MAX_UNREGISTERED_BACKOFF_MS)
            if not last.has_response or last.tagged_for == report.cluster_id:
                backoff_ms = MIN_BACKOFF_MS
            if 0 <= now_ms - last.started_at_ms < backoff_ms:
                raise last.rejection or ReportRejected(
                    "describe_backoff",
                    f"{instance_id} was looked up in EC2 recently; the next lookup is allowed "
                    f"within {backoff_ms // 1000} s",
                )
        self.record_lookup(report, now_ms)

    def record_lookup(self, report: NodeReport, now_ms: int) -> None:
        """Record the start of a lookup, and set the delay before the next lookup.

        The delay doubles if the previous lookup was recent and got a response. Otherwise the delay
        returns to `MIN_BACKOFF_MS`.
        """
        last = self._lookups.pop(report.instance_id, None)
        backoff_ms = MIN_BACKOFF_MS
        if last and last.has_response and 0 <= now_ms - last.started_at_ms < BACKOFF_RESET_MS:
            backoff_ms = min(2 * last.backoff_ms, MAX_BACKOFF_MS)
        if len(self._lookups) >= MAX_TRACKED_INSTANCES:
            del self._lookups[next(iter(self._lookups))]
        self._lookups[report.instance_id] = _Lookup(now_ms, backoff_ms)

    def record_success(self, report: NodeReport) -> None:
        """Record that the lookup found the instance tagged for the report's cluster."""
        self._record_response(report, tagged_for=report.cluster_id)

    def record_rejection(self, report: NodeReport, rejection: ReportRejected) -> None:
        """Record a rejection, so that reports during the delay are rejected with the same error."""
        tagged_for = rejection.tagged_for if isinstance(rejection, NotTaggedError) else None
        self._record_response(report, tagged_for=tagged_for, rejection=rejection)

    def _record_response(self, report: NodeReport, **fields: Any) -> None:
        """Mark the instance's current lookup as complete, and set these `_Lookup` fields."""
        last = self._lookups[report.instance_id]
        self._lookups[report.instance_id] = replace(last, has_response=True, **fields)
