"""What the dashboard's widget shows: every cluster in one table, or one cluster with all of it.

It reads and never writes; the buttons on its pages call the operate function.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from eip_contract.fields import NAME

from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import Address, HistoryEntry, Phase, Snapshot
from eip_arbiter.fleet.clusters import ClusterState
from eip_arbiter.fleet.survey import Fleet, FleetReader, Read, look, survey
from eip_arbiter.fleet.times import ago
from eip_arbiter.looks import Outside
from eip_arbiter.ports import StoreUnansweredError
from eip_arbiter.widget.buttons import Buttons
from eip_arbiter.widget.cluster_page import AddressView, ClusterView, Statement, cluster_page
from eip_arbiter.widget.last_move import last_grant, stages
from eip_arbiter.widget.markup import Element, element, prose
from eip_arbiter.widget.nodes import labels, node_view, ordered, sights, targets
from eip_arbiter.widget.overview import overview
from eip_arbiter.widget.picture import picture
from eip_arbiter.widget.style import frame

LINES, LINES_SHOWN = 30, 8
"""The last move may be some lines back."""
UNSEEN_MS, FORGOTTEN_MS = 180_000, 86_400_000
"""The probe looks once a minute, and two looks may fail to be written. Of one that has said nothing
for a day nobody expects a word."""

DESCRIPTION = """\
## EIP Arbiter
How each cluster is, the worst first: who holds each address and since when, whether a failover
would work now, and what needs a person. Each cluster has a page of its own.

Parameters: `cluster`, to show one cluster only. A viewer needs `lambda:InvokeFunction` on this
function, and on the operate function for the buttons.
"""


class Zones(Protocol):
    """Where nodes are."""

    def of(self, instance_ids: Sequence[str]) -> Mapping[str, str]:
        """The Availability Zone of each instance, as far as EC2 tells."""
        ...


@dataclass(frozen=True)
class Board:
    """What the widget reads from; `operate_arn` is the function that its buttons call."""

    reader: FleetReader
    zones: Zones
    policy: Policy
    clock: Callable[[], int]
    operate_arn: str

    def show(self, event: Mapping[str, Any], widget_arn: str) -> str:
        """The HTML for a dashboard's request, or the description that its editor asks for.

        Args:
            event: what CloudWatch sends.
            widget_arn: this very function, as CloudWatch called it.
        """
        if event.get("describe"):
            return DESCRIPTION
        context = event.get("widgetContext")
        context = context if isinstance(context, dict) else {}
        buttons = Buttons(self.operate_arn, widget_arn, self.clock())
        try:
            parts = self._page(_wanted(event, context), buttons)
        except StoreUnansweredError as error:
            parts = (
                element("h2", "The state of the clusters cannot be read"),
                element("p", f"{error}", class_="bad"),
                element("p", "Addresses stay where they are, and the services run on."),
                buttons.page("Look again"),
            )
        return frame(*parts, dark=context.get("theme") == "dark")

    def _page(self, wanted: str, buttons: Buttons) -> tuple[Element, ...]:
        if wanted:
            (read,) = self.reader.read([wanted])
            return self._cluster(read, buttons, is_only=False)
        fleet = survey(self.reader, self.policy, self.clock)
        return self._only(fleet, buttons) or overview(fleet, buttons)

    def _only(self, fleet: Fleet, buttons: Buttons) -> tuple[Element, ...]:
        """The page of a cluster that is the only one: a table of one line is in nobody's way."""
        if len(fleet.clusters) + fleet.unread != 1 or fleet.clusters[0].snapshot is None:
            return ()
        (read,) = self.reader.read([fleet.clusters[0].cluster_id])
        return self._cluster(read, buttons, is_only=True)

    def _cluster(self, read: Read, buttons: Buttons, *, is_only: bool) -> tuple[Element, ...]:
        cluster = look(read, self.policy, buttons.now_ms)
        if cluster.snapshot is None or not cluster.snapshot.addresses:
            needs = [element("li", prose(need)) for need in cluster.needs]
            return (
                element("nav", buttons.page("← All clusters")),
                element("h2", cluster.cluster_id),
                element("ul", *needs, class_="bad"),
            )
        view = self._view(cluster, cluster.snapshot, read, buttons.now_ms)
        return cluster_page(view, buttons, is_only=is_only)

    def _view(
        self, cluster: ClusterState, snapshot: Snapshot, read: Read, now_ms: int
    ) -> ClusterView:
        nodes, zones = ordered(snapshot), self.zones.of(sorted(snapshot.nodes))
        addresses = [snapshot.addresses[address.resource] for address in cluster.addresses]
        cases = [Case(snapshot, address, self.policy, now_ms) for address in addresses]
        lines, outside = self.reader.newest(cluster.cluster_id, LINES), self.reader.outside()
        grant = last_grant(lines)
        moved = next((c for c in cases if grant and c.address.resource == grant.resource), None)
        called = labels(nodes)
        views = [
            node_view(node, cases, zones.get(node.instance_id, ""), called[node.instance_id])
            for node in nodes
        ]
        return ClusterView(
            cluster=cluster,
            addresses=[
                AddressView(
                    address=address,
                    holder=called.get(case.address.holder or "", address.holder or ""),
                    outside=_outside(case, outside.get(address.public_ip)),
                    targets=targets(case, called),
                    order=case.address.order,
                    order_by=_given_by(case.address, lines),
                    order_to=case.name(case.address.order.target) if case.address.order else "",
                    unready_since_ms=read.seen.unready[address.resource].since_ms
                    if address.resource in read.seen.unready
                    else 0,
                )
                for address, case in zip(cluster.addresses, cases, strict=True)
            ],
            nodes=views,
            picture=picture(
                [view.drawn() for view in views],
                sights(nodes, cases[0], called),
                [address.public_ip for address in addresses if address.holder is None],
            ),
            paused_by=snapshot.paused_by,
            move=grant.text if grant and moved else "",
            stages=stages(grant, lines, moved) if grant and moved else (),
            lines=lines[:LINES_SHOWN],
        )


