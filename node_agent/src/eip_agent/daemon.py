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
import logging
import os
import signal
import socket
import sys
import threading
import time
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Callable, Protocol, TypeVar

from eip_contract.envelope import build_event_source

from eip_agent.arbiter import (
    ArbiterClient,
    AwsArbiterClient,
    OutageHook,
    StatusCache,
    StatusPoller,
    StatusTracker,
)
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
from eip_agent.heartbeat import Publisher, Reporter
from eip_agent.log import CallStatus, Logger, configure_logging, get_journal_prefix, log_crash
from eip_agent.pacemaker.source import (
    PacemakerEnvironment,
    PacemakerSource,
    build_pacemaker_environment,
)
from eip_agent.resources import ImdsPoller, ResourceStateMachine
from eip_agent.source import RoleSource, Task
from eip_agent.state import REAL_FILES, Files, RuntimeFiles, StateStore
from eip_agent.system import REAL_SYSTEM, System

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
        pacemaker: The interfaces to Pacemaker and Corosync.
    """

    system: System
    files: Files
    listen: Callable[[Handler], Server]
    metadata: InstanceMetadata
    credentials: Credentials | None
    connect: Callable[[Settings, CredentialProvider, AwsClock], ArbiterClient]
    pacemaker: PacemakerEnvironment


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
        pacemaker=build_pacemaker_environment(settings),
    )


_CONTRADICTED_WAIT_SECONDS = 1.0
_LONGEST_WAIT_SECONDS = 5.0
"""Well below the unit's `WatchdogSec`, which this loop answers."""


class Agent:
    """One node's agent, from its first look at the cluster to its last report."""

    def __init__(self, settings: Settings, identity: Identity, environment: Environment) -> None:
        self._settings = settings = _located(settings, identity)
        self._system = system = environment.system
        files, metadata = environment.files, environment.metadata
        run_dir = os.path.dirname(settings.socket)
        files.make_directory(run_dir)
        files.make_directory(settings.state_dir)

        self._clock = AwsClock(system)
        self._credentials = keyring = CredentialCache(
            metadata, environment.credentials, self._clock
        )
        try:
            keyring.refresh()
        except AwsError as error:
            logger.warning("AWS credentials are not available yet", reason=error)
        self._arbiter = arbiter = environment.connect(settings, keyring, self._clock)
        incarnation = _epoch_seconds(self._clock, metadata, arbiter)

        words = RuntimeFiles(run_dir, files)
        self._store = store = StateStore(settings.node_name, identity.instance_id, words, system)
        self._status_cache = StatusCache(store, settings, self._clock.now_ms, files)

        self._publisher = self._build_publisher(identity)
        self._reporter = Reporter(
            store,
            settings,
            identity=identity,
            incarnation=incarnation,
            publisher=self._publisher,
            get_request_progress=lambda: self._source.get_request_progress(),  # noqa: PLW0108 - the source is created below
        )
        self._outage_hook = OutageHook(store, settings)

        self._status_tracker = StatusTracker(store, settings)
        self._status_poller = StatusPoller(store, settings, arbiter, self._status_tracker)
        self._imds_poller = ImdsPoller(store, settings, metadata, arbiter)
        self._source: RoleSource = PacemakerSource(
            store, settings, environment.pacemaker, reporter=self._reporter, clock=self._clock
        )

        operations = RequestHandler(
            store,
            settings,
            reporter=self._reporter,
            publisher=self._publisher,
            resources=ResourceStateMachine(
                store, settings, self._reporter, self._source.on_failure
            ),
            source=self._source,
        )
        self._server = environment.listen(operations.handle)
        self._exporter = _exporter(store, settings, self._clock)

    def _build_publisher(self, identity: Identity) -> Publisher:
        """Return the publisher for EventBridge, backed by one for the function URL if it is set."""
        via_url = None
        if self._settings.function_url:
            via_url = Publisher(
                self._call_function, self._store.function_url_calls, system=self._system
            )
        put = partial(self._arbiter.put_report, _build_event_source(identity))
        return Publisher(put, self._store.eventbridge_calls, via_url, self._system)

    def start(self, during: Callable[[Callable[[], object]], object]) -> None:
        """Looks once, so that the first report is a true one, then starts all threads.

        A look may take longer than systemd waits for a sign: `during` does it, and gives signs.
        """
        self._status_cache.load()
        during(self._source.run_first_poll)
        during(self._status_poller.poll)
        for way in (self._publisher, self._publisher.alternate):
            if way is not None:
                way.start()
        self._server.start()
        if self._exporter:
            self._exporter.start()
        never = self._system.new_event()
        for task in self._list_tasks():
            self._system.start_thread(partial(_repeat, task.step, task.wake or never))

    def _list_tasks(self) -> list[Task]:
        """Return the daemon's loops in the order in which their threads start."""
        tasks = [
            *self._source.list_poll_tasks(),
            Task(self._status_poller.poll, self._store.status_wake),
            Task(self._imds_poller.poll, self._store.metadata_wake),
            Task(self._refresh_credentials),
            *self._source.list_action_tasks(),
            Task(self._status_cache.step),
        ]
        if self._settings.unreachable_command:
            tasks.append(Task(self._outage_hook.step))
        return tasks

    @property
    def node_name(self) -> str:
        """This node's name as Pacemaker says it, once it did."""
        return self._store.peek().node_name

    def report_and_wait(self) -> None:
        """Reports if there is news or a report is due, then waits for more; for the main thread."""
        # The lock is held until the wait begins, so that no change can slip in unnoticed.
        with self._store.changed:
            due_in = self._reporter.tick()
            snapshot = self._store.peek()
            # Only what Pacemaker contradicts becomes news by time alone.
            longest = (
                _CONTRADICTED_WAIT_SECONDS
                if snapshot.history.shown_stopped_since
                else _LONGEST_WAIT_SECONDS
            )
            self._store.changed.wait(max(0.0, min(due_in, longest)))

    def shut_down(self) -> None:
        """Says goodbye; nothing is released."""
        self._reporter.shut_down(left=self._source.is_uninstalled())
        if self._exporter:
            self._exporter.stop()

    def _refresh_credentials(self) -> float:
        """Renew the role's credentials if they are missing or expire soon.

        This step has its own thread: a credentials endpoint that fails or hangs must not delay
        the IMDS poll, which is the only evidence that a node has while it cannot call AWS.
        """
        try:
            self._credentials.refresh()
        except AwsError as error:
            self._store.credential_refreshes.record_failure(error.code, str(error))
            return self._settings.fast_report_seconds
        self._store.credential_refreshes.record_success()
        return self._settings.report_seconds

    def _call_function(self, report: NodeReport) -> None:
        began = self._system.monotonic()
        status = self._arbiter.call_function(report)
        if status is not None:
            self._status_tracker.apply_response(status, began)


def _build_event_source(who: Identity) -> str:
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
        agent.report_and_wait()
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
            prefix = get_journal_prefix(logging.ERROR)
            sys.exit(f"{prefix}eip-agent: an agent is already running here. Run: eip-agent status")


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
