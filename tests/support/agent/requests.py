"""Builders and a driver for tests of failover requests and their bans."""

from __future__ import annotations

from typing import Any

from eip_agent.node_state import MoveBan, NodeState, Placement, Service
from eip_agent.pacemaker.actions.failover_requests import FailoverRequests
from eip_agent.pacemaker.actions.move_bans import MoveBans

from tests.support.agent.builders import (
    ME,
    PEER,
    FakePacemaker,
    build_node_state,
    status,
    with_view,
)
from tests.support.agent.records import with_fields

BAN, UNBAN = "--patch", "--delete-all"
BUSY = "S_TRANSITION_ENGINE"
BANS_PEER = {"o1": MoveBan(frozenset({"web"}), frozenset({"n2"}))}
BANS_ME = {"o0": MoveBan(frozenset({"web"}), frozenset({"n1"}))}
PROMOTABLE: dict[str, Any] = {"pacemaker__resources__promotable": frozenset({"db-clone"})}
RUNNING_ON_PEER = with_view(
    membership__dc="n2",
    membership__quorate=True,
    membership__online=frozenset({"n1", "n2"}),
    resources__roles={"eip": "stopped", "app": "stopped", "vip": "stopped"},
    resources__top_level={"eip": "web"},
    resources__running_on={"eip": frozenset({"n2"})},
)


def state_with_request(now: float = 0.0, *, force: bool = False, **changes: Any) -> NodeState:
    """Return the state of n1, the target of request o1. The service is `eip` and `app`."""
    request = status(
        PEER, request_id="o1", request_target=ME, request_until_ms=5_000, request_force=force
    )
    times = dict.fromkeys(
        ("now", "arbiter__read_at", "poll__read_at", "forecast__checked_at", "services__read_at"),
        now,
    )
    base = build_node_state(
        arbiter__status=request,
        pacemaker=RUNNING_ON_PEER,
        forecast__placements={"eip": Placement(True)},
        services__by_resource={"eip": Service(enabled_parts=("eip", "app"))},
        **times,
    )
    return with_fields(base, **changes)


def state_with_ban(now: float, **changes: Any) -> NodeState:
    """Return `state_with_request` after the request's ban has taken effect."""
    return state_with_request(now, **{"pacemaker__resources__move_bans": BANS_PEER, **changes})


class RequestDriver:
    """Runs the agent's handling of requests and bans against a `FakePacemaker`."""

    def __init__(self) -> None:
        self.pacemaker = FakePacemaker()
        self._bans = MoveBans(self.pacemaker.writer, self.pacemaker)
        self._requests = FailoverRequests(self.pacemaker.writer, self._bans)

    @property
    def progress(self) -> str:
        """The reported state and details, or "" if there is no request."""
        progress = self._requests.progress
        return f"{progress.state}: {progress.detail}" if progress else ""

    def run(self, *snapshots: NodeState, dc_state: str = "S_IDLE") -> list[str]:
        """Run a step for each snapshot. Return the commands, with `BAN` and `UNBAN` abbreviated."""
        self.pacemaker.calls, self.pacemaker.dc_state = [], dc_state
        for snapshot in snapshots:
            self.pacemaker.snapshot = snapshot
            self._requests.step(snapshot, 1_000)
            self._bans.step(snapshot)
        calls = self.pacemaker.calls
        return [call.split()[0] if call.startswith((BAN, UNBAN)) else call for call in calls]
