"""The FAQ's table of timers has the values of the shipped code."""

from __future__ import annotations

import re
import runpy

from eip_agent.rules import fallback
from eip_arbiter.api.failover import REQUEST_TIMEOUT_MS
from eip_arbiter.decision.failover_requests import SWITCHOVER_MS
from eip_arbiter.decision.policy import Policy
from eip_arbiter.health.problems import GRACE_MS, URGENT_GRACE_MS
from eip_contract.report import STEADY_REPORT_INTERVAL_MS

from tests import ROOT


def test_each_fixed_timer_has_its_value() -> None:
    policy, installer = Policy(), runpy.run_path(str(ROOT / "node_agent/packaging/install.py"))
    assert "Schedule: rate(1 minute)" in (ROOT / "template.yaml").read_text()
    expected_ms = {
        "The agent reports": STEADY_REPORT_INTERVAL_MS,
        "The active node must respond": policy.challenge_timeout_ms,
        "EC2 has refused": policy.retry_delay_ms,
        "got no response": policy.lease_ms,
        "confirms no report": 1000 * fallback._SILENCE_SECONDS,  # noqa: SLF001
        "on a live node": 1000 * fallback._RIVAL_SECONDS,  # noqa: SLF001
        "checks every cluster": 60_000,
        "of `down`": URGENT_GRACE_MS,
        "most warnings": GRACE_MS,
        "A requested move": SWITCHOVER_MS,
        "A request fails": REQUEST_TIMEOUT_MS,
        "The installer": 1000 * installer["CONFIRMATION_TIMEOUT_SECONDS"],
    }
    rows = re.findall(r"(?m)^\| ([^|]+) \| [^|\d]*(\d+) s\b", (ROOT / "docs/faq.md").read_text())
    documented_ms = {
        next((key for key in expected_ms if key in timer), timer): 1000 * int(seconds)
        for timer, seconds in rows
    }
    assert documented_ms == expected_ms
