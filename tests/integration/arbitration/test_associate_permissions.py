"""Tests for the tags that IAM requires for a move.

AWS does not document which resources of an AssociateAddress call it authorizes, so these tests
cover both possibilities.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, cast

import pytest
from eip_arbiter.aws import ec2 as ec2_address
from eip_arbiter.aws.ec2 import ElasticIpProvider
from eip_arbiter.ports import UNAUTHORIZED, Ec2Error
from eip_contract.address import ElasticIp
from eip_contract.tags import TAG_CLUSTER, TAG_STACK

from tests.support.cluster_driver import Cluster
from tests.support.fake_ec2 import FakeEc2Client
from tools.lab.emulator.assumptions import INSTANT, Latencies
from tools.lab.emulator.cloud import AwsEmulator


@pytest.fixture(autouse=True)
def _reset_emulator_guesses(aws: AwsEmulator) -> Iterator[None]:
    yield
    aws.latencies = INSTANT
    aws.assumptions.by_instance_checks_interface = aws.assumptions.by_interface_checks_instance = (
        False
    )


def untag(cluster: Cluster, *kinds: str) -> None:
    ids = [getattr(cluster.world.nodes["n2"], f"{kind}_id") for kind in kinds]
    for resource_id in ids:
        cluster.local.ec2.delete_tags(Resources=[resource_id], Tags=[{"Key": TAG_CLUSTER}])


def predict_and_move(cluster: Cluster) -> tuple[bool, bool]:
    """Return whether the doctor predicts that n2 can get the IP, and whether n2 then gets it."""
    message = cluster.call_api("doctor")["message"]
    n2 = cluster.world.nodes["n2"]
    advice = f"n2 ({n2.instance_id}, {n2.interface_id}). Run: eip-arbiter join {cluster.id} "
    assert (advice in message) == (UNAUTHORIZED in message)
    cluster.send(cluster.stands_by("n1"))
    cluster.send(cluster.keeps_claiming("n2", lost=()))
    return UNAUTHORIZED not in message, cluster.world.holder() == "n2"


@pytest.mark.slow
@pytest.mark.slow_after_first
@pytest.mark.parametrize("checks_both", [False, True], ids=["checks named resource", "checks both"])
@pytest.mark.parametrize("untagged", [(), ("interface",), ("instance",), ("instance", "interface")])
def test_doctor_predicts_that_one_tag_suffices_unless_ec2_checks_both_resources(
    cluster: Cluster, untagged: tuple[str, ...], *, checks_both: bool
) -> None:
    guesses = cluster.aws.assumptions
    guesses.by_instance_checks_interface = guesses.by_interface_checks_instance = checks_both
    cluster.settle_on_n1()
    untag(cluster, *untagged)
    expected = len(untagged) < (1 if checks_both else 2)
    assert predict_and_move(cluster) == (expected, expected)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_tagged", [True, False])
def test_node_with_multiple_interfaces_needs_the_tag_on_its_interface(
    cluster: Cluster, *, is_tagged: bool
) -> None:
    ec2, n2 = cluster.local.ec2, cluster.instance("n2")
    subnet = ec2.describe_instances(InstanceIds=[n2])["Reservations"][0]["Instances"][0]["SubnetId"]
    second = ec2.create_network_interface(SubnetId=subnet)["NetworkInterface"]["NetworkInterfaceId"]
    ec2.attach_network_interface(NetworkInterfaceId=second, InstanceId=n2, DeviceIndex=1)
    cluster.settle_on_n1()
    cluster.send(cluster.stands_by("n2", incarnation=int(time.time())))
    assert cluster.snapshot.nodes[n2].has_multiple_interfaces
    untag(cluster, *(() if is_tagged else ("interface",)))
    assert (UNAUTHORIZED not in cluster.call_api("doctor")["message"]) == is_tagged


@pytest.mark.slow
def test_address_of_another_stack_is_not_moved_by_instance_id_or_interface_id(
    cluster: Cluster,
) -> None:
    cluster.settle_on_n1()
    tags: Any = [{"Key": TAG_STACK, "Value": "another"}]
    cluster.local.ec2.create_tags(
        Resources=[cluster.world.addresses["eip"].allocation_id], Tags=tags
    )
    assert not predict_and_move(cluster)[1]


@pytest.mark.slow
def test_doctor_waits_as_long_for_a_dry_run_as_for_a_move(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.aws.latencies = Latencies(dry_run_seconds=2.5)
    checks = cluster.call_api("doctor")["checks"]
    assert [check for check in checks if check["check"] == "ec2" and not check["ok"]] == []


def attempt_associations(ec2: FakeEc2Client, times: int) -> list[str]:
    """Call `associate` repeatedly and return the result of each attempt.

    A result is the association ID, the error code of a denial, or "again" for any other error.
    """
    provider, outcomes = ElasticIpProvider(cast("Any", ec2)), []
    for _ in range(times):
        try:
            outcomes.append(
                provider.associate(ElasticIp("eipalloc-1", 0), "eni-1", "10.0.0.1", "i-1")
            )
        except Ec2Error as error:
            outcomes.append(error.code if error.is_denial else "again")
    return outcomes


def test_denied_id_parameter_is_not_tried_first_again() -> None:
    ec2 = FakeEc2Client(InstanceId=UNAUTHORIZED)
    assert attempt_associations(ec2, 2) == ["eipassoc-1"] * 2
    assert ec2.targets == ["i-1", "eni-1", "eni-1"]


def test_missing_tag_does_not_hide_the_error_of_the_other_attempt() -> None:
    ec2 = FakeEc2Client(InstanceId="Gateway.NotAttached", NetworkInterfaceId=UNAUTHORIZED)
    assert attempt_associations(ec2, 2) == ["Gateway.NotAttached"] * 2
    dry_run_error = ElasticIpProvider(cast("Any", ec2)).dry_run(
        ElasticIp("eipalloc-1", 0), "eni-1", "10.0.0.1", "i-1"
    )
    assert dry_run_error == "Gateway.NotAttached"


def test_slow_denial_defers_the_other_id_parameter_to_the_next_attempt(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ec2_address, "EC2_RETRY_WINDOW_SECONDS", -1)
    assert attempt_associations(FakeEc2Client(InstanceId=UNAUTHORIZED), 2) == [
        "again",
        "eipassoc-1",
    ]
    neither = FakeEc2Client(InstanceId=UNAUTHORIZED, NetworkInterfaceId=UNAUTHORIZED)
    assert attempt_associations(neither, 3) == ["again", UNAUTHORIZED, UNAUTHORIZED]
    assert neither.targets == ["i-1", "eni-1", "i-1"]
