"""The shapes of service on which the guarantees are tested, and the limits for each shape."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial

from tools.lab.production.variants import OVERLAY, POSTGRES, WEB, Variant
from tools.lab.production.web import ClonedService, ExportService, PromotableService, SlowService


@dataclass(frozen=True)
class Shape:
    """A cluster, and the interruption that a merge may cause on it.

    Attributes:
        variant: The cluster's configuration.
        max_restarts: How often the service may restart on the holder.
        restart_seconds: The time that the service itself needs to stop and to start.
        fails_back: True if a preference for the first active node outweighs the stickiness.
    """

    variant: Variant
    max_restarts: int = 1
    restart_seconds: float = 1.0
    fails_back: bool = False

    @property
    def quorum_policy(self) -> str:
        """The cluster's `no-quorum-policy`."""
        return self.variant.properties.get("no-quorum-policy", "ignore")


GROUP = Variant(partial(SlowService, group="service"))
_IP_LAST = replace(GROUP, placement=["resource group add service eip"])
_LOW_STICKINESS = replace(GROUP, defaults={"resource-stickiness": "100"})
_IP_GROUP = [
    "resource group add ips eip",
    "constraint colocation add ips with app",
    "constraint order ips then app",
]
_SERVICE_WITH_IP = ["constraint colocation add app with eip", "constraint order eip then app"]
_CHAIN = [
    "resource create storage ocf:pacemaker:Dummy",
    "constraint colocation add storage with eip",
    "constraint order storage then eip",
    *_SERVICE_WITH_IP,
]
# The IP's own ban has no influence on the service, which has a weak preference for n1.
_NONCRITICAL = Variant(
    SlowService,
    defaults={"resource-stickiness": "100"},
    placement=[
        "constraint colocation add eip with app",
        "constraint order app then eip",
        "resource meta eip critical=false",
        "constraint location app prefers n1=50",
    ],
)
_NFS = Variant(partial(ExportService, group="service"))
# Setup repeats these orders for the local resource.
_AFTER_GROUPED_IP = ["resource group add ips eip", *_SERVICE_WITH_IP]

SHAPES = {
    "web": Shape(WEB, max_restarts=0),
    "overlay": Shape(OVERLAY, restart_seconds=10),
    "promotable": Shape(Variant(PromotableService)),
    "paf": Shape(replace(POSTGRES, has_fencing=False, properties={}), restart_seconds=10),
    "ip-with-service": Shape(Variant(SlowService)),
    "service-with-ip": Shape(Variant(SlowService, placement=_SERVICE_WITH_IP)),
    "chain": Shape(Variant(SlowService, placement=_CHAIN)),
    "noncritical": Shape(_NONCRITICAL),
    "ip-group": Shape(Variant(SlowService, has_overlay_ip=True, placement=_IP_GROUP)),
    "ip-last": Shape(_IP_LAST),
    "ip-last-overlay": Shape(replace(_IP_LAST, has_overlay_ip=True)),
    "cloned": Shape(Variant(ClonedService)),
    "cloned-overlay": Shape(Variant(ClonedService, has_overlay_ip=True)),
    "nfs": Shape(_NFS),
    "nfs-overlay": Shape(replace(_NFS, has_overlay_ip=True)),
    "nfs-ungrouped": Shape(Variant(ExportService)),
    "nfs-ungrouped-overlay": Shape(Variant(ExportService, has_overlay_ip=True)),
    "after-grouped-ip": Shape(
        Variant(SlowService, has_overlay_ip=True, placement=_AFTER_GROUPED_IP)
    ),
    "chain-overlay": Shape(Variant(SlowService, has_overlay_ip=True, placement=_CHAIN)),
    "on-fail-standby": Shape(
        replace(GROUP, before_setup=["pcs resource op defaults update on-fail=standby"])
    ),
    "preference": Shape(_LOW_STICKINESS, fails_back=True),
    "preference-overlay": Shape(replace(_LOW_STICKINESS, has_overlay_ip=True), fails_back=True),
    "three-ignore": Shape(replace(GROUP, size=3), max_restarts=0),
    "three-stop": Shape(
        replace(GROUP, size=3, properties={"no-quorum-policy": "stop"}), max_restarts=0
    ),
    "two-ips": Shape(replace(GROUP, extra_ips=["eip2"])),
}
