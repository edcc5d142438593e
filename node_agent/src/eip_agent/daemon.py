"""Wires the parts together and runs their threads.

Everything outside the agent's process, and the real implementation of each part.

`Agent` reaches the machine, the cluster stack and AWS only through an `Environment`. The
simulation passes one that consists of fakes.

The agent: its parts put together, its threads, and the beat of its main thread.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import shlex
from dataclasses import dataclass
from functools import partial
from syslog import LOG_WARNING
from typing import TYPE_CHECKING, Callable, Protocol

from eip_contract.envelope import build_event_source

from eip_agent.arbiter import AwsArbiterClient, OutageHook, StatusCache
from eip_agent.aws.client import AwsClock, CredentialProvider, Credentials
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import CredentialCache, Identity, InstanceMetadata
from eip_agent.config import Settings
from eip_agent.control import ControlServer, Handler, RequestHandler
from eip_agent.health import HealthMonitor
from eip_agent.heartbeat import Publisher, Reporter
from eip_agent.pacemaker.actions import FailoverRequests, FailureCleanup, NodeAttribute, Reprobe
from eip_agent.pacemaker.corosync import CommandLinks, LibraryLinks, read_qdevice_node_count
from eip_agent.pacemaker.monitor import ClusterMonitor, Controller, CrmMonCommand, is_uninstalled
from eip_agent.pacemaker.readiness import CibCopy, ReadinessCheck, copy_cib
from eip_agent.source import ArbiterClient, ControllerProcess, CrmMon, Links, Sources
from eip_agent.state import REAL_FILES, Files, RuntimeFiles, StateStore
from eip_agent.system import REAL_SYSTEM, Say, System, ToolRunner

if TYPE_CHECKING:
    from threading import Event

    from eip_contract.report import NodeReport

    from eip_agent.metrics import Exporter


class Server(Protocol):
    """The agent's Unix socket."""

    def start(self) -> None:
        """Start to answer requests."""


@dataclass(frozen=True)
class Environment:
    """The agent's dependencies.

    Attributes:
        system: Clocks, threads and commands.
        files: The files in the runtime and state directories.
        listen: Opens the Unix socket for a request handler.
        metadata: The instance metadata service.
        credentials: Fixed credentials, or None to use the instance's role.
        connect: Creates the client for the arbiter.
        crm_mon: Polls Pacemaker.
        controller: Detects a crash of Pacemaker.
        copy_cib: Copies the CIB, so that Pacemaker's scheduler can be queried.
        links: Polls Corosync's links.
        quorum_device_nodes: Returns the number of nodes in corosync.conf if the arbiter is its
            quorum device, and 0 otherwise.
    """

    system: System
    files: Files
    listen: Callable[[Handler], Server]
    metadata: InstanceMetadata
    credentials: Credentials | None
    connect: Callable[[Settings, CredentialProvider, AwsClock], ArbiterClient]
    crm_mon: CrmMon
    controller: ControllerProcess
    copy_cib: Callable[[Settings], CibCopy]
    links: Links
    quorum_device_nodes: Callable[[], int]


def build_environment(
    settings: Settings, metadata: InstanceMetadata, credentials: Credentials | None, say: Say
) -> Environment:
    """Return the environment of an agent on a real node."""
    return Environment(
        system=REAL_SYSTEM,
        files=REAL_FILES,
        listen=partial(ControlServer, settings.socket, say=say),
        metadata=metadata,
        credentials=credentials,
        connect=AwsArbiterClient,
        crm_mon=CrmMonCommand(settings, say),
        controller=Controller(),
        copy_cib=copy_cib,
        links=_links(settings, say),
        quorum_device_nodes=read_qdevice_node_count,
    )


def _links(settings: Settings, say: Callable[..., None]) -> CommandLinks | LibraryLinks:
    if not settings.corosync_cfgtool:
        try:
            return LibraryLinks()
        except (OSError, AttributeError):  # Corosync's before 3.1.1 does not have the function
            say("Corosync's library does not tell: corosync-cfgtool is asked instead")
    return CommandLinks(shlex.split(settings.corosync_cfgtool or "corosync-cfgtool"))


