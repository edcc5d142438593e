"""Faults of a whole node, or of what runs on it."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Iterator

from tools.lab.cluster import membership
from tools.lab.environment import start_agent
from tools.lab.faults.base import Lab, Verifier, awake, still_there

_AGENT_STOP_SECONDS = 1.5
"""For the last report; systemd allows it ten."""


@contextlib.contextmanager
def stop(lab: Lab, node: str) -> Iterator[Verifier]:
    """Pacemaker and Corosync are stopped in good order, as their units do."""
    lab.cluster.stop(node)
    yield lambda: still_there(lab, node, "corosync") or still_there(lab, node, "pacemaker")
    lab.cluster.start(node)


@contextlib.contextmanager
def power_loss(lab: Lab, node: str) -> Iterator[Verifier]:
    """Links and processes are gone at once; the disk stays."""
    lab.cluster.power_off(node)
    yield lambda: "it has power" if lab.cluster.node(node).powered else ""
    lab.cluster.power_on(node)


def _shut_down(lab: Lab, node: str) -> None:
    """As systemd does it: the agent's unit is stopped after Pacemaker's and Corosync's."""
    lab.cluster.stop(node)
    for pid in lab.cluster.node(node).pids("eip-agent"):
        os.kill(pid, signal.SIGTERM)
    time.sleep(_AGENT_STOP_SECONDS)
    lab.cluster.power_off(node)


@contextlib.contextmanager
def reboot(lab: Lab, node: str) -> Iterator[Verifier]:
    """Power goes and comes, in good order."""
    _shut_down(lab, node)
    yield lambda: "it has power" if lab.cluster.node(node).powered else ""
    lab.cluster.power_on(node)


@contextlib.contextmanager
def leaves_and_joins(lab: Lab, node: str) -> Iterator[Verifier]:
    """The node is taken out of the cluster; then a new one of its name joins the running rest."""
    _shut_down(lab, node)
    membership.remove(lab.cluster, node)
    yield lambda: membership.describe_stale_membership(lab.cluster, node)
    membership.add(lab.cluster, node)


@contextlib.contextmanager
def permanent_power_loss(lab: Lab, node: str) -> Iterator[Verifier]:
    """Power loss of which nobody is told, and which nobody ends: the round is judged without it."""
    lab.cluster.power_off(node)
    yield lambda: "it has power" if lab.cluster.node(node).powered else ""


@contextlib.contextmanager
def freeze(lab: Lab, node: str) -> Iterator[Verifier]:
    """Every process of the node stands still; its kernel still answers."""
    lab.cluster.freeze(node)
    yield (
        lambda: (
            awake(lab.cluster.node(node).pids("corosync"))
            or awake(lab.cluster.node(node).pids("eip-agent"))
        )
    )
    lab.cluster.thaw(node)


@contextlib.contextmanager
def kill_corosync(lab: Lab, node: str) -> Iterator[Verifier]:
    """SIGKILL for Corosync alone; later its whole stack is started anew."""
    lab.cluster.kill_corosync(node)
    yield lambda: still_there(lab, node, "corosync")
    lab.cluster.restart_cluster_stack(node)


@contextlib.contextmanager
def kill_pacemaker(lab: Lab, node: str) -> Iterator[Verifier]:
    """SIGKILL for all of Pacemaker; the resource and Corosync run on."""
    lab.cluster.kill_pacemaker(node)
    yield lambda: still_there(lab, node, "pacemaker")
    lab.cluster.start(node)


@contextlib.contextmanager
def kill_agent(lab: Lab, node: str) -> Iterator[Verifier]:
    """SIGKILL for the agent, which systemd would start again: here after the fault's time."""
    lab.cluster.node(node).kill("eip-agent")
    yield lambda: still_there(lab, node, "eip-agent")
    start_agent(lab.cluster, node)


@contextlib.contextmanager
def freeze_agent(lab: Lab, node: str) -> Iterator[Verifier]:
    """The agent alone stands still."""
    pids = lab.cluster.node(node).pids("eip-agent")
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    yield lambda: awake(pids)
    for pid in pids:
        os.kill(pid, signal.SIGCONT)
    # The `nsenter` that brought it there stops along with it.
    lab.cluster.node(node).resume_wrappers()
