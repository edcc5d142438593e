"""A report as the state has it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from eip_contract.report import NodeReport, RequestProgress, ResourceState
from eip_contract.vote import Ballot


@dataclass(frozen=True, slots=True)
class LastReport:
    """What the arbiter keeps of a node's newest report, and when it received it.

    `late_ms`: how long EventBridge had it before, beyond what its time stamp of whole seconds can
    tell; 0 when it came at once.
    """

    received_at_ms: int
    incarnation: int
    seq: int
    next_report_within_ms: int
    node_name: str
    pacemaker_state: str
    quorate: bool
    quorum_mode: str
    members: tuple[str, ...]
    resources: Mapping[str, ResourceState]
    suspects: Mapping[str, int] = field(default_factory=dict)
    awaiting: tuple[str, ...] = ()
    failing: tuple[str, ...] = ()
    public_ips: tuple[str, ...] | None = None
    request: RequestProgress | None = None
    delay_ms: int = 0
    left: bool = False
    followed: tuple[str, ...] = ()
    ballot: Ballot | None = None

    @property
    def sent_at_ms(self) -> int:
        """When EventBridge took it from the node, at the latest."""
        return self.received_at_ms - self.delay_ms

    @classmethod
    def from_report(cls, report: NodeReport, received_at_ms: int, late_ms: int = 0) -> LastReport:
        """Keeps what decisions need; clocks and places of the node stay behind."""
        return cls(
            received_at_ms=received_at_ms,
            incarnation=report.incarnation,
            seq=report.seq,
            next_report_within_ms=report.next_report_within_ms,
            node_name=report.node_name,
            pacemaker_state=report.pacemaker.state,
            quorate=report.pacemaker.quorate,
            quorum_mode=report.pacemaker.quorum_mode,
            members=report.pacemaker.members,
            suspects={suspect.node_name: suspect.for_ms for suspect in report.suspects},
            resources=dict(report.resources),
            awaiting=report.awaiting,
            failing=report.failing,
            public_ips=report.public_ips,
            request=report.request,
            delay_ms=late_ms,
            left=report.left,
            followed=report.followed,
            ballot=report.ballot,
        )
