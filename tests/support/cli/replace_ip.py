"""What `test_replace_ip.py` shares with other tests."""

from __future__ import annotations

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision import waiting

from tests.support.cli.onboarding import ec2, join_args, reset_setup
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler


@pytest.fixture
def use_local_api(local: LocalArbiter, monkeypatch: pytest.MonkeyPatch) -> None:
    """Send the CLI's requests to the arbiter in this process, whose clock the tests advance."""

    def invoke(_control_plane: ControlPlane, _function: str, _action: str, payload: Any) -> Any:
        try:
            return local.call_api({k: v for k, v in payload.items() if k != "wait_seconds"})
        except RefusedError as error:
            return error.to_json()

    monkeypatch.setattr(ControlPlane, "_invoke_function", invoke)
    monkeypatch.setattr(
        waiting, "time", SimpleNamespace(monotonic=lambda: local.now_ms / 1000, sleep=local.wait)
    )


@dataclass
class Site:
    """A cluster whose IP is on n1, and a spare Elastic IP."""

    cluster: Cluster
    reconciler: LocalReconciler
    old: str
    new: str

    def describe(self, ip: str) -> Any:
        return ec2(self.cluster).describe_addresses(PublicIps=[ip])["Addresses"][0]

    def find(self, ip: str) -> str | None:
        names = {node.instance_id: name for name, node in self.cluster.world.nodes.items()}
        return names.get(self.describe(ip).get("InstanceId"))

    def tag(self, ip: str, **values: str) -> None:
        tags = [
            {"Key": f"eip-arbiter:{k.replace('_', '-')}", "Value": v} for k, v in values.items()
        ]
        ec2(self.cluster).create_tags(Resources=[self.describe(ip)["AllocationId"]], Tags=tags)

    def untag(self, ip: str) -> None:
        ids, tags = [self.describe(ip)["AllocationId"]], [{"Key": "eip-arbiter:cluster"}]
        ec2(self.cluster).delete_tags(Resources=ids, Tags=tags)

    def release(self) -> None:
        address = self.describe(self.old)
        ec2(self.cluster).disassociate_address(AssociationId=address["AssociationId"])
        ec2(self.cluster).release_address(AllocationId=address["AllocationId"])

    def recover(self) -> None:
        ec2(self.cluster).allocate_address(Domain="vpc", Address=self.old)

    def read_fallback_policy(self) -> str:
        iam, role = self.cluster.aws.client("iam", "lab"), self.cluster.world.role
        (name,) = iam.list_role_policies(RoleName=role)["PolicyNames"]
        return str(iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"])

    def reconcile(self) -> None:
        self.reconciler.run_after_reports(self.cluster.runs("n1"), self.cluster.stands_by("n2"))

    def fail_over(self) -> None:
        self.cluster.local.deliver(self.cluster.local.time_out_n1(self.cluster))

    @property
    def replace(self) -> tuple[str, ...]:
        return "join", self.cluster.id, f"--address={self.new}", f"--replace={self.old}", "-y"


def build_site(run: Run, cluster: Cluster) -> Site:
    for resource in cluster.world.addresses:
        cluster.world.associate("n1", resource)
    resources = [f"--resource={resource}" for resource in cluster.world.addresses]
    assert run(*join_args(reset_setup(cluster), *resources, "--no-fallback")).status == ExitCode.OK
    cluster.local.deliver(cluster.stands_by("n2"))
    cluster.local.deliver(cluster.runs("n1"))
    cluster.confirm_members()
    new = ec2(cluster).allocate_address(Domain="vpc")["PublicIp"]
    old = cluster.world.addresses["eip"].public_ip
    return Site(cluster, LocalReconciler(cluster.local, cluster), old, new)


@pytest.fixture
def site(run: Run, cluster: Cluster) -> Site:
    return build_site(run, cluster)


def assert_refused(run: Run, site: Site, text: str) -> None:
    before = ec2(site.cluster).describe_tags()["Tags"]
    result = run(*site.replace)
    assert (result.status, text in result.err) == (ExitCode.REFUSED, True), result
    assert ec2(site.cluster).describe_tags()["Tags"] == before
