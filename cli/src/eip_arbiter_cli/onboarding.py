"""`join`: looks at a cluster's instances and addresses, and gives them what the arbiter needs.

It associates no address and changes no route. Its tags describe where each address is now, so the
arbiter finds nothing to move, whichever resource agent the cluster runs.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_network
from itertools import count, zip_longest
from pathlib import Path
from typing import Any

import click

from eip_arbiter_cli import account as ec2
from eip_arbiter_cli import account as ways
from eip_arbiter_cli import installer
from eip_arbiter_cli import options as takes
from eip_arbiter_cli.account import Account, Described, named, refused, tags_of
from eip_arbiter_cli.client import CommandError, Exit, who
from eip_arbiter_cli.options import Context, common

_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}\Z")
_DESTINATIONS = ("DestinationCidrBlock", "DestinationIpv6CidrBlock", "DestinationPrefixListId")


@click.command()
@click.argument("cluster", shell_complete=takes.complete_cluster)
@click.option("--address", multiple=True, help="An Elastic IP or an overlay address.")
@click.option("--node", multiple=True, help="The id of an instance. Repeat it for each node.")
@click.option("--resource", multiple=True, help="Pacemaker's id for each address [eip, or vip].")
@click.option("--route-table", multiple=True, help="A table that lacks the overlay address.")
@click.option("--paste", is_flag=True, help="Print the line for the nodes; no Systems Manager.")
@click.option(
    "--save",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    help="Write the agent's installer to this file; no S3.",
)
@takes.yes_option
@common
def join(context: Context, /, cluster: str, **asked: Any) -> None:
    """Put a cluster under the arbiter, add a node, or update its agents.

    Nothing moves. You can repeat it at any time.
    """
    if wrong := [name for name in (cluster, *asked["resource"]) if not _NAME.match(name)]:
        rule = "at most 64 letters, digits, dots, dashes and underscores"
        raise CommandError(f"{wrong[0]!r} is not a name: use {rule}", Exit.USAGE)
    if len(asked["resource"]) > len(asked["address"]):
        raise CommandError("each --resource needs its --address", Exit.USAGE)
    account = Account(context, cluster)
    look = _Look(account, _nodes(account, asked["node"]))
    look.plan(list(zip_longest(asked["address"], asked["resource"])), asked["route_table"])
    delivery = installer.Delivery(account, look.nodes, asked["save"])
    settings = look.settings()
    file = installer.installer(settings)
    lines = [*delivery.plan(paste=asked["paste"]), *(f"WARNING: {w}" for w in look.warnings)]
    changes = account.ask("Go on? No address moves.", lines, yes=asked["yes"])
    first, answer = delivery.deliver(file)
    then = f"on the active node: sudo eip-agent setup; then here: {account.typed('doctor')}"
    sentence = f"{first} Then type {then}" if answer["by_hand"] else f"{first} Next, type {then}"
    if context.wants_json:
        done = {"changes": changes, "warnings": look.warnings, "settings": settings}
        context.show({"outcome": "ok", **done, **answer, "message": sentence})
    else:
        click.echo(f"\n{answer['line']}\n\n{sentence}" if answer["line"] else sentence)


def _nodes(account: Account, typed: Sequence[str]) -> list[Described]:
    """The instances that have the cluster's tag, and those that are to get it."""
    found = account.instances({f"tag:{ec2.CLUSTER}": [account.cluster]})
    found += account.instances({"instance-id": typed}) if typed else []
    nodes = {node["InstanceId"]: node for node in found}
    if missing := [each for each in typed if each not in nodes]:
        where = account.context.plane.where
        raise refused(f"{missing[0]} is terminated, or no instance of the stack's region ({where})")
    if not nodes:
        raise refused(f"{account.cluster} has no node. Add for each one: --node INSTANCE-ID")
    for name, node in nodes.items():
        if (other := tags_of(node).get(ec2.CLUSTER, account.cluster)) != account.cluster:
            raise refused(
                f"{named(node)} is in the cluster {other}. Type: eip-arbiter leave {other}"
            )
        if node.get("MetadataOptions", {}).get("HttpEndpoint") == "disabled":
            raise refused(
                f"{named(node)} has its metadata service off, and the agent needs it. Type: aws ec2"
                f" modify-instance-metadata-options --instance-id {name} --http-endpoint enabled"
            )
    return [nodes[name] for name in sorted(nodes)]


