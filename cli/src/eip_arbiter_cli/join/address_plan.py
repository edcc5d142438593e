"""Check the floating IPs that `join` adds or repairs, and plan their tags."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from itertools import count

from eip_contract.ec2 import Ec2Object, list_private_ips
from eip_contract.tags import (
    DEFAULT_RESOURCE,
    TAG_CLUSTER,
    TAG_PRIVATE_IP_INDEX,
    TAG_REPLACES,
    TAG_RESOURCE,
    TAG_ROUTE_PREFIX,
    TAG_ROUTES,
    TAG_STACK,
    RouteDeclaration,
    get_tags,
    read_route_declarations,
)

from eip_arbiter_cli import __version__
from eip_arbiter_cli.join.obstacles import noting
from eip_arbiter_cli.join.private_ips import (
    SEVERAL_ADDRESSES_HINT,
)
from eip_arbiter_cli.provision.account import (
    Account,
    Change,
    PreconditionError,
    format_instance,
    validate_tag,
)
from eip_arbiter_cli.provision.addresses import (
    index_registered_addresses,
    is_route_destination,
)
from eip_arbiter_cli.provision.ec2_view import ClusterAddresses, Ec2View

RECOVER_IP_HINT = "See 'Recover a released Elastic IP' in docs/changes.md."
"""The remediation for an Elastic IP that the cluster has, but EC2 does not."""


def _is_public_ipv4(destination: str) -> bool:
    """Return True for a route destination that is more likely an Elastic IP than an overlay IP."""
    with suppress(ValueError):
        return IPv4Network(destination).is_global
    return False


@dataclass(frozen=True)
class AddressPlanner:
    """Plans the tags of a cluster's floating IPs.

    Attributes:
        account: The account that contains the cluster.
        view: What EC2 shows, without an Elastic IP that is being replaced.
        nodes: The cluster's instances.
        interfaces: The network interface that receives the floating IPs, by instance ID.
        addresses: The cluster's addresses. `plan` adds the requested ones.
        replaced_ip: The Elastic IP that the requested one replaces, or "".
        planned_tables: The IDs of the route tables that will declare each overlay IP, by address.
        old_names: The earlier resource of each address that is in use, by its new resource.
        warnings: The problems that `plan` has found, and that do not stop `join`.
        obstacles: Those that do. An address has at most one.
    """

    account: Account
    view: Ec2View
    nodes: Sequence[Ec2Object]
    interfaces: Mapping[str, Ec2Object]
    addresses: ClusterAddresses
    replaced_ip: str
    planned_tables: dict[str, Sequence[str]] = field(default_factory=dict)
    old_names: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)

    def plan(self, requested: Mapping[str, str | None], table_ids: Sequence[str]) -> list[Change]:
        """Return the changes that tag the requested addresses, and restore the others' tags.

        Args:
            requested: The --resource value of each address, or None if the user omitted it.
            table_ids: The --route-table values.
        """
        changes = []
        overlay_ips = requested.keys() - self.view.elastic_ips.keys()
        for address, resource in requested.items():
            with noting(self.obstacles):
                if resource:
                    self._check_resource_change(address, resource)
                if address in self.view.elastic_ips:
                    changes += self._plan_elastic_ip(address, resource)
                    continue
                # Next to another overlay IP, --route-table must not hide a mistyped Elastic IP.
                is_ambiguous = len(overlay_ips) > 1 and _is_public_ipv4(address)
                changes += self._plan_overlay_ip(
                    address, resource, table_ids, is_ambiguous=is_ambiguous
                )
        # A released Elastic IP, or an overlay IP without a route, has nothing that could be tagged.
        for address in sorted(self.addresses.resources.keys() - requested.keys()):
            with noting(self.obstacles):
                if address in self.view.elastic_ips:
                    changes += self._plan_elastic_ip(address, None)
                elif self.view.find_targets(address):
                    changes += self._plan_overlay_ip(address, None, ())
                elif not is_route_destination(address):
                    warning = f"The Elastic IP {address} was released. {RECOVER_IP_HINT}"
                    self.warnings.append(warning)
        with noting(self.obstacles):
            self._check_unique_resources()
        return changes

    def _check_resource_change(self, address: str, resource: str) -> None:
        """Warn if --resource changes the followed resource of one of the cluster's addresses.

        Raises:
            PreconditionError: The address is in use, and could move away from its service.
        """
        if (current := self.addresses.resources.get(address, resource)) == resource:
            return
        registered = index_registered_addresses(self.account).get(address)
        if registered and registered["granted_by"]:
            if not registered.get("is_resource_missing"):
                self._check_same_service(address, resource, registered["service"])
            self.old_names[resource] = current
        self.warnings.append(
            f"{address} will follow the resource {resource} instead of {current}, and "
            f"moves to the node that runs {resource}."
        )

    def _check_same_service(self, address: str, resource: str, service: Sequence[str]) -> None:
        """Raise PreconditionError unless failover would keep working with another resource."""
        if resource not in service:
            raise PreconditionError(
                f"{address} is in use, so it can only follow a primitive of its running service: "
                f"{', '.join(service)}"
            )
        versions = {x["agent_version"] for x in self.account.members.values() if x["report"]}
        if versions != {__version__}:
            command = self.account.build_command("join")
            raise PreconditionError(f"First upgrade the agents to {__version__}. Run: {command}")

    def _check_available(self, address: str, cluster: str | None, stack: str | None) -> None:
        """Raise PreconditionError if the cluster cannot use the address.

        `cluster` and `stack` come from the address's tags, and must not name another cluster or
        stack. Each is None if the tags lack that value, and `cluster` can also be "". An address
        that is new to the cluster must be unused, or point to exactly one node.
        """
        self.account.check_cluster(address, cluster)
        self.account.check_stack(address, stack)
        # A recovered Elastic IP has no tags, and can have another user by now.
        is_ours = address in self.addresses.resources and (
            cluster or address not in self.view.elastic_ips
        )
        targets = {} if is_ours else self.view.find_targets(address)
        node_interfaces = {item["NetworkInterfaceId"] for item in self.interfaces.values()}
        # `source` is a route table ID for an overlay IP, and the address itself for an Elastic IP.
        for source, target in targets.items():
            if target not in node_interfaces:
                has_node = not node_interfaces.isdisjoint(targets.values())
                raise PreconditionError(
                    self._explain_use(address, source, target, has_node=has_node)
                )
        if len(set(targets.values())) > 1:
            routes = ", ".join(f"{table_id} to {target}" for table_id, target in targets.items())
            problem = f"{address} is routed to several nodes: {routes}"
            raise PreconditionError(f"{problem}. Point them all to the node that runs the service.")

    def _explain_use(self, address: str, source: str, target: str, *, has_node: bool) -> str:
        """Return why the cluster cannot use an address, with advice that keeps its clients served.

        `target` receives the address's traffic from `source`, and is not one of `interfaces`.
        `has_node` is True if another route of the address leads to a node.
        """
        for node in self.nodes:
            if any(each["NetworkInterfaceId"] == target for each in node["NetworkInterfaces"]):
                used = self.interfaces[node["InstanceId"]]["NetworkInterfaceId"]
                return (
                    f"{address} is on {target} of {format_instance(node)}, but the cluster's "
                    f"floating IPs use {used}. A cluster can use only one network interface per "
                    "node. Keep your resource agent for this IP, and run `join` without it."
                )
        location = target if source == address else f"{target} via {source}"
        if instance_id := self.view.elastic_ips.get(address, {}).get("InstanceId"):
            location = f"{target} of {instance_id}"
        problem = (
            f"{address} is in use on {location}, which this cluster does not use. If that is a "
            "node, add it with --node."
        )
        if not has_node:
            return (
                f"{problem} Otherwise, choose another address, because this one might serve other "
                "clients. `join` accepts only an address that is on a node or unused."
            )
        return (
            f"{problem} A failover changes every route for exactly this address, so it would "
            f"bypass a firewall or a gateway. To keep that path, first give {source} a route with "
            "the same target for a wider range, whose other addresses are unused. Then delete the "
            f"table's route for {address}, and run `join` without that table."
        )

    def _plan_elastic_ip(self, ip: str, resource: str | None) -> list[Change]:
        """Check that the cluster can use an Elastic IP, and plan the IP's tags.

        `resource` is the --resource value for this address, or None if the user omitted it.
        """
        address = self.view.elastic_ips[ip]
        tags = get_tags(address)
        self._check_available(ip, tags.get(TAG_CLUSTER), tags.get(TAG_STACK))
        resource = resource or self.addresses.resources.get(ip) or tags.get(TAG_RESOURCE)
        resource = validate_tag(ip, TAG_RESOURCE, resource or DEFAULT_RESOURCE)
        desired = {TAG_CLUSTER: self.account.cluster}
        if self.replaced_ip and ip not in self.addresses.resources:
            desired[TAG_REPLACES] = self.replaced_ip
        if ip not in self.addresses.private_ip_indexes:
            # The Elastic IP is new to the cluster, so choose its private IP index. If the Elastic
            # IP is already associated with a node, keep the index of that private IP. Otherwise,
            # use the lowest index that none of the cluster's Elastic IPs uses.
            used_indexes = self.addresses.private_ip_indexes.values()
            index = next(index for index in count() if index not in used_indexes)
            for interface in self.interfaces.values():
                is_target = interface["NetworkInterfaceId"] == address.get("NetworkInterfaceId")
                if is_target and address.get("PrivateIpAddress") in list_private_ips(interface):
                    index = list_private_ips(interface).index(address["PrivateIpAddress"])
            # A secondary private IP is identified by its value, so any unused index will do.
            while index and index in used_indexes:
                index += 1
            for other_ip, other_index in self.addresses.private_ip_indexes.items():
                if other_index == index:
                    problem = f"{ip} and {other_ip} would use the same private IP on each node"
                    raise PreconditionError(f"{problem}. {SEVERAL_ADDRESSES_HINT}")
            self.addresses.private_ip_indexes[ip] = index
        # Index 0 is the default, so it needs a tag only to overwrite an old value.
        if self.addresses.private_ip_indexes[ip] or TAG_PRIVATE_IP_INDEX in tags:
            desired[TAG_PRIVATE_IP_INDEX] = str(self.addresses.private_ip_indexes[ip])
        desired[TAG_RESOURCE] = self.addresses.resources[ip] = resource
        desired[TAG_STACK] = self.account.control_plane.stack_name
        return self.account.build_tagging(
            f"the Elastic IP {ip}", {address["AllocationId"]: tags}, desired
        )

    def _plan_overlay_ip(
        self,
        destination: str,
        resource: str | None,
        table_ids: Sequence[str],
        *,
        is_ambiguous: bool = False,
    ) -> list[Change]:
        """Check an overlay IP and plan the tags that declare it on its route tables.

        No route is planned, because the arbiter creates the routes when it first grants the IP to
        the node that runs the followed resource.

        Args:
            destination: The overlay IP as a route destination.
            resource: The --resource value for this address, or None if the user omitted it.
            table_ids: Route tables to tag in addition to those that already have the address.
            is_ambiguous: Whether `table_ids` might be meant only for another address.
        """
        control_plane = self.account.control_plane
        tables = {table["RouteTableId"]: table for table in self.view.route_tables}
        if unknown := [table_id for table_id in table_ids if table_id not in tables]:
            problem = f"{unknown[0]} is not a route table in the nodes' VPC"
            raise PreconditionError(f"{problem}. Available tables: {', '.join(tables)}")
        # Each route table's existing tag for this overlay IP, by table ID.
        declarations = {
            table_id: declaration
            for table_id, table in tables.items()
            if (declaration := read_route_declarations(table).get(destination))
        }
        in_use = {*declarations, *self.view.find_targets(destination)}
        selected = sorted({*table_ids, *in_use})
        if not in_use and (is_ambiguous or (not table_ids and _is_public_ipv4(destination))):
            hint = " If it is a new overlay IP, add it with its own `join`." if table_ids else ""
            raise PreconditionError(
                f"{destination.partition('/')[0]} is not an Elastic IP in the stack's account and "
                f"region ({control_plane.description}). A public IP that EC2 has assigned "
                f"automatically cannot move.{hint}"
            )
        if not selected:
            raise PreconditionError(
                f"{destination.partition('/')[0]} is not an Elastic IP in the stack's region, and "
                "has no route. For a new overlay IP, add --route-table for each table that its "
                f"clients and nodes use: {', '.join(tables)}"
            )
        if len({node["VpcId"] for node in self.nodes}) > 1:
            raise PreconditionError("An overlay IP requires all nodes to be in the same VPC")
        if control_plane.parameters.get("EnableOverlayIps") != "true":
            raise PreconditionError(
                "Overlay IPs are not enabled in the stack. Deploy it again with "
                "EnableOverlayIps=true. Run: sam build && sam deploy --guided"
            )
        # If no table declares the address yet, the check must still run once, because it also
        # verifies where the address's existing routes point.
        existing = [*declarations.values()] or [RouteDeclaration("", {})]
        for cluster, options in existing:
            self._check_available(destination, cluster, options.get("stack"))
        self.addresses.overlay_tables.setdefault(destination, set()).update(selected)
        self.planned_tables[destination] = selected
        self.addresses.resources[destination] = resource or self.addresses.resources.get(
            destination, "vip"
        )
        updated = existing[0].options | {
            "resource": self.addresses.resources[destination],
            "stack": control_plane.stack_name,
        }
        pairs = [f"{key}={value}" for key, value in updated.items() if key != "cluster"]
        tag_value = " ".join([self.account.cluster, *pairs])
        desired = {TAG_ROUTES: "yes", TAG_ROUTE_PREFIX + destination: tag_value}
        if owner_id := self.account.find_other_owner(tables[table_id] for table_id in selected):
            if f"::{owner_id}:role/" not in control_plane.outputs.get("RouteTablesRole", ""):
                raise PreconditionError(
                    f"The account {owner_id} owns the route tables, but the stack's parameter "
                    "RouteTablesRole names no role in that account. "
                    "See 'Shared VPCs' in docs/overlay-ip.md."
                )
            tags = " ".join(f"'Key={key},Value={value}'" for key, value in desired.items())
            self.warnings.append(
                "Another account owns the route tables. If they are not tagged yet, tag them in "
                "that account. You need ec2:CreateTags. "
                f"Run: aws ec2 create-tags --resources {' '.join(selected)} --tags {tags} "
                + self.account.region_option
            )
            return []
        current_tags = {table_id: get_tags(tables[table_id]) for table_id in selected}
        return self.account.build_tagging(", ".join(selected), current_tags, desired)

    def _check_unique_resources(self) -> None:
        """Raise PreconditionError if two addresses have or had the same resource ID."""
        registered = index_registered_addresses(self.account)
        for address, resource in self.addresses.resources.items():
            for other_address, other in registered.items():
                if resource in other.get("earlier_resources", ()) and other_address != address:
                    raise PreconditionError(
                        f"{other_address} has followed {resource} before, and the nodes can still "
                        f"know it by that name. Give the resource of {address} another name."
                    )
            for other_address, other_resource in self.addresses.resources.items():
                if other_resource == resource and other_address != address:
                    problem = f"{address} and {other_address} would both be the resource {resource}"
                    raise PreconditionError(
                        f"{problem}. To add an IP, pass a --resource for each --address. "
                        "To replace an IP, pass --replace OLD-IP."
                    )
