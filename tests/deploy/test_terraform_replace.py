"""Terraform changes an Elastic IP with the real functions, and the IP in use keeps its tags."""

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
from tests.deploy.test_terraform_clusters import (
    apply,
    configure,
    declare,
    read_policies,
    read_tags,
    terraform,
)
from tests.docs.pages import REAL_ACCOUNT, read_blocks
from tests.support.cluster_driver import Cluster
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
def keep_reporting(cluster: Cluster) -> Iterator[None]:
    """Report that n1 runs the service. The arbiter moves no IP to a silent node."""
    has_ended = threading.Event()

    def report() -> None:
        while not has_ended.wait(3):
            cluster.put(cluster.runs("n1", public_ips=None))
            cluster.put(cluster.stands_by("n2", public_ips=None))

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


def expect_switch(cluster: Cluster, new: Address, since: float) -> None:
    """Require that the new IP moved after all other writes, and before any tag was deleted."""
    journal = cluster.aws.journal
    (move,) = journal.moves(since=since, allocation_id=new.allocation_id)
    writes = [
        *journal.calls(since=since, operation="CreateTags"),
        *journal.calls(since=since, operation="PutRolePolicy"),
    ]
    assert all(call.at < move.at for call in writes)
    assert min(call.at for call in journal.calls(since=since, operation="DeleteTags")) > move.at
    assert (move.to_instance, cluster.address.ip) == (cluster.instance("n1"), new.public_ip)
    assert list_tagged(cluster) == {new.allocation_id}


def fail_to_switch(cluster: Cluster, terraform: Terraform, new: Address, old: Address) -> None:
    configure(terraform, module=declare_change(cluster, new, old))
    fault = cluster.aws.faults.set(
        "error", principal="operator", service="lambda", code="AccessDeniedException", status=403
    )
    terraform.run("apply", "-auto-approve", cwd=".", status=1)
    assert fault.hits
    fault.clear()


def test_old_ip_loses_its_tags_only_after_the_switch_in_both_directions(
    cluster: Cluster, terraform: Terraform
) -> None:
    first, second = cluster.world.addresses["eip"], allocate(cluster)
    for old, new in ((first, second), (second, first)):
        since = cluster.aws.journal.now()
        with keep_reporting(cluster):
            apply(terraform, module=declare_change(cluster, new, old))
        expect_switch(cluster, new, since)
        assert old.allocation_id in json.dumps(read_policies(cluster.aws, cluster.id))
    assert "No changes" in terraform.run("plan", "-detailed-exitcode", cwd=".")

    cluster.aws.client("ec2").release_address(AllocationId=second.allocation_id)
    apply(terraform, module=declare_change(cluster, first, second))
    assert second.allocation_id not in json.dumps(read_policies(cluster.aws, cluster.id))
    assert list_tagged(cluster) == {first.allocation_id}


def test_old_ip_fails_over_after_a_failed_apply_which_can_be_repeated(
    cluster: Cluster, terraform: Terraform
) -> None:
    old, new = cluster.world.addresses["eip"], allocate(cluster)
    tags = read_tags(cluster.aws)
    configure(terraform, module=declare_change(cluster, new, None))
    output = " ".join(terraform.run("apply", "-auto-approve", cwd=".", status=1).split())
    assert "set the option replaces" in output
    assert read_tags(cluster.aws) == tags

    fail_to_switch(cluster, terraform, new, old)
    assert tags <= read_tags(cluster.aws)
    cluster.aws.invoke("Reconciler", {})
    for stopped, started in (("n1", "n2"), ("n2", "n1")):
        cluster.send(cluster.stands_by(stopped))
        cluster.send(cluster.keeps_claiming(started, lost=()))
        assert cluster.world.holder() == started
        cluster.send(cluster.runs(started))

    since = cluster.aws.journal.now()
    with keep_reporting(cluster):
        terraform.run("apply", "-auto-approve", cwd=".")
    expect_switch(cluster, new, since)


def test_documented_commands_abandon_a_failed_change(
    cluster: Cluster, terraform: Terraform
) -> None:
    old, new = cluster.world.addresses["eip"], allocate(cluster)
    tags = read_tags(cluster.aws)
    fail_to_switch(cluster, terraform, new, old)
    configure(terraform, module=declare_change(cluster, old, None))
    blocks = read_blocks("terraform-and-ansible.md", "Change the Elastic IP")
    (block,) = (each for each in blocks if each.mark == REAL_ACCOUNT)
    script = block.text.replace("eipalloc-0fedcba9876543210", new.allocation_id)
    # The AWS CLI in Debian 12 is too old to read AWS_ENDPOINT_URL.
    terraform.run_script(script.replace("aws ec2", 'aws --endpoint-url "$AWS_ENDPOINT_URL" ec2'))
    assert tags <= read_tags(cluster.aws)
    assert list_tagged(cluster) == {old.allocation_id}
