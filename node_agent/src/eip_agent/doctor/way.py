"""Judges whether this node's way to AWS lasts when an Elastic IP comes or leaves. Asks nobody.

EC2 releases the public IPv4 address that a subnet assigned when an Elastic IP comes to the node,
and gives another one some minutes after it has left; but none to an instance with more than one
interface, or with another Elastic IP on a secondary private address:
https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/using-instance-addressing.html
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from eip_agent.calls.ways import is_vpc_address
from eip_agent.doctor.finding import Finding, failure, note, ok, warning
from eip_agent.observe.metadata import Interface

CHECK = "Way to AWS"
_ADVICE = (
    "give the node IPv6, its subnets VPC endpoints (events, dynamodb), or a NAT gateway:"
    " docs/nodes.md"
)


@dataclass(frozen=True)
class Facts:
    """What the judgement rests on.

    `peers` are the addresses at which EventBridge and DynamoDB answered, by `events` and
    `dynamodb`; `source` is the private address that packets leave from towards those of them that
    are public; `elastic` are the cluster's Elastic IPs, `own` by private address this node's
    others, as EC2 says, and `endangered` is the one among them that a move throws off. Where the
    cluster is `overlay_only`, no move takes a public address away.
    """

    peers: Mapping[str, str]
    interfaces: tuple[Interface, ...]
    elastic: frozenset[str] = frozenset()
    source: str = ""
    own: Mapping[str, str] = field(default_factory=dict)
    endangered: str = ""
    overlay_only: bool = False


def judge_way(f: Facts) -> Finding:
    """Whether this node can still report when the Elastic IP moves."""
    independent = {service: how for service, ip in f.peers.items() if (how := independent_of(ip))}
    if len(independent) == len(f.peers):
        how = " and ".join(sorted(set(independent.values())))
        return ok(CHECK, f"{how}, whoever holds the Elastic IP")
    public = _public(f)
    if not public or f.overlay_only:
        here = f"{f.source}, which packets leave from," if f.source else "this node"
        text = f"by a NAT gateway or an endpoint: {here} has no public address"
        stays = f"by {', '.join(sorted(public))}, which stays: the cluster has no Elastic IP"
        return ok(CHECK, stays if public else text)
    if "events" in independent:
        text = f"EventBridge {independent['events']}, whoever holds the Elastic IP; DynamoDB's name"
        text += " is public, and whether its gateway endpoint is there cannot be seen from here"
        todo = "look at the subnet's route table: it needs a route to a DynamoDB gateway endpoint"
        return note(CHECK, text, todo)
    own = f.own.get(f.source, "")
    if own and own != f.endangered:
        return ok(CHECK, f"by {own}, an Elastic IP of its own that no move takes away")
    if public <= f.elastic:
        text = f"packets leave from where the Elastic IP {', '.join(sorted(public))} is; whether by"
        text += " it or by a NAT gateway cannot be told from here"
        return note(CHECK, text, "look at the standby's doctor: there no Elastic IP is in the way")
    return _taken_away(f, ", ".join(sorted(public - f.elastic)))


def _public(f: Facts) -> frozenset[str]:
    """The public addresses by which packets may leave: those of the address they leave from.

    All of this node's, where that one is not known, or is behind this node's interfaces, as a
    container's is.
    """
    is_known = any(f.source in interface.private_ips for interface in f.interfaces)
    return frozenset(
        ip
        for interface in f.interfaces
        for ip, private in interface.public.items()
        if private == f.source or not is_known
    )


def _taken_away(f: Facts, own: str) -> Finding:
    """The way is by a public IPv4 address that a move takes away."""
    if elastic := f.own.get(f.source):
        text = f"by {elastic}, an Elastic IP of its own: EC2 takes it off when the cluster's"
        text += " comes to the same private address, and does not give it back"
        return warning(CHECK, text, _ADVICE)
    text = f"by the public IPv4 address {own}, which EC2 takes away when the Elastic IP comes"
    text += " (unless its routes lead to AWS by a NAT gateway, which cannot be seen from here)"
    if why := _no_new_address(f):
        return failure(CHECK, f"{text}; AWS gives it no new one afterwards, since {why}", _ADVICE)
    text += "; another one comes only minutes after the Elastic IP has left, and until then this"
    return warning(CHECK, f"{text} node can neither report nor take over", _ADVICE)


def _no_new_address(f: Facts) -> str:
    """Why EC2 never assigns this node another public address, "" where it does."""
    if len(f.interfaces) > 1:
        return f"the node has {len(f.interfaces)} network interfaces"
    primary = {i.private_ips[0] for i in f.interfaces if i.private_ips}
    secondary = sorted(
        ip for i in f.interfaces for ip, private in i.public.items() if private not in primary
    )
    if secondary:
        return f"{secondary[0]} is on a secondary private address"
    if len(f.elastic) > 1:
        return "the cluster has several Elastic IPs, which are on secondary private addresses"
    return ""


def independent_of(peer: str) -> str:
    """How a peer is reached without a public IPv4 address of this node; "" if not."""
    if ":" in peer:
        return "by IPv6"
    return "by endpoints in the VPC" if is_vpc_address(peer) else ""
