"""The kinds of trouble that the lab plays, in minutes, and which alarms each of them is about."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from core.harness import Cluster
from eip_contract.report import NodeReport

from alarms.lives import (
    Lives,
    Say,
    calm,
    given_up,
    handed_over,
    on_n2,
    split,
    without,
)

FIVE = (
    "NotReadyAlarm",
    "SplitBrainAlarm",
    "HolderSilentAlarm",
    "StandbySilentAlarm",
    "MoveFailedAlarm",
)
"""The alarms on levels."""
CALM_MINUTES, AFTER_MINUTES = 3, 6


@dataclass(frozen=True)
class Step:
    """So many minutes in which the nodes say the same; `first` is done before they begin."""

    minutes: int
    phase: str
    say: Say
    first: Callable[[Lives], object] = lambda _lives: None


@dataclass(frozen=True, eq=False)
class Scene:
    """A calm cluster, then the steps; `about` says from which minute to which an alarm lasts."""

    name: str
    steps: tuple[Step, ...]
    about: Mapping[str, tuple[int, int]] = field(default_factory=dict)

    def play(self, lives: Lives) -> None:
        """From the first calm minute to the last."""
        lives.pass_minutes(CALM_MINUTES, "calm", calm)
        for step in self.steps:
            step.first(lives)
            lives.pass_minutes(step.minutes, step.phase, step.say)
        lives.aws.faults.clear()


def _healed(say: Say = calm, first: Callable[[Lives], object] | None = None) -> Step:
    return Step(AFTER_MINUTES, "over", say, first or (lambda _lives: None))


def _n2_takes_over(cluster: Cluster) -> list[NodeReport]:
    return [cluster.claims("n2", for_ms=3_000)]


def _n2_alone(cluster: Cluster) -> list[NodeReport]:
    return [cluster.runs("n2", lost=("n1",))]


def _pause(lives: Lives) -> None:
    lives.local.operate({"verb": "pause", "cluster": lives.cluster.id, "minutes": 120})


def _resume(lives: Lives) -> None:
    lives.local.operate({"verb": "resume", "cluster": lives.cluster.id})


def _fail_over(lives: Lives) -> None:
    lives.local.operate({"verb": "failover", "cluster": lives.cluster.id, "target": "n2"})


def _refuse(times: int | None = None) -> Callable[[Lives], object]:
    code = "UnauthorizedOperation" if times else "InternalError"
    return lambda lives: lives.aws.faults.set(
        "error", principal="local", operation="AssociateAddress", code=code, times=times
    )


def _blind(lives: Lives) -> None:
    lives.aws.faults.set("error", principal="local", operation="DescribeAddresses", status=400)


def _sees_again(lives: Lives) -> None:
    lives.aws.faults.clear()


SCENES = (
    Scene("planned stop", (Step(1, "n1 stops it", handed_over), Step(7, "on n2", on_n2))),
    Scene(
        "power loss",
        (
            Step(1, "n1 dies", _n2_takes_over),
            Step(9, "n1 is dead", _n2_alone),
            _healed(on_n2),
        ),
        {"NotReadyAlarm": (3, 13), "StandbySilentAlarm": (3, 13)},
    ),
    Scene(
        "split-brain",
        (Step(2, "both claim", split), Step(10, "n2 has given up", given_up), _healed()),
        # n2 failed: it could not take over.
        {"SplitBrainAlarm": (3, 15), "NotReadyAlarm": (5, 15)},
    ),
    Scene(
        "split-brain while paused",
        (Step(10, "both claim", split, _pause), _healed(first=_resume)),
        {"SplitBrainAlarm": (3, 13), "NotReadyAlarm": (3, 13)},
    ),
    Scene(
        "AWS outage",
        (Step(8, "AWS unreachable", without("n1", "n2"), _blind), _healed(first=_sees_again)),
        {"NotReadyAlarm": (3, 11)},
    ),
    Scene(
        "forced failover",
        (Step(1, "ordered to n2", handed_over, _fail_over), Step(7, "on n2", on_n2)),
    ),
    Scene(
        "holder without AWS",
        (Step(10, "n1 is silent", without("n1")), _healed()),
        {"HolderSilentAlarm": (3, 13)},
    ),
    Scene(
        "standby without AWS",
        (Step(10, "n2 is silent", without("n2")), _healed()),
        {"StandbySilentAlarm": (3, 13), "NotReadyAlarm": (3, 13)},
    ),
    Scene(
        "EC2 refuses a move",
        (Step(9, "EC2 refuses", handed_over, _refuse()), _healed(on_n2, _sees_again)),
        {"MoveFailedAlarm": (3, 12), "NotReadyAlarm": (3, 12)},
    ),
    Scene(
        "EC2 refuses a move once",
        (Step(1, "refused once", handed_over, _refuse(times=1)), Step(7, "on n2", on_n2)),
    ),
    Scene(
        "the watch fails in a split-brain",
        (
            Step(4, "both claim", split),
            Step(8, "and no check", split, _blind),
            Step(3, "checks again", split, _sees_again),
            _healed(),
        ),
        {"SplitBrainAlarm": (3, 18), "NotReadyAlarm": (7, 15)},
    ),
)
