"""Draws the plan of a prediction run from a seed: a cluster, changes to it, and a fault."""

from __future__ import annotations

from dataclasses import dataclass

from tools.lab.random_faults.plan import create_rng, draw_name, get_cluster_size
from tools.lab.random_faults.predictions.changes import CHANGES
from tools.lab.random_faults.predictions.cluster import ClusterSpec

RUNS_PER_CLUSTER = 10
FAULT_WEIGHTS = {"power_loss": 3, "stop": 1}
QUORUM_OPTIONS = {
    2: ("", "two_node: 1, wait_for_all: 0", "expected_votes: 2"),
    3: ("", "", "auto_tie_breaker: 1", "wait_for_all: 1, last_man_standing: 1"),
}
"""The votequorum options to draw from, by cluster size."""


@dataclass(frozen=True)
class PredictionPlan:
    """One prediction run. `changes` are keys of `CHANGES`, and `fault` hits the active node."""

    seed: int
    number: int
    cluster: ClusterSpec
    changes: tuple[str, ...]
    fault: str

    def __str__(self) -> str:
        return f"{' + '.join(self.changes)}, then {self.fault} ({self.cluster})"


def get_cluster_index(run_number: int) -> int:
    """Return the index of a run's cluster. Runs with the same index and size share a cluster."""
    return (run_number - 1) // (2 * RUNS_PER_CLUSTER)


def draw_prediction_plan(seed: int, number: int) -> PredictionPlan:
    """Draw the plan of a run, with one to three different changes."""
    size = get_cluster_size(number)
    rng = create_rng(seed, size, get_cluster_index(number))
    cluster = ClusterSpec(
        size=size,
        resource=rng.choice(("eip", "web-ip", "ip.1", "EIP_a")),
        group_position=rng.choice(("", "first", "last")),
        quorum=rng.choice(QUORUM_OPTIONS[size]),
        acls=rng.random() < 1 / 4,
        overlay=rng.random() < 1 / 4,
    )
    rng = create_rng(seed, number)
    (count,) = rng.choices((1, 2, 3), weights=(0.5, 0.35, 0.15))
    weights = {
        name: weight
        for name, (weight, _) in CHANGES.items()
        if cluster.group_position or not name.startswith("group_member")
    }
    changes = []
    for _ in range(count):
        changes.append(draw_name(rng, weights))
        del weights[changes[-1]]
    return PredictionPlan(seed, number, cluster, tuple(changes), draw_name(rng, FAULT_WEIGHTS))
