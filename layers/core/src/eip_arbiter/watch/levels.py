"""What is so of a cluster at a look, counted: each count is a metric that an alarm watches.

A count is of now, whatever was told before, so it lasts exactly as long as what it is about.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Node


def levels(cases: Collection[Case] = (), not_ready: int = 0) -> Counter[str]:
    """By metric, how many of these addresses are in each trouble; of standbys, how many nodes."""
    return Counter(
        NotReady=not_ready,
        HolderSilent=sum(map(holder_is_silent, cases)),
        SplitBrain=sum(map(is_split_brain, cases)),
        MoveFailed=sum(map(readiness.move_is_stuck, cases)),
        StandbySilent=len(_silent_standbys(cases)),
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
