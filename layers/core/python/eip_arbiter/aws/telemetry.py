"""Writes logs and CloudWatch metrics with Powertools for AWS Lambda.

CloudWatch bills a custom metric for each hour in which the metric has data. To keep that cost low,
the routine status reports that nodes send produce no log entry and no metric. There are two kinds
of metrics:

- Counts of events, such as failovers, have only the `Cluster` dimension. They have data only when
  such an event occurs.
- Metrics about all clusters have only the `Stack` dimension (the CloudFormation stack). Most are
  gauges, which stay raised for as long as a problem lasts. `EventsLost` counts lost notifications.
  The stack's alarms use `Unchecked` and `EventsLost`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from aws_lambda_powertools import Logger
from aws_lambda_powertools.metrics import EphemeralMetrics, MetricUnit

ALARM_METRICS = frozenset({"EventsLost"})
"""The event counts that an alarm monitors. They are emitted for the stack as well."""

EXPECTED_REJECTION_REASONS = frozenset({"duplicate"})
"""The reasons for rejecting a node's report that are not logged as warnings. Duplicates are normal,
because nodes send urgent reports via both EventBridge and the function URL."""

CALLER_STACK_LEVEL = 3
"""The stack frame that a log entry's `location` field names. Level 1 is Powertools and level 2 is
this module, so level 3 is the code that logged the entry."""


class PowertoolsTelemetry:
    """Implements `ports.Telemetry` with JSON log entries and the embedded metric format.

    The class makes no AWS calls, because CloudWatch extracts the metrics from the log.

    Attributes:
        logger: The Powertools logger, to which the Lambda handlers add the invocation's context.
    """

    def __init__(self, stack: str) -> None:
        """Set up logging. `stack` is the name of the CloudFormation stack."""
        # Lambda treats a log entry as INFO, regardless of its level, unless its timestamp is in
        # RFC 3339 format.
        self.logger = Logger(service="eip-arbiter", use_rfc3339=True)
        self._stack = stack
        # At INFO level, botocore would log the source of its credentials at every cold start.
        logging.getLogger("botocore").setLevel(logging.WARNING)

    def info(self, message: str, **fields: Any) -> None:
        """Log a message with structured fields at INFO level."""
        self.logger.info(message, stacklevel=CALLER_STACK_LEVEL, **fields)

    def warning(self, message: str, **fields: Any) -> None:
        """Log a message with structured fields at WARNING level."""
        self.logger.warning(message, stacklevel=CALLER_STACK_LEVEL, **fields)

    def error(self, message: str, **fields: Any) -> None:
        """Log a message with structured fields at ERROR level."""
        self.logger.error(message, stacklevel=CALLER_STACK_LEVEL, **fields)

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:
        """Emit a metric for a cluster, and also for the stack if an alarm monitors the metric."""
        self._emit_metrics({metric: value}, "Cluster", cluster_id)
        if metric in ALARM_METRICS:
            self._emit_metrics({metric: value}, "Stack", self._stack)

    def gauges(self, values: Mapping[str, float]) -> None:
        """Emit the current values of stack-wide gauges, by metric name, in one log entry.

        CloudWatch bills a metric for each hour in which it has data, and a gauge always has data.
        Separate gauges for each cluster would therefore be expensive.
        """
        self._emit_metrics(values, "Stack", self._stack)

    def rejected(self, reason: str, details: str, **fields: Any) -> None:
        """Log that a node's report was rejected, and count the rejection.

        Rejections are counted by reason instead of by cluster, because the cluster name in a
        rejected report might be forged.
        """
        is_expected = reason in EXPECTED_REJECTION_REASONS
        log = self.logger.info if is_expected else self.logger.warning
        fields = {"reason": reason, "details": details, **fields}
        log("Report rejected", stacklevel=CALLER_STACK_LEVEL, **fields)
        self._emit_metrics({"RejectedReports": 1}, "Reason", reason)

    def _emit_metrics(self, values: Mapping[str, float], dimension: str, label: str) -> None:
        """Write one log entry that contains these metrics, with `dimension` set to `label`.

        A metric whose name ends in "Time" is in milliseconds. All other metrics are counts.
        """
        metrics = EphemeralMetrics(namespace=f"EipArbiter/{self._stack}")
        metrics.add_dimension(name=dimension, value=label)
        for name, value in values.items():
            unit = MetricUnit.Milliseconds if name.endswith("Time") else MetricUnit.Count
            metrics.add_metric(name=name, unit=unit, value=value)
        metrics.flush_metrics()
