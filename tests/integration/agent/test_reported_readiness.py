"""The real agent's reports carry what Pacemaker's scheduler would do, or why nobody knows."""

from __future__ import annotations

from typing import Any

from support.agent.fake_node import FakeNode, wait_until


def said(node: FakeNode) -> dict[str, Any]:
    """What the last report says of the resource, but for its state."""
    entry = node.region.reports[-1].resources["eip"].to_detail()
    return {key: value for key, value in entry.items() if key not in ("state", "for_ms")}


def test_a_report_says_what_the_scheduler_would_do_and_why_it_does_not_know(
    node: FakeNode,
) -> None:
    node.write_cluster(peer_runs=True)
    node.start()
    # The fake scheduler starts nothing anew.
    stopped = "the scheduler leaves it stopped: see `pcs status`"
    no = {"could_run": False, "next_node": "", "reason_code": "left_stopped", "reason": stopped}
    wait_until(lambda: said(node) == no, "the scheduler's answer is told")
    assert len(node.region.reports) < 10, "an answer that stays is told with each report, no more"

    (node.folder / "cibadmin").write_text("#!/bin/sh\necho Permission denied >&2\nexit 4\n")
    node.write_cluster(links_up=True, start_failed=True)
    unknown = {
        "reason_code": "scheduler_unavailable",
        "reason": "cibadmin: exit status 4: Permission denied",
    }
    wait_until(lambda: said(node) == unknown, "that it cannot be asked is told")
    assert "Operation failed  operation=query_scheduler" in node.log()
