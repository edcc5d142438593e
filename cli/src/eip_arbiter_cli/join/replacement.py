"""Check whether `join --replace` may put one Elastic IP in the place of another."""

from __future__ import annotations

from eip_contract.responses import AddressStatus
from eip_contract.tags import (
    TAG_CLUSTER,
    TAG_REPLACES,
    get_tags,
)

from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.provision.account import (
    Account,
    PreconditionError,
)
from eip_arbiter_cli.provision.addresses import (
    index_registered_addresses,
    is_route_destination,
)
from eip_arbiter_cli.provision.ec2_view import ClusterAddresses, Ec2View

_CHANGE_IP_HINT = "See 'Change the Elastic IP' in docs/changes.md."
"""The remediation for an Elastic IP that cannot be replaced as requested."""


def plan_replacement(
    account: Account,
    view: Ec2View,
    addresses: ClusterAddresses,
    old: str,
    requested: dict[str, str | None],
) -> None:
    """Give the requested Elastic IP the resource and the private IP index of `old`.

    This changes `addresses` and `requested`.

    Raises:
        CommandError: The arguments are inconsistent, or the arbiter would not replace the IP.
    """
    registered, new = index_registered_addresses(account), min(requested, default="")
    if requested != {new: None} or new == old or new not in view.elastic_ips:
        message = "--replace requires one other Elastic IP as --address, and no --resource"
        raise CommandError(f"{message}. {_CHANGE_IP_HINT}", ExitCode.USAGE)
    is_tagged = get_tags(view.elastic_ips[new]).get(TAG_REPLACES) == old
    if is_tagged and new in registered and old not in registered:
        # An earlier run of this command has replaced the IP, but might not have removed its tags.
        addresses.remove(old)
        return
    _check_replaceable(account, old, new)
    _check_locations(account, view, registered[old], new)
    addresses.remove(old)
    # An interrupted run might have tagged the new IP. Check again that nothing else uses it.
    addresses.remove(new)
    addresses.private_ip_indexes[new] = registered[old]["private_ip_index"] or 0
    requested[new] = registered[old]["resource"]


def _check_replaceable(account: Account, old: str, new: str) -> None:
    """Raise PreconditionError unless the arbiter would replace the Elastic IP `old` with `new`."""
    registered = index_registered_addresses(account)
    if new in registered or old not in registered or is_route_destination(old):
        problem = f"{old} must be an Elastic IP of the cluster, and {new} must not be one yet"
        raise PreconditionError(f"{problem}. Run: {account.build_command('status')}")
    if any(problem["kind"] == "trial" for problem in account.status["problems"]):
        problem = f"In a trial, another resource agent moves {old}, so it cannot be replaced"
        raise PreconditionError(f"{problem}. {_CHANGE_IP_HINT}")
    if all(node.get("silent") is not False for node in account.members.values()):
        problem = f"No agent is reporting, so the arbiter would not move {new}"
        raise PreconditionError(f"{problem}. Run: {account.build_command('status')}")
    for address in registered.values():
        if address["request"]:
            command = account.build_command("cancel", "--resource", address["resource"])
            problem = "A switchover or a failover is in progress"
            raise PreconditionError(f"{problem}. Wait until it has ended, or run: {command}")


def _check_locations(account: Account, view: Ec2View, old: AddressStatus, new: str) -> None:
    """Raise PreconditionError if a replacement would cut off a node or the clients.

    The new IP goes to the place at which the arbiter has the old IP. Each IP must therefore be
    there already, or be unused.
    """
    holder = account.members.get(old["active_instance"] or "")
    place = holder and (holder["interface"], holder["private_ips"].get(old["resource"]))
    for ip in (new, old["address"]):
        address = view.elastic_ips.get(ip, {})
        actual = address.get("NetworkInterfaceId"), address.get("PrivateIpAddress")
        if not actual[0] or actual == place:
            continue
        problem = f"{ip} is in use on {address.get('InstanceId') or actual[0]}"
        if ip == new:
            account.check_cluster(ip, get_tags(address).get(TAG_CLUSTER))
            advice = "That instance or its clients might need it, so pass an unused Elastic IP."
            raise PreconditionError(f"{problem}. {advice}")
        if holder and old["phase"] == "settled" and address.get("InstanceId") in account.members:
            raise PreconditionError(
                f"{problem}, and not on the active node {old['active_node']}. End maintenance "
                "mode, and wait until the status is ok."
            )
