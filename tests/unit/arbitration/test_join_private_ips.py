"""Tests that the arbiter uses the private IPs that `eip-arbiter join` has shown to the user."""

from __future__ import annotations

from itertools import permutations

import pytest
from eip_arbiter.arbitration.private_ips import choose_private_ips
from eip_arbiter_cli.join.private_ips import propose_private_ips
from eip_contract.address import Address, ElasticIp
from eip_contract.state import Node

PRIVATE_IPS = ("10.0.0.4", "10.0.0.5", "10.0.0.6", "10.0.0.7")
INTERFACE = {
    "NetworkInterfaceId": "eni-1",
    "PrivateIpAddress": PRIVATE_IPS[0],
    "PrivateIpAddresses": [{"PrivateIpAddress": ip} for ip in PRIVATE_IPS],
}


@pytest.mark.parametrize("indexes", [{"a": 0}, {"a": 1}, {"a": 5}, {"a": 0, "b": 2}], ids=str)
def test_arbiter_follows_the_proposal_wherever_elastic_ips_are(indexes: dict[str, int]) -> None:
    addresses = [Address(ip, ElasticIp(ip, index), ip) for ip, index in indexes.items()]
    public_ips = [*indexes, "own"]
    for placement in set(permutations([*PRIVATE_IPS, "", "", ""], len(public_ips))):
        associated = {
            private: ip for private, ip in zip(placement, public_ips, strict=True) if private
        }
        elastic_ips: dict[str, dict[str, str]] = {ip: {} for ip in public_ips}
        for private, ip in associated.items():
            elastic_ips[ip] = {"NetworkInterfaceId": "eni-1", "PrivateIpAddress": private}
        proposal, _ = propose_private_ips(INTERFACE, [INTERFACE], elastic_ips, indexes, {})
        # `join` writes no tag for the primary private IP.
        tagged = {ip: private for ip, private in proposal.items() if private != PRIVATE_IPS[0]}
        node = Node("i-1", "eni-1", PRIVATE_IPS, associated, tagged_private_ips=tagged)
        node = choose_private_ips(node, None, addresses)
        assert {ip: node.chosen_private_ip(index) for ip, index in indexes.items()} == proposal
        assert not node.tag_errors
