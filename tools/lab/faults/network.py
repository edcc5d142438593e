"""Faults between nodes, and between a node and AWS or its metadata service."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Literal

from tools.lab.cluster import network
from tools.lab.cluster.protocol import AwsBlockMode
from tools.lab.faults.base import Injector, Lab, Verifier, awake, probe

_CLOSED_PORT = 9


@contextlib.contextmanager
def partition(lab: Lab, node: str) -> Iterator[Verifier]:
    """The ring is cut between this node and all others."""
    lab.cluster.partition(node)
    others = [n for n in lab.cluster.nodes if n != node]
    met = [_ring_probe(lab, node, other) for other in others]
    yield lambda: "" if set(met) <= {"silence", "no power"} else f"the ring gave {met}"
    lab.cluster.heal()


def loss(way: Literal["in", "out"]) -> Injector:
    """All that reaches a node over the ring is dropped, or all that it sends to the others."""

    @contextlib.contextmanager
    def put_on(lab: Lab, node: str) -> Iterator[Verifier]:
        # Dropped where it arrives: dropped where it is sent, Corosync would be told.
        sender = lab.cluster.node(node).number if way == "out" else None
        there = [n for n in lab.cluster.nodes if (n == node) == (way == "in")]
        pids = [lab.cluster.node(n).pid for n in there]
        for pid in pids:
            network.block_input(pid, network.match_ring_traffic(sender))
        dropped: list[int] = []

        def proof() -> str:
            corosync = lab.cluster.node(node).pids("corosync")
            speaks = corosync and awake(corosync)
            dropped.extend(
                network.unblock_input(pid, network.match_ring_traffic(sender)) for pid in pids
            )
            if way == "out" and not speaks:
                return ""  # another fault has it send nothing
            return "" if all(dropped) else f"{dropped} packets were dropped"

        yield proof

    return put_on


def aws_cut(how: AwsBlockMode, *, everywhere: bool = False) -> Injector:
    """One node, or every node, loses AWS; the metadata service stays."""

    @contextlib.contextmanager
    def put_on(lab: Lab, node: str) -> Iterator[Verifier]:
        nodes = lab.cluster.nodes if everywhere else [node]
        for name in nodes:
            lab.cluster.block_aws(name, how)
        met = [_aws_probe(lab, name) for name in nodes]
        expected = {"refused" if how == "refuse" else "silence", "no power"}
        yield lambda: "" if set(met) <= expected else f"AWS gave {met}"
        for name in nodes:
            lab.cluster.restore_aws(name)

    return put_on


def metadata(how: Literal["DROP", "REJECT"]) -> Injector:
    """A node's metadata service refuses, or does not answer."""

    @contextlib.contextmanager
    def put_on(lab: Lab, node: str) -> Iterator[Verifier]:
        pid = lab.cluster.node(node).pid
        network.block_input(pid, network.METADATA_TRAFFIC, how)
        met = probe(lab, node, network.METADATA_ADDRESS, 80)
        expected = "silence" if how == "DROP" else "refused"
        yield lambda: "" if met == expected else f"the metadata service gave {met}"
        network.unblock_input(pid, network.METADATA_TRAFFIC, how)

    return put_on


def _ring_probe(lab: Lab, node: str, other: str) -> str:
    if not (lab.cluster.node(node).powered and lab.cluster.node(other).powered):
        return "no power"
    return probe(lab, node, network.ring_address(lab.cluster.node(other).number), _CLOSED_PORT)


def _aws_probe(lab: Lab, node: str) -> str:
    if not lab.cluster.node(node).powered:
        return "no power"
    return probe(lab, node, network.AWS_ADDRESS, int(lab.aws.endpoint_url.rpartition(":")[2]))
