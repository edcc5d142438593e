"""Drives and inspects one cluster on the AWS emulator, whose nodes report only on demand.

`Cluster` acts for the nodes. It either sends a report via the event bus to the real functions
(`send`), or returns the report as a value for an arbiter in this process (`report`). This module
makes no decisions.
"""

from __future__ import annotations

import json
import time
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_contract.address import Address
from eip_contract.envelope import build_event_source
from eip_contract.records import to_map
from eip_contract.report import DETAIL_TYPE, NodeReport, RequestProgress, RequestState
from eip_contract.state import ClusterState
from eip_contract.state_item import to_attribute

from tests.support.builders import node_report
from tests.support.invocations import Invocations, Item
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.journal import Call, Move
from tools.lab.emulator.runtime import Invocation
from tools.lab.emulator.world import World

if TYPE_CHECKING:
    from tests.support.local_arbiter import LocalArbiter


@dataclass
class Cluster:
    """The nodes n1, n2, ... of one cluster. Each report gets its node's next sequence number."""

    aws: AwsEmulator
    world: World
    invocations: Invocations
    local: LocalArbiter
    seqs: dict[str, int] = field(default_factory=dict)

    @property
    def id(self) -> str:
        return self.world.cluster_id

    @property
    def public_ip(self) -> str:
        return self.world.addresses["eip"].public_ip

    def instance(self, node: str) -> str:
        return self.world.nodes[node].instance_id

    def report(self, node: str, **changes: Any) -> NodeReport:
        """Build the node's next report.

        `state` and `for_ms` apply to the resource. `lost` names the nodes that are unreachable.
        """
        self.seqs[node] = self.seqs.get(node, 0) + 1
        default = node_report(int(node[1:]), **{"seq": self.seqs[node], **changes})
        members = tuple(n for n in self.world.nodes if n not in changes.get("lost", ()))
        return replace(
            default,
            members=changes.get("members", members),
            cluster_id=changes.get("cluster_id", self.id),
            instance_id=self.instance(node),
        )

    def runs(self, node: str, **changes: Any) -> NodeReport:
        """Build a steady-state report of a node that runs the resource and has the address."""
        held = {"state": "started", "for_ms": 60_000, "public_ips": (self.public_ip,)}
        return self.report(node, **{**held, **changes})

    def completes(self, node: str, request_id: str = "ops-1", **changes: Any) -> NodeReport:
        """Build the report with which the target of a failover request confirms the move."""
        return self.runs(node, request=RequestProgress(request_id, RequestState.DONE), **changes)

    def stands_by(self, node: str, **changes: Any) -> NodeReport:
        """Build a steady-state report of a node on which the resource is stopped."""
        return self.report(node, **{"public_ips": (), **changes})

    def claims(self, node: str, *, lost: tuple[str, ...] = ("n1",), **changes: Any) -> NodeReport:
        """Build a fast report of a node that is starting the resource and does not hold its IP."""
        claim = {"state": "starting", "for_ms": 0, "pending_claims": ("eip",)}
        return self.report(
            node, **{**claim, "next_report_within_ms": 1_000, "lost": lost, **changes}
        )

    def keeps_claiming(self, node: str, **changes: Any) -> NodeReport:
        """Build a claim that stays valid during a cold start on a busy machine.

        The long report deadline is necessary because no agent repeats the claim in these tests.
        """
        return self.claims(node, next_report_within_ms=30_000, **changes)

    def put(self, report: NodeReport, principal: str | None = None, **entry: Any) -> str:
        """Publish a report on the event bus as its agent would, and return the event's ID."""
        node = next(n for n in self.world.nodes.values() if n.instance_id == report.instance_id)
        source = build_event_source("aws", self.aws.region, self.aws.account_id, report.instance_id)
        default_entry = {
            "EventBusName": self.aws.outputs["BusName"],
            "Source": source,
            "DetailType": DETAIL_TYPE,
            "Detail": json.dumps(report.to_detail()),
        }
        # The clusters in one emulator have the same principals, such as n1.
        self.aws.sessions[node.principal] = f"{self.world.role}/{node.instance_id}"
        events = self.aws.client("events", principal or node.principal)
        response = events.put_events(Entries=[{**default_entry, **entry}])
        assert response["FailedEntryCount"] == 0, response
        return str(response["Entries"][0]["EventId"])

    def send(self, report: NodeReport, **entry: Any) -> Invocation:
        """Publish a report, and wait for the invocation that processes it."""
        return self.invocations.of_event(self.put(report, **entry))[0]

    def settle_on_n1(self) -> None:
        """Make n1 the active node and the holder under term 1, and n2 a standby node."""
        self.local.now_ms = int(time.time() * 1000)
        self.local.settle_on_n1(self)
        # That advanced the fake clock. The functions must not find reports from the future.
        time.sleep(max(0.0, self.local.now_ms / 1000 - time.time()))

    def confirm_members(self) -> None:
        """Let n1, which must have the IP, report all other nodes as its peers."""
        peers = tuple(self.instance(node) for node in self.world.nodes if node != "n1")
        self.local.deliver(self.runs("n1", peers=peers))

    def call_api(self, action: str, **request: Any) -> dict[str, Any]:
        """Invoke the API function with an action, and return the response.

        By default, a failover or switchover does not wait for its outcome.
        """
        if action in ("failover", "switchover"):
            request.setdefault("wait_seconds", 0)
        response = self.aws.invoke("Api", {"action": action, "cluster": self.id, **request}).result
        assert isinstance(response, dict)
        return response

    @property
    def snapshot(self) -> ClusterState:
        """The cluster's state, as the production store reads it."""
        dynamodb = DynamoDbStore(self.aws.client("dynamodb", "inspector"), self.table_name)
        state = (self.local.memory_store or dynamodb).read(self.id)
        assert state is not None
        return state

    @property
    def address(self) -> Address:
        return self.snapshot.addresses["eip"]

    @property
    def holder(self) -> str | None:
        """The name of the node that holds the address according to the stored state."""
        holder_id = self.address.decision.holder
        return next((n.name for n in self.world.nodes.values() if n.instance_id == holder_id), None)

    @property
    def table_name(self) -> str:
        return self.aws.outputs["TableName"]

    def table(self) -> dict[tuple[str, str], Item]:
        """Return the table's items for all clusters, by key."""
        pages = self.aws.client("dynamodb", "inspector").get_paginator("scan")
        return {
            (item["pk"]["S"], item["sk"]["S"]): item
            for page in pages.paginate(TableName=self.table_name)
            for item in page["Items"]
        }

    def owns(self, item: Item) -> bool:
        """Return True if a table item belongs to this cluster or refers to it."""
        is_in_partition = f'"cluster#{self.id}"' in json.dumps(item)
        return is_in_partition or item.get("cluster_id") == {"S": self.id}

    def item(self) -> Item:
        """Return the cluster's raw state item."""
        return self.table()[f"cluster#{self.id}", "state"]

    def history(self, kind: str = "") -> list[Item]:
        """Return the cluster's history entries, oldest first."""
        if store := self.local.memory_store:
            entries = map(to_map, reversed(store.read_history(self.id, len(store.history))))
            items = [to_attribute(entry)["M"] for entry in entries]
        else:
            items = self.aws.client("dynamodb", "inspector").query(
                TableName=self.table_name,
                KeyConditionExpression="pk = :pk AND begins_with(sk, :history)",
                ExpressionAttributeValues={
                    ":pk": {"S": f"cluster#{self.id}"},
                    ":history": {"S": "history#"},
                },
            )["Items"]
        return [item for item in items if not kind or item["kind"]["S"] == kind]

    def granted_terms(self) -> list[int]:
        """Return the terms of the grants in the history, oldest first."""
        return [int(item["term"]["N"]) for item in self.history("grant")]

    def moves(self, since: float = 0.0) -> list[Move]:
        """Return the changes that EC2 made to the address's association."""
        allocation_id = self.world.addresses["eip"].allocation_id
        return self.aws.journal.moves(since=since, allocation_id=allocation_id)

    def calls(self, since: float, principal: str = "Arbitration") -> list[Call]:
        """Return the AWS calls of a function, or of the arbiter in this process (`local`)."""
        return self.aws.journal.calls(since=since, principal=principal)
