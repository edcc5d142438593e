"""What is so of a cluster at a look, counted: each count is a metric that an alarm watches.

A count is of now, whatever was told before, so it lasts exactly as long as what it is about.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import astuple, dataclass

from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Node


@dataclass(frozen=True, slots=True)
class Levels:
    """How many are in each trouble now that an alarm is about: addresses, of standbys nodes.

    A level lasts as long as its trouble, unlike an event.
    """

    not_ready: int = 0
    holder_silent: int = 0
    split_brain: int = 0
    move_failed: int = 0
    standby_silent: int = 0

    def __add__(self, other: Levels) -> Levels:
        """Both together."""
        pairs = zip(astuple(self), astuple(other), strict=True)
        return Levels(*(mine + theirs for mine, theirs in pairs))

    def metrics(self) -> dict[str, int]:
        """Each level by the name of its metric."""
        return {
            "NotReady": self.not_ready,
            "HolderSilent": self.holder_silent,
            "SplitBrain": self.split_brain,
            "MoveFailed": self.move_failed,
            "StandbySilent": self.standby_silent,
        }


def levels(cases: Collection[Case], not_ready: int) -> Levels:
    """The levels of a cluster, of which so many addresses are not ready."""
    return Levels(
        not_ready=not_ready,
        holder_silent=sum(map(holder_is_silent, cases)),
        split_brain=sum(map(is_split_brain, cases)),
        move_failed=sum(map(readiness.move_is_stuck, cases)),
        standby_silent=len(_silent_standbys(cases)),
    )


def holder_is_silent(case: Case) -> bool:
    """Whether the holder has broken its promise of a next report."""
    return case.holder is not None and not case.is_fresh(case.holder)


def is_split_brain(case: Case) -> bool:
    """Whether another node claims what an answering holder keeps, or does not see that holder.

    Its Pacemaker gives the refused start up long before the nodes see each other again. The refusal
    that the state remembers does not tell: a late report ends it, and a pause keeps it.
    """
    others = readiness.standbys(case)
    return case.holder_answers and (
        bool(case.claimants) or any(_is_apart(case, node) for node in others)
    )


def _is_apart(case: Case, node: Node) -> bool:
    """Whether a node whose Pacemaker runs has the holder not among its members."""
    report = node.report
    if report is None or case.holder is None or not case.is_fresh(node):
        return False
    return report.pacemaker_state == "online" and case.holder.name not in report.members


def _silent_standbys(cases: Collection[Case]) -> set[str]:
    """The instances that should be able to take an address over and do not report."""
    holders = {case.address.holder for case in cases}
    return {
        node.instance_id
        for case in cases
        for node in readiness.standbys(case)
        if node.instance_id not in holders and not node.nofailover and not case.is_fresh(node)
    }
