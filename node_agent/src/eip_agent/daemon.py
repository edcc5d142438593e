"""The agent's daemon: creates the components, runs their threads, and notifies systemd.

`run` is the entry point. Background threads poll Pacemaker, the instance metadata service (IMDS)
and the arbiter, which is the service on AWS that moves floating IPs. They write their results to a
shared `StateStore`. The main thread loops over `Agent.report_and_wait`, which sends the arbiter a
report whenever that state changes or a heartbeat is due (see `eip_agent.heartbeat`).

`Agent` accesses the machine, the cluster stack and AWS only through an `Environment`, so that the
simulation tests can replace them with fakes.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import gc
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

from eip_agent.arbiter_client import (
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
from eip_agent.pacemaker.tasks import (
    PacemakerEnvironment,
    PacemakerSource,
    build_pacemaker_environment,
)
from eip_agent.resources import ImdsPoller, ResourceStateMachine
from eip_agent.runtime_files import REAL_FILES, Files, RuntimeFiles
from eip_agent.source import RoleSource
from eip_agent.state_store import StateStore
from eip_agent.system import REAL_SYSTEM, System
from eip_agent.task import Task, run_task
from eip_agent.timing import FAST_REPORT_INTERVAL_SECONDS, REPORT_INTERVAL_SECONDS

if TYPE_CHECKING:
    from eip_contract.report import NodeReport

logger = Logger(__name__)

EX_SOFTWARE = 70
"""The exit status after an internal error, from sysexits.h."""
_M_ARENA_MAX = -8
"""The `mallopt` parameter that limits the number of memory arenas, from malloc.h."""
_STACK_BYTES = 2 * 1024 * 1024
"""The stack size per thread. Unused stack costs no memory."""
_WATCHDOG_PING_SECONDS = 1.0
"""The minimum time between keep-alive pings to systemd."""
_STARTUP_POLL_SECONDS = 0.25
"""How often the main thread checks for a stop signal while a startup step runs."""
_MAX_WAIT_SECONDS = 6.0
"""The main loop's longest wait. The loop pings systemd, so this is well below `WatchdogSec`. It is
longer than `STATUS_POLL_SECONDS`, because each status poll wakes the loop anyway."""
_MISMATCH_WAIT_SECONDS = 1.0
"""The main loop's longest wait while Pacemaker shows a started resource as stopped."""

Result = TypeVar("Result")


def run(settings: Settings) -> int:
    """Run the daemon until SIGTERM or SIGINT, and return the exit status."""
    configure_logging(settings.log_level)
    sys.excepthook = lambda _type, error, _traceback: log_crash(error)
    _acquire_daemon_lock(f"{settings.socket}.lock")
    with contextlib.suppress(OSError), open("/proc/self/comm", "w", encoding="ascii") as name:
        name.write("eip-agent")  # Otherwise `ps` and `pgrep` would see "python".
    # A slow DNS server must not delay a report. glibc reads this variable at the first lookup.
    os.environ.setdefault("RES_OPTIONS", "timeout:1 attempts:2")
    threading.stack_size(_STACK_BYTES)
    _try_glibc_call("mallopt", _M_ARENA_MAX, 1)  # By default, glibc keeps an arena per thread.
    threading.excepthook = _exit_on_thread_error
    stopping = threading.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signal_number, lambda _number, _frame: stopping.set())
    # Corosync and Pacemaker start after this unit. Report readiness before the first network call,
    # so that they never wait for AWS.
    _notify_systemd("READY=1\nSTATUS=reading the instance identity from IMDS")
    watchdog = _Watchdog(stopping)
    metadata = ImdsClient(settings.metadata_endpoint)
    identity = watchdog.run_startup_step(lambda: _wait_for_identity(metadata))
    credentials = read_environment_credentials()
    environment = watchdog.run_startup_step(
        lambda: build_environment(settings, metadata, credentials)
    )
    agent = watchdog.run_startup_step(lambda: Agent(settings, identity, environment))
    agent.start(watchdog.run_startup_step)
    # Release the memory that only startup needed.
    gc.collect()
    _try_glibc_call("malloc_trim", 0)
    logger.info(
        "The agent is ready",
        node=agent.node_name,
        instance=identity.instance_id,
        cluster=settings.cluster_id,
        resources=",".join(settings.resources),
    )
    _notify_systemd(f"STATUS=reporting as {agent.node_name} of {settings.cluster_id}")
    while not stopping.is_set():
        agent.report_and_wait()
        watchdog.ping()
    _notify_systemd("STOPPING=1")
    agent.shut_down()
    logger.info("The agent is exiting; resources are left unchanged")
    return 0


class Server(Protocol):
    """The Unix socket server that the OCF resource agent and `eip-agent status` connect to."""

    def start(self) -> None:
        """Start serving requests."""