@dataclass
class _Look:
    """Plans the changes; each refusal comes before the first of them."""

    account: Account
    nodes: Sequence[Described]
    warnings: list[str] = field(default_factory=list)
    elastic: dict[str, Described] = field(default_factory=dict)
    """All Elastic IPs of the region, by public address."""
    tables: Sequence[Described] = ()
    interfaces: dict[str, Described] = field(default_factory=dict)
    """By instance, the interface that gets the addresses."""
    resources: dict[str, str] = field(default_factory=dict)
    """By public address or destination, for the whole cluster."""
    indexes: dict[str, int] = field(default_factory=dict)
    """By public address, for the cluster's Elastic IPs."""

    def plan(self, typed: Sequence[tuple[str, str | None]], tables: Sequence[str]) -> None:
        """The addresses come last: with their tags, the arbiter begins to act."""
        self._read()
        by_id = {each.get("AllocationId"): ip for ip, each in self.elastic.items()}
        wanted = {by_id.get(text, text): resource for text, resource in typed}
        wanted = {a if a in self.elastic else _destination(a): r for a, r in wanted.items()}
        if not (wanted or self.resources):
            raise refused(f"{self.account.cluster} has no address. Add: --address ADDRESS")
        if tables and wanted.keys() <= self.elastic.keys():
            raise CommandError("--route-table needs an overlay address as --address", Exit.USAGE)
        self._roles()
        self._tag_nodes({*wanted, *self.resources})
        for address, resource in wanted.items():
            if resource and (old := self.resources.get(address, resource)) != resource:
                self.warnings.append(
                    f"If Pacemaker already has {old} as ocf:eip-arbiter:eip, it can no longer "
                    "start. In that case, answer no, and leave first."
                )
            if address in self.elastic:
                self._elastic_ip(address, resource)
            else:
                self._overlay(address, resource, tables)
        for address, resource in self.resources.items():
            if twins := [a for a, r in self.resources.items() if r == resource and a != address]:
                both = f"{address} and {twins[0]} would both be the resource {resource}"
                raise refused(f"{both}. Add after each --address: --resource NAME")
        self._warn()

    def settings(self) -> dict[str, str]:
        """What the agents need to know."""
        outputs = self.account.context.plane.outputs
        uses_url, warnings = ways.look(self.account, self.nodes, self.tables, self.indexes)
        self.warnings += warnings
        return {
            "cluster_id": self.account.cluster,
            "bus": outputs["BusName"],
            "table": outputs["TableName"],
            "function_url": outputs["FunctionUrl"] if uses_url else "none",
            "resources": " ".join(sorted(self.resources.values())),
        }

    def _read(self) -> None:
        account, vpcs = self.account, sorted({node["VpcId"] for node in self.nodes})
        self.elastic = {a["PublicIp"]: a for a in account.described("addresses", "Addresses", {})}
        self.tables = account.described("route_tables", "RouteTables", {"vpc-id": vpcs})
        for ip, address in self.elastic.items():
            if (tags := tags_of(address)).get(ec2.CLUSTER) == account.cluster:
                account.refuse_other_stack(ip, tags.get(ec2.STACK))
                self.resources[ip] = tags.get(ec2.RESOURCE) or "eip"
                self.indexes[ip] = int(i) if (i := tags.get(ec2.INDEX, "")).isdecimal() else 0
        for destination, said in (each for t in self.tables for each in ec2.declared(t).items()):
            if said["cluster"] == account.cluster:
                account.refuse_other_stack(destination, said.get("stack"))
                self.resources[destination] = said.get("resource") or "eip"

    def _roles(self) -> None:
        roles = {self.account.role(node): node for node in self.nodes}
        if node := roles.get(""):
            raise refused(
                f"{named(node)} has no IAM role. Create an instance profile with a role for EC2 "
                "(it needs no policy), then type: aws ec2 associate-iam-instance-profile "
                f"--instance-id {node['InstanceId']} --iam-instance-profile Name=PROFILE"
            )
        for role in (role for role in roles if not self.account.has_policy(role)):
            said, policy = f"attach the stack's node policy to the role {role}", self.account.policy
            self.account.plan(said, "iam", "attach_role_policy", RoleName=role, PolicyArn=policy)

    def _places(self, address: str) -> dict[str, str]:
        """Where an address leads now: by route table, or by itself for an Elastic IP."""
        if address in self.elastic:
            found = self.elastic[address]
            place = found.get("NetworkInterfaceId") or found.get("AssociationId")
            return {address: place} if place else {}
        return {
            table["RouteTableId"]: route.get("NetworkInterfaceId") or "a gateway"
            for table in self.tables
            for route in table["Routes"]
            if address in (route.get(key) for key in _DESTINATIONS)
        }

    def _tag_nodes(self, addresses: set[str]) -> None:
        """Each node gets the addresses on the same device as the node that has them now."""
        account, ours = self.account, {ec2.CLUSTER: self.account.cluster}
        used = {place for address in addresses for place in self._places(address).values()}
        used |= {tags_of(node).get(ec2.INTERFACE, "") for node in self.nodes}
        every = {i["NetworkInterfaceId"]: i for n in self.nodes for i in n["NetworkInterfaces"]}
        device = min((every[i]["Attachment"]["DeviceIndex"] for i in used & set(every)), default=0)
        # DescribeInstances leaves out the tags of interfaces.
        by_id = {"network-interface-id": sorted(every)}
        found = account.described("network_interfaces", "NetworkInterfaces", by_id)
        tags = {each["NetworkInterfaceId"]: tags_of(each) for each in found}
        for node in self.nodes:
            own = {i["Attachment"]["DeviceIndex"]: i for i in node["NetworkInterfaces"]}
            interface = every.get(tags_of(node).get(ec2.INTERFACE, "")) or own.get(device)
            if interface is None:
                raise refused(f"{named(node)} lacks network interface number {device}. Attach one.")
            self.interfaces[node["InstanceId"]] = interface
            name = interface["NetworkInterfaceId"]
            more = {ec2.INTERFACE: name} if interface is not own.get(0) else {}
            self._tag(named(node), {node["InstanceId"]: tags_of(node)}, {**ours, **more})
            self._tag(f"its interface {name}", {name: tags.get(name, {})}, ours)
            if not addresses <= self.elastic.keys() and interface.get("SourceDestCheck", True):
                said = f"turn off the source/destination check of {name}"
                off = {"NetworkInterfaceId": name, "SourceDestCheck": {"Value": False}}
                account.plan(said, "ec2", "modify_network_interface_attribute", **off)

    def _tag(
        self, what: str, now: Mapping[str, Mapping[str, str]], wanted: Mapping[str, str]
    ) -> None:
        """One call for all of them, so that the arbiter never sees half of an address."""
        new = {k: v for k, v in wanted.items() if any(has.get(k) != v for has in now.values())}
        if new:
            said = f"tag {what}: {', '.join(f'{key}={value}' for key, value in new.items())}"
            tags = [{"Key": key, "Value": value} for key, value in new.items()]
            self.account.plan(said, "ec2", "create_tags", Resources=sorted(now), Tags=tags)

    def _refuse_in_use(self, address: str, cluster: str | None, stack: str | None) -> None:
        """A new address must be with nobody, or wholly on one node."""
        if cluster not in (None, self.account.cluster):
            raise refused(
                f"{address} is in the cluster {cluster}. Type: eip-arbiter leave {cluster}"
            )
        self.account.refuse_other_stack(address, stack)
        places = {} if address in self.resources else self._places(address)
        ours = {each["NetworkInterfaceId"] for each in self.interfaces.values()}
        for by, place in places.items():
            if place not in ours:
                owner = self.elastic.get(address, {}).get("InstanceId")
                where = place + (f" of {owner}" if owner else "" if by == address else f" by {by}")
                raise refused(
                    f"{address} is in use on {where}, where this cluster takes no address. If that "
                    "is a node, add it with --node. If not, take the address off it first."
                )
        if len(set(places.values())) > 1:
            leads = ", ".join(f"{table} to {place}" for table, place in places.items())
            raise refused(f"{address} leads to several nodes: {leads}. Correct the routes first.")

    def _elastic_ip(self, ip: str, resource: str | None) -> None:
        address, tags = self.elastic[ip], tags_of(self.elastic[ip])
        self._refuse_in_use(ip, tags.get(ec2.CLUSTER), tags.get(ec2.STACK))
        wanted = {ec2.CLUSTER: self.account.cluster}
        if ip not in self.indexes:
            index = next(i for i in count() if i not in self.indexes.values())
            for interface in self.interfaces.values():
                if interface["NetworkInterfaceId"] == address.get("NetworkInterfaceId"):
                    index = ec2.private_ips(interface).index(address["PrivateIpAddress"])
            if twins := [other for other, taken in self.indexes.items() if taken == index]:
                both = f"{ip} and {twins[0]} would share a private address of each node"
                raise refused(f"{both}. See 'Several addresses' in docs/nodes.md.")
            self.indexes[ip] = index
            wanted.update({ec2.INDEX: str(index)} if index or ec2.INDEX in tags else {})
        self.resources[ip] = resource or tags.get(ec2.RESOURCE) or "eip"
        wanted[ec2.RESOURCE] = self.resources[ip]
        wanted[ec2.STACK] = self.account.context.plane.found_name
        self._tag(f"the Elastic IP {ip}", {address["AllocationId"]: tags}, wanted)

    def _overlay(self, destination: str, resource: str | None, typed: Sequence[str]) -> None:
        """It creates no route: the arbiter does, once Pacemaker starts the resource."""
        plane, tables = self.account.context.plane, {t["RouteTableId"]: t for t in self.tables}
        if strange := [name for name in typed if name not in tables]:
            raise refused(
                f"{strange[0]} is not one of the nodes' route tables: {', '.join(tables)}"
            )
        said = {name: s for name, t in tables.items() if (s := ec2.declared(t).get(destination))}
        chosen = sorted({*typed, *said, *self._places(destination)})
        if not chosen:
            raise refused(
                f"{destination.partition('/')[0]} is not an Elastic IP in the stack's region, and "
                "has no route. For a new overlay address, add --route-table for each table of "
                f"its clients and nodes: {', '.join(tables)}"
            )
        if len({node["VpcId"] for node in self.nodes}) > 1:
            raise refused("the nodes are in several VPCs, and an overlay address needs them in one")
        if block := _in_range(destination, tables[chosen[0]]):
            raise refused(f"{destination} is in the VPC's range {block}. Choose one outside it.")
        if plane.parameters.get("EnableOverlayIps") != "true":
            raise refused(
                "the stack may not change routes. Type: make deploy "
                'ARGS="--parameter-overrides EnableOverlayIps=true"'
            )
        before: dict[str, str] = next(iter(said.values()), {})
        for each in said.values() or [before]:
            self._refuse_in_use(destination, each.get("cluster"), each.get("stack"))
        self.resources[destination] = resource or self.resources.get(destination, "vip")
        options = {**before, "resource": self.resources[destination], "stack": plane.found_name}
        words = (f"{key}={value}" for key, value in options.items() if key != "cluster")
        value = " ".join((self.account.cluster, *words))
        wanted = {ec2.ROUTES: "yes", ec2.ROUTE + destination: value}
        if plane.parameters.get("RouteTablesRole"):
            tags = " ".join(f"'Key={key},Value={text}'" for key, text in wanted.items())
            self.warnings.append(
                "Another account owns the route tables. Unless you have done so, type there: "
                f"aws ec2 create-tags --resources {' '.join(chosen)} --tags {tags}"
            )
        else:
            self._tag(", ".join(chosen), {name: tags_of(tables[name]) for name in chosen}, wanted)

    def _warn(self) -> None:
        """What keeps a failover from working, and can be put right later."""
        names = sorted({node["Placement"]["AvailabilityZone"] for node in self.nodes})
        if len(names) == 1:
            self.warnings.append(f"No node is outside {names[0]}. Add one there with --node.")
        zones = self.account.described(
            "availability_zones", "AvailabilityZones", {"zone-name": names}
        )
        groups = {zone["ZoneName"]: zone.get("NetworkBorderGroup") for zone in zones}
        for node in self.nodes:
            if (state := node["State"]["Name"]) != "running":
                self.warnings.append(
                    f"{named(node)} is {state}. Start it, and repeat this command."
                )
            ips = ec2.private_ips(interface := self.interfaces[node["InstanceId"]])
            own = {
                each["PrivateIpAddress"]: ip
                for ip, each in self.elastic.items()
                if each.get("NetworkInterfaceId") == interface["NetworkInterfaceId"]
                and ip not in self.indexes
            }
            for ip, index in self.indexes.items():
                group = groups.get(node["Placement"]["AvailabilityZone"])
                if group and self.elastic[ip].get("NetworkBorderGroup", group) != group:
                    raise refused(
                        f"{ip} cannot move to {named(node)}: choose an address of {group}"
                    )
                if index >= len(ips):
                    self.warnings.append(
                        f"{named(node)} lacks private address number {index} for {ip}. See "
                        "'Several addresses' in docs/nodes.md."
                    )
                elif other := own.get(ips[index]):
                    self.warnings.append(
                        f"{named(node)} loses its own Elastic IP {other} when {ip} moves there. "
                        f"Put {other} on another private address."
                    )


