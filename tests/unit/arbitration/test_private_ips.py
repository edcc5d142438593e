"""The choice of a node's private IPs. "p" is the primary IP, and other letters are secondary."""

from __future__ import annotations

from itertools import combinations, product
from typing import Any

import pytest
from eip_arbiter.arbitration.private_ips import choose_private_ips
from eip_contract.address import Address, Decision, ElasticIp
from eip_contract.state import Node

from tests.support.builders import last_report

NEW = Address("eip", ElasticIp("eipalloc-1", 1), "203.0.113.1")
ACTIVE = NEW.with_decision(holder="i-1", rule="no-active-node")
SECOND = Address(
    "api", ElasticIp("eipalloc-2", 2), "203.0.113.2", Decision(holder="i-2", rule="no-active-node")
)


def make_node(private_ips: str, **fields: Any) -> Node:
    return Node("i-1", "eni-1", tuple(private_ips), **fields)


def test_two_elastic_ips_keep_their_private_ips_through_any_two_changes() -> None:
    subsets = ["".join(each) for size in range(6) for each in combinations("abcde", size)]
    for changes in product(subsets, repeat=2):
        node = make_node("pbd")
        for assigned in changes:
            node = choose_private_ips(make_node(f"p{assigned}"), node, [ACTIVE, SECOND])
            expected = [ip if ip in assigned else "" for ip in "bd"]
            assert [node.assigned_private_ip(1), node.assigned_private_ip(2)] == expected


@pytest.mark.parametrize(
    ("address", "stored", "actual", "tag", "expected"),
    [
        pytest.param(NEW, "", "", "", "a", id="new instance"),
        pytest.param(NEW, "", "", "b", "b", id="new instance with a tag"),
        pytest.param(NEW, "", "", "x", "", id="tag copied from the former instance"),
        pytest.param(NEW, "", "b", "", "b", id="lost table"),
        pytest.param(NEW, "", "p", "", "a", id="associated by instance ID"),
        pytest.param(ACTIVE, "pab", "b", "", "a", id="drift"),
        pytest.param(ACTIVE, "pab", "b", "b", "b", id="tagged and associated"),
        pytest.param(ACTIVE, "px", "b", "", "b", id="associated after a loss"),
    ],
)
def test_choice_follows_the_order_of_precedence(
    address: Address, stored: str, actual: str, tag: str, expected: str
) -> None:
    node = make_node("pab", own_elastic_ips={actual: address.ip}, tagged_private_ips={"eip": tag})
    chosen = choose_private_ips(node, make_node(stored) if stored else None, [address])
    assert chosen.assigned_private_ip(1) == expected
    assert choose_private_ips(node, chosen, [address]) == chosen


def test_association_by_another_resource_agent_outweighs_the_tag_and_the_stored_choice() -> None:
    node = make_node("pab", own_elastic_ips={"b": ACTIVE.ip}, tagged_private_ips={"eip": "a"})
    stored = make_node("pab", report=last_report(1, externally_managed=("eip",)))
    assert choose_private_ips(node, stored, [ACTIVE]).assigned_private_ip(1) == "b"


@pytest.mark.parametrize("holder", ["i-1", "i-2"])
def test_tag_cannot_take_the_private_ip_of_another_elastic_ip(holder: str) -> None:
    node = make_node("pab", tagged_private_ips={"api": "a"})
    chosen = choose_private_ips(
        node, make_node("pab"), [ACTIVE.with_decision(holder=holder), SECOND]
    )
    assert chosen.private_ips == tuple("pab")
    assert chosen.tag_errors


def test_choice_survives_while_the_interface_is_detached() -> None:
    detached = choose_private_ips(Node("i-1", "eni-0", tuple("qx")), make_node("pba"), [ACTIVE])
    assert detached.interface_problem(NEW.floating_ip)
    assert choose_private_ips(make_node("pab"), detached, [ACTIVE]).private_ips == tuple("pba")
