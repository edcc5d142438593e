"""Fixtures that run each test against both the memory store and the DynamoDB store."""

from __future__ import annotations

import pytest
from eip_contract.state import ClusterState

from tests.integration.store.both_stores import (
    NOW,
    Subject,
    build_unheld_address,
    in_dynamodb,
    in_memory,
    read,
    report,
)
from tests.support import builders


@pytest.fixture(params=["memory", "DynamoDB"])
def subject(request: pytest.FixtureRequest) -> Subject:
    if request.param == "memory":
        return in_memory()
    return in_dynamodb(request.getfixturevalue("aws"))


@pytest.fixture
def cluster_id(request: pytest.FixtureRequest) -> str:
    return f"c-{abs(hash(request.node.name))}"


@pytest.fixture
def stored_state(subject: Subject, cluster_id: str) -> ClusterState:
    """Return the state of a cluster with two nodes, two addresses and one report per node."""
    addresses = (build_unheld_address(), build_unheld_address("vip", 1))
    for number in (1, 2):
        subject.store.register(cluster_id, builders.node(number, None), addresses)
        subject.store.record_report(report(cluster_id, number), NOW)
    return read(subject, cluster_id)
