"""A common test interface to the memory store and the DynamoDB store, and test data for both."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import boto3
from botocore.config import Config
from eip_arbiter.aws.clients import DYNAMODB_CONFIG
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.ports import Store
from eip_contract.address import Address, ElasticIp, Phase
from eip_contract.history import HistoryEntry, HistoryFacts
from eip_contract.report import NodeReport
from eip_contract.state import ClusterState
from eip_contract.state_item import STATE_SORT_KEY, cluster_partition_key, parse_state_item

from tests.support import builders
from tests.support.memory_store import MemoryStore
from tools.lab.emulator.cloud import AwsEmulator

NOW = builders.NOW
LONG_TIMEOUT_CONFIG = Config(read_timeout=30)
"""The client retries a call that times out, so a busy machine must not cause a timeout."""
Retried = Callable[[Callable[[], Any], Callable[[], Any]], Any]


def do_nothing() -> None:
    """Do nothing between the two attempts of a retried write."""


@dataclass
class Subject:
    """A store under test, and the helpers that depend on its implementation.

    Attributes:
        store: The store.
        status: Reads a cluster's status as the nodes do.
        run_concurrently: Runs several functions concurrently.
        run_with_retry: Runs a write whose response is lost. The second function runs before the
            client sends the write again.
    """

    store: Store
    status: Callable[[str], ClusterState | None]
    run_concurrently: Callable[[list[Callable[[], Any]]], None]
    run_with_retry: Retried


def in_dynamodb(aws: AwsEmulator) -> Subject:
    access_key, secret = aws.credentials("seeder")
    client: Any = boto3.client(
        "dynamodb",
        region_name=aws.region,
        endpoint_url=aws.endpoint_url,
        aws_access_key_id=access_key,
        aws_secret_access_key=secret,
        config=DYNAMODB_CONFIG.merge(LONG_TIMEOUT_CONFIG),
    )
    table = aws.outputs["TableName"]

    def status(cluster_id: str) -> ClusterState | None:
        key = {"pk": {"S": cluster_partition_key(cluster_id)}, "sk": {"S": STATE_SORT_KEY}}
        item = client.get_item(TableName=table, Key=key).get("Item")
        return parse_state_item(cluster_id, item) if item else None

    def run_concurrently(tasks: list[Callable[[], Any]]) -> None:
        threads = [threading.Thread(target=task) for task in tasks]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(30)

    def run_with_retry(write: Callable[[], Any], meanwhile: Callable[[], Any] = do_nothing) -> Any:
        sent: list[Any] = []

        def before_send(request: Any, **_kwargs: Any) -> None:
            sent.append(request)
            if len(sent) > 1:
                client.meta.events.unregister("before-send.dynamodb.UpdateItem", before_send)
                meanwhile()

        client.meta.events.register("before-send.dynamodb.UpdateItem", before_send)
        aws.faults.set("lost_reply", principal="seeder", operation="UpdateItem", times=1)
        outcome = write()
        assert len(sent) > 1, "the client did not retry the write"
        return outcome

    return Subject(DynamoDbStore(client, table), status, run_concurrently, run_with_retry)


def in_memory() -> Subject:
    store = MemoryStore()

    def run_serially(tasks: list[Callable[[], Any]]) -> None:
        # Each call to the memory store is atomic, so a race is equivalent to some serial order.
        for task in tasks:
            task()

    def run_with_retry(write: Callable[[], Any], meanwhile: Callable[[], Any] = do_nothing) -> Any:
        write()
        meanwhile()
        with store.treat_as_retry():
            return write()

    return Subject(store, store.status, run_serially, run_with_retry)


def report(cluster_id: str, number: int = 1, **changes: Any) -> NodeReport:
    return replace(builders.node_report(number, **changes), cluster_id=cluster_id)


def build_unheld_address(resource: str = "eip", index: int = 0) -> Address:
    return Address(resource, ElasticIp(f"eipalloc-{index}", index), f"203.0.113.{index}")


def read(subject: Subject, cluster_id: str) -> ClusterState:
    state = subject.store.read(cluster_id)
    assert state is not None
    return state


def build_grant(state: ClusterState, resource: str = "eip", **changes: Any) -> Address:
    address = state.addresses[resource]
    moving = address.with_decision(
        holder=builders.N1,
        term=address.decision.term + 1,
        phase=Phase.MOVING,
        changed_at_ms=NOW,
        deadline_ms=NOW + 10_000,
    )
    return moving.with_decision(**changes)


def build_history_entry(state: ClusterState, **changes: Any) -> HistoryEntry:
    """Build the history entry for the next change of this state."""
    entry = HistoryEntry(
        state.cluster_id,
        state.version + 1,
        "eip",
        1,
        NOW,
        "grant",
        "why",
        {},
        "active-node-silent",
        HistoryFacts(node="n1"),
    )
    return replace(entry, **changes)
