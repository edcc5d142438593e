"""A real agent reports the prediction of Pacemaker's scheduler, or why there is none."""

from __future__ import annotations

from typing import Any

from tests.support.agent.fake_node import FakeNode, wait_until


def get_placement(node: FakeNode) -> dict[str, Any]:
    """Return the resource's entry in the last report, without its state and age."""
    entry = node.region.reports[-1].resources["eip"].to_detail()
    return {key: value for key, value in entry.items() if key not in ("state", "for_ms", "service")}


def test_report_contains_the_placement_or_the_scheduler_error(
    node: FakeNode,
) -> None:
    node.write_cluster(peer_runs=True)
    node.start()
    # The fake scheduler never starts a stopped resource.
    stopped = "the scheduler leaves it stopped: see `pcs status`"
    cannot_run = {
        "could_run": False,
        "next_node": "",
        "reason_code": "left_stopped",
        "reason": stopped,
    }
    wait_until(lambda: get_placement(node) == cannot_run, "the placement is reported")
    assert len(node.region.reports) < 10, "an unchanged placement must not trigger extra reports"

    (node.folder / "cibadmin").write_text("#!/bin/sh\necho Permission denied >&2\nexit 4\n")
    node.write_cluster(links_up=True, start_failed=True)
    unknown = {
        "reason_code": "scheduler_unavailable",
        "reason": "cibadmin: exit status 4: Permission denied",
    }
    wait_until(lambda: get_placement(node) == unknown, "the scheduler error is reported")
    assert "Operation failed  operation=query_scheduler" in node.log()
