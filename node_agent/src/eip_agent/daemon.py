"""Wires the parts together and runs their threads.

Everything outside the agent's process, and the real implementation of each part.

`Agent` reaches the machine, the cluster stack and AWS only through an `Environment`. The
simulation passes one that consists of fakes.

The agent: its parts put together, its threads, and the beat of its main thread.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import os
import shlex
import signal
import socket
import sys
import threading
import time
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Callable, Protocol, TypeVar

from eip_contract.envelope import build_event_source

from eip_agent.arbiter import AwsArbiterClient, OutageHook, StatusCache
from eip_agent.aws.client import (
    AwsClock,
    CredentialProvider,
    Credentials,
    read_environment_credentials,
)
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import CredentialCache, Identity, ImdsClient, InstanceMetadata
from eip_agent.config import Settings
from eip_agent.control import ControlServer, Handler, RequestHandler
from eip_agent.health import HealthMonitor
from eip_agent.heartbeat import Publisher, Reporter
from eip_agent.log import CallStatus, Logger, configure_logging, log_crash
from eip_agent.pacemaker.actions import FailoverRequests, FailureCleanup, NodeAttribute, Reprobe
from eip_agent.pacemaker.corosync import CommandLinks, LibraryLinks, read_qdevice_node_count
from eip_agent.pacemaker.monitor import ClusterMonitor, Controller, CrmMonCommand, is_uninstalled
from eip_agent.pacemaker.readiness import CibCopy, ReadinessCheck, copy_cib
from eip_agent.source import ArbiterClient, ControllerProcess, CrmMon, Links, Sources
from eip_agent.state import REAL_FILES, Files, RuntimeFiles, StateStore
from eip_agent.system import REAL_SYSTEM, System, ToolRunner

if TYPE_CHECKING:
    from threading import Event

    from eip_contract.report import NodeReport

    from eip_agent.metrics import Exporter

logger = Logger(__name__)

EX_SOFTWARE = 70
_M_ARENA_MAX = -8  # as in malloc.h
_STACK_BYTES = 2 * 1024 * 1024  # votequorum_dispatch takes 1 MB; what is not used takes no memory
_PAT_SECONDS, _LOOK_UP_SECONDS = 1.0, 0.25
Result = TypeVar("Result")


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
    settings: Settings, metadata: InstanceMetadata, credentials: Credentials | None
) -> Environment:
    """Return the environment of an agent on a real node."""
    return Environment(
        system=REAL_SYSTEM,
        files=REAL_FILES,
        listen=partial(ControlServer, settings.socket),
        metadata=metadata,
        credentials=credentials,
        connect=AwsArbiterClient,
        crm_mon=CrmMonCommand(settings),
        controller=Controller(),
        copy_cib=copy_cib,
        links=_links(settings),
        quorum_device_nodes=read_qdevice_node_count,
    )


def _links(settings: Settings) -> CommandLinks | LibraryLinks:
    if not settings.corosync_cfgtool:
        try:
            return LibraryLinks()
        except (OSError, AttributeError):  # Corosync's before 3.1.1 does not have the function
            logger.info("Corosync library unavailable; using corosync-cfgtool")
    return CommandLinks(shlex.split(settings.corosync_cfgtool or "corosync-cfgtool"))


_FOLLOW_UP_SECONDS, _CALM_FOLLOW_UP_SECONDS = 1.0, 3.0
_LONGEST_WAIT_SECONDS = 5.0
"""Well below the unit's `WatchdogSec`, which this loop answers."""


class Agent:
    """One node's agent, from its first look at the cluster to its last report."""

    def __init__(self, settings: Settings, identity: Identity, environment: Environment) -> None:
        self._settings = settings = _located(settings, identity)
        self._environment = environment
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
            logger.warning("AWS credentials are not available yet", reason=error)
        self._arbiter = arbiter = environment.connect(settings, keyring, self._clock)
        incarnation = _epoch_seconds(self._clock, metadata, arbiter)

        words = RuntimeFiles(run_dir, files)
        self._store = store = StateStore(settings.node_name, identity.instance_id, words, system)
        self._keeper = StatusCache(store, settings, self._clock.now_ms, files)

        crm_resource = self._tool("crm_resource")
        self._clean_up = FailureCleanup(words, settings.resources, crm_resource, system.monotonic())
        self._losses = Reprobe(crm_resource)
        self._orders = FailoverRequests(crm_resource, self._tool("crm_attribute"))
        self._introduction = NodeAttribute(
            settings, self._tool("attrd_updater"), self._tool("cibadmin")
        )

        self._publisher = self._build_publisher(identity)
        self._reporter = Reporter(
            store,
            settings,
            identity=identity,
            incarnation=incarnation,
            publisher=self._publisher,
            orders=self._orders,
        )
        self._away = OutageHook(store, settings)

        sources = Sources(
            arbiter=arbiter,
            metadata=metadata,
            keyring=keyring,
            crm_mon=environment.crm_mon,
            controller=environment.controller,
            links=environment.links,
        )
        self._watchers = ClusterMonitor(store, settings, sources)
        self._health = HealthMonitor(settings, system)
        self._outlook = ReadinessCheck(store, settings, environment.copy_cib)

        operations = RequestHandler(
            store,
            settings,
            reporter=self._reporter,
            publisher=self._publisher,
            clean_up=self._clean_up,
            health=self._health,
        )
        self._server = environment.listen(operations.handle)
        self._exporter = _exporter(store, settings, self._clock)

    def _tool(self, command: str) -> ToolRunner:
        return partial(self._system.try_command, [command])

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
        self._reporter.shut_down(left=is_uninstalled(self._store.peek(), self._system))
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

            voter = QuorumDevice(self._store, self._settings, self._reporter)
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


