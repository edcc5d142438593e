"""The agent reports the current incident's fencing, and ignores the history of earlier ones."""

from __future__ import annotations

import pytest
from eip_agent.node_state import ClusterView, FencingProgress
from eip_agent.pacemaker.crm_mon import parse_crm_mon
from eip_agent.pacemaker.fencing_progress import FENCED_SECONDS, OVERDUE_SECONDS, track_fencing
from eip_agent.tools.doctor.cluster import check_unclean_nodes


def poll(*statuses: str, unclean: str = "true", enabled: str = "true") -> ClusterView:
    """Return n2's view of an offline n1, after attempts to fence it, which are oldest first."""
    events = "".join(
        f'<fence_event action="off" target="n1" status="{status}" '
        + ("/>" if status == "pending" else f'completed="2026-01-01 00:00:0{second}Z"/>')
        for second, status in enumerate(statuses)
    )
    xml = f"""<pacemaker-result><summary><cluster_options stonith-enabled="{enabled}"/></summary>
        <nodes><node name="n1" unclean="{unclean}"/><node name="n2" online="true"/></nodes>
        <fence_history>{events}</fence_history></pacemaker-result>"""
    return parse_crm_mon(xml, "n2", ())


@pytest.mark.parametrize(
    ("polls", "expected"),
    [
        ([poll()], "required"),
        ([poll(enabled="false")], None),
        ([poll("pending")], "pending"),
        ([poll("success", "failed", "pending")] * 2, "failed"),
        ([poll("failed", "success", "pending")], "pending"),
        ([poll("failed", unclean="false"), *[poll("failed", "pending")] * 2], "pending"),
        ([poll("failed", unclean="false"), poll("failed", "failed")], "failed"),
        ([poll("success", unclean="false")], None),
    ],
)
def test_state_reflects_only_the_current_incident(
    polls: list[ClusterView], expected: str | None
) -> None:
    progress = FencingProgress()
    for view in polls:
        progress = track_fencing(progress, view, 0.0)
    assert progress.states.get("n1") == expected


def test_node_is_reported_as_fenced_only_briefly() -> None:
    progress = track_fencing(FencingProgress(), poll("pending"), 0.0)
    view = poll("success", unclean="false")
    assert track_fencing(progress, view, 2.0).states == {"n1": "fenced"}
    assert not track_fencing(progress, view, FENCED_SECONDS).states


def test_doctor_names_the_unclean_node() -> None:
    (finding,) = check_unclean_nodes(poll("failed"))
    assert finding.level == "failure"
    assert "failed to fence n1" in finding.message


def test_fencing_is_overdue_only_by_the_time_that_it_has_taken() -> None:
    """The partition has no quorum at first. The node need not be lost, as after a failed stop."""
    progress, states = FencingProgress(), []
    attempt = poll("pending")
    for step, view in enumerate([poll(), poll(), attempt, attempt, poll(unclean="false"), attempt]):
        progress = track_fencing(progress, view, step * OVERDUE_SECONDS)
        states.append(progress.states.get("n1"))
    assert states == ["required", "required", "pending", "overdue", None, "pending"]
