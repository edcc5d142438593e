"""The log and the metrics, by Powertools: implements `ports.Telemetry`.

A calm heartbeat tells nothing, so that it costs nothing. Metrics of events have the cluster as
their one dimension: a custom metric is paid by the hour in which it has data. Metrics that an alarm
watches are the stack's, since an alarm cannot search over clusters: levels, which last as long as
what they are about, and the few events that are over as soon as they are there.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from aws_lambda_powertools import Logger
from aws_lambda_powertools.metrics import EphemeralMetrics, MetricUnit

ALARMING = frozenset({"EventsLost"})
"""Events that an alarm watches: they count for the stack as well."""

USUAL = frozenset({"duplicate"})
"""Reasons to reject a report that no alarm counts: an urgent one comes by two ways."""

# A line's `location` skips Powertools (level 1) and this adapter (level 2).
CALLER_STACK_LEVEL = 3


class PowertoolsTelemetry:
    """Structured log lines and embedded metrics: no AWS call, CloudWatch reads them off the log."""

    def __init__(self, stack: str) -> None:
        # Lambda takes a line whose timestamp is not RFC 3339 for one at INFO.
        self.logger = Logger(service="eip-arbiter", use_rfc3339=True)
        self._stack = stack
        # botocore tells at INFO where it found credentials, at every cold start.
        logging.getLogger("botocore").setLevel(logging.WARNING)

    def info(self, message: str, **fields: Any) -> None:
        """Log one line at INFO."""
        self.logger.info(message, stacklevel=CALLER_STACK_LEVEL, **fields)

    def warning(self, message: str, **fields: Any) -> None:
        """Log one line at WARNING."""
        self.logger.warning(message, stacklevel=CALLER_STACK_LEVEL, **fields)

    def error(self, message: str, **fields: Any) -> None:
        """Log one line at ERROR."""
        self.logger.error(message, stacklevel=CALLER_STACK_LEVEL, **fields)

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:
        """One embedded metric of the cluster, and one of the stack where an alarm needs it."""
        self._write({metric: value}, "Cluster", cluster_id)
        if metric in ALARMING:
            self._write({metric: value}, "Stack", self._stack)

    def gauges(self, values: Mapping[str, float]) -> None:
        """Embedded metrics of the stack, in one line: states, so they have data all the time."""
        self._write(values, "Stack", self._stack)

    def rejected(self, reason: str, details: str, **fields: Any) -> None:
        """Log a rejection, and count it by reason, because its cluster name may be forged."""
        is_usual = reason in USUAL
        log = self.logger.info if is_usual else self.logger.warning
        log(
            "Report rejected",
            stacklevel=CALLER_STACK_LEVEL,
            reason=reason,
            details=details,
            **fields,
        )
        self._write({"RejectedReports": 1}, "Reason", reason)
        if not is_usual:
            self._write({"RejectedReports": 1}, "Stack", self._stack)

    def _write(self, values: Mapping[str, float], dimension: str, of: str) -> None:
        metrics = EphemeralMetrics(namespace=f"EipArbiter/{self._stack}")
        metrics.add_dimension(name=dimension, value=of)
        for name, value in values.items():
            unit = MetricUnit.Milliseconds if name.endswith("Time") else MetricUnit.Count
            metrics.add_metric(name=name, unit=unit, value=value)
        metrics.flush_metrics()
