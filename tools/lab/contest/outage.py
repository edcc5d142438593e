"""Outages that AWS has had, replayed in short for each contender on the same cluster.

What failed is put on the embedded AWS, in its order; minutes here are hours there. Judged by where
Pacemaker runs the resource, where EC2 has the address, and what was stopped on a healthy node. With
an overlay address, the calls that change routes fail in place of those that move an Elastic IP.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from tools.lab.contest.trials import Trials
from tools.lab.deployment import OVERLAY_IP
from tools.lab.environment import real_cluster
from tools.lab.solutions import RESOURCE, Awseip, AwsVpcMoveIp, EipArbiter

if TYPE_CHECKING:
    from tools.lab.environment import Environment
    from tools.lab.solutions import Solution

_SAMPLE_SECONDS = 0.25


@dataclass(frozen=True)
class Step:
    """What begins or ends so many seconds after the begin; `act` gets the place and the holder."""

    at: float
    what: str
    act: Callable[[Environment, str], None]


@dataclass(frozen=True)
class Outage:
    """One outage: what happened at AWS, and its steps here."""

    what: str
    steps: tuple[Step, ...]
    seconds: float


@dataclass(frozen=True)
class Borne:
    """How a contender bore it, in seconds of the replay.

    `nobody_seconds`: no living node ran the resource. `away_seconds`: no node ran it at its
    address. `healthy_stops`: how often it was stopped on a node that was well.
    """

    contender: str
    nobody_seconds: float
    away_seconds: float
    healthy_stops: int


def _fails(service: str, code: str) -> Step:
    def act(place: Environment, _holder: str) -> None:
        place.aws.faults.set("error", service=service, code=code, status=503)

    return Step(5.0, f"{service} answers {code} to every call", act)


def _moving(place: Environment) -> str:
    """The operation of EC2 that moves the address."""
    return "ReplaceRoute" if RESOURCE in place.world.overlays else "AssociateAddress"


def _no_moves(place: Environment, _holder: str) -> None:
    place.aws.faults.set("error", operation=_moving(place), code="Unavailable", status=503)


def _queue_stands(place: Environment, _holder: str) -> None:
    place.aws.functions.async_queue_stalled = True


def _well(place: Environment, _holder: str) -> None:
    place.aws.faults.clear()
    place.aws.functions.async_queue_stalled = False


def _power_off(place: Environment, holder: str) -> None:
    place.cluster.power_off(holder)


def _bucket_is_empty(place: Environment, _holder: str) -> None:
    place.aws.faults.set("throttle", operation=_moving(place), times=4)


OUTAGES: Mapping[str, Outage] = {
    "2025-10": Outage(
        "us-east-1, 20 October 2025: DynamoDB is gone, Lambda's asynchronous events wait, EC2's "
        "API is throttled; the instances are well",
        (
            _fails("dynamodb", "InternalServerError"),
            _fails("ec2", "RequestLimitExceeded"),
            Step(5.0, "Lambda's asynchronous events wait", _queue_stands),
            Step(95.0, "all of it is well again", _well),
        ),
        120.0,
    ),
    "2026-03": Outage(
        "me-central-1, 1 March 2026: a zone loses its power, and for half a day EC2 associates no "
        "Elastic IP",
        (
            Step(5.0, "EC2 moves no address", _no_moves),
            Step(5.0, "the holder's zone loses its power", _power_off),
            Step(95.0, "EC2 moves addresses again", _well),
        ),
        120.0,
    ),
    "2026-05": Outage(
        "us-east-1, 7 May 2026: a zone is lost, and everybody in it moves at once",
        (
            Step(5.0, "EC2 throttles the first calls", _bucket_is_empty),
            Step(5.0, "the holder's zone is lost", _power_off),
        ),
        45.0,
    ),
}


class Replay(Trials):
    """One contender in one outage."""

    def play(self, outage: Outage, tell: Callable[[str], None]) -> Borne:
        """Plays it to its end, and puts all back."""
        holder, _ = self.settle()
        self._rest()
        stops = {name: self._operations(name, "stop") for name in self._cluster.nodes}
        began, steps = time.monotonic(), list(outage.steps)
        nobody = away = 0.0
        shown = ""
        while (now := time.monotonic() - began) < outage.seconds:
            while steps and steps[0].at <= now:
                step = steps.pop(0)
                tell(f"{now:6.1f} s  {step.what}")
                step.act(self._place, holder)
            running, at = self._cluster.started_on(self._contender.last), self._serves_on()
            place = self._world.holder(RESOURCE) or "nobody"
            seen = f"runs on {', '.join(running) or 'no node'}, the address is with {place}"
            if seen != shown:
                tell(f"{now:6.1f} s    {self._contender.name} {seen}")
                shown = seen
            time.sleep(_SAMPLE_SECONDS)
            lasted = time.monotonic() - began - now
            nobody += 0.0 if running else lasted
            away += 0.0 if at else lasted
        well = [name for name in self._cluster.nodes if self._cluster.node(name).powered]
        stopped = sum(self._operations(name, "stop") - stops[name] for name in well)
        _well(self._place, holder)
        if holder not in well:
            self._cluster.power_on(holder)
        return Borne(self._contender.name, round(nobody, 1), round(away, 1), stopped)


def replay(which: str, tell: Callable[[str], None], *, overlay: bool = False) -> list[Borne]:
    """Plays an outage for what people run today and for the project, on one cluster.

    `overlay`: with an overlay address in three route tables, in place of an Elastic IP.
    """
    outage = OUTAGES[which]
    tell(f"{outage.what}.")
    found = []
    today: Solution = AwsVpcMoveIp() if overlay else Awseip()
    addresses: dict[str, Any] = (
        {"resources": (), "overlays": {RESOURCE: OVERLAY_IP}} if overlay else {}
    )
    with real_cluster(2, token_ms=1000, **addresses) as place:
        for contender in (today, EipArbiter()):
            tell(f"\n{contender.name}")
            contender.join(place)
            found.append(Replay(place, contender).play(outage, tell))
            place.cluster.wait_online()
            if contender.needs_clean_up:
                place.cluster.clean_up(RESOURCE)  # or the next one inherits its bans
            contender.leave(place)
    return found


def render(found: list[Borne]) -> str:
    """The table at the end; embedded AWS, control plane only."""
    columns = "nobody ran it", "not at its address", "stopped on a node that is up"
    lines = [f"{'seconds':<16}" + "".join(f"{name:>28}" for name in columns)]
    for borne in found:
        cells = (*(f"{s:.1f} s" for s in (borne.nobody_seconds, borne.away_seconds)),)
        stops = f"{borne.healthy_stops} times"
        lines.append(f"{borne.contender:<16}" + "".join(f"{c:>28}" for c in (*cells, stops)))
    return "\n".join(lines)
