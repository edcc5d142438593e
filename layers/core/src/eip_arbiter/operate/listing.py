"""`list`: every cluster, the worst first, as the dashboard shows them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.narrating import moment
from eip_arbiter.fleet.addresses import AddressState
from eip_arbiter.fleet.clusters import ClusterState
from eip_arbiter.fleet.survey import FleetReader, survey
from eip_arbiter.operate.operations import order_status
from eip_arbiter.operate.requests import Request

USUAL_CLUSTERS, MOST_CLUSTERS = 100, 10_000


def list_clusters(
    arbiter: Arbiter, reader: FleetReader, payload: Mapping[str, Any]
) -> dict[str, Any]:
    """How each cluster is, and what of it needs a person."""
    fields = Request("list", payload)
    limit = fields.whole("limit", 1, MOST_CLUSTERS, USUAL_CLUSTERS)
    fields.complete()
    fleet = survey(reader, arbiter.policy, arbiter.clock)
    return {
        "outcome": "ok",
        "clusters": [_cluster(cluster) for cluster in fleet.clusters[:limit]],
        "left_out": max(0, len(fleet.clusters) - limit) + fleet.unread,
        "sentence": fleet.sentence,
    }


def _cluster(cluster: ClusterState) -> dict[str, Any]:
    snapshot, until_ms = cluster.snapshot, cluster.paused_until_ms
    addresses = snapshot.addresses.values() if snapshot else ()
    orders = [order_status(snapshot, a.order) for a in addresses if snapshot and a.order]
    return {
        "cluster": cluster.cluster_id,
        "state": cluster.state,
        "paused_until": moment(until_ms) if until_ms else None,
        "paused_until_ms": until_ms,
        "nodes": len(snapshot.own) if snapshot else 0,
        "addresses": [_address(address) for address in cluster.addresses],
        "order": next(iter(orders), None),
        "needs": list(cluster.needs),
    }


def _address(address: AddressState) -> dict[str, Any]:
    since_ms = address.since_ms or None
    return {
        "resource": address.resource,
        "public_ip": address.public_ip,
        "holder": address.holder,
        "since": moment(since_ms) if since_ms else None,
        "since_ms": since_ms,
        "term": address.term,
        "state": address.state,
        "says": address.condition.says,
        "failover": address.readiness.failover,
        "problems": list(address.readiness.problems),
    }
