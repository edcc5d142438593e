"""By which name and family this node reaches an AWS service, and what it tries first.

A dual-stack name leads to the same service over IPv6, which stays with the node when EC2 takes its
public IPv4 address away: that happens in each move of an Elastic IP, to both nodes.
"""

from __future__ import annotations

import ipaddress
import socket
import time
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from eip_agent.settings import Settings

DEFAULT_DOMAIN = "amazonaws.com"
_PARTITIONS = {
    "cn-": ("amazonaws.com.cn", "api.amazonwebservices.com.cn"),
    "eusc-": ("amazonaws.eu", "api.amazonwebservices.eu"),
    "us-iso-": ("c2s.ic.gov", "api.aws.ic.gov"),
    "us-isob-": ("sc2s.sgov.gov", "api.aws.scloud"),
    "eu-isoe-": ("cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
    "us-isof-": ("csp.hci.ic.gov", "api.aws.hci.ic.gov"),
    "": (DEFAULT_DOMAIN, "api.aws"),
}
"""By how the names of a partition's regions begin, its classic and its dual-stack domain:
https://docs.aws.amazon.com/general/latest/gr/rande.html#dual-stack-endpoints"""

_DECIDE_AGAIN_SECONDS = 600.0
_ANY_IPV6 = ("2600::", 443)
"""An address of the internet. Nothing is sent there: only the route to it is looked up."""


@dataclass(frozen=True)
class Endpoint:
    """One URL of a service, the address family to connect by, and a proxy's URL, "" for none.

    The family is `AF_UNSPEC` for both.
    """

    url: str
    family: int = socket.AF_UNSPEC
    proxy: str = ""


class EndpointSelector:
    """The ways to one service, the best one first; for one thread.

    By itself (`endpoints = auto`) a node with a route for IPv6 takes the dual-stack name over IPv6,
    else the classic name. A classic name that resolves to addresses in the VPC goes first: whoever
    gave it an interface endpoint wants it used, and it needs no public address either. A way that
    failed is tried last for ten minutes. A proxy looks names up itself: there is one way then.
    """

    def __init__(self, service: str, settings: Settings) -> None:
        self._classic, self._dualstack = build_ipv4_url(service, settings), ""
        given = settings.get_endpoint_url(service)
        self._proxy = settings.proxy
        self._is_free_to_choose = settings.endpoints == "auto" and not given and not self._proxy
        if not given and settings.endpoints != "ipv4":
            self._dualstack = build_dualstack_url(service, settings)
            if settings.endpoints == "dualstack":
                self._classic = self._dualstack or self._classic
        self._order: tuple[Endpoint, ...] = ()
        self._had_ipv6, self._decided_at = False, 0.0

    def order(self) -> tuple[Endpoint, ...]:
        """All ways that this node has now."""
        has_ipv6 = self._is_free_to_choose and bool(self._dualstack) and has_ipv6_route()
        is_old = time.monotonic() - self._decided_at >= _DECIDE_AGAIN_SECONDS
        if not self._order or has_ipv6 != self._had_ipv6 or is_old:
            classic = Endpoint(self._classic, proxy=self._proxy)
            dualstack = Endpoint(self._dualstack, socket.AF_INET6)
            if not has_ipv6:
                self._decide((classic,))
            elif is_vpc_endpoint(self._classic):
                self._decide((classic, dualstack))
            else:
                self._decide((dualstack, classic))
            self._had_ipv6 = has_ipv6
        return self._order

    def failed(self, way: Endpoint) -> None:
        """Puts a way behind the others, and has the order stand for ten minutes from now."""
        others = tuple(other for other in self._order if other != way)
        if others:
            self._decide((*others, way))

    def _decide(self, order: tuple[Endpoint, ...]) -> None:
        self._order, self._decided_at = order, time.monotonic()


def get_partition_domain(region: str) -> str:
    """The domain of a region's names, where neither settings nor metadata service tell it."""
    return next(domain for begin, (domain, _) in _PARTITIONS.items() if region.startswith(begin))


def build_ipv4_url(service: str, settings: Settings) -> str:
    """The name that every region has, for IPv4 only; the region must be known by now."""
    domain = settings.domain or get_partition_domain(settings.region)
    return settings.get_endpoint_url(service) or f"https://{service}.{settings.region}.{domain}"


def build_dualstack_url(service: str, settings: Settings) -> str:
    """The name for IPv4 and IPv6, "" where none is known for this partition."""
    domain = dict(_PARTITIONS.values()).get(
        settings.domain or get_partition_domain(settings.region)
    )
    return f"https://{service}.{settings.region}.{domain}" if domain else ""


def has_ipv6_route() -> bool:
    """Whether this node would speak to the internet from a global IPv6 address."""
    source = find_source_address(socket.AF_INET6, _ANY_IPV6)
    return source is not None and ipaddress.ip_address(source).is_global


def find_source_address(family: int, peer: tuple[Any, ...]) -> str | None:
    """The own address that a packet to `peer` would leave from now, None without a route."""
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(peer)  # A datagram socket sends nothing to connect.
            return str(probe.getsockname()[0]).partition("%")[0]
    except OSError:
        return None


def is_vpc_address(ip: str) -> bool:
    """Whether an address is in the VPC: one that the internet does not carry.

    Python's `is_vpc_endpoint` is not enough: a VPC may be 100.64.0.0/10, which is shared, not private.
    """
    return not ipaddress.ip_address(ip).is_global


def is_vpc_endpoint(url: str) -> bool:
    """Whether a URL's host resolves to addresses in the VPC only, as an interface endpoint does."""
    try:
        found = socket.getaddrinfo(urlsplit(url).hostname, None, socket.AF_INET)
    except OSError:
        return False
    return all(is_vpc_address(str(entry[4][0])) for entry in found)
