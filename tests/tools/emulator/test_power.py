"""Stopping and starting an instance that has a machine behind it."""

from __future__ import annotations

import threading
import time
from dataclasses import replace
from unittest.mock import Mock

import pytest
from botocore.exceptions import ClientError

from tests.tools.emulator.helpers import eventually
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.power import Machine
from tools.lab.emulator.world import World


def describe_state(aws: AwsEmulator, instance_id: str) -> str:
    (reservation,) = aws.client("ec2").describe_instances(InstanceIds=[instance_id])["Reservations"]
    return str(reservation["Instances"][0]["State"]["Name"])


def test_instance_is_stopping_until_its_machine_is_off(aws: AwsEmulator, world: World) -> None:
    ec2, instance_id, is_off = aws.client("ec2"), world.nodes["n1"].instance_id, threading.Event()
    power_off = Mock(side_effect=lambda: is_off.wait(60))
    aws.power.attach(instance_id, Machine(power_off, Mock()))

    for previous_state in ("running", "stopping"):
        (change,) = ec2.stop_instances(InstanceIds=[instance_id])["StoppingInstances"]
        assert change["PreviousState"]["Name"] == previous_state
        assert change["CurrentState"]["Name"] == describe_state(aws, instance_id) == "stopping"
    with pytest.raises(ClientError, match="IncorrectInstanceState"):
        ec2.start_instances(InstanceIds=[instance_id])

    is_off.set()
    eventually(lambda: describe_state(aws, instance_id) == "stopped")
    power_off.assert_called_once()


def test_stop_and_start_take_time_and_keep_the_elastic_ip(
    aws: AwsEmulator, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    slow = replace(aws.latencies, power_off_seconds=0.5, stopped_seconds=0.5, pending_seconds=0.5)
    monkeypatch.setattr(aws, "latencies", slow)
    ec2, instance_id = aws.client("ec2"), world.nodes["n1"].instance_id
    times: dict[str, float] = {}
    machine = Machine(
        power_off=lambda: times.update(off=time.monotonic()),
        power_on=lambda: times.update(on=time.monotonic()),
    )
    aws.power.attach(instance_id, machine)
    world.associate("n1")

    requested_at = time.monotonic()
    ec2.stop_instances(InstanceIds=[instance_id])
    eventually(lambda: describe_state(aws, instance_id) == "stopped")
    stopped_at = time.monotonic()
    ec2.start_instances(InstanceIds=[instance_id])
    eventually(lambda: "on" in times)

    assert times["off"] - requested_at >= 0.5
    assert stopped_at - times["off"] >= 0.5
    assert times["on"] - stopped_at >= 0.5
    assert describe_state(aws, instance_id) == "running"
    assert world.holder() == "n1"


def test_dry_run_does_not_stop_the_instance(aws: AwsEmulator, world: World) -> None:
    instance_id = world.nodes["n1"].instance_id
    aws.power.attach(instance_id, Machine(Mock(), Mock()))
    with pytest.raises(ClientError, match="DryRunOperation"):
        aws.client("ec2").stop_instances(InstanceIds=[instance_id], DryRun=True)
    assert describe_state(aws, instance_id) == "running"
