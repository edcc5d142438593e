"""A cluster with every tag that Terraform sets, next to another cluster and some unused objects.

The production arbiter and reconciler run in this process, with the IAM role of the template.
"""

from __future__ import annotations

import runpy
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

import boto3
from eip_arbiter.arbitration.ratelimit import DescribeBackoff
from eip_arbiter.aws.clients import EC2_CONFIG
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.health.checker import HealthChecker
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract import tags
from eip_contract.report import NodeReport, ReportRejected

from tests import ROOT
from tests.support.cluster_driver import Cluster
from tests.support.fake_notifier import RecordingMailer, RecordingNotifier
from tests.support.local_arbiter import LONG_TIMEOUTS, LocalArbiter
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator import seeding

ROLE_SCRIPT = ROOT / "roles/eip_agent/files/read_settings.py"


@dataclass(frozen=True)
class Layout:
    """The followed resources of each kind of IP, and where the nodes receive the IPs."""

    elastic: tuple[str, ...] = ()
    overlays: Mapping[str, str] = field(default_factory=dict)
    tables: int = 0
    has_second_interface: bool = False


class TaggedCluster:
    """A cluster whose agents follow `resources`, and the objects whose tags a test can change.

    Attributes:
        objects: The ID of each EC2 object, by a name such as "instance n1" or "unused address".
        resources: The agents' setting of that name.
        has_fallback: The agents' setting `fallback`.
    """

    def __init__(self, new_cluster: NewCluster, layout: Layout) -> None:
        self.cluster = new_cluster(
            resources=layout.elastic, overlays=layout.overlays, tables=layout.tables
        )
        self.neighbor = new_cluster()
        self.aws, self.world = self.cluster.aws, self.cluster.world
        self.local: LocalArbiter = self.cluster.local
        self.ec2 = self.aws.client("ec2", "inspector")
        self.objects: dict[str, str] = {}
        self._private_ips: dict[tuple[str, str], str] = {}
        self._create_objects(layout)
        self._start_arbiter()
        self._role = runpy.run_path(str(ROLE_SCRIPT))["main"].__globals__
        self._role["call_aws"] = self._call_aws

    def _create_objects(self, layout: Layout) -> None:
        world, objects, stack = self.world, self.objects, self.local.settings.stack_name
        world.make_unmanaged(f"role-of-{world.cluster_id}")
        world.enable_fallback()
        ours = {tags.TAG_CLUSTER: world.cluster_id}
        for name, node in world.nodes.items():
            interface_id, private_ips, node_tags = node.interface_id, node.private_ips, dict(ours)
            (described,) = self.ec2.describe_network_interfaces(NetworkInterfaceIds=[interface_id])[
                "NetworkInterfaces"
            ]
            if layout.has_second_interface:
                objects[f"primary interface {name}"] = interface_id
                second = self.ec2.create_network_interface(SubnetId=described["SubnetId"])
                interface_id = second["NetworkInterface"]["NetworkInterfaceId"]
                private_ips = (second["NetworkInterface"]["PrivateIpAddress"],)
                self.ec2.attach_network_interface(
                    NetworkInterfaceId=interface_id, InstanceId=node.instance_id, DeviceIndex=1
                )
                node_tags[tags.TAG_INTERFACE] = interface_id
            for index, resource in enumerate(layout.elastic):
                self._private_ips[name, resource] = private_ips[index]
                if index:
                    node_tags[tags.TAG_PRIVATE_IP_PREFIX + resource] = private_ips[index]
            objects[f"instance {name}"], objects[f"interface {name}"] = (
                node.instance_id,
                interface_id,
            )
            self.set_tags(node.instance_id, node_tags)
            self.set_tags(interface_id, ours)
        for index, (resource, address) in enumerate(world.addresses.items()):
            objects[f"address {resource}"] = address.allocation_id
            options = {
                tags.TAG_RESOURCE: resource,
                tags.TAG_STACK: stack,
                tags.TAG_PRIVATE_IP_INDEX: str(index),
                tags.TAG_REPLACES: "198.51.100.1",
            }
            self.set_tags(address.allocation_id, ours | options)
        for resource, overlay in world.overlays.items():
            value = f"{world.cluster_id} resource={resource} stack={stack}"
            for number, table in enumerate(overlay.tables, 1):
                objects[f"table {number}"] = table
                declaration = {tags.TAG_ROUTE_PREFIX + overlay.destination: value}
                self.set_tags(table, {tags.TAG_ROUTES: "yes", **declaration})
        unused = seeding.launch_instance(self.aws, described["SubnetId"], "10.0.1.200", {"a": "b"})
        table = self.ec2.create_route_table(VpcId=described["VpcId"])["RouteTable"]
        objects["unused instance"], objects["unused table"] = (
            unused["InstanceId"],
            table["RouteTableId"],
        )
        objects["unused address"] = seeding.allocate_address(self.aws, {})[0]

    def _start_arbiter(self) -> None:
        key, secret = self.aws.credentials("local")
        function = self.aws.functions.get("Arbitration").spec.name
        assert function in self.aws.context.function_roles, "the emulator must apply the role"
        client = boto3.client(
            "ec2",
            region_name=self.aws.region,
            endpoint_url=self.aws.endpoint_url,
            aws_access_key_id=key,
            aws_secret_access_key=secret,
            aws_session_token=function,
            config=EC2_CONFIG.merge(LONG_TIMEOUTS),
        )
        settings = replace(self.local.settings, moves_routes=True)
        self._reader = build_ec2(settings, client, lambda _config: client)
        self.local.arbiter = replace(
            self.local.arbiter,
            providers=self._reader.providers,
            inventory=self._reader,
            notifier=RecordingNotifier(),
        )

    def read_tags(self, object_id: str) -> dict[str, str]:
        """Return our tags on an object."""
        found = self.ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [object_id]}])
        return {k: v for k, v in tags.get_tags(found).items() if k.startswith(tags.TAG_PREFIX)}

    def set_tags(self, object_id: str, values: Mapping[str, str | None]) -> None:
        """Set tags on an object, and delete those whose value is None."""
        for key, value in values.items():
            if value is None:
                self.ec2.delete_tags(Resources=[object_id], Tags=[{"Key": key}])
            else:
                self.ec2.create_tags(Resources=[object_id], Tags=[{"Key": key, "Value": value}])

    @contextmanager
    def start(self) -> Iterator[None]:
        """Give the arbiter an empty table, and let both clusters report that n1 is active."""
        self.resources, self.has_fallback, self._incarnation = self.world.resources, True, 1
        if not self.has_all_ips("n1"):
            self._place_ips_on_n1()
        with self.local.use_memory_store():
            self.local.arbiter = replace(self.local.arbiter, describe_backoff=DescribeBackoff())
            self.neighbor.world.associate("n1")
            self.send_reports()
            self.send_reports()
            assert self.check() == "", "the cluster must begin as ok"
            yield

    def _place_ips_on_n1(self) -> None:
        target = {"NetworkInterfaceId": self.objects["interface n1"]}
        for resource, address in self.world.addresses.items():
            private_ip = self._private_ips["n1", resource]
            self.ec2.associate_address(
                AllocationId=address.allocation_id,
                PrivateIpAddress=private_ip,
                AllowReassociation=True,
                **target,
            )
        for overlay in self.world.overlays.values():
            for table in overlay.tables:
                route = {"RouteTableId": table, "DestinationCidrBlock": overlay.destination}
                self.ec2.replace_route(**route, **target)

    def has_all_ips(self, node: str) -> bool:
        """Return True if EC2 sends the traffic of every IP to where a node expects it."""
        return all(
            self.world.get_associated_private_ip(resource) == self._private_ips[node, resource]
            for resource in self.world.addresses
        ) and all(
            set(self.world.route_targets(resource).values()) == {node}
            for resource in self.world.overlays
        )

    def _build_report(self, node: str, **changes: Any) -> NodeReport:
        public_ips = tuple(
            address.public_ip
            for resource, address in self.world.addresses.items()
            if self.world.get_associated_private_ip(resource) == self._private_ips[node, resource]
        )
        report = self.cluster.report(
            node,
            public_ips=public_ips,
            incarnation=self._incarnation,
            has_fallback=self.has_fallback,
            **changes,
        )
        return replace(report, resources=dict.fromkeys(self.resources, report.resources["eip"]))

    def _deliver(self, cluster: Cluster, report: NodeReport, after_seconds: float = 0.1) -> None:
        self.local.wait_while_reporting(cluster, report.instance_id, after_seconds)
        try:
            self.local.deliver(report, 0)
        except ReportRejected as rejection:
            if rejection.reason in ("stale", "duplicate"):
                raise

    def send_reports(self) -> None:
        """Send a steady-state report from each node of both clusters."""
        cluster, neighbor = self.cluster, self.neighbor
        active = self._build_report("n1", state="started", peers=(cluster.instance("n2"),))
        self._deliver(cluster, active)
        self._deliver(cluster, self._build_report("n2", peers=(cluster.instance("n1"),)))
        self._deliver(neighbor, neighbor.runs("n1", peers=(neighbor.instance("n2"),)))
        self._deliver(neighbor, neighbor.stands_by("n2"))

    def check(self, after_seconds: float = 60) -> str:
        """Run the periodic check, and return the status's message, or "" if the status is ok."""
        local, store = self.local, self.local.memory_store
        assert store is not None
        local.wait(after_seconds)
        self.send_reports()
        Reconciler(
            local.arbiter, self._reader, store, lambda _: None, local.wait, RecordingMailer()
        ).run()
        self.send_reports()
        checker = HealthChecker(local.arbiter.policy, lambda: local.now_ms)
        last_check = store.read_last_check(self.cluster.id)
        health = checker.check_cluster(self.cluster.snapshot, last_check)
        return " ".join(problem.full_message for problem in health.problems)

    def lose_n1(self) -> None:
        """Let n1 stay silent while n2 starts the service."""
        claim = {"state": "starting", "pending_claims": self.resources, "lost": ("n1",)}
        for second in range(10):
            timing = {"for_ms": 1_000 * second, "next_report_within_ms": 1_000}
            self._deliver(self.cluster, self._build_report("n2", **claim, **timing), 1)

    def read_role_settings(self) -> tuple[tuple[str, ...], bool]:
        """Return the agents' `resources` and `fallback` after a run of the Ansible role."""
        region, stack = self.aws.region, self.local.settings.stack_name
        unchanged = self.world.resources, True
        try:
            nodes = self._role["find_nodes"](region, self.cluster.id)
            has_fallback = self._role["has_fallback"](region, self.cluster.id, nodes)
            found = self._role["find_resources"](region, self.cluster.id, stack)
        except SystemExit:
            return unchanged
        if not set(found) <= set(self.world.resources):
            return unchanged  # The role stops, because Pacemaker lacks a resource.
        return tuple(each for each in self.world.resources if each in found), has_fallback

    def restart_agents(self, resources: tuple[str, ...], has_fallback: bool) -> None:
        """Give the agents new settings."""
        self.resources, self.has_fallback = resources, has_fallback
        self._incarnation += 1
        self.send_reports()

    def _call_aws(self, _region: str, service: str, command: str, *arguments: str) -> Any:
        """Make the call that the AWS CLI would make for the role's arguments."""
        parameters: dict[str, Any] = {}
        if arguments[0] == "--filters":
            pairs = (each.removeprefix("Name=").split(",Values=") for each in arguments[1:])
            parameters["Filters"] = [{"Name": name, "Values": [value]} for name, value in pairs]
        else:
            parameters[arguments[0].title().replace("-", "")] = arguments[1]
        return getattr(self.aws.client(service), command.replace("-", "_"))(**parameters)