_FOLLOW_UP_SECONDS, _CALM_FOLLOW_UP_SECONDS = 1.0, 3.0
_LONGEST_WAIT_SECONDS = 5.0
"""Well below the unit's `WatchdogSec`, which this loop answers."""


class Agent:
    """One node's agent, from its first look at the cluster to its last report."""

    def __init__(
        self, settings: Settings, identity: Identity, environment: Environment, say: Say
    ) -> None:
        self._settings = settings = _located(settings, identity)
        self._environment, self._say = environment, say
        self._system = system = environment.system
        files, metadata = environment.files, environment.metadata
        run_dir = os.path.dirname(settings.socket)
        files.make_directory(run_dir)
        files.make_directory(settings.state_dir)

        self._clock = AwsClock(system)
        keyring = CredentialCache(metadata, environment.credentials, self._clock)
        try:
            keyring.refresh()
        except AwsError as error:
            say("There are no credentials yet", priority=LOG_WARNING, reason=error)
        self._arbiter = arbiter = environment.connect(settings, keyring, self._clock)
        incarnation = _epoch_seconds(self._clock, metadata, arbiter)

        words = RuntimeFiles(run_dir, files)
        self._store = store = StateStore(
            settings.node_name, identity.instance_id, words, say, system
        )
        self._keeper = StatusCache(store, settings, self._clock.now_ms, files)

        crm_resource = self._tool(settings.crm_resource)
        self._clean_up = FailureCleanup(
            words, settings.resources, crm_resource, say, system.monotonic()
        )
        self._losses = Reprobe(crm_resource, say)
        self._orders = FailoverRequests(crm_resource, self._tool("crm_attribute"), say)
        self._introduction = NodeAttribute(
            settings, self._tool(settings.attrd_updater), self._tool(settings.cibadmin), say
        )

        self._publisher = self._build_publisher(identity)
        self._reporter = Reporter(
            store,
            settings,
            identity=identity,
            incarnation=incarnation,
            publisher=self._publisher,
            orders=self._orders,
            say=say,
        )
        self._away = OutageHook(store, settings, say)

        sources = Sources(
            arbiter=arbiter,
            metadata=metadata,
            keyring=keyring,
            crm_mon=environment.crm_mon,
            controller=environment.controller,
            links=environment.links,
        )
        self._watchers = ClusterMonitor(store, settings, sources, say)
        self._health = HealthMonitor(settings, say, system)
        self._outlook = ReadinessCheck(store, settings, environment.copy_cib, say)

        operations = RequestHandler(
            store,
            settings,
            reporter=self._reporter,
            publisher=self._publisher,
            clean_up=self._clean_up,
            health=self._health,
            say=say,
        )
        self._server = environment.listen(operations.handle)
        self._exporter = _exporter(store, settings, self._clock, say)

    def _tool(self, command: str) -> ToolRunner:
        return partial(self._system.try_command, shlex.split(command))

    def _build_publisher(self, identity: Identity) -> Publisher:
        """Return the publisher for EventBridge, backed by one for the function URL if it is set."""
        via_url = None
        if self._settings.function_url:
            via_url = Publisher(
                self._call_function, self._store.function_url_calls, system=self._system
            )
        put = partial(self._arbiter.put_report, _source(identity))
        return Publisher(put, self._store.eventbridge_calls, via_url, self._system)

    def start(self, during: Callable[[Callable[[], object]], object]) -> None:
        """Looks once, so that the first report is a true one, then starts all threads.

        A look may take longer than systemd waits for a sign: `during` does it, and gives signs.
        """
        store, watchers = self._store, self._watchers
        self._keeper.recall()
        self._start_voting()
        # The links come before Pacemaker too: without them nothing tells that Corosync is gone.
        for look in (
            watchers.watch_links,
            watchers.observe,
            watchers.watch_links,
            watchers.read_status,
        ):
            during(look)
        for way in (self._publisher, self._publisher.second):
            if way is not None:
                way.start()
        self._server.start()
        if self._exporter:
            self._exporter.start()
        never = self._system.new_event()
        for step, wake in (
            (watchers.observe, store.cluster_wake),
            (watchers.watch_links, never),
            (watchers.read_status, store.status_wake),
            (watchers.ask_metadata, store.metadata_wake),
            (watchers.refresh_credentials, never),
            (self._follow_up, store.action_wake),
            (self._health.step, never),
            (self._outlook.step, store.readiness_wake),
            (self._keeper.step, never),
            *([(self._away.step, never)] if self._settings.unreachable_command else []),
        ):
            self._system.start_thread(partial(_repeat, step, wake))

    @property
    def node_name(self) -> str:
        """This node's name as Pacemaker says it, once it did."""
        return self._store.peek().node_name

    def beat(self) -> None:
        """Reports if there is news or a report is due, then waits for more; for the main thread."""
        # The lock is held until the wait begins, so that no change can slip in unnoticed.
        with self._store.changed:
            due_in = self._reporter.tick()
            snapshot = self._store.peek()
            # Only what Pacemaker contradicts becomes news by time alone.
            longest = _FOLLOW_UP_SECONDS if snapshot.contradicted_since else _LONGEST_WAIT_SECONDS
            self._store.changed.wait(max(0.0, min(due_in, longest)))

    def shut_down(self) -> None:
        """Says goodbye; nothing is released."""
        self._reporter.shut_down(
            left=is_uninstalled(self._settings, self._store.peek(), self._system)
        )
        if self._exporter:
            self._exporter.stop()

    def _call_function(self, report: NodeReport) -> None:
        began = self._system.monotonic()
        status = self._arbiter.call_function(report)
        if status is not None:
            self._watchers.state.apply_response(status, began)

    def _start_voting(self) -> None:
        """Once corosync.conf asks for the third vote; nobody else pays for it in memory."""
        if self._store.peek().ballot is None and self._environment.quorum_device_nodes():
            from eip_agent.pacemaker.qdevice import QuorumDevice  # noqa: PLC0415

            voter = QuorumDevice(self._store, self._settings, self._reporter, self._say)
            self._system.start_thread(voter.run)

    def _follow_up(self) -> float:
        self._start_voting()
        snapshot = self._store.snapshot()
        self._clean_up.step(snapshot)
        with self._store.changed:
            owed = frozenset(self._clean_up.resources)
            if owed != self._store.peek().pending_cleanups:
                self._store.update(pending_cleanups=owed)
        self._losses.step(snapshot)
        if self._orders.step(snapshot, self._clock.now_ms()):
            self._store.update()
        self._introduction.step(snapshot)
        if snapshot.orders:
            return self._settings.claim_seconds
        is_calm = not owed and self._store.report_interval_seconds >= self._settings.report_seconds
        return _CALM_FOLLOW_UP_SECONDS if is_calm else _FOLLOW_UP_SECONDS


def _source(who: Identity) -> str:
    return build_event_source(who.partition, who.region, who.account, who.instance_id)


def _located(settings: Settings, identity: Identity) -> Settings:
    """The settings with what the metadata service says of the place, where they leave that out."""
    region, domain = settings.region or identity.region, settings.domain or identity.domain
    return dataclasses.replace(settings, region=region, domain=domain)


def _epoch_seconds(clock: AwsClock, metadata: InstanceMetadata, arbiter: ArbiterClient) -> int:
    """Now, by the metadata service's clock, else by AWS's; this machine's own may be days off."""
    clock.synchronize(metadata.server_date)
    if not clock.is_synchronized:
        with contextlib.suppress(AwsError):
            arbiter.get_status(consistent=False)
    return clock.now_ms() // 1000


def _exporter(
    store: StateStore, settings: Settings, clock: AwsClock, say: Callable[..., None]
) -> Exporter | None:
    if not settings.metrics_file and not settings.metrics_port:
        return None
    from eip_agent.metrics import Exporter  # noqa: PLC0415

    return Exporter(store, settings, clock, say)


def _repeat(step: Callable[[], float], wake: Event) -> None:
    while True:
        if wake.wait(step()):
            wake.clear()
