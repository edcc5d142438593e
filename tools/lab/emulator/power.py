"""`StopInstances` and `StartInstances` for instances that have a real machine behind them.

Moto changes an instance's state immediately. On EC2, the call returns first, the machine keeps
running for some time, and the state becomes "stopped" even later. Fencing depends on that sequence.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import parse_qsl

from tools.lab.emulator import moto_services
from tools.lab.emulator.assumptions import Latencies
from tools.lab.emulator.scheduler import Scheduler
from tools.lab.emulator.wire import Reply, Request, WireError


class Instances(Protocol):
    """The part of `AwsEmulator` that `PowerControl` needs."""

    latencies: Latencies
    scheduler: Scheduler

    def get_instance_state(self, instance_id: str) -> str:
        """Return an instance's state, such as "running"."""

    def set_instance_state(self, instance_id: str, state: str) -> None:
        """Change an instance's state, and publish EC2's event."""


@dataclass(frozen=True)
class Machine:
    """The power switch of an instance. The functions run in a background thread and may block."""

    power_off: Callable[[], None]
    power_on: Callable[[], None]


class PowerControl:
    """Stops and starts instances with the delays in the emulator's `Latencies`."""

    def __init__(self, aws: Instances) -> None:
        self._aws = aws
        self._machines: dict[str, Machine] = {}

    def attach(self, instance_id: str, machine: Machine) -> None:
        """Make the EC2 API control a machine's power."""
        self._machines[instance_id] = machine

    def handle_request(self, request: Request) -> Reply | None:
        """Begin to stop or start attached instances. Return None for any other EC2 request.

        Raises:
            WireError: `IncorrectInstanceState`.
        """
        begin = {"StopInstances": self._stop, "StartInstances": self._start}.get(request.operation)
        if begin is None:
            return None
        parameters = dict(parse_qsl(request.body.decode()))
        instance_ids = [value for key, value in parameters.items() if key.startswith("InstanceId.")]
        if parameters.get("DryRun") == "true" or set(instance_ids) - set(self._machines):
            return None
        items = ""
        with moto_services.get_lock("ec2"):
            for instance_id in instance_ids:
                previous = self._aws.get_instance_state(instance_id)
                begin(instance_id, previous)
                current = self._aws.get_instance_state(instance_id)
                items += (
                    f"<item><instanceId>{instance_id}</instanceId>"
                    f"<previousState><name>{previous}</name></previousState>"
                    f"<currentState><name>{current}</name></currentState></item>"
                )
        tag = f"{request.operation}Response"
        body = f"<{tag}><instancesSet>{items}</instancesSet></{tag}>"
        return Reply(200, {"Content-Type": "text/xml"}, body.encode())

    def _stop(self, instance_id: str, state: str) -> None:
        if state in ("stopping", "stopped"):
            return
        _require_state(instance_id, state, "running")
        aws = self._aws

        def power_off() -> None:
            self._machines[instance_id].power_off()
            aws.scheduler.run(
                aws.latencies.stopped_seconds,
                lambda: aws.set_instance_state(instance_id, "stopped"),
            )

        aws.set_instance_state(instance_id, "stopping")
        aws.scheduler.run(aws.latencies.power_off_seconds, power_off)

    def _start(self, instance_id: str, state: str) -> None:
        if state in ("pending", "running"):
            return
        _require_state(instance_id, state, "stopped")
        aws = self._aws

        def power_on() -> None:
            aws.set_instance_state(instance_id, "running")
            self._machines[instance_id].power_on()

        aws.set_instance_state(instance_id, "pending")
        aws.scheduler.run(aws.latencies.pending_seconds, power_on)


def _require_state(instance_id: str, state: str, required: str) -> None:
    if state != required:
        message = f"The instance '{instance_id}' is {state}, but must be {required}."
        raise WireError("IncorrectInstanceState", message)