@dataclass(frozen=True)
class Environment:
    """The daemon's interfaces to the machine, the cluster and AWS. Tests replace them with fakes.

    Attributes:
        system: Clocks, threads and commands.
        files: The files in the runtime and state directories.
        listen: Creates the Unix socket server, given the function that handles its requests.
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


class Agent:
    """Creates, starts and shuts down the daemon's components."""

    def __init__(self, settings: Settings, identity: Identity, environment: Environment) -> None:
        """Create and connect the components. This may call IMDS and AWS, but starts no thread."""
        self._settings = settings = _with_default_region(settings, identity)
        self._system = system = environment.system
        files, metadata = environment.files, environment.metadata
        run_dir = os.path.dirname(settings.socket)
        files.make_directory(run_dir)
        files.make_directory(settings.state_dir)

        self._clock = AwsClock(system)
        self._credentials = credentials = CredentialCache(
            metadata, environment.credentials, self._clock
        )
        try:
            credentials.refresh()
        except AwsError as error:
            logger.warning("AWS credentials are not available yet", reason=error)
        self._arbiter = arbiter = environment.connect(settings, credentials, self._clock)
        # The incarnation identifies this run of the agent in its reports.
        incarnation = _choose_incarnation(self._clock, metadata, arbiter)

        runtime_files = RuntimeFiles(run_dir, files)
        self._store = store = StateStore(
            settings.node_name, identity.instance_id, runtime_files, system
        )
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
        self._status_poller = StatusPoller(store, arbiter, self._status_tracker)
        self._imds_poller = ImdsPoller(store, metadata, arbiter)
        # The source polls Pacemaker for the state of the cluster, and runs Pacemaker commands.
        self._source: RoleSource = PacemakerSource(
            store, settings, environment.pacemaker, clock=self._clock
        )

        handler = RequestHandler(
            store,
            settings,
            reporter=self._reporter,
            publisher=self._publisher,
            resources=ResourceStateMachine(store, self._reporter, self._source),
        )
        self._server = environment.listen(handler.handle)

    def _build_publisher(self, identity: Identity) -> Publisher:
        """Return the publisher that sends reports via EventBridge.

        If the arbiter's Lambda function URL is configured, a second publisher sends reports to that
        URL. It is available as the `alternate` attribute of the returned publisher.
        """
        url_publisher = None
        if self._settings.function_url:
            url_publisher = Publisher(
                self._send_via_function_url, self._store.function_url_calls, system=self._system
            )
        send = partial(self._arbiter.put_report, _build_event_source(identity))
        return Publisher(send, self._store.eventbridge_calls, url_publisher, self._system)

    def start(self, run_step: Callable[[Callable[[], object]], object]) -> None:
        """Poll Pacemaker and the arbiter once, and then start all threads.

        The polls come first so that the first report is accurate.

        Args:
            run_step: Runs the function that it is given, and pings systemd's watchdog meanwhile.
                The first polls can take longer than the watchdog timeout.
        """
        self._status_cache.load()
        run_step(self._source.run_first_poll)
        run_step(self._status_poller.poll)
        for publisher in (self._publisher, self._publisher.alternate):
            if publisher is not None:
                publisher.start()
        self._server.start()
        for task in self._list_tasks():
            self._system.start_thread(partial(run_task, task, self._store))

    def _list_tasks(self) -> list[Task]:
        """Return the periodic background tasks. Each gets its own thread."""
        tasks = [
            *self._source.list_tasks(),
            Task("read_arbiter_state", self._status_poller.poll, self._store.status_wake),
            Task("read_instance_metadata", self._imds_poller.poll, self._store.metadata_wake),
            Task("refresh_credentials", self._refresh_credentials),
            Task("write_state_cache", self._status_cache.step, is_optional=True),
        ]
        if self._settings.unreachable_command:
            tasks.append(Task("run_unreachable_command", self._outage_hook.step, is_optional=True))
        return tasks

    @property
    def node_name(self) -> str:
        """This node's name in Pacemaker, or the configured name until Pacemaker has responded."""
        return self._store.peek().node_name

    def report_and_wait(self) -> None:
        """Send a report if one is needed, then wait for a state change or the next heartbeat."""
        # The lock is held until the wait begins, so that no change can slip in unnoticed.
        with self._store.changed:
            due_in_seconds = self._reporter.tick()
            snapshot = self._store.peek()
            # `shown_stopped_since` lists the resources that were started here but that Pacemaker
            # shows as stopped. After a timeout, the daemon reports a different state for such a
            # resource. Nothing wakes this loop when that timeout expires, so use a shorter wait.
            max_wait_seconds = (
                _MISMATCH_WAIT_SECONDS
                if snapshot.history.shown_stopped_since
                else _MAX_WAIT_SECONDS
            )
            self._store.changed.wait(max(0.0, min(due_in_seconds, max_wait_seconds)))

    def shut_down(self) -> None:
        """Send a final report. The node keeps its floating IPs."""
        self._reporter.shut_down(is_uninstalled=self._source.is_uninstalled())

    def _refresh_credentials(self) -> float:
        """Renew the IAM role's credentials if needed; return the seconds until the next check.

        This step has its own thread, so that a slow renewal cannot delay the poll of the public IPs
        in IMDS. While AWS APIs are unreachable, only that poll shows whether this node has its
        Elastic IP.
        """
        try:
            self._credentials.refresh()
        except AwsError as error:
            self._store.credential_refreshes.record_failure(error.code, str(error))
            return FAST_REPORT_INTERVAL_SECONDS
        self._store.credential_refreshes.record_success()
        return REPORT_INTERVAL_SECONDS

    def _send_via_function_url(self, report: NodeReport) -> None:
        """Send a report to the arbiter's Lambda function URL, and store the returned status."""
        requested_at = self._system.monotonic()
        status = self._arbiter.call_function(report)
        if status is not None:
            self._status_tracker.apply_response(status, requested_at)


