"""What the dashboard's widget shows: every cluster in one table, or one cluster with all of it.

It reads and never writes; the buttons on its pages call the operate function.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from eip_contract.fields import NAME_PATTERN

from eip_arbiter.fleet.clusters import ClusterHealth, FleetReader, HealthChecker
from eip_arbiter.ports import StoreError
from eip_arbiter.widget.buttons import Buttons
from eip_arbiter.widget.cluster_page import cluster_page
from eip_arbiter.widget.markup import Element, element
from eip_arbiter.widget.overview import overview
from eip_arbiter.widget.style import frame

LINES = 30
"""The last move may be some lines back."""

DESCRIPTION = """\
## EIP Arbiter
Every cluster, the worst first: its problems, its active node, and whether a failover would work.
Each cluster has a page of its own.

Parameters: `cluster`, to show one cluster only. A viewer needs `lambda:InvokeFunction` on this
function, and on the operate function for the buttons.
"""


class ZoneReader(Protocol):
    """Where nodes are."""

    def get_zones(self, instance_ids: Sequence[str]) -> Mapping[str, str]:
        """The Availability Zone of each instance, as far as EC2 tells."""


@dataclass(frozen=True)
class Dashboard:
    """What the widget reads from; `operate_arn` is the function that its buttons call."""

    reader: FleetReader
    zones: ZoneReader
    checker: HealthChecker
    api_arn: str

    def render(self, event: Mapping[str, Any], widget_arn: str) -> str:
        """The HTML for a dashboard's request, or the description that its editor asks for.

        Args:
            event: what CloudWatch sends.
            widget_arn: this very function, as CloudWatch called it.
        """
        if event.get("describe"):
            return DESCRIPTION
        context = event.get("widgetContext")
        context = context if isinstance(context, dict) else {}
        buttons = Buttons(self.api_arn, widget_arn, self.checker.clock())
        try:
            parts = self._page(_wanted(event, context), buttons)
        except StoreError as error:
            parts = [
                element("h2", "The state of the clusters cannot be read"),
                element("p", f"{error}", class_="bad"),
                element("p", "Addresses stay where they are, and the services run on."),
                buttons.page("Refresh"),
            ]
        return frame(*parts, dark=context.get("theme") == "dark")

    def _page(self, wanted: str, buttons: Buttons) -> list[Element]:
        if wanted:
            (read,) = self.reader.read_clusters([wanted])
            # CloudWatch sends the fields of a widget along when it refreshes it: the page stays.
            shown = element("input", type="hidden", name="shown", value=wanted)
            back = element("nav", buttons.page("← All clusters"))
            return [back, *self._cluster(self.checker.check_record(read), buttons), shown]
        fleet = self.checker.check_fleet(self.reader)
        # A table of one line would only be in the way.
        is_only = len(fleet.clusters) == 1 and not fleet.unread_count
        return self._cluster(fleet.clusters[0], buttons) if is_only else overview(fleet, buttons)

    def _cluster(self, cluster: ClusterHealth, buttons: Buttons) -> list[Element]:
        if cluster.state is None:
            return cluster_page(cluster, buttons, {}, (), {})
        zones = self.zones.get_zones(sorted(cluster.state.nodes))
        lines = self.reader.read_history(cluster.cluster_id, LINES)
        return cluster_page(cluster, buttons, zones, lines, self.reader.read_probe_results())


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
    return named if isinstance(named, str) and NAME_PATTERN.match(named) else ""
