"""Terraform changes an Elastic IP with the real functions, and ends after the switch."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest
from eip_contract.tags import TAG_CLUSTER

from tests.deploy.terraform import Terraform
from tests.support.cluster_driver import Cluster
from tests.support.deploy.terraform_clusters import (
    apply,
    configure,
    declare,
    read_policies,
    read_tags,
    terraform,
)
from tests.support.stack_fixtures import (
    NewCluster,
    aws,
    invocations,
    local,
    module_arbiter,
    module_aws,
    new_cluster,
)
from tools.lab.emulator import seeding
from tools.lab.emulator.world import Address

__all__ = [
    "aws",
    "invocations",
    "local",
    "module_arbiter",
    "module_aws",
    "new_cluster",
    "terraform",
]

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(1200)]


@pytest.fixture
def cluster(new_cluster: NewCluster, terraform: Terraform) -> Cluster:
    """Return a cluster that Terraform has tagged, and whose IP is on n1."""
    cluster = new_cluster()
    cluster.world.make_unmanaged(cluster.id)
    apply(terraform, module={"web": declare(cluster.world)})
    cluster.settle_on_n1()
    return cluster


@contextmanager
def keep_reporting(cluster: Cluster, active: str = "n1", standby: str = "n2") -> Iterator[None]:
    """Report that a node runs the service. The arbiter moves no IP to a silent node."""
    has_ended = threading.Event()

    def report() -> None:
        while not has_ended.wait(3):
            cluster.put(cluster.runs(active, public_ips=None))
            cluster.put(cluster.stands_by(standby, public_ips=None))

    with ThreadPoolExecutor(1) as pool:
        reports = pool.submit(report)
        try:
            yield
        finally:
            has_ended.set()
        reports.result()


def allocate(cluster: Cluster) -> Address:
    return Address("eip", *seeding.allocate_address(cluster.aws, {}))


def declare_change(cluster: Cluster, new: Address, old: Address | None) -> dict[str, Any]:
    options = {"replaces": old.public_ip} if old else {}
    addresses = {"eip": {"allocation_id": new.allocation_id, "options": options}}
    return {"web": declare(cluster.world, addresses=addresses)}


def list_tagged(cluster: Cluster) -> set[str]:
    tagged = (id_ for id_, *tag in read_tags(cluster.aws) if tag == [TAG_CLUSTER, cluster.id])
    return {id_ for id_ in tagged if id_.startswith("eipalloc-")}


def expect_switch(cluster: Cluster, new: Address, node: str = "n1") -> None:
    move = cluster.aws.journal.moves(allocation_id=new.allocation_id)[-1]
    assert (move.to_instance, cluster.address.ip) == (cluster.instance(node), new.public_ip)
    assert list_tagged(cluster) == {new.allocation_id}
    assert new.allocation_id in json.dumps(read_policies(cluster.aws, cluster.id))


def test_apply_ends_after_the_switch_in_both_directions(
    cluster: Cluster, terraform: Terraform
) -> None:
    first, second = cluster.world.addresses["eip"], allocate(cluster)
    for old, new in ((first, second), (second, first)):
        since = cluster.aws.journal.now()
        with keep_reporting(cluster):
            apply(terraform, module=declare_change(cluster, new, old))
        expect_switch(cluster, new)
        (move,) = cluster.aws.journal.moves(since=since, allocation_id=new.allocation_id)
        untagged_at = cluster.aws.journal.calls(since=since, operation="DeleteTags")[0].at
        print(f"The switch came {move.at - untagged_at:.1f} s after the first deletion of a tag.")  # noqa: T201
    assert "No changes" in terraform.run("plan", "-detailed-exitcode", cwd=".")

    cluster.aws.client("ec2").release_address(AllocationId=second.allocation_id)
    apply(terraform, module=declare_change(cluster, first, second))
    apply(terraform, module=declare_change(cluster, first, None))
    expect_switch(cluster, first)


def test_change_that_the_arbiter_would_not_apply_is_refused_first(
    cluster: Cluster, terraform: Terraform
) -> None:
    old, new = cluster.world.addresses["eip"], allocate(cluster)
    tags, ec2 = read_tags(cluster.aws), cluster.aws.client("ec2")

    def expect_refusal(replaced: Address | None, text: str) -> None:
        configure(terraform, module=declare_change(cluster, new, replaced))
        assert text in " ".join(terraform.run("apply", "-auto-approve", cwd=".", status=1).split())
        assert read_tags(cluster.aws) == tags

    expect_refusal(None, "set the option replaces")
    fault = cluster.aws.faults.set(
        "error", principal="operator", service="lambda", code="AccessDeniedException", status=403
    )
    expect_refusal(old, "AccessDeniedException")
    fault.clear()
    ec2.associate_address(AllocationId=new.allocation_id, InstanceId=cluster.instance("n2"))
    expect_refusal(old, "is in use")


def test_repeated_apply_finishes_a_failover_after_an_interruption(
    cluster: Cluster, terraform: Terraform
) -> None:
    old, new = cluster.world.addresses["eip"], allocate(cluster)
    configure(terraform, module=declare_change(cluster, new, old))
    fault = cluster.aws.faults.set(
        "error",
        principal="operator",
        operation="CreateTags",
        code="UnauthorizedOperation",
        status=403,
    )
    terraform.run("apply", "-auto-approve", cwd=".", status=1)
    fault.clear()
    assert list_tagged(cluster) == set()
    cluster.send(cluster.stands_by("n1"))
    cluster.send(cluster.keeps_claiming("n2", lost=()))
    with keep_reporting(cluster, "n2", "n1"):
        terraform.run("apply", "-auto-approve", cwd=".")
    expect_switch(cluster, new, "n2")