def _exporter(store: StateStore, settings: Settings, clock: AwsClock) -> Exporter | None:
    if not settings.metrics_file and not settings.metrics_port:
        return None
    from eip_agent.metrics import Exporter  # noqa: PLC0415

    return Exporter(store, settings, clock)


def _repeat(step: Callable[[], float], wake: Event) -> None:
    while True:
        if wake.wait(step()):
            wake.clear()


def run(settings: Settings) -> int:
    """The service, until SIGTERM or SIGINT."""
    configure_logging(settings.log_level)
    sys.excepthook = lambda _type, error, _traceback: log_crash(error)
    _be_the_only_one(f"{settings.socket}.lock")
    with contextlib.suppress(OSError), open("/proc/self/comm", "w", encoding="ascii") as name:
        name.write("eip-agent")  # for `ps` and `pgrep`: it is Python that runs
    # A resolver that hangs must not hold a report back: glibc reads this at the first look-up.
    os.environ.setdefault("RES_OPTIONS", "timeout:1 attempts:2")
    threading.stack_size(_STACK_BYTES)
    _ask_glibc("mallopt", _M_ARENA_MAX, 1)  # else it keeps memory for each thread
    threading.excepthook = _die
    stopping = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda _number, _frame: stopping.set())
    # The unit is ordered before Corosync and Pacemaker: they must not wait for anything but this.
    notify("READY=1\nSTATUS=asking the metadata service who this instance is")
    watchdog = _Watchdog(stopping)
    metadata = ImdsClient(settings.metadata_endpoint)
    identity = watchdog.during(lambda: _identity(metadata))
    fixed = read_environment_credentials()
    environment = watchdog.during(lambda: build_environment(settings, metadata, fixed))
    agent = watchdog.during(lambda: Agent(settings, identity, environment))
    agent.start(watchdog.during)
    _ask_glibc("malloc_trim", 0)  # gives back what it took to load all this
    logger.info(
        "The agent is ready",
        node=agent.node_name,
        instance=identity.instance_id,
        cluster=settings.cluster_id,
        resources=",".join(settings.resources),
    )
    notify(f"STATUS=reporting as {agent.node_name} of {settings.cluster_id}")
    while not stopping.is_set():
        agent.beat()
        watchdog.pat()
    notify("STOPPING=1")
    agent.shut_down()
    logger.info("The agent is exiting; resources are left unchanged")
    return 0


def _ask_glibc(function: str, *arguments: int) -> None:
    """Calls a function that only saves memory; another libc lacks it."""
    # An older libffi is denied its own memory by the unit: see `observe.corosync`.
    with contextlib.suppress(MemoryError, ImportError, OSError, AttributeError):
        import ctypes  # noqa: PLC0415 - may fail

        getattr(ctypes.CDLL(None), function)(*arguments)


def _be_the_only_one(lock: str) -> None:
    """Two agents would report different things for one node. A full disk must not stop this one."""
    with contextlib.suppress(OSError):
        os.makedirs(os.path.dirname(lock), exist_ok=True)
        held = os.open(lock, os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
        try:
            fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("eip-agent: an agent is already running here. Type: eip-agent status")


class _Watchdog:
    """Shows systemd that the main thread goes on, each time it has got somewhere."""

    def __init__(self, stopping: threading.Event) -> None:
        self._stopping = stopping
        self._is_asked_for = "WATCHDOG_USEC" in os.environ
        self._patted = time.monotonic()

    def pat(self) -> None:
        """To be called after each step that is bounded in time; tells systemd once a second."""
        if self._is_asked_for and time.monotonic() - self._patted >= _PAT_SECONDS:
            notify("WATCHDOG=1")
            self._patted = time.monotonic()

    def during(self, step: Callable[[], Result]) -> Result:
        """Does a step that may end late: how long a name is looked up is not ours to bound.

        Raises:
            SystemExit: the agent is to end, which does not wait for it; nothing was reported yet.
        """
        results: list[Result] = []
        thread = threading.Thread(target=lambda: results.append(step()), name="start", daemon=True)
        thread.start()
        while thread.is_alive():
            thread.join(_LOOK_UP_SECONDS)
            self.pat()
            if self._stopping.is_set():
                notify("STOPPING=1")
                raise SystemExit(0)
        return results[0]


def _identity(metadata: ImdsClient) -> Identity:
    """Who this instance is, asked until it is answered."""
    asking = CallStatus("read_instance_identity")
    while True:
        try:
            return metadata.identity()
        except AwsError as error:
            asking.record_failure(error.code, str(error))
            time.sleep(1.0)


def _die(arguments: Any) -> None:
    """Ends the whole process when one thread fails, so that systemd starts it anew."""
    try:
        log_crash(arguments.exc_value)
    finally:
        os._exit(EX_SOFTWARE)


def notify(state: str) -> None:
    """Tells systemd, if it started us."""
    path = os.environ.get("NOTIFY_SOCKET")
    if not path:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.connect("\0" + path[1:] if path.startswith("@") else path)
        channel.sendall(state.encode())