def _build_event_source(identity: Identity) -> str:
    """Return the EventBridge `source` value that identifies this instance as the sender."""
    return build_event_source(
        identity.partition, identity.region, identity.account, identity.instance_id
    )


def _with_default_region(settings: Settings, identity: Identity) -> Settings:
    """Return the settings with `region` and `domain` filled in from the instance if unset.

    `domain` is the DNS suffix of the AWS endpoints, such as "amazonaws.com".
    """
    region, domain = settings.region or identity.region, settings.domain or identity.domain
    return dataclasses.replace(settings, region=region, domain=domain)


def _choose_incarnation(clock: AwsClock, metadata: InstanceMetadata, arbiter: ArbiterClient) -> int:
    """Return the number that identifies this run of the agent: the current Unix time in seconds.

    The local clock can be wrong by days, so the time comes from the Date header of an IMDS
    response. If IMDS sent no date, the arbiter's status is read only to get a Date header from AWS.
    """
    clock.synchronize(metadata.server_date)
    if not clock.is_synchronized:
        with contextlib.suppress(AwsError):
            arbiter.get_status(consistent=False)
    return clock.now_ms() // 1000


def _try_glibc_call(function: str, *arguments: int) -> None:
    """Call a glibc function that reduces memory use. Do nothing if the function is unavailable."""
    # With an older libffi, ctypes needs writable and executable memory. The systemd unit forbids
    # such memory, which causes a MemoryError.
    with contextlib.suppress(MemoryError, ImportError, OSError, AttributeError):
        import ctypes  # noqa: PLC0415 - may fail

        getattr(ctypes.CDLL(None), function)(*arguments)


def _acquire_daemon_lock(path: str) -> None:
    """Lock the file until the process ends, or exit if another agent has locked it.

    Two agents would send conflicting reports for the same node. If the file cannot be created, for
    example because the disk is full, the agent runs without the lock.
    """
    with contextlib.suppress(OSError):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        descriptor = os.open(path, os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            prefix = get_journal_prefix(logging.ERROR)
            sys.exit(f"{prefix}eip-agent: an agent is already running here. Run: eip-agent status")


class _Watchdog:
    """Sends keep-alive pings to systemd's watchdog while the main thread makes progress."""

    def __init__(self, stopping: threading.Event) -> None:
        self._stopping = stopping  # Set by SIGTERM or SIGINT.
        self._is_enabled = "WATCHDOG_USEC" in os.environ  # systemd sets this for `WatchdogSec`.
        self._pinged_at = time.monotonic()

    def ping(self) -> None:
        """Send a keep-alive ping to systemd, at most once per second."""
        if self._is_enabled and time.monotonic() - self._pinged_at >= _WATCHDOG_PING_SECONDS:
            _notify_systemd("WATCHDOG=1")
            self._pinged_at = time.monotonic()

    def run_startup_step(self, step: Callable[[], Result]) -> Result:
        """Run `step` in another thread, ping the watchdog until it ends, and return its result.

        A step can outlast the watchdog timeout, because the agent cannot time out a DNS lookup.

        Raises:
            SystemExit: A stop signal arrived. The step is abandoned, which is safe because the
                agent has not sent a report yet.
        """
        results: list[Result] = []
        thread = threading.Thread(target=lambda: results.append(step()), name="start", daemon=True)
        thread.start()
        while thread.is_alive():
            thread.join(_STARTUP_POLL_SECONDS)
            self.ping()
            if self._stopping.is_set():
                _notify_systemd("STOPPING=1")
                raise SystemExit(0)
        # A result exists, because an exception in `step` would have ended the whole process.
        return results[0]


def _wait_for_identity(metadata: ImdsClient) -> Identity:
    """Read the instance's identity from IMDS, retrying every second until the read succeeds."""
    call_status = CallStatus("read_instance_identity")
    while True:
        try:
            return metadata.identity()
        except AwsError as error:
            call_status.record_failure(error.code, str(error))
            time.sleep(1.0)


def _exit_on_thread_error(arguments: Any) -> None:
    """Exit the process after an uncaught exception in any thread, so that systemd restarts it."""
    try:
        log_crash(arguments.exc_value)
    finally:
        os._exit(EX_SOFTWARE)


def _notify_systemd(state: str) -> None:
    """Send an sd_notify(3) message. Do nothing unless systemd started this process."""
    path = os.environ.get("NOTIFY_SOCKET")
    if not path:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
        # A leading "@" denotes a Linux abstract socket, whose address starts with a null byte.
        connection.connect("\0" + path[1:] if path.startswith("@") else path)
        connection.sendall(state.encode())