def _wanted(event: Mapping[str, Any], context: Mapping[str, Any]) -> str:
    """The cluster that is asked for, "" for all.

    A button names it, or the dashboard's own parameter. Else it is the one whose page is open:
    CloudWatch sends the fields of that page along when it refreshes the widget.
    """
    named = event.get("cluster")
    if named is None:
        forms = context.get("forms")
        fields = forms.get("all") if isinstance(forms, dict) else None
        named = fields.get("shown") if isinstance(fields, dict) else None
    return named if isinstance(named, str) and NAME.match(named) else ""


def _given_by(address: Address, lines: Sequence[HistoryEntry]) -> str:
    """Who gave the standing order and why, as its line of history ends."""
    if address.order is None:
        return ""
    begins = f"order {address.order.id} is accepted"
    line = next((line for line in lines if line.text.startswith(begins)), None)
    _, by, who = line.text.rpartition(" (by ") if line else ("", "", "")
    return f" by {who.removesuffix(')')}" if by else ""


def _outside(case: Case, word: Outside | None) -> Statement:
    """EC2's word on where the address is, and the probe's on whether anybody gets there."""
    address, now_ms = case.address, case.now_ms
    is_settled = address.holder is not None and address.phase is Phase.SETTLED
    there = "EC2 has it with no node"
    if address.holder:
        since = ago(now_ms - address.changed_at_ms)
        there = f"EC2 confirmed the move {since}" if is_settled else "EC2 has yet to move it"
    if word is None or now_ms - word.at_ms > FORGOTTEN_MS:
        return Statement("dim", f"{there}. Nobody checks from outside whether it answers.")
    seen = ago(now_ms - word.at_ms)
    if now_ms - word.at_ms > UNSEEN_MS:
        return Statement("warn", f"{there}. The last check from outside was {seen}.")
    if is_settled and not word.is_about(address.changed_at_ms):
        return Statement("dim", f"{there}. Nobody has checked from outside since.")
    if word.why:
        fails = f"From outside it has not answered for {ago(now_ms - word.since_ms)[:-4]}"
        return Statement("bad", f"{there}. {fails}: {word.why}")
    tone = "good" if is_settled else "dim"
    return Statement(tone, f"{there}. From outside it answered {seen}.")
