"""Rebuilds a cluster's fallback policies from what the cluster has now.

IAM has no conditional write, and another command can change the cluster between a plan and its
changes. A command therefore ends by building each policy anew, until that changes nothing.

A tag alone grants nothing. A node or a route table stays in a policy only if an operator has put it
there, and so does an Elastic IP that the arbiter has not accepted.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

from eip_contract.ec2 import Ec2Object
from eip_contract.responses import StatusResponse
from eip_contract.tags import TAG_CLUSTER, TAG_INTERFACE, get_tags, read_route_declarations

from eip_arbiter_cli.provision.account import Account, index_interfaces
from eip_arbiter_cli.provision.addresses import parse_destination
from eip_arbiter_cli.provision.ec2_view import Ec2View
from eip_arbiter_cli.provision.fallback_plan import put_policy, read_policies
from eip_arbiter_cli.provision.fallback_policy import build_policy, get_policy_name, list_ids


@dataclass(frozen=True)
class Rebuild:
    """The rebuild at the end of one command.

    Attributes:
        account: The account that contains the cluster.
        nodes: The instances whose roles can have a policy, including one that is being removed.
        removed: The instance or the IP that the command removes. EC2 can still show its tags.
        added: The IDs that the command has put into a policy. IAM might not show them yet.
    """

    account: Account
    nodes: Sequence[Ec2Object]
    removed: str = ""
    added: Collection[str] = ()

    def plan(self) -> None:
        """Add the rebuild to the planned changes, if the removal changes a policy."""
        status = self.account.status.copy()
        status["addresses"] = [x for x in status["addresses"] if x["address"] != self.removed]
        for role, policy in self._build_outdated(status).items():
            description = f"delete the fallback policy from the role {role}"
            if policy:
                description = f"remove {self.removed} from the fallback policy of the role {role}"
            self.account.changes.append((description, self.apply))

    def apply(self) -> None:
        """Write each outdated policy, and check it against the cluster as it is afterward."""
        account, written = self.account, dict[str, Any]()
        name = get_policy_name(account.control_plane.region_name, account.cluster)
        while True:
            outdated = self._build_outdated(account.control_plane.find_status(account.cluster))
            if outdated in ({}, written):  # IAM can still show the previous policy.
                return
            for role, policy in (written := outdated).items():
                if policy:
                    put_policy(account, role, policy)
                else:
                    params = {"RoleName": role, "PolicyName": name, "none_if": "NoSuchEntity"}
                    account.call("iam", "delete_role_policy", **params)

    def _build_outdated(self, status: StatusResponse) -> dict[str, dict[str, Any] | None]:
        """Return the new policy of each role that has another one. None stands for no policy."""
        account, outdated = self.account, {}
        roles = sorted(account.group_by_role(self.nodes).keys() - {""})
        for role, current in read_policies(account, roles).items():
            permitted = {*list_ids(current), *self.added} - {self.removed}
            interfaces = self._find_interfaces(status, role, permitted)
            allocation_ids, table_ids = self._find_addresses(status, permitted)
            prefix = account.ec2_arn_prefix
            policy = build_policy(prefix, account.cluster, interfaces, allocation_ids, table_ids)
            if policy != current:
                outdated[role] = policy if interfaces else None
        return outdated

    def _find_interfaces(
        self, status: StatusResponse, role: str, permitted: set[str]
    ) -> dict[str, str]:
        """Return the interface of each node that stays in a role's policy, by instance ID."""
        account, interfaces = self.account, {}
        registered = {each["instance"]: each["interface"] for each in status["nodes"]}
        existing = account.find_instances_by_id([x for x in permitted if x.startswith("i-")])
        for node in account.group_by_role(existing).get(role, ()):
            name, tags = node["InstanceId"], get_tags(node)
            if name in (*registered, *self.added) or tags.get(TAG_CLUSTER) == account.cluster:
                attached = {each["NetworkInterfaceId"] for each in node["NetworkInterfaces"]}
                primary = index_interfaces(node)[0]["NetworkInterfaceId"]
                choices = tags.get(TAG_INTERFACE), registered.get(name), primary
                interfaces[name] = next(each for each in choices if each and each in attached)
        return interfaces

    def _find_addresses(
        self, status: StatusResponse, permitted: set[str]
    ) -> tuple[set[str], set[str]]:
        """Return the Elastic IPs and the route tables that a policy needs."""
        account, registered = self.account, {each["address"] for each in status["addresses"]}
        has_tables = any(each.startswith("rtb-") for each in permitted)
        tables = account.find_route_tables(self.nodes) if has_tables else []
        view, tagged = Ec2View(account.find_elastic_ips(), tables), set()
        for ip, address in view.elastic_ips.items():
            if ip != self.removed and get_tags(address).get(TAG_CLUSTER) == account.cluster:
                tagged.add(address["AllocationId"])
        for table in tables:
            for destination, (cluster, _) in read_route_declarations(table).items():
                if cluster == account.cluster and destination.partition("/")[0] != self.removed:
                    tagged.add(table["RouteTableId"])
        elastic = {x["AllocationId"] for ip, x in view.elastic_ips.items() if ip in registered}
        routed = {name for ip in registered for name in view.find_targets(parse_destination(ip))}
        needed = elastic | (permitted & (tagged | routed))
        table_ids = {each for each in needed if each.startswith("rtb-")}
        return needed - table_ids, table_ids
