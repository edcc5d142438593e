"""Answers and questions that nobody sends in good faith, thrown at a running agent.

`make hostile INPUTS=100000 ARGS="--python python3.13"` does that for as long as it takes; the tests
do it shortly.
"""

from __future__ import annotations

import argparse
import json
import random
import socket
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from support.agent.fake_node import FakeNode

MOST_MEMORY_BYTES = 64 * 1024 * 1024
"""What the agent itself may have; the unit leaves room for the cluster's commands beside it."""

MOST_SECONDS = 3.0
"""A question over the socket is answered in this time, on a machine that is busy with the test."""

_ASKERS = 8
_ODD: tuple[Any, ...] = (
    None,
    True,
    0,
    -1,
    2**70,
    1.5,
    "",
    "x" * 70_000,
    "\x00\n\r\x1b[2J",
    [],
    {},
    [[1]],
    {"S": "x"},
)


def build_response(status: int, body: bytes, *headers: str) -> bytes:
    """One answer as it should be, but for what is in it."""
    lines = [f"HTTP/1.1 {status} OK", f"Content-Length: {len(body)}", *headers, "", ""]
    return "\r\n".join(lines).encode("latin-1", "replace") + body


def dripping(status: int, body: bytes, _dice: random.Random) -> Iterator[bytes]:
    """One byte now and then: each comes in time, and the answer never."""
    for byte in build_response(status, body):
        yield bytes([byte])
        time.sleep(0.2)


def endless(status: int, _body: bytes, dice: random.Random) -> Iterator[bytes]:
    """A body, a header or a greeting without an end."""
    begin, more = dice.choice(
        (
            (f"HTTP/1.1 {status} OK\r\n\r\n", b"x" * 65_536),
            (f"HTTP/1.1 {status} OK\r\nTransfer-Encoding: chunked\r\n\r\n", b"4\r\n[[[[\r\n" * 999),
            (f"HTTP/1.1 {status} OK\r\n", b"X-More: yes\r\n" * 99),
            ("", b"HTTP/1.1 100 Continue\r\n\r\n" * 99),
        )
    )
    yield begin.encode()
    while True:
        yield more


def boastful(status: int, body: bytes, dice: random.Random) -> Iterator[bytes]:
    """A length that is none of the body's."""
    length = dice.choice(("-1", "99999999999999", "x", str(len(body) + 1), "0"))
    yield f"HTTP/1.1 {status} OK\r\nContent-Length: {length}\r\n\r\n".encode() + body


def nested(status: int, _body: bytes, dice: random.Random) -> Iterator[bytes]:
    """Brackets that a reader follows to the end of its stack."""
    yield build_response(
        status, dice.choice((b"[", b'{"a":', b'{"Item":{"M":')) * dice.choice((99, 60_000))
    )


def broken(status: int, body: bytes, dice: random.Random) -> Iterator[bytes]:
    """An honest answer with some bytes changed, or without its end."""
    text = bytearray(build_response(status, body))
    for _ in range(dice.randint(1, 8)):
        text[dice.randrange(len(text))] = dice.randrange(256)
    yield bytes(text[: dice.randint(0, len(text))] if dice.random() < 0.3 else text)


def confused(status: int, body: bytes, dice: random.Random) -> Iterator[bytes]:
    """Valid JSON in which one value is of another kind."""
    try:
        value = json.loads(body)
    except ValueError:
        value = dice.choice(_ODD)
    yield build_response(status, json.dumps(swapped(value, dice)).encode())


def misdated(status: int, body: bytes, dice: random.Random) -> Iterator[bytes]:
    """An honest answer from another time, or with another status."""
    dates = ("Sat, 01 Jan 0001 00:00:00 GMT", "Fri, 31 Dec 9999 23:59:59 -9999", "?", "\xff")
    status = dice.choice((status, 100, 204, 301, 401, 418, 599))
    yield build_response(status, body, f"Date: {dice.choice(dates)}")


KINDS = (dripping, endless, boastful, nested, broken, confused, misdated)


def swapped(value: Any, dice: random.Random) -> Any:
    """The value with something in it, at any depth, put in place of what was there."""
    if isinstance(value, dict) and value and dice.random() < 0.9:
        key = dice.choice(sorted(value))
        return {**value, key: swapped(value[key], dice)}
    if isinstance(value, list) and value and dice.random() < 0.9:
        at = dice.randrange(len(value))
        return [*value[:at], swapped(value[at], dice), *value[at + 1 :]]
    return dice.choice(_ODD)


