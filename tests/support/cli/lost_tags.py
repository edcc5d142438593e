"""What `test_lost_tags.py` shares with other tests."""

from __future__ import annotations

import time
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.onboarding import ec2
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import LocalReconciler, SingleClusterEc2
from tests.support.stack_fixtures import enable_overlay_ips


class JoinedCluster:
    """A cluster that the real CLI has joined, with a reconciler that is subject to its IAM policy.

    Attributes:
        resources: The followed resource of each floating IP.
        report_fields: Overrides for the reports of both nodes.
        has_peers: Whether the nodes report each other's instance IDs, which makes them members.
    """

    def __init__(
        self, run: Run, cluster: Cluster, resources: dict[str, str], *options: str
    ) -> None:
        self.run, self.cluster, self.resources = run, cluster, resources
        self.report_fields: dict[str, Any] = {}
        self.has_peers = True
        local = cluster.local
        local.now_ms = int(time.time() * 1000)
        if cluster.world.overlays:
            enable_overlay_ips(cluster.aws, local)
        inventory = local.arbiter.inventory
        assert isinstance(inventory, Ec2)
        self.scheduled = LocalReconciler(local, cluster)
        reader = SingleClusterEc2(local.ec2, cluster.id, inventory.providers)
        self.scheduled.reconciler = replace(self.scheduled.reconciler, ec2=reader)
        self.join(
            *(f"--node={node.instance_id}" for node in cluster.world.nodes.values()),
            *(f"--address={ip}" for ip in resources),
            *(f"--resource={name}" for name in resources.values()),
            *options,
        )

    def join(self, *options: str) -> Any:
        result = self.run("join", self.cluster.id, *options, "--yes", "--json")
        assert result.status == ExitCode.OK, result.err
        return result.response

    def start(self) -> JoinedCluster:
        """Start the service on n1."""
        self.send_reports(pending_claims=tuple(self.resources.values()))
        assert self.check() == ""
        return self

    def send_reports(self, **of_n1: Any) -> None:
        cluster = self.cluster
        for name, peer, build in (("n1", "n2", cluster.runs), ("n2", "n1", cluster.stands_by)):
            peers = (cluster.instance(peer),) if self.has_peers else ()
            report = build(name, peers=peers, next_report_within_ms=60_000, **self.report_fields)
            resources = dict.fromkeys(self.resources.values(), report.resources["eip"])
            changes = of_n1 if name == "n1" else {}
            cluster.local.deliver(replace(report, resources=resources, **changes))

    def check(self) -> str:
        """Let the nodes report, run the reconciler, and return the details of all problems."""
        self.cluster.local.wait(20)
        self.send_reports()
        self.scheduled.run_once(1)
        return self.scheduled.problems

    def read_tags(self) -> dict[tuple[str, str], str]:
        """Return the value of each of the arbiter's tags in the account, by resource ID and key."""
        tags = ec2(self.cluster).describe_tags()["Tags"]
        return {
            (tag["ResourceId"], tag["Key"]): tag["Value"]
            for tag in tags
            if tag["Key"].startswith("eip-arbiter:")
        }

    def remove_tags(self, tags: Collection[tuple[str, str]]) -> None:
        for resource_id, key in tags:
            ec2(self.cluster).delete_tags(Resources=[resource_id], Tags=[{"Key": key}])

    def read_mapping(self) -> Any:
        """Return the resource that each IP follows, and where the IP would go on each node."""
        state = self.cluster.snapshot
        return {
            (name, address.ip, node.interface_id, node.private_ip(address.floating_ip))
            for name, address in state.addresses.items()
            for node in state.nodes.values()
        }

    def lose_and_restore(self, tags: Collection[tuple[str, str]], *options: str) -> str:
        """Remove tags, and check that `join` alone repairs that. Return the problems in between."""
        before = self.read_tags(), self.read_mapping()
        self.remove_tags(tags)
        self.check()
        problems = self.check()
        assert self.read_mapping() == before[1], tags
        assert "down" not in [problem.kind for problem in self.scheduled.health.problems], tags
        self.join(*options)
        assert (self.check(), self.read_tags(), self.read_mapping()) == ("", *before), tags
        return problems


def join_web(run: Run, web: Cluster, *options: str) -> JoinedCluster:
    joined = JoinedCluster(run, web, {web.public_ip: "site"}, *options)
    joined.report_fields["has_fallback"] = "--no-fallback" not in options
    return joined
