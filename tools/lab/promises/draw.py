"""What a promise round is: a cluster of some kind, what is twisted in it, and the fault.

A plan is a value, drawn without a look at any cluster.
"""

from __future__ import annotations

import random
from dataclasses import dataclass

ROUNDS_OF_A_CLUSTER = 10
TWO_NODES = 2
RESOURCES = ("eip", "web-ip", "ip.1", "EIP_a")
PARTS = ("", "first", "last")
"""Whether the resource is in a group with another one, and where it stands there."""
QUORUM = {
    2: ("", "two_node: 1, wait_for_all: 0", "expected_votes: 2"),
    3: ("", "", "auto_tie_breaker: 1", "wait_for_all: 1, last_man_standing: 1"),
}
"""By the number of nodes, votequorum's options; empty is what `pcs` writes."""
ACLS = OVERLAYS = 1 / 4
FAULTS = {"power_loss": 3, "stop": 1}
TWISTS = {
    "nothing": 3,
    "ban": 2,
    "ban_of_a_part": 2,
    "preference": 2,
    "reluctance": 2,
    "rule_by_attribute": 2,
    "ban_with_a_lifetime": 2,
    "opt_in": 2,
    "with_another": 3,
    "never_with_another": 2,
    "another_with_it": 3,
    "after_another": 2,
    "with_a_clone": 2,
    "failed_start": 3,
    "failed_part": 2,
    "failed_once": 2,
    "failed_alike": 1,
    "standby": 2,
    "standby_till_reboot": 2,
    "maintenance_of_node": 2,
    "maintenance_mode": 2,
    "unmanaged": 2,
    "maintenance_of_resource": 1,
    "disabled": 1,
    "disabled_part": 2,
    "unmanaged_part": 1,
    "health": 3,
    "second_set": 2,
    "no_quorum_policy": 3,
    "capacity": 2,
    "ticket": 1,
    "default": 2,
    "fencing": 1,
    "fencing_with_a_device": 4,
    "node_off": 3,
    "stack_stopped": 2,
    "agent_ended": 2,
    "kept_by_tag": 2,
    "paused": 1,
    "discovery": 1,
}
"""What is done to a cluster, by name, and how often among the others."""
SEVERAL = (0.5, 0.35, 0.15)
"""How often one, two or three of them."""


@dataclass(frozen=True)
class Kind:
    """One cluster: it is made once for several rounds."""

    size: int
    resource: str
    part: str
    quorum: str
    acls: bool
    overlay: bool = False

    def __str__(self) -> str:
        place = f", {self.part} in its group" if self.part else ""
        quorum = f", {self.quorum}" if self.quorum else ""
        acls = ", ACLs" if self.acls else ""
        overlay = ", an overlay address" if self.overlay else ""
        return f"{self.size} nodes, {self.resource}{place}{quorum}{acls}{overlay}"


@dataclass(frozen=True)
class Plan:
    """One round."""

    seed: int
    number: int
    kind: Kind
    twists: tuple[str, ...]
    fault: str

    @property
    def chance(self) -> random.Random:
        """What draws the details of the twists, the same each time."""
        return random.Random(f"{self.seed}/{self.number}/details")  # noqa: S311 - repeatable

    def __str__(self) -> str:
        return f"{' + '.join(self.twists)}, then {self.fault} ({self.kind})"


def cluster_of(number: int) -> int:
    """Which cluster of its size a round is played on."""
    return (number - 1) // (2 * ROUNDS_OF_A_CLUSTER)


def draw(seed: int, number: int) -> Plan:
    """The plan of a round; odd rounds are for two nodes, even ones for three."""
    size = 2 if number % 2 else 3
    of_cluster = random.Random(f"{seed}/{size}/{cluster_of(number)}")  # noqa: S311 - repeatable
    kind = Kind(
        size,
        of_cluster.choice(RESOURCES),
        of_cluster.choice(PARTS),
        of_cluster.choice(QUORUM[size]),
        of_cluster.random() < ACLS,
        of_cluster.random() < OVERLAYS,
    )
    rng = random.Random(f"{seed}/{number}")  # noqa: S311
    (several,) = rng.choices((1, 2, 3), SEVERAL)
    left = {name: w for name, w in TWISTS.items() if kind.part or not name.endswith("part")}
    twists: list[str] = []
    while len(twists) < several:
        (name,) = rng.choices(list(left), list(left.values()))
        twists.append(name)
        del left[name]
    (fault,) = rng.choices(list(FAULTS), list(FAULTS.values()))
    return Plan(seed, number, kind, tuple(twists), fault)
