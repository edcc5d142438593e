"""Combines the results of many runs into a summary, as text and as JSON."""

from __future__ import annotations

import json
import re
import statistics
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.simulation import invariants
from tests.simulation.shrink import get_violated_checks
from tests.simulation.world import Result
from tools.lab.limits import describe_usage, format_usage

UNREACHABLE_CHECKS = {
    # No fault keeps a wrong tag for longer than the limit. A longer fault would violate the check,
    # because the arbiter deliberately keeps a member that continues to report.
    "no_grant_to_untagged_node",
}
"""The checks that a long run does not have to apply. The summary still shows their counts."""


def list_checks() -> list[str]:
    """Return the names of all invariant checks.

    A check is a function named `check_NAME`, or a call that records a violation by name. The names
    are read from the source, so that the list includes a check that is never called.
    """
    paths = Path(invariants.__file__).parent.glob("*.py")
    source = "\n".join(path.read_text(encoding="utf-8") for path in paths)
    functions = re.findall(r"^def check_(\w+)", source, re.MULTILINE)
    literals = re.findall(r'record_violation\(\s*f?"(\w+)', source)
    return sorted({*functions, *literals})


@dataclass
class Summary:
    """Totals over many runs. `Result` describes the measurements."""

    runs: int = 0
    seconds: float = 0.0
    simulated_seconds: float = 0.0
    failed: dict[int, list[str]] = field(default_factory=dict)
    injected: Counter[str] = field(default_factory=Counter)
    error_counts: Counter[str] = field(default_factory=Counter)
    violated_checks: Counter[str] = field(default_factory=Counter)
    moves: Counter[str] = field(default_factory=Counter)
    counts: Counter[str] = field(default_factory=Counter)
    allowances_used: Counter[str] = field(default_factory=Counter)
    applied: Counter[str] = field(default_factory=Counter)
    moves_per_fault: Counter[int] = field(default_factory=Counter)
    claim_to_grant: list[float] = field(default_factory=list)
    misplaced_seconds: list[float] = field(default_factory=list)
    settle: list[float] = field(default_factory=list)
    recovery: list[float] = field(default_factory=list)

    def add(self, result: Result) -> None:
        """Add the result of one run."""
        self.runs += 1
        self.simulated_seconds += result.simulated_seconds
        for name in ("injected", "error_counts", "moves", "counts", "moves_per_fault"):
            getattr(self, name).update(getattr(result, name))
        self.allowances_used.update(result.allowances_used)
        self.applied.update(result.applied)
        self.claim_to_grant += result.claim_to_grant
        self.misplaced_seconds += result.misplaced_seconds
        self.settle.append(result.settle_seconds)
        self.recovery += result.recovery
        for name in get_violated_checks(result.violations):
            self.violated_checks[name] += 1
        if result.violations:
            self.failed[result.setup.seed] = result.violations

    @property
    def faults(self) -> int:
        """The number of injected faults."""
        return self.injected.total()

    def list_unapplied_checks(self) -> list[str]:
        """Return the checks that could not have failed in any run, except the unreachable ones."""
        required = (name for name in list_checks() if name not in UNREACHABLE_CHECKS)
        return [name for name in required if not self.applied[name]]

    def as_json(self) -> dict[str, Any]:
        """Return the summary as a JSON object."""
        return {
            "runs": self.runs,
            "runs_by_applied_check": {name: self.applied[name] for name in list_checks()},
            "seconds": round(self.seconds, 1),
            "simulated_hours": round(self.simulated_seconds / 3600, 1),
            "faults": self.faults,
            "faults_by_kind": dict(self.injected.most_common()),
            "errors_by_kind": dict(self.error_counts.most_common()),
            "grants_by_rule": dict(sorted(self.moves.items())),
            "failover_requests": {
                k: v for k, v in sorted(self.counts.items()) if k.startswith("request ")
            },
            "moves_from_running_node": self.counts["moves from a running node"],
            "claim_to_grant_seconds": _describe_distribution(self.claim_to_grant),
            "misplaced_seconds_per_fault": _describe_distribution(self.misplaced_seconds),
            "moves_per_fault": {str(k): v for k, v in sorted(self.moves_per_fault.items())},
            "settle_seconds": _describe_distribution(self.settle),
            "recovery_seconds": _describe_distribution(self.recovery),
            "allowances": describe_usage(self.allowances_used),
            "violations_by_kind": dict(self.violated_checks.most_common()),
            "violations": {str(seed): messages for seed, messages in sorted(self.failed.items())},
        }

    def lines(self) -> Iterable[str]:
        """Yield the summary as lines of text."""
        document = self.as_json()
        yield (
            f"{self.runs} runs, {self.faults} faults and {self.error_counts.total()} network "
            f"and service errors, {document['simulated_hours']} simulated hours in "
            f"{self.seconds:.0f} s"
        )
        yield "faults by kind: " + _format_counts(document["faults_by_kind"])
        yield "network and service errors: " + _format_counts(document["errors_by_kind"])
        yield "grants by rule: " + _format_counts(document["grants_by_rule"])
        yield "failover requests: " + _format_counts(document["failover_requests"])
        for name, text in (
            ("claim_to_grant_seconds", "seconds from a resource's start to its grant"),
            (
                "misplaced_seconds_per_fault",
                "seconds per fault with the IP on a node other than the resource's",
            ),
            ("settle_seconds", "seconds from the end of all faults to a healthy state"),
            ("recovery_seconds", "seconds of downtime after the cluster was ready"),
        ):
            yield f"{text}: " + _format_counts(document[name])
        yield "moves per fault, in runs with serial faults: " + _format_counts(
            document["moves_per_fault"]
        )
        yield f"moves from a node that ran the resource: {document['moves_from_running_node']}"
        yield from format_usage(self.allowances_used)
        yield "runs by violated invariant: " + _format_counts(document["violations_by_kind"])
        yield "runs in which each check could have failed: " + _format_counts(
            document["runs_by_applied_check"]
        )
        yield f"violations: {len(self.failed)} of {self.runs} runs"


def _describe_distribution(values: list[float]) -> dict[str, float]:
    if len(values) < 2:
        return {"count": len(values)}
    quantiles = statistics.quantiles(values, n=1000, method="inclusive")
    return {
        "count": len(values),
        "mean": round(statistics.fmean(values), 3),
        "median": round(statistics.median(values), 3),
        "p90": round(quantiles[899], 3),
        "p99": round(quantiles[989], 3),
        "p99.9": round(quantiles[998], 3),
        "max": round(max(values), 3),
    }


def _format_counts(values: dict[str, Any]) -> str:
    return ", ".join(f"{name} {value}" for name, value in values.items()) or "none"


def write_json(path: str, document: dict[str, Any]) -> None:
    """Write a JSON object to a file."""
    Path(path).write_text(json.dumps(document, indent=1) + "\n", encoding="utf-8")
