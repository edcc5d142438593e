"""Waits until the arbiter knows the result of `setup`, so that all commands agree when it returns.

The nodes' stored reports are compared with the cluster as it is now, and not with an ideal cluster.
A stopped service, standby mode or maintenance mode therefore causes no wait.
"""

# ruff: noqa: T201 - printing is the purpose of the command

from __future__ import annotations

import functools
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from eip_contract.findings import NodeFinding
from eip_contract.report import CheckCode, NodeState
from eip_contract.service import INTERRUPTED_STATES, ServiceState
from eip_contract.state import MAX_REPORT_AGE_MS, ClusterState, LastReport, Node

from eip_agent.aws.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.http import AwsError
from eip_agent.aws.session import open_session
from eip_agent.cluster import Cluster, ClusterError, Mode, Service
from eip_agent.config import Settings
from eip_agent.ipc import recheck, status_reader
from eip_agent.pacemaker import manager, risks, scheduler
from eip_agent.pacemaker.services import ClusterView
from eip_agent.rules.snapshot import is_claim

EXIT_NOT_IN_EFFECT = os.EX_UNAVAILABLE
TIMEOUT_SECONDS = 90.0
"""A new IAM policy can take tens of seconds to work, and a peer then needs to repeat its check."""
_POLL_SECONDS = 0.5
_RECHECK_SECONDS = 3.0
_CHANGING_STATES = (ServiceState.STARTING, ServiceState.STOPPING)


@dataclass(frozen=True)
class Comparison:
    """The cluster and the arbiter's state at one moment.

    Attributes:
        cluster: The cluster as this node sees it.
        node_states: The state of each member, by name.
        state: The arbiter's state.
        now_ms: The time by AWS's clock.
        would_take_over: Asks the scheduler whether a node would run a service after a failure of
            its active node. The arguments are the followed resource and the node.
        is_accepted: Whether the operator has accepted a finding.
    """

    cluster: Cluster
    node_states: Mapping[str, NodeState]
    state: ClusterState
    now_ms: int
    would_take_over: Callable[[str, str], bool | None]
    is_accepted: Callable[[NodeFinding], bool]

    @functools.cached_property
    def nodes(self) -> dict[str, tuple[Node, LastReport]]:
        """The members that have a current report, by name."""
        return {
            node.name: (node, report)
            for node in self.state.verified_nodes.values()
            if (report := node.report) and node.name in self.cluster.members and not report.has_left
            if self.now_ms - report.sent_at_ms < report.next_report_within_ms + MAX_REPORT_AGE_MS
        }

    def list_missing(self) -> Iterator[str]:
        """Yield what the arbiter still lacks, as phrases that follow "waiting for"."""
        silent = sorted(self.cluster.members.keys() - self.nodes.keys())
        reporting_ids = {node.instance_id for node, _ in self.nodes.values()}
        # A member that never had an agent, such as a tiebreaker, is harmless if there is a standby.
        if len(self.nodes) <= 1 or not self.cluster.instance_ids <= reporting_ids:
            yield from (f"a report from {name}" for name in silent)
        # Only a node with an IP can confirm the first members.
        can_confirm = len(self.nodes) > 1 and (
            self.state.membership.members or any(map(self._is_running, self.cluster.services))
        )
        for name, (node, report) in sorted(self.nodes.items()):
            if not self._is_up_to_date(report):
                yield f"{name} to report the current configuration"
            elif CheckCode.PENDING in _list_codes(report):
                yield f"the checks of quorum and fencing on {name}"
            elif can_confirm and not self.state.is_confirmed_member(node.instance_id):
                yield f"another node to confirm that {name} is a member"
            elif len(self.nodes) > 1 and report.fallback_error:
                yield f"the check of the fallback on {name} ({report.fallback_error})"
        for resource in self.cluster.services:
            yield from self._list_missing_for_service(resource)

    def _is_up_to_date(self, report: LastReport) -> bool:
        services = self.cluster.services
        moved_externally = set(filter(self._is_moved_externally, services))
        return (
            not report.needs_setup
            and not any(map(self.is_accepted, report.findings))
            and report.pacemaker_state == self.node_states[report.node_name]
            and services.keys() & set(report.externally_managed) == moved_externally
            and all(_shows_service(report, name, service) for name, service in services.items())
        )

    def _list_missing_for_service(self, name: str) -> Iterator[str]:
        service, address = self.cluster.services[name], self.state.addresses.get(name)
        if address is None:
            yield f"the arbiter to find the floating IP of {name}"
        elif self._is_running(name) and not self._is_moved_externally(name):
            holder = self.state.node_name(address.decision.holder)
            if holder not in service.active_on or address.decision.is_moving:
                yield f"the arbiter to assign {address.ip} to {' or '.join(service.active_on)}"
            elif any(each.state in _CHANGING_STATES for each in service.instances.values()):
                yield f"Pacemaker to finish its work on the service of {name}"
            elif not self._has_successor(name):
                # A prediction can be older than the change, so compare it with a new one.
                for node in sorted(self.nodes.keys() - {holder}):
                    if self.would_take_over(name, node):
                        yield f"{node} to report that Pacemaker would run {name} there"

    def _is_running(self, name: str) -> bool:
        """Return True if a followed resource runs, and Pacemaker would recover it."""
        service = self.cluster.services[name]
        states = {self.node_states.get(node) for node in service.active_on}
        return service.mode is Mode.MANAGED and bool(states - {NodeState.MAINTENANCE})

    def _has_successor(self, name: str) -> bool:
        holder = self.state.addresses[name].decision.holder
        return any(
            self.node_states[node.name] == NodeState.ONLINE
            and (is_claim(report, name) or report.resources[name].could_run)
            for node, report in self.nodes.values()
            if node.instance_id != holder and name in report.resources
        )

    def _is_moved_externally(self, name: str) -> bool:
        """Return True if a mover remains, as it does until setup has run on each active node."""
        address = self.state.addresses.get(name)
        ip = address.ip.partition("/")[0] if address else ""
        return self.cluster.services[name].moves_ip or ip in self.cluster.externally_moved_ips


