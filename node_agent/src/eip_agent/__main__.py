"""The command line: `run` is the service, the other commands are for people.

Signals and systemd's notifications live here.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import json
import os
import signal
import socket
import sys
import threading
import time
from syslog import LOG_CRIT, LOG_ERR, LOG_INFO
from typing import Any, Callable, TypeVar

from eip_agent import __version__
from eip_agent.aws.client import Credentials
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity, ImdsClient
from eip_agent.config import DEFAULT_PATH, Settings, SettingsError, load_settings
from eip_agent.daemon import Agent, build_environment
from eip_agent.log import CallStatus
from eip_agent.tools.status import AgentUnavailableError

EX_CONFIG, EX_UNAVAILABLE, EX_SOFTWARE = 78, 69, 70
_M_ARENA_MAX = -8  # as in malloc.h
_STACK_BYTES = 2 * 1024 * 1024  # votequorum_dispatch takes 1 MB; what is not used takes no memory
_PAT_SECONDS, _LOOK_UP_SECONDS = 1.0, 0.25
Result = TypeVar("Result")


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(prog="eip-agent", description=__doc__.splitlines()[0])
    parser.add_argument("command", choices=["run", "setup", "status", "doctor", "break-glass"])
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    parser.add_argument("--config", default=DEFAULT_PATH, help=f"default: {DEFAULT_PATH}")
    parser.add_argument("--json", action="store_true", help="status, doctor, break-glass: as JSON")
    parser.add_argument(
        "--moved", action="store_true", help="break-glass: says that EC2 has moved the routes"
    )
    setup = parser.add_argument_group("setup")
    setup.add_argument("--yes", action="store_true", help="runs the commands without a question")
    setup.add_argument(
        "--with", dest="service", help="the resource that needs the address, or none"
    )
    olds = ["awseip", "aws-vpc-move-ip", "nothing", ""]
    way = setup.add_mutually_exclusive_group()
    policies = ["freeze", "stop", "off"]
    way.add_argument(
        "--quorum-device",
        nargs="?",
        const="freeze",
        choices=policies,
        help="experimental: use the arbiter as quorum device. Both partitions can have quorum "
        "indefinitely; see man eip-agent (default: freeze)",
    )
    way.add_argument(
        "--leave",
        nargs="?",
        const="",
        choices=olds,
        metavar="TO",
        help=f"one of {', '.join(olds[:3])}; default: what it replaced",
    )
    setup.add_argument(
        "--option",
        action="append",
        default=[],
        type=_pair,
        metavar="NAME=VALUE",
        help="of IPaddr2, or with --leave of the other agent",
    )
    setup.add_argument("--shell", choices=["pcs", "crm"], help="default: pcs if it is installed")
    arguments = parser.parse_args()
    if arguments.command != "run":
        # The cluster's commands are in root's own PATH only, on some distributions.
        os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"
    if arguments.command == "doctor":
        return _doctor(arguments)
    try:
        settings = load_settings(arguments.config, os.environ)
    except SettingsError as error:
        lines = f"eip-agent: {error}".splitlines()
        sys.stderr.write("".join(f"{prefix(LOG_ERR)}{line}\n" for line in lines))
        return EX_CONFIG
    if arguments.command == "setup":
        return _setup(settings, arguments)
    return run(settings) if arguments.command == "run" else _show(settings, arguments)


def _pair(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not (name.isidentifier() and equals):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    return name, value


def _doctor(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.doctor.main import doctor  # noqa: PLC0415 - the service needs none of it

    return doctor(arguments.config, _environment_credentials(), as_json=arguments.json)


def _setup(settings: Settings, arguments: argparse.Namespace) -> int:
    """The doctor has the last word, but the exit status says whether the change was made."""
    from eip_agent.tools.setup.main import (
        QuorumDeviceSetup,  # noqa: PLC0415
        Setup,
        setup,
    )

    status = setup(QuorumDeviceSetup if arguments.quorum_device else Setup, settings, arguments)
    if status == 0 and arguments.leave is None and arguments.quorum_device != "off":
        _doctor(arguments)
    return status


def _show(settings: Settings, arguments: argparse.Namespace) -> int:
    """Prints the page of `status` or `break-glass`, or why there is none."""
    from eip_agent.tools import status as shown  # noqa: PLC0415 - the service needs none of it
    from eip_agent.tools.break_glass import break_glass, moved  # noqa: PLC0415

    try:
        if arguments.command == "status":
            page = shown.status(settings.socket, as_json=arguments.json)
        else:
            page = moved(settings) if arguments.moved else break_glass(settings, arguments.json)
    except AgentUnavailableError as error:
        sys.stderr.write("eip-agent: " + "\n".join(map(shown.sanitize, error.args)) + "\n")
        return EX_UNAVAILABLE
    sys.stdout.write(f"{page}\n")
    return 0


def say(sentence: str, *, priority: int = LOG_INFO, **fields: object) -> None:
    """Writes one line for the journal: a sentence, then `key=value` for whatever has a value."""
    words = [prefix(priority) + sentence]
    for key, value in fields.items():
        if value not in ("", None):
            text = str(value)
            words.append(f"{key}={json.dumps(text) if ' ' in text else text}")
    with contextlib.suppress(OSError):  # The journal may end: who speaks has other things to do.
        sys.stdout.write("  ".join(words) + "\n")
        sys.stdout.flush()


def prefix(priority: int) -> str:
    """What the journal takes a line's priority from; nothing where something else reads it."""
    written_to = os.fstat(1)
    is_journal = os.environ.get("JOURNAL_STREAM") == f"{written_to.st_dev}:{written_to.st_ino}"
    return f"<{priority}>" if is_journal else ""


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


def run(settings: Settings) -> int:
    """The service, until SIGTERM or SIGINT."""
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
    fixed = _environment_credentials()
    environment = watchdog.during(lambda: build_environment(settings, metadata, fixed, say))
    agent = watchdog.during(lambda: Agent(settings, identity, environment, say))
    agent.start(watchdog.during)
    _ask_glibc("malloc_trim", 0)  # gives back what it took to load all this
    say(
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
    say("The agent stops; the resources stay as they are")
    return 0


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
    asking = CallStatus("Asking the metadata service who this instance is", say)
    while True:
        try:
            return metadata.identity()
        except AwsError as error:
            asking.record_failure(error.code, str(error))
            time.sleep(1.0)


def _environment_credentials() -> Credentials | None:
    key, secret = os.environ.get("AWS_ACCESS_KEY_ID"), os.environ.get("AWS_SECRET_ACCESS_KEY")
    if not key or not secret:
        return None
    return Credentials(key, secret, os.environ.get("AWS_SESSION_TOKEN"))


def _die(arguments: Any) -> None:
    """Ends the whole process when one thread fails, so that systemd starts it anew."""
    try:
        reason = f"{arguments.exc_type.__name__}: {arguments.exc_value}"
        say("The agent ends by a fault of its own", priority=LOG_CRIT, reason=reason)
        threading.__excepthook__(arguments)
        sys.stderr.flush()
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


if __name__ == "__main__":
    sys.exit(main())
