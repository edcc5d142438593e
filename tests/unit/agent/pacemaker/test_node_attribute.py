"""Tests the node attribute that shows this node's instance ID and status to its peers."""

from __future__ import annotations

from typing import Any

from eip_agent.config import Settings
from eip_agent.node_state import (
    ArbiterView,
    CallErrors,
    ClusterView,
    Membership,
    NodeState,
    ResourceStatus,
)
from eip_agent.pacemaker.actions.node_attribute import NodeAttribute

from tests.support.agent.builders import FakePacemaker

Step = tuple[float, dict[str, Any]]


def run_steps(*steps: Step) -> list[str]:
    """Run the steps, each a time and a dictionary of overrides, and return the values written.

    By default, reports reach the arbiter, and Pacemaker shows the last value that was written.
    """
    values, pacemaker = ["i-1@earlier"], FakePacemaker()
    attribute = NodeAttribute(Settings(), pacemaker.writer)
    for now, overrides in steps:
        shown = overrides.get("shows", values[-1])
        view = ClusterView(
            overrides.get("state", "online"),
            resources=ResourceStatus(promotable=frozenset({"db-clone"})),
            membership=Membership(
                dc="n1",
                instance_ids=("i-1",) if shown.startswith("i-1") else (),
                reporting=frozenset(["n1"] if shown and not shown.endswith("-unheard") else []),
            ),
        )
        report_seen_at = {"i-1": overrides.get("report_seen_at", now)}
        snapshot = NodeState(
            "n1",
            "i-1",
            now,
            view,
            arbiter=ArbiterView(report_seen_at=report_seen_at),
            errors=CallErrors(cluster_poll=overrides.get("cluster_error", "")),
        )
        if "poll_fails_at" in overrides:
            attribute.record_poll_error(overrides["poll_fails_at"])
        pacemaker.snapshot, pacemaker.calls = snapshot, []
        pacemaker.dc_state = overrides.get("dc_state", "S_IDLE")
        attribute.step(snapshot)
        for call in pacemaker.calls:
            value = call.removeprefix("--name eip-arbiter-instance --update ")
            values.append("repair" if call.endswith("//transient_attributes[not(@id)]") else value)
    return values[1:]


def test_correct_attribute_is_not_rewritten() -> None:
    assert run_steps((0, {}), (100, {})) == []


def test_cib_is_repaired_only_if_attribute_is_missing_after_a_failed_poll() -> None:
    denied: Step = (0, {"cluster_error": "denied"})
    assert run_steps(denied, (1, {"shows": ""}), (2, {"shows": ""})) == ["repair", "i-1@1"]
    assert run_steps(denied, (1, {})) == []
    assert run_steps((1, {"shows": ""})) == ["i-1@1"]


def test_cib_is_repaired_if_a_poll_fails_after_the_snapshot_of_a_step_was_taken() -> None:
    assert run_steps((0, {"poll_fails_at": 0.5}), (3, {"shows": ""})) == ["repair", "i-1@3"]


def test_attribute_is_written_again_immediately_after_a_postponed_repair() -> None:
    values = run_steps(
        (0, {"cluster_error": "denied"}),
        (3, {"shows": "", "poll_fails_at": 3.5}),
        (6, {"shows": ""}),
    )
    assert values == ["i-1@3", "repair", "i-1@6"]


def test_attribute_is_not_written_while_pacemaker_is_unreadable() -> None:
    assert run_steps((0, {"shows": ""}), (35, {"shows": "", "state": "unknown"})) == ["i-1@0"]


BUSY = {"dc_state": "S_TRANSITION_ENGINE"}


def test_loss_of_aws_is_written_only_after_the_transition() -> None:
    lost = {"report_seen_at": 0}
    assert run_steps((20, lost | BUSY), (21, lost | BUSY), (22, lost)) == ["i-1@22-unheard"]


def test_cib_repair_waits_for_the_end_of_the_transition() -> None:
    missing = {"shows": ""}
    values = run_steps((0, {"cluster_error": "denied"}), (1, missing | BUSY), (2, missing))
    assert values == ["repair", "i-1@2"]
