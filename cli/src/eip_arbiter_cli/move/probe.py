"""Measures the gaps in the connections to a TCP port, for `switchover --probe`.

The probe starts connection attempts at a fixed rate, without waiting for earlier attempts. Dropped
packets therefore yield the same precision as refused connections. A gap is the time between two
successful connections. The probe sends no data, and has no access to the arbiter.

Only blocking sockets and threads are used, because they are available on every operating system.
"""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_network
from typing import Any

from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.terminal.output import SEVERITY_STYLES, print_notice

_INTERVAL_SECONDS = 0.1
"""The time between the starts of two attempts."""
_CONNECT_TIMEOUT_SECONDS = 1.0
"""How long an attempt waits for a response."""
_MAX_CONCURRENT_ATTEMPTS = 20
"""Twice the number of attempts that overlap while all packets are dropped."""
_INITIAL_ATTEMPTS = 3
"""How many attempts must fail before a switchover is refused, because a packet can be lost."""
_PROPAGATION_SECONDS = 20.0
"""How long traffic can still reach the old node after EC2 has confirmed a move.

See docs/internals/aws-assumptions.md. An earlier connection is no evidence that the target works.
"""
_STABLE_SECONDS = 3.0
"""How long connections must keep succeeding before the port counts as reachable."""
_RECOVERY_TIMEOUT_SECONDS = 45.0
"""How long after the end of a failover request the port may take to become reachable."""
_CAVEAT = (
    "Clients can lose more time than this gap, because a demoted database or a proxy\n"
    "accepts connections without serving."
)
"""What the probe cannot see. It follows every result, and fits a terminal of 80 columns."""


class Probe:
    """Connects to a TCP port repeatedly, and records the longest gap.

    Args:
        address: A floating IP from the `status` response. An overlay IP can have a prefix length.
        port: The TCP port.

    Raises:
        CommandError: The address is a prefix list or a range.
    """

    def __init__(self, address: str, port: int) -> None:
        if address.startswith("pl-") or ip_network(address).num_addresses > 1:
            message = f"--probe requires a single IP address, but the floating IP is {address}"
            raise CommandError(message, ExitCode.USAGE)
        self._ip, self._port = address.partition("/")[0], port
        # The lock protects the remaining fields. Times are `time.monotonic()` values.
        self._lock = threading.Lock()
        self._started_at = self._connected_at = self._recovered_at = time.monotonic()
        self._longest_gap_seconds = 0.0
        self._attempts_in_gap = 0
        self._is_failing = False

    def __str__(self) -> str:
        """Return the IP address and the port, for messages."""
        return f"{self._ip} port {self._port}"

    def check_reachable(self) -> None:
        """Raise CommandError unless the port accepts a connection."""
        for _ in range(_INITIAL_ATTEMPTS):
            if (error := self._connect()) is None:
                return
        raise CommandError(
            f"Cannot connect to {self} from this computer: {error}. Nothing was changed. "
            "Run the command on a computer that can reach the service, or omit --probe.",
            ExitCode.REFUSED,
        )

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        """Call `check_reachable`, and then probe in the background until the block ends."""
        self.check_reachable()
        self._started_at = self._connected_at = time.monotonic()
        stopped = threading.Event()
        thread = threading.Thread(target=self._start_attempts, args=(stopped,), daemon=True)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()

    def wait_until_stable(self) -> bool:
        """Return True if connections keep succeeding once traffic has had time to follow a move."""
        now = time.monotonic()
        propagated_at, deadline = now + _PROPAGATION_SECONDS, now + _RECOVERY_TIMEOUT_SECONDS
        print_notice(
            f"Probing for at least {_PROPAGATION_SECONDS + _STABLE_SECONDS:.0f} more seconds, "
            "because traffic can follow a move with a delay."
        )
        while time.monotonic() < deadline:
            time.sleep(_INTERVAL_SECONDS)
            with self._lock:
                stable_seconds = self._connected_at - max(propagated_at, self._recovered_at)
                if stable_seconds >= _STABLE_SECONDS and not self._is_failing:
                    return True
        return False

    def summarize(self) -> dict[str, Any]:
        """Return `address`, `port`, `message` and `longest_gap_seconds`, including an open gap."""
        with self._lock:
            gap = max(self._longest_gap_seconds, self._measure_gap(time.monotonic()))
            suffix = " so far. Connections are still failing" if self._is_failing else ""
        return {
            "address": self._ip,
            "port": self._port,
            "longest_gap_seconds": round(gap, 1),
            "message": f"Longest gap in connections to {self}: {gap:.1f} s{suffix}.\n{_CAVEAT}",
        }

    def _connect(self) -> str | None:
        """Open and close a connection. Return the error message, or None on success."""
        try:
            socket.create_connection((self._ip, self._port), _CONNECT_TIMEOUT_SECONDS).close()
        except OSError as error:
            return error.strerror or str(error)
        return None

    def _start_attempts(self, stopped: threading.Event) -> None:
        """Start attempts at a fixed rate until `stopped` is set, and wait for them to end."""
        with ThreadPoolExecutor(_MAX_CONCURRENT_ATTEMPTS) as pool:
            while not stopped.wait(_INTERVAL_SECONDS):
                pool.submit(self._make_attempt)

    def _make_attempt(self) -> None:
        """Connect once, record the result, and print the start or the end of an outage."""
        with self._lock:
            attempted_at = time.monotonic()
            self._attempts_in_gap += 1
        error, message = self._connect(), ""
        with self._lock:
            now = time.monotonic()
            if error is None:
                gap = self._measure_gap(now)
                self._longest_gap_seconds = max(self._longest_gap_seconds, gap)
                if self._is_failing:
                    self._recovered_at = now
                    message = f"connected to {self} again after {gap:.1f} s"
                self._connected_at, self._attempts_in_gap, self._is_failing = now, 0, False
            # An attempt can time out after a later attempt has already ended the outage.
            elif attempted_at > self._connected_at and not self._is_failing:
                self._is_failing = True
                message = f"cannot connect to {self}: {error}"
        if message:
            style = SEVERITY_STYLES[None if error is None else "warning"]
            print_notice(f"{now - self._started_at:4.0f} s  {message}", style)

    def _measure_gap(self, now: float) -> float:
        """Return the seconds since the last connection. The caller must hold the lock.

        Time without an unsuccessful attempt is no gap, because a busy computer can delay the probe.
        """
        return now - self._connected_at if self._is_failing or self._attempts_in_gap > 1 else 0.0
