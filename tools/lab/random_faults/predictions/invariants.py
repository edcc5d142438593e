"""Compares a prediction with the result of the fault.

A violation is either `false_ready` (the product predicted a failover that did not happen as
predicted) or `false_warning` (the product reported a problem that did not exist).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass


@dataclass(frozen=True)
class Prediction:
    """What the product reported before the fault.

    Attributes:
        is_serving: The active node was running the service. This is observed, not predicted.
        not_ready: The reconciler's readiness metric. 0 means that a failover would work.
        plan_target: The node that would get the IP according to `doctor`.
        plan_obstacles: The reasons that `doctor` gave why a failover would not work.
        plan_message: The summary from `doctor`.
        doctor_ok: The arbiter's `doctor` found no problem.
        doctor_message: The summary from the arbiter's `doctor`.
        agent_node: The standby node on which `eip-agent doctor` ran, if any.
        agent_level: The worst level among that command's checks that concern a failover.
        agent_failures: The names of all checks that failed in that command.
    """

    is_serving: bool
    not_ready: int
    plan_target: str | None
    plan_obstacles: tuple[str, ...]
    plan_message: str
    doctor_ok: bool
    doctor_message: str
    agent_node: str = ""
    agent_level: str = ""
    agent_failures: tuple[str, ...] = ()


def check_prediction(
    prediction: Prediction, new_node: str | None, fault: str, *, is_changed: bool = True
) -> Iterator[str]:
    """Yield a violation for each part of the prediction that was wrong.

    Args:
        prediction: What the product reported before the fault.
        new_node: The node that took over, or None if no node did.
        fault: The fault on the active node.
        is_changed: False if the cluster had exactly the documented configuration.
    """
    if not prediction.is_serving:
        if prediction.doctor_ok:
            yield "false_ready: doctor found no problem, but no node was serving before the fault"
        return
    if new_node is None:
        for claim in _list_ready_claims(prediction):
            yield f"false_ready: {claim}, but no node took over"
    elif fault != "stop":  # A clean stop can succeed even if a failover after a crash would not.
        for warning in _list_warnings(prediction, new_node):
            yield f"false_warning: {warning}, but {new_node} took over"
        if not prediction.not_ready and prediction.plan_target != new_node:
            yield f"false_ready: plan predicted {prediction.plan_target}, but {new_node} took over"
    if not is_changed and (failures := prediction.agent_failures):
        yield f"false_warning: eip-agent doctor failed on a correct cluster: {failures}"


def _list_ready_claims(prediction: Prediction) -> Iterator[str]:
    if prediction.not_ready == 0:
        yield "the reconciler reported the cluster as ready"
    if prediction.doctor_ok:
        yield f"doctor reported {prediction.doctor_message!r}"
    if not prediction.plan_obstacles:
        yield f"plan reported {prediction.plan_message!r}"
    if prediction.agent_level == "ok":
        yield f"eip-agent doctor on {prediction.agent_node} predicted a failover"


def _list_warnings(prediction: Prediction, new_node: str) -> Iterator[str]:
    if prediction.not_ready > 0:
        reasons = "; ".join(prediction.plan_obstacles) or prediction.doctor_message
        yield f"the reconciler reported the cluster as not ready ({reasons})"
    if prediction.plan_target is None:
        yield f"plan reported {prediction.plan_message!r}"
    if prediction.agent_level == "failure" and prediction.agent_node == new_node:
        yield f"eip-agent doctor on {new_node} ruled out a failover"