@dataclass
class Attack:
    """A running agent, and what was thrown at it.

    Args:
        node: its agent runs, and its AWS and metadata service are ours.
        seed: of all that is random.
        honest_share: so many answers are left as they are, else little of the agent is reached.
    """

    node: FakeNode
    seed: int
    honest_share: float = 0.3
    thrown: Counter[str] = field(default_factory=Counter)
    slowest_seconds: float = 0.0

    def __post_init__(self) -> None:
        """Begins to lie."""
        self._dice = random.Random(self.seed)  # noqa: S311 - no secret
        self.node.region.rewrite_response = self._mangle

    def _mangle(self, status: int, body: bytes) -> Iterator[bytes]:
        if self._dice.random() < self.honest_share:
            yield build_response(status, body)
            return
        kind = self._dice.choice(KINDS)
        self.thrown[kind.__name__] += 1
        yield from kind(status, body, self._dice)

    def ask(self) -> None:
        """One odd question over the socket, and whether the next honest one is answered."""
        self.thrown["question"] += 1
        dice = self._dice
        honest = {"op": dice.choice(("monitor", "stop", "start")), "resource": "eip"}
        question = json.dumps(swapped({**honest, "timeout_ms": 5}, dice)).encode()
        if dice.random() < 0.3:
            question = bytes(dice.randrange(256) for _ in range(dice.randint(0, 40)))
        with self._connected() as channel:
            channel.sendall(question[:4000] + b"\n")
            if dice.random() < 0.5:
                channel.recv(65_536)

    def _connected(self) -> socket.socket:
        """A connection, once the agent takes one: in a flood everybody waits for a turn."""
        deadline = time.monotonic() + MOST_SECONDS
        while True:
            channel = socket.socket(socket.AF_UNIX)
            channel.settimeout(MOST_SECONDS)
            try:
                channel.connect(str(self.node.socket))
            except BlockingIOError:
                channel.close()
                assert time.monotonic() < deadline, "nobody gets a turn"
                time.sleep(0.02)
                continue
            return channel

    def check(self) -> None:
        """The agent lives, answers in its time, and stays within its memory."""
        process = self.node.process
        assert process is not None
        assert process.poll() is None, (
            f"it ended by {process.returncode}: {self.node.log()[-3000:]}"
        )
        began = time.monotonic()
        with self._connected() as channel:
            channel.sendall(b'{"op":"status"}\n')
            answer = json.loads(channel.makefile("rb").readline())
        assert answer["outcome"] == "ok", answer
        self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - began)
        assert self.memory_bytes() < MOST_MEMORY_BYTES, self.memory_bytes()

    def memory_bytes(self) -> int:
        """The most memory that the agent has had so far."""
        assert self.node.process is not None
        text = Path(f"/proc/{self.node.process.pid}/status").read_text()
        (line,) = [line for line in text.splitlines() if line.startswith("VmHWM:")]
        return int(line.split()[1]) * 1024

    def go_on(self, inputs: int) -> None:
        """Throws so many inputs, and checks now and then."""
        with ThreadPoolExecutor(_ASKERS) as askers:
            while sum(self.thrown.values()) < inputs:
                for asked in [askers.submit(self.ask) for _ in range(_ASKERS * 10)]:
                    asked.result()
                self.check()
        self.node.region.rewrite_response = None


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--inputs", type=int, default=100_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--python", default=sys.executable, help="runs the agent")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        node = FakeNode(Path(folder))
        node.python = arguments.python
        # As often as the settings allow, so that most of it is answers and not questions.
        node.write_config(
            status_seconds=0.01, fast_report_seconds=0.1, claim_seconds=0.1, read_seconds=0.2
        )
        try:
            node.start()
            attack = Attack(node, arguments.seed)
            attack.go_on(arguments.inputs)
            memory = attack.memory_bytes() / 1024 / 1024
        finally:
            node.close()
    kinds = ", ".join(f"{count} {kind}" for kind, count in attack.thrown.most_common())
    times = f"its slowest answer took {attack.slowest_seconds:.2f} s"
    sys.stdout.write(f"{sum(attack.thrown.values())} inputs ({kinds}): the agent lives; ")
    sys.stdout.write(f"{times}, it had {memory:.0f} MB at the most\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