def _list_codes(report: LastReport) -> set[CheckCode]:
    return {*report.quorum_checks.values(), *report.fence_checks.values()}


def _shows_service(report: LastReport, name: str, service: Service) -> bool:
    """Return True if a report agrees with the cluster on where a service runs, and in what mode."""
    reported = report.resources[name].service if name in report.resources else None
    if reported is None or reported.is_unmanaged != (service.mode is Mode.UNMANAGED):
        return False
    running = {
        node for node, each in service.instances.items() if each.state == ServiceState.RUNNING
    }
    doubted = {
        each.node
        for each in reported.instances
        if each.state in (*INTERRUPTED_STATES, ServiceState.UNKNOWN)
    }
    return reported.active_on == service.active_on and running.isdisjoint(doubted)


class _Reader:
    """Reads the cluster and the arbiter's state. It connects to AWS on the first read."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._predictions: dict[tuple[str, str, str], bool | None] = {}

    def read(self) -> Comparison:
        """Return a new comparison, or raise `AwsError` or `ClusterError`."""
        arbiter, clock = self._connection
        state, view = arbiter.read_state(), manager.read_view()
        cluster = view.build_cluster(manager.read_node_name(), self._settings.resources)
        if not cluster.is_joined:
            raise ClusterError("this node has not joined the cluster")
        node_states = {node: view.build_cluster(node, ()).state for node in cluster.members}
        predict = functools.partial(self._predict, view, cluster.revision)
        is_accepted = functools.partial(risks.is_accepted, view.configuration.cib)
        return Comparison(cluster, node_states, state, clock.now_ms(), predict, is_accepted)

    @functools.cached_property
    def _connection(self) -> tuple[AwsArbiterClient, AwsClock]:
        session = open_session(self._settings)
        return AwsArbiterClient(*session), session.clock

    def _predict(self, view: ClusterView, revision: str, name: str, node: str) -> bool | None:
        key = revision, name, node
        if key not in self._predictions:
            with tempfile.TemporaryDirectory(prefix="eip-agent-setup-") as folder:
                self._predictions[key] = scheduler.would_take_over(view, name, node, folder)
        return self._predictions[key]


def wait_until_in_effect(settings: Settings) -> int:
    """Wait until the arbiter agrees with the cluster, and return the exit status of `setup`."""
    reader, shown = _Reader(settings), set[str]()
    deadline, recheck_at = time.monotonic() + TIMEOUT_SECONDS, 0.0
    while True:
        if time.monotonic() >= recheck_at:
            recheck.request(settings.run_dir)
            recheck_at = time.monotonic() + _RECHECK_SECONDS
        try:
            pending = list(status_reader.read_status(settings).pending)
            missing = list(reader.read().list_missing()) or pending
        except status_reader.StatusError as error:
            return _give_up(str(error))
        except AwsError as error:
            missing = [f"the arbiter's state ({error})"]
        except (ClusterError, OSError) as error:
            missing = [f"Pacemaker ({error})"]
        if not missing:
            print(f"Done. On your workstation, run: eip-arbiter status {settings.cluster_id}")
            return os.EX_OK
        missing = [status_reader.to_printable(each) for each in missing]
        if time.monotonic() >= deadline:
            lines = (f"  - Still waiting for {each}.\n" for each in missing)
            return _give_up(f"{''.join(lines)}Run on each node: eip-agent doctor")
        for each in (each for each in missing if each not in shown):
            print(f"Waiting for {each}.", flush=True)
        shown.update(missing)
        time.sleep(_POLL_SECONDS)


def _give_up(details: str) -> int:
    sys.stdout.flush()
    summary = "Pacemaker is set up, and nothing was undone, but failover is not known to work."
    print(f"{summary}\n{details}", file=sys.stderr)
    return EXIT_NOT_IN_EFFECT
