"""Recorded output of the cluster's tools, and helpers for assertions on findings."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from eip_agent.config import Settings
from eip_agent.tools.doctor.findings import Finding

SAMPLES = Path(__file__).parents[2] / "support/agent/samples/doctor"
CMAP = (SAMPLES / "cmapctl.txt").read_text()
QUORUM = (SAMPLES / "quorumtool.txt").read_text()
SETTINGS = Settings(cluster_id="web", table="tab", bus="b", node_name="n1")


def replace_once(text: str, old: str, new: str) -> str:
    """Replace `old`, which must occur exactly once in `text`."""
    assert text.count(old) == 1, old
    return text.replace(old, new)


def list_problems(findings: Iterable[Finding]) -> list[tuple[str, str]]:
    """Return (level, message) for each warning and failure. Each must have a remediation."""
    problems = [finding for finding in findings if finding.level in ("warning", "failure")]
    assert all(finding.remediation for finding in problems)
    return [(finding.level, finding.message) for finding in problems]


def get_only_problem(findings: Iterable[Finding]) -> tuple[str, str]:
    problems = list_problems(findings)
    assert len(problems) == 1, problems
    return problems[0]
