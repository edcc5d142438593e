"""Recorded output of the cluster's tools, and helpers for assertions on findings."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from eip_agent import __version__
from eip_agent.config import Settings
from eip_agent.tools.doctor.findings import Finding
from eip_contract.state import AddressStatus, ClusterStatus, NodeStatus

from tests.support.agent.fake_node import ME, PEER, PUBLIC_IP

SAMPLES = Path(__file__).parents[2] / "support/agent/samples/doctor"
CMAP = (SAMPLES / "cmapctl.txt").read_text()
QUORUM = (SAMPLES / "quorumtool.txt").read_text()
N1, N2 = NodeStatus("n1", (4, 8)), NodeStatus("n2", (1, 1))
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


def build_agent_status(**changes: Any) -> dict[str, Any]:
    defaults = {
        "version": __version__,
        "publishing": "ok",
        "state_reads": "ok",
        "error_codes": {},
        "reports_sent": 3,
        "links": {"2": True},
        "refused_starts": [],
        "report": {"incarnation": 4, "seq": 9, "observed_at_ms": int(time.time() * 1000)},
    }
    return defaults | changes


def build_status(**changes: Any) -> ClusterStatus:
    address = AddressStatus("eip", PUBLIC_IP, ME, 7, "settled", None, None, 0)
    status = ClusterStatus(
        version=1,
        addresses={"eip": address},
        nodes={ME: N1, PEER: N2},
    )
    return dataclasses.replace(status, **changes)
