"""Writes the daemon's status file, which `status_reader` reads.

The file is in `run_dir`, so it survives a restart of the agent, but not a reboot.
"""

from __future__ import annotations

import contextlib
import json
import os
import time
from collections.abc import Iterator
from dataclasses import asdict, replace

from eip_contract.address import Address, OverlayIp
from eip_contract.report import NodeState
from eip_contract.service import ServiceState
from eip_contract.validation import PARSE_ERRORS

from eip_agent import __version__
from eip_agent.cluster import Mode
from eip_agent.config import Settings
from eip_agent.ipc.status import AgentStatus, FollowedStatus, PrivateIps
from eip_agent.ipc.status_reader import FILE_NAME, read_file
from eip_agent.rules import fallback
from eip_agent.rules.pending import list_pending
from eip_agent.rules.risks import keeps_other_ip
from eip_agent.rules.snapshot import DELIVERY_SECONDS, Snapshot


def write_status(snapshot: Snapshot) -> None:
    """Replace the status file. Errors are ignored, because reports matter more."""
    status = AgentStatus(
        instance_id=snapshot.identity.instance_id,
        node=snapshot.cluster.node_name,
        state=snapshot.cluster.state,
        resources={name: _describe(snapshot, name) for name in snapshot.settings.resources},
        modes={name: mode.value for name, mode in snapshot.modes.items()},
        needs_setup=snapshot.cluster.needs_setup,
        problems=tuple(_list_problems(snapshot)),
        pending=tuple(list_pending(snapshot)),
        rechecked_at=_get_rechecked_at(snapshot),
    )
    _write(snapshot.settings, status)


def summarize(snapshot: Snapshot) -> object:
    """Return a cheap value that changes if the status must be written before the next report."""
    return (
        snapshot.is_arbiter_state_current,
        snapshot.errors,
        snapshot.cluster.needs_setup,
        _get_rechecked_at(snapshot),
        list(list_pending(snapshot)),
        [(ip.ip, ip.decision.holder, ip.decision.phase) for ip in snapshot.addresses.values()],
        [node.name for node in snapshot.arbiter_state.nodes.values()],
    )


def _get_rechecked_at(snapshot: Snapshot) -> float:
    """Return the time of the last request for a recheck, or 0 if that recheck has not ended."""
    return 0.0 if snapshot.rechecks else max(snapshot.recheck_requested_at, 0.0)


def write_startup_status(settings: Settings, problem: str = "") -> None:
    """Replace the status file before the daemon runs its tasks, which a problem can prevent."""
    status = AgentStatus(
        node=settings.node_name,
        modes={name: mode.value for name, mode in read_last_modes(settings).items()},
        problems=(problem or "the agent is still starting",),
        pending=() if problem else ("the agent to start",),
    )
    _write(settings, status)


def _describe(snapshot: Snapshot, name: str) -> FollowedStatus:
    address, cluster = snapshot.addresses.get(name), snapshot.cluster
    instance = snapshot.get_instance(name, cluster.node_name)
    return FollowedStatus(
        state=snapshot.get_state(name),
        service_state=instance.state if cluster.is_joined else ServiceState.UNKNOWN,
        service_resources=snapshot.get_service(name).parts,
        could_run=snapshot.prediction.could_run.get(name) if cluster.is_joined else None,
        ip=address.ip if address else None,
        ec2_settings=_describe_ec2_settings(snapshot, address) if address else {},
        private_ips=_describe_private_ips(snapshot, address) if address else {},
        active_node=snapshot.get_node_name(snapshot.get_holder(name)) or None,
        is_ip_moving=bool(address and address.decision.is_moving),
        has_other_ip=keeps_other_ip(snapshot, name),
        is_location_current=snapshot.is_arbiter_state_current,
        fallback_objection=fallback.find_objection(snapshot, name),
    )


def _describe_ec2_settings(snapshot: Snapshot, address: Address) -> dict[str, str]:
    """Return the value of `FollowedStatus.ec2_settings`."""
    floating_ip = address.floating_ip
    if isinstance(floating_ip, OverlayIp):
        return {"route_tables": ",".join(floating_ip.route_table_ids)}
    settings = {"elastic_ip": address.ip, "allocation_id": floating_ip.allocation_id}
    if node := snapshot.arbiter_state.nodes.get(snapshot.identity.instance_id):
        private_ip = node.private_ip(floating_ip)
        if private_ip not in ("", node.primary_private_ip or node.chosen_private_ip(0)):
            settings["secondary_private_ip"] = private_ip
    return settings


def _describe_private_ips(snapshot: Snapshot, address: Address) -> dict[str, PrivateIps]:
    """Return the private IP that an Elastic IP maps to on each node, by the node's name."""
    if isinstance(address.floating_ip, OverlayIp):
        return {}
    # A replaced instance can have the same name as its successor, so the newest report wins.
    reporting = [(n.report, n) for n in snapshot.arbiter_state.verified_nodes.values() if n.report]
    return {
        node.name: PrivateIps(
            node.instance_id,
            chosen=node.chosen_private_ip(address.floating_ip.private_ip_index),
            primary=node.primary_private_ip or node.chosen_private_ip(0),
        )
        for _, node in sorted(reporting, key=lambda each: each[0].received_at_ms)
    }


def _list_problems(snapshot: Snapshot) -> Iterator[str]:
    cluster = snapshot.cluster
    yield from (f"{task.value}: {error}" for task, error in snapshot.errors.items() if error)
    if cluster.state in (NodeState.OFFLINE, NodeState.PENDING):
        yield "this node has not joined the cluster"
    yield from cluster.exceeded_limits
    yield from (f"{node} is unreachable" for node in sorted(snapshot.lost_peers))
    if snapshot.confirmed is None:
        yield "the arbiter has not confirmed a report from this instance"
    elif snapshot.silence_seconds >= DELIVERY_SECONDS:
        yield f"the arbiter has confirmed no report for {snapshot.silence_seconds:.0f} s"
    if snapshot.settings.has_fallback and snapshot.fallback_check.error:
        yield f"the fallback is not known to work: {snapshot.fallback_check.error}"
    for name in snapshot.settings.resources:
        if cluster.is_joined and (error := snapshot.get_service(name).error):
            yield error
        instance = snapshot.get_instance(name, cluster.node_name)
        if cluster.is_joined and instance.state == ServiceState.FAILED:
            yield f"{instance.resource} has failed on this node"
        if snapshot.confirmed and name not in snapshot.addresses:
            yield f"the arbiter knows no floating IP that follows {name}"


def _write(settings: Settings, status: AgentStatus) -> None:
    status = replace(status, version=__version__, cluster_id=settings.cluster_id, pid=os.getpid())
    path = os.path.join(settings.run_dir, FILE_NAME)
    with contextlib.suppress(OSError):
        with open(f"{path}.new", "w", encoding="ascii") as file:
            os.fchmod(file.fileno(), 0o640)
            json.dump({**asdict(status), "written_at": time.monotonic()}, file)
        os.replace(f"{path}.new", path)


def read_last_modes(settings: Settings) -> dict[str, Mode]:
    """Return the modes that an earlier run of the agent has seen since the node booted."""
    with contextlib.suppress(OSError, *PARSE_ERRORS):
        return {name: Mode(value) for name, value in read_file(settings)["modes"].items()}
    return {}
