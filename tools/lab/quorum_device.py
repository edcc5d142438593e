"""What gives a real cluster the third vote, and fake services that write down when they run.

with real_cluster(quorum=QUORUM_DEVICE_CONFIG) as place:
    site = install(place)
    set_quorum_policy(place.cluster, "freeze")
    add_services(place.cluster)
    ...
    read_service_history(place.cluster, DB, since).multiple_active_seconds
"""

from __future__ import annotations

import dataclasses
import time
from pathlib import Path

from tools.lab.cluster import sandbox
from tools.lab.cluster.real import RealCluster

OUTVOTED = "eip-arbiter-outvoted"
QUORUM_DEVICE_CONFIG = "device {,   model: eip_arbiter,   votes: 1,   sync_timeout: 3000, }"
"""For `real_cluster(quorum=...)`, which makes a line of each part."""
DB, CLONE, STANDALONE_DB = "db", "web", "loose-db"
SERVICE_LOG = sandbox.STATE / "nodes" / "services.log"
_OUTVOTED = f"""<constraints><rsc_location id="{OUTVOTED}" rsc-pattern=".*">
<rule id="{OUTVOTED}-rule" score="-INFINITY">
<expression id="{OUTVOTED}-is" attribute="eip-arbiter-instance" operation="eq" value="outvoted"/>
</rule></rsc_location></constraints>"""


def set_quorum_policy(cluster: RealCluster, policy: str = "freeze") -> None:
    """Sets `no-quorum-policy`, and has a node that is outvoted stop everything."""
    _configure(cluster, _OUTVOTED)
    cluster.run(cluster.nodes[0], ["crm_attribute", "-n", "no-quorum-policy", "-v", policy])


def add_services(cluster: RealCluster, address: str = "eip", *, loose: bool = False) -> None:
    """Adds `DB`, which runs where the address does and starts before it, and `CLONE` on all nodes.

    Args:
        cluster: one that has the address already; the new order restarts it, which this waits for.
        address: its resource, or the group that it is in.
        loose: also `STANDALONE_DB`, a database that needs no address and prefers a node without it.
    """
    agent = Path(__file__).with_name("fake_service.sh")
    cluster.install("/usr/lib/ocf/resource.d/lab/service", agent, 0o755)
    # As docs/nodes.md asks of whatever is colocated with the address.
    twice = '<nvpair id="db-twice" name="multiple-active" value="stop_unexpected"/>'
    resources = _service(DB, f'<meta_attributes id="db-meta">{twice}</meta_attributes>')
    resources += f'<clone id="{CLONE}-clone">{_service(CLONE)}</clone>'
    constraints = (
        f'<rsc_colocation id="db-with" rsc="{DB}" with-rsc="{address}" score="INFINITY"/>'
        f'<rsc_order id="db-first" first="{DB}" then="{address}"/>'
    )
    if loose:
        unsticky = '<nvpair id="loose-moves" name="resource-stickiness" value="0"/>'
        resources += _service(
            STANDALONE_DB, f'<meta_attributes id="loose">{unsticky}</meta_attributes>'
        )
        constraints += (
            f'<rsc_colocation id="apart" rsc="{STANDALONE_DB}" with-rsc="{address}" score="-1"/>'
        )
    _configure(
        cluster, f"<resources>{resources}</resources><constraints>{constraints}</constraints>"
    )
    cluster.run(cluster.nodes[0], ["crm_resource", "--wait", "--timeout=120s"], seconds=130)


def _service(name: str, more: str = "") -> str:
    return (
        f'<primitive id="{name}" class="ocf" provider="lab" type="service">{more}<operations>'
        f'<op id="{name}-monitor" name="monitor" interval="10s"/></operations></primitive>'
    )


def _configure(cluster: RealCluster, xml: str) -> None:
    add = ["cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-text"]
    cluster.run(cluster.nodes[0], [*add, f"<configuration>{xml}</configuration>"])


@dataclasses.dataclass
class ServiceHistory:
    """What a service did in an interval. Starts and stops are (`time.monotonic()`, node).

    A power loss ends a copy and is not among the stops. `running` is about the interval's end.
    """

    starts: list[tuple[float, str]] = dataclasses.field(default_factory=list)
    stops: list[tuple[float, str]] = dataclasses.field(default_factory=list)
    multiple_active_seconds: float = 0.0
    running: set[str] = dataclasses.field(default_factory=set)


def read_service_history(
    cluster: RealCluster, service: str, since: float = 0.0, until: float | None = None
) -> ServiceHistory:
    """Reads what the nodes wrote down, to a hundredth of a second; no node is asked."""
    until = time.monotonic() if until is None else until
    asleep = time.clock_gettime(time.CLOCK_BOOTTIME) - time.monotonic()
    events = [
        (at, node, "off") for node in cluster.nodes for at in cluster.node(node).power_off_times
    ]
    for line in (SERVICE_LOG.read_text() if SERVICE_LOG.exists() else "").split("\n")[:-1]:
        uptime, node, name, what = line.split()
        if name == service:
            events.append((float(uptime) - asleep, node, what))
    record, before = ServiceHistory(), since
    past = sorted((event for event in events if event[0] <= until), key=lambda event: event[0])
    for at, node, what in [*past, (until, "", "end")]:
        if at >= since:
            record.multiple_active_seconds += at - before if len(record.running) > 1 else 0.0
            before = at
            if what in {"start", "stop"}:
                (record.starts if what == "start" else record.stops).append((at, node))
        (record.running.add if what == "start" else record.running.discard)(node)
    return record
