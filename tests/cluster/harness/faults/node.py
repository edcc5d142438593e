"""Faults that stop, kill or freeze a node or one of its daemons."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager

from tests.cluster.harness.faults.base import Verifier, verify_frozen
from tools.lab.environment import Environment, start_agent


@contextmanager
def stop_cluster_stack(lab: Environment, node: str) -> Iterator[Verifier]:
    """Stop Pacemaker and Corosync cleanly, as their systemd units do."""
    lab.cluster.stop(node)
    yield lambda: _verify_exited(lab, node, "corosync") or _verify_exited(lab, node, "pacemaker")
    lab.cluster.start(node)


@contextmanager
def power_off(lab: Environment, node: str) -> Iterator[Verifier]:
    """Remove a node's network links and processes without warning. Its disk is preserved."""
    lab.cluster.power_off(node)
    yield lambda: _verify_powered_off(lab, node)
    if not lab.cluster.node(node).is_powered_on:  # EC2 has to start a node that was fenced.
        lab.cluster.power_on(node)


@contextmanager
def reboot(lab: Environment, node: str) -> Iterator[Verifier]:
    """Shut a node down cleanly, and boot it when the fault ends."""
    _shut_down(lab, node)
    yield lambda: _verify_powered_off(lab, node)
    lab.cluster.power_on(node)


@contextmanager
def freeze(lab: Environment, node: str) -> Iterator[Verifier]:
    """Suspend all processes of a node. Its kernel still responds on the network."""
    lab.cluster.freeze(node)
    find_pids = lab.cluster.node(node).pids
    yield lambda: verify_frozen(find_pids("corosync")) or verify_frozen(find_pids("eip-agent"))
    lab.cluster.thaw(node)


@contextmanager
def kill_corosync(lab: Environment, node: str) -> Iterator[Verifier]:
    """Kill Corosync, and restart both Corosync and Pacemaker when the fault ends."""
    lab.cluster.kill_corosync(node)
    yield lambda: _verify_exited(lab, node, "corosync")
    lab.cluster.restart_cluster_stack(node)


@contextmanager
def kill_pacemaker(lab: Environment, node: str) -> Iterator[Verifier]:
    """Kill all Pacemaker daemons. Corosync and the resources keep running."""
    lab.cluster.kill_pacemaker(node)
    yield lambda: _verify_exited(lab, node, "pacemaker")
    lab.cluster.start(node)


@contextmanager
def kill_agent(lab: Environment, node: str) -> Iterator[Verifier]:
    """Kill the agent. Unlike systemd, the lab does not restart it until the fault ends."""
    lab.cluster.node(node).kill("eip-agent")
    yield lambda: _verify_exited(lab, node, "eip-agent")
    start_agent(lab.cluster, node)


@contextmanager
def freeze_agent(lab: Environment, node: str) -> Iterator[Verifier]:
    """Suspend only the agent."""
    pids = lab.cluster.node(node).pids("eip-agent")
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    yield lambda: verify_frozen(pids)
    for pid in pids:
        os.kill(pid, signal.SIGCONT)
    # The `nsenter` process that started the agent suspends itself when its child is suspended.
    lab.cluster.node(node).resume_wrappers()


def _shut_down(lab: Environment, node: str) -> None:
    """Shut a node down in systemd's order: first Pacemaker and Corosync, then the agent."""
    lab.cluster.stop(node)
    for pid in lab.cluster.node(node).pids("eip-agent"):
        os.kill(pid, signal.SIGTERM)
    lab.cluster.power_off(node)


def _verify_powered_off(lab: Environment, node: str) -> str:
    return f"{node} is still powered on" if lab.cluster.node(node).is_powered_on else ""


def _verify_exited(lab: Environment, node: str, program: str) -> str:
    pids = lab.cluster.node(node).pids(program)
    return f"{program} is still running: {pids}" if pids else ""
