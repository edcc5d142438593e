"""Which tags a move needs. AWS does not say which resources of a call it checks: both ways here."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, cast

import pytest
from botocore.exceptions import ClientError
from eip_arbiter.aws import ec2 as ec2_address
from eip_arbiter.aws.ec2 import ElasticIpProvider
from eip_arbiter.aws.tags import TAG_CLUSTER, TAG_STACK
from eip_arbiter.ports import UNAUTHORIZED, Ec2Error
from support.cluster_driver import Cluster

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.fidelity import INSTANT, Times

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def _guesses_end(aws: EmbeddedAws) -> Iterator[None]:
    yield
    aws.times, aws.guesses.dry_runs_are_slow = INSTANT, False
    aws.guesses.by_instance_checks_interface = aws.guesses.by_interface_checks_instance = False


def untag(cluster: Cluster, *what: str) -> None:
    ids = [getattr(cluster.world.nodes["n2"], f"{each}_id") for each in what]
    for one in ids:
        cluster.local.ec2.delete_tags(Resources=[one], Tags=[{"Key": TAG_CLUSTER}])


def rehearsed_and_moved(cluster: Cluster) -> tuple[bool, bool]:
    """Whether the deployed functions say that n2 could have the address, and whether it gets it."""
    says = cluster.operate("doctor")["message"]
    n2 = cluster.world.nodes["n2"]
    assert says.endswith(f"{n2.instance_id} {n2.interface_id}") == (UNAUTHORIZED in says)
    cluster.say(cluster.stands_by("n1"))
    cluster.say(cluster.keeps_claiming("n2", lost=()))
    return UNAUTHORIZED not in says, cluster.world.holder() == "n2"


@pytest.mark.parametrize("checks_both", [False, True], ids=["what is named", "both"])
@pytest.mark.parametrize("untagged", [(), ("interface",), ("instance",), ("instance", "interface")])
def test_one_tag_is_enough_unless_ec2_checks_both_and_the_doctor_knows_before(
    cluster: Cluster, untagged: tuple[str, ...], *, checks_both: bool
) -> None:
    guesses = cluster.aws.guesses
    guesses.by_instance_checks_interface = guesses.by_interface_checks_instance = checks_both
    cluster.settle_on_n1()
    untag(cluster, *untagged)
    works = len(untagged) < (1 if checks_both else 2)
    assert rehearsed_and_moved(cluster) == (works, works)


@pytest.mark.parametrize("is_tagged", [True, False])
def test_a_node_with_several_interfaces_needs_the_tag_on_its_interface(
    cluster: Cluster, *, is_tagged: bool
) -> None:
    ec2, n2 = cluster.local.ec2, cluster.instance("n2")
    subnet = ec2.describe_instances(InstanceIds=[n2])["Reservations"][0]["Instances"][0]["SubnetId"]
    second = ec2.create_network_interface(SubnetId=subnet)["NetworkInterface"]["NetworkInterfaceId"]
    ec2.attach_network_interface(NetworkInterfaceId=second, InstanceId=n2, DeviceIndex=1)
    cluster.settle_on_n1()
    cluster.say(cluster.stands_by("n2", incarnation=int(time.time())))
    assert cluster.snapshot.nodes[n2].has_multiple_interfaces
    untag(cluster, *(() if is_tagged else ("interface",)))
    assert (UNAUTHORIZED not in cluster.operate("doctor")["message"]) == is_tagged


def test_an_address_of_another_stack_is_refused_by_either_name(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    tags: Any = [{"Key": TAG_STACK, "Value": "another"}]
    cluster.local.ec2.create_tags(Resources=[cluster.address.allocation_id], Tags=tags)
    assert not rehearsed_and_moved(cluster)[1]


def test_the_doctor_waits_for_a_dry_run_as_long_as_for_a_move(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.aws.times, cluster.aws.guesses.dry_runs_are_slow = Times((2.5,)), True
    assert "did not answer" not in cluster.operate("doctor")["message"]


class FakeEc2:
    """Answers each id with the error that it was given for it."""

    def __init__(self, **codes: str) -> None:
        self.codes, self.asked = codes, list[str]()

    def associate_address(self, **given: str) -> dict[str, str]:
        (by,) = {"InstanceId", "NetworkInterfaceId"} & set(given)
        self.asked.append(given[by])
        if by not in self.codes:
            return {"AssociationId": "eipassoc-1"}
        said: Any = {"Error": {"Code": self.codes[by]}, "ResponseMetadata": {"HTTPStatusCode": 400}}
        raise ClientError(said, "AssociateAddress")


def tries(ec2: FakeEc2, times: int) -> list[str]:
    addresses, outcomes = ElasticIpProvider(cast("Any", ec2)), []
    for _ in range(times):
        try:
            outcomes.append(addresses.associate("eipalloc-1", "eni-1", "10.0.0.1", "i-1"))
        except Ec2Error as error:
            outcomes.append(error.code if error.is_denial else "again")
    return outcomes


def test_a_name_that_was_refused_is_not_asked_first_again() -> None:
    ec2 = FakeEc2(InstanceId=UNAUTHORIZED)
    assert tries(ec2, 2) == ["eipassoc-1"] * 2
    assert ec2.asked == ["i-1", "eni-1", "eni-1"]


def test_a_missing_tag_does_not_hide_the_other_reason() -> None:
    ec2 = FakeEc2(InstanceId="Gateway.NotAttached", NetworkInterfaceId=UNAUTHORIZED)
    assert tries(ec2, 2) == ["Gateway.NotAttached"] * 2
    rehearsed = ElasticIpProvider(cast("Any", ec2)).dry_run(
        "eipalloc-1", "eni-1", "10.0.0.1", "i-1"
    )
    assert rehearsed == "Gateway.NotAttached"


def test_a_slow_refusal_leaves_the_other_name_to_the_next_try(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ec2_address, "EC2_RETRY_WINDOW_SECONDS", -1)
    assert tries(FakeEc2(InstanceId=UNAUTHORIZED), 2) == ["again", "eipassoc-1"]
    neither = FakeEc2(InstanceId=UNAUTHORIZED, NetworkInterfaceId=UNAUTHORIZED)
    assert tries(neither, 3) == ["again", UNAUTHORIZED, UNAUTHORIZED]
    assert neither.asked == ["i-1", "eni-1", "i-1"]
