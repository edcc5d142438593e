"""The fakes of EC2 for the arbiter's code. Each serves another interface."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, cast

from botocore.exceptions import ClientError
from eip_arbiter.aws.ec2 import Ec2, Providers
from eip_arbiter.ports import Association, TaggedAddress, TaggedAddresses, TagScan
from eip_contract.address import ElasticIp
from eip_contract.state import Node

from tests.simulation.model.ec2 import ModelEc2
from tools.lab.emulator.world import CLUSTER_TAG


class FakeEc2:
    """Implements the ports `Inventory`, `Ec2Reader`, and `FloatingIps` for Elastic IPs.

    Each call succeeds immediately. The simulation's subclass adds latency and errors.

    Attributes:
        model: The instances and the Elastic IPs.
        associations: The allocation ID and the interface ID of each `associate` call.
        dry_run_errors: The error code of a dry run, by interface ID.
    """

    def __init__(self, model: ModelEc2) -> None:
        self.model = model
        self.associations: list[tuple[str, str]] = []
        self.dry_run_errors: dict[str, str] = {}

    def _begin_read(self) -> float:
        """Return the model's time at which a read takes effect."""
        return 0.0

    def associate(
        self,
        elastic_ip: ElasticIp,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        trust_describe: bool = False,  # noqa: ARG002 - an Elastic IP moves in a single call
    ) -> str:
        """Associate an IP, and return the association's ID."""
        assert private_ip
        self.associations.append((elastic_ip.allocation_id, interface_id))
        return self.model.associate(
            0, elastic_ip.id, interface_id, private_ip, term=0, requested_at=0, lag=0
        )

    def disassociate(self, association_id: str) -> None:
        assert association_id.startswith("eipassoc-")
        self.model.disassociate(0, association_id, term=0, requested_at=0, lag=0)

    def locate(self, elastic_ip: ElasticIp) -> Association | None:
        """Return an IP's association, which may be stale."""
        return self.model.describe(self._begin_read(), elastic_ip.id)

    def dry_run(self, _elastic_ip: ElasticIp, interface_id: str, *_target: str) -> str | None:
        """Return the error code with which EC2 would refuse the move, or None."""
        self._begin_read()
        if self.model.refused[interface_id] > 0:
            return "InvalidNetworkInterfaceID.NotFound"
        return self.dry_run_errors.get(interface_id)

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        """Return an instance's cluster ID, which is empty if it is untagged, and its EC2 data."""
        self._begin_read()
        found = self.model.instances.get(instance_id)
        if found is None or instance_id in self.model.terminated:
            return None
        if instance_id in self.model.untagged:
            return self.model.wrong_cluster_tags.get(instance_id, ""), found.node
        return found.cluster_id, found.node

    def describe_addresses(self, cluster_id: str) -> tuple[TaggedAddress, ...]:
        """Return the Elastic IPs that are tagged for a cluster."""
        self._begin_read()
        return self.model.list_tagged_addresses(cluster_id)

    def find_sibling_interfaces(self, cluster_id: str, _nodes: Collection[Node]) -> set[str]:
        """Return the interfaces of all tagged instances, which share one instance profile here."""
        tagged = self.describe_tagged_nodes().values()
        return {node.interface_id for owner, node in tagged if owner == cluster_id}

    def describe_tagged_nodes(self) -> Mapping[str, tuple[str, Node]]:
        """Return the cluster and the EC2 data of each tagged instance, by instance ID."""
        self._begin_read()
        return {
            instance_id: (found.cluster_id, found.node)
            for instance_id, found in self.model.instances.items()
            if instance_id not in self.model.untagged | self.model.terminated
        }

    def describe_tagged_interfaces(self) -> Mapping[str, str]:
        """Return the interfaces of the tagged instances, which have the same tags here."""
        return {node.interface_id: "" for _, node in self.describe_tagged_nodes().values()}

    def describe_tagged(self, cluster_id: str | None = None) -> dict[str, TaggedAddresses]:
        """Return the tagged Elastic IPs and their associations, by cluster."""
        now = self._begin_read()
        found: dict[str, TaggedAddresses] = {}
        for owner in sorted({owner for owner, _ in self.model.addresses.values()}):
            addresses = self.model.list_tagged_addresses(owner)
            if addresses and cluster_id in (None, owner):
                associations = {each.id: self.model.describe(now, each.id) for each in addresses}
                found[owner] = TaggedAddresses(addresses, associations)
        return found

    @property
    def sources(self) -> dict[str, FakeEc2]:
        """The searches of this provider."""
        return {ElasticIp.kind: self}

    @property
    def providers(self) -> Providers:
        """The provider of each kind of floating IP."""
        return Providers({ElasticIp.kind: self})

    def scan_tags(self) -> TagScan:
        """Return the tagged IPs of all providers, merged by the shipped code."""
        return Ec2.scan_tags(cast("Ec2", self))

    def check_reachability(self, _cluster: object) -> list[tuple[str, bool]]:
        """Return no findings, as the shipped provider does, because Elastic IPs are public."""
        return []


class FakeEc2Client:
    """Replaces boto3's client, for the responses that the AWS emulator cannot produce.

    Args:
        *interfaces: The network interfaces of the only instance.
        **error_codes: The error of AssociateAddress, by the name of the call's ID parameter.

    Attributes:
        tags: The instance's tags.
        targets: The instance ID or the interface ID of each AssociateAddress call.
    """

    def __init__(self, *interfaces: Mapping[str, Any], **error_codes: str) -> None:
        self._interfaces, self._error_codes = list(interfaces), error_codes
        self.tags = [{"Key": CLUSTER_TAG, "Value": "web"}]
        self.targets: list[str] = []

    def describe_instances(self, **_: Any) -> dict[str, Any]:
        instance = {"InstanceId": "i-1", "Tags": self.tags, "NetworkInterfaces": self._interfaces}
        return {"Reservations": [{"Instances": [instance]}]}

    def associate_address(self, **parameters: str) -> dict[str, str]:
        (id_parameter,) = {"InstanceId", "NetworkInterfaceId"} & set(parameters)
        self.targets.append(parameters[id_parameter])
        if id_parameter not in self._error_codes:
            return {"AssociationId": "eipassoc-1"}
        response: Any = {
            "Error": {"Code": self._error_codes[id_parameter]},
            "ResponseMetadata": {"HTTPStatusCode": 400},
        }
        raise ClientError(response, "AssociateAddress")