def _destination(text: str) -> str:
    """An overlay address as its routes name it."""
    if text.startswith("pl-"):
        return text
    with suppress(ValueError):
        if (network := ip_network(text)).num_addresses == 1:
            return str(network)
    raise refused(f"{text} is neither one IP address nor an Elastic IP in the stack's region")


def _in_range(destination: str, table: Described) -> str:
    """The block of the VPC that holds the address; empty for none."""
    local = (route for route in table["Routes"] if route.get("GatewayId") == "local")
    blocks = (block for route in local for key in _DESTINATIONS[:2] if (block := route.get(key)))
    if destination.startswith("pl-"):
        return ""
    return next((block for block in blocks if ip_network(destination)[0] in ip_network(block)), "")


# `leave`: once the nodes have left, takes back what `join` did. Addresses and routes stay.


@click.command()
@click.argument("cluster", shell_complete=takes.complete_cluster)
@click.option("--gone", multiple=True, help="A silent node that will not come back.")
@takes.yes_option
@takes.reason_option
@common
def leave(
    context: Context, cluster: str, gone: Sequence[str], yes: bool, reason: str | None
) -> None:
    """Take a cluster from the arbiter, after `eip-agent setup --leave` on its nodes.

    Nothing moves. You can repeat it at any time.
    """
    account, ours = Account(context, cluster), {f"tag:{ec2.CLUSTER}": [cluster]}
    asked = {"cluster": cluster, "gone": list(gone), "by": who(), "reason": reason}
    is_known = context.plane.ask("leave", dry_run=True, **asked)["known"]
    for address in account.described("addresses", "Addresses", ours):
        account.refuse_other_stack(address["PublicIp"], tags_of(address).get(ec2.STACK))
        _untag(account, address["AllocationId"], tags_of(address), address["PublicIp"])
    lines = _untag_tables(account)
    # The instances' tags go last: a repeated command finds the roles by them.
    tagged = account.instances({"tag-key": [ec2.CLUSTER]})
    nodes = [node for node in tagged if tags_of(node)[ec2.CLUSTER] == cluster]
    lines += _detach(account, nodes, [node for node in tagged if node not in nodes])
    for interface in account.described("network_interfaces", "NetworkInterfaces", ours):
        _untag(account, interface["NetworkInterfaceId"], tags_of(interface))
    if nodes:
        keys = {key for node in nodes for key in tags_of(node)}
        _untag(account, " ".join(node["InstanceId"] for node in nodes), keys)
    changes, sentence = [], f"The stack has nothing of {cluster}."
    if is_known or account.changes:
        lines += [f"  have the arbiter forget {cluster}; its history stays"] * is_known
        changes = account.ask("Go on? No address moves.", lines, yes=yes)
        context.plane.ask("leave", **asked)
        sentence = f"{cluster} has left the arbiter. Its addresses and routes are where they were."
    sentence += " After the last cluster, you can delete the stack with: make remove"
    context.show({"outcome": "ok", "changes": changes, "message": sentence})


