"""What can be pressed on the dashboard: pages of the widget itself, and the operator's verbs.

CloudWatch gives the element before a `cwdb-action` the behaviour that the action describes:
https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_interactivity.html
That element is a `span` around a real button, which a keyboard reaches. Each pair has a parent of
its own, so that no action can come to stand behind another one's button.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from eip_arbiter.decision.snapshot import Order
from eip_arbiter.fleet.addresses import AddressState
from eip_arbiter.fleet.clusters import ClusterState
from eip_arbiter.fleet.times import until
from eip_arbiter.widget.markup import Element, element

BY = "a dashboard button"
"""CloudWatch does not tell the function who pressed it; CloudTrail knows."""
PAUSE_MINUTES = 60
Look = Literal["", "main", "link"]


@dataclass(frozen=True, slots=True)
class Target:
    """A node that an order may send an address to."""

    name: str
    instance_id: str


@dataclass(frozen=True, slots=True)
class Buttons:
    """The buttons of one page, as of `now_ms`."""

    operate_arn: str
    widget_arn: str
    now_ms: int

    def page(self, label: str, cluster_id: str = "") -> Element:
        """Leads to the page of a cluster, or to all of them."""
        action = element(
            "cwdb-action",
            json.dumps({"cluster": cluster_id}),
            action="call",
            endpoint=self.widget_arn,
        )
        return element("span", _button(label, "link"), action)

    def order(self, cluster: ClusterState, address: AddressState, target: Target) -> Element:
        """Sends the service to a node.

        Pressed twice on the same page it is one order, by its request id. That has the page's
        time: a button whose order came to nothing is not dead for good.
        """
        request = {
            "verb": "switchover",
            "cluster": cluster.cluster_id,
            "resource": address.resource,
            "holder": address.holder or "nobody",
            "target": target.instance_id,
            "request_id": f"dashboard-{self.now_ms // 1000}-{target.instance_id}",
            "wait_seconds": 0,
        }
        ask = (
            f"Switch {address.public_ip} ({address.resource}) over from {request['holder']} to "
            f"{target.name}? Now: {_now(address)}. Pacemaker starts the service on {target.name}, "
            "and the address follows: connections break for some seconds."
        )
        return self._verb(f"Switch over to {target.name}", request, ask, "main")

    def cancel(self, cluster: ClusterState, address: AddressState, order: Order) -> Element:
        """Takes a standing order back."""
        about = {"cluster": cluster.cluster_id, "resource": address.resource, "order": order.id}
        ask = (
            f"Cancel order {order.id}? Now: {_now(address)}. If Pacemaker is already moving the "
            "service, the address follows it."
        )
        return self._verb("Cancel the order", {"verb": "cancel", **about}, ask)

    def pause(self, cluster: ClusterState) -> Element:
        """Holds automatic moves back for an hour."""
        request = {"verb": "pause", "cluster": cluster.cluster_id, "minutes": PAUSE_MINUTES}
        now = cluster.needs[0] if cluster.needs else "nothing is wrong"
        ask = (
            f"Pause {cluster.cluster_id} for one hour? Now: {now}. During the pause no address "
            "moves by itself, not even if a node dies. Your own orders still work."
        )
        return self._verb("Pause for 1 hour", request, ask)

    def resume(self, cluster: ClusterState) -> Element:
        """Ends a pause."""
        request = {"verb": "resume", "cluster": cluster.cluster_id}
        ends = until(cluster.paused_until_ms or 0, self.now_ms)
        ask = (
            f"Resume {cluster.cluster_id}? Now: it is paused until {ends}. The rules decide again "
            "at once, so an address may move right away."
        )
        return self._verb("Resume now", request, ask)

    def _verb(
        self, label: str, request: Mapping[str, Any], confirmation: str, look: Look = ""
    ) -> Element:
        action = element(
            "cwdb-action",
            json.dumps({**request, "by": BY}),
            action="call",
            display="popup",
            confirmation=confirmation,
            endpoint=self.operate_arn,
        )
        return element("span", _button(label, look), action)


def _button(label: str, look: Look) -> Element:
    inner = element("button", label, type="button")
    return element("span", inner, class_=look) if look else element("span", inner)


def _now(address: AddressState) -> str:
    """What is true at this moment, for the question before an order."""
    where = f"{address.holder} has it" if address.holder else "no node has it"
    says = address.readiness.says
    return f"{where}, {address.condition.says}; {says[0].lower()}{says[1:]}"
