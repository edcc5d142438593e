"""Trials of overlay addresses alone: EC2 refuses to change tables, and a person changes one."""

from __future__ import annotations

import time
from dataclasses import dataclass

from tools.lab.contest.trials import Trials
from tools.lab.solutions import RESOURCE

REFUSED_SECONDS = 30.0
_WHOLE_SECONDS = 60.0
_DRIFT_SECONDS = 150.0
"""What nobody has noticed by then nobody will: a check each minute leaves a young move alone."""


@dataclass(frozen=True)
class TablesRefused:
    """The holder lost its power while changes of route tables were refused, for `seconds`.

    `others_seconds`: so long after the fault all other tables led to the other node.
    `whole_seconds`: so long after the refusal's end that node served by every table, and nobody had
    cleaned up. None for never.
    """

    seconds: float
    others_seconds: float | None
    whole_seconds: float | None


class OverlayTrials(Trials):
    """The trials of one contender with an overlay address."""

    def tables_refused(self, count: int, seconds: float = REFUSED_SECONDS) -> TablesRefused:
        """The holder loses its power while EC2 refuses all changes of the first `count` tables."""
        holder, peer = self.settle()
        self._rest()
        tables = self._world.overlays[RESOURCE].tables
        faults = [
            self._place.aws.faults.set(
                "error",
                service="ec2",
                operation="ReplaceRoute",
                resource=refused,
                code="UnauthorizedOperation",
                status=403,
            )
            for refused in tables[:count]
        ]

        def others_lead() -> bool:
            leads = self._world.route_targets(RESOURCE)
            return all(leads[table] == peer for table in tables[count:])

        began = time.monotonic()
        self._cluster.power_off(holder)
        others_seconds = self._seconds_until(others_lead, began, seconds)
        time.sleep(max(0.0, began + seconds - time.monotonic()))
        for fault in faults:
            fault.clear()
        ended = time.monotonic()
        whole_seconds = self._seconds_until(
            lambda: self._serves_on() == (peer,), ended, _WHOLE_SECONDS
        )
        self._cluster.power_on(holder)
        self._whole_since = time.monotonic()
        return TablesRefused(seconds, others_seconds, whole_seconds)

    def drift(self) -> float | None:
        """A person leads one table to the other node: so long until it is put back."""
        holder, peer = self.settle()
        overlay = self._world.overlays[RESOURCE]

        def lead(node: str) -> None:
            self._place.aws.client("ec2", "operator").replace_route(
                RouteTableId=overlay.tables[0],
                DestinationCidrBlock=overlay.destination,
                NetworkInterfaceId=self._world.nodes[node].interface_id,
            )

        began = time.monotonic()
        lead(peer)
        seconds = self._seconds_until(
            lambda: set(self._world.route_targets(RESOURCE).values()) == {holder},
            began,
            _DRIFT_SECONDS,
        )
        lead(holder)
        return seconds