def _untag(account: Account, ids: str, keys: Collection[str], what: str = "") -> None:
    # Never none: EC2 would then delete every tag.
    keys = sorted(key for key in keys if key.startswith(ec2.PREFIX)) or [ec2.CLUSTER]
    said, tags = f"remove from {what or ids}: {', '.join(keys)}", [{"Key": key} for key in keys]
    account.plan(said, "ec2", "delete_tags", Resources=ids.split(), Tags=tags)


def _untag_tables(account: Account) -> list[str]:
    """A table keeps the permission to change its routes while it carries another address."""
    if account.context.plane.parameters.get("RouteTablesRole"):
        return [
            f"WARNING: Remove the route tables' tags {ec2.ROUTE}* in the account that owns them."
        ]
    for table in account.described("route_tables", "RouteTables", {"tag-key": [f"{ec2.ROUTE}*"]}):
        every = ec2.declared(table)
        mine = {to: said for to, said in every.items() if said["cluster"] == account.cluster}
        for destination, said in mine.items():
            account.refuse_other_stack(destination, said.get("stack"))
        if mine:
            keys = [ec2.ROUTE + to for to in mine] + [ec2.ROUTES] * (mine == every)
            _untag(account, table["RouteTableId"], keys)
    return []


def _detach(account: Account, nodes: Sequence[Described], others: Sequence[Described]) -> list[str]:
    def roles(instances: Sequence[Described]) -> dict[str, Described]:
        by_profile = {each.get("IamInstanceProfile", {}).get("Arn"): each for each in instances}
        return {account.role(each): each for each in by_profile.values()}

    attached = [role for role in roles(nodes) if role and account.has_policy(role)]
    shared, lines = roles(others) if attached else {}, []
    for role in attached:
        if role in shared:
            other = tags_of(shared[role])[ec2.CLUSTER]
            lines.append(f"  keep the node policy on the role {role}: the cluster {other} uses it")
        else:
            said, policy = f"detach the stack's node policy from the role {role}", account.policy
            account.plan(said, "iam", "detach_role_policy", RoleName=role, PolicyArn=policy)
    return lines
