"""What a person types to put an address on a node where no program can do it any more."""

from __future__ import annotations

import shlex


def move_command(allocation_id: str, interface_id: str, private_ip: str, region: str = "") -> str:
    """What the AWS CLI moves an address with; it is safe to repeat.

    One call for an Elastic IP, one for each route table of an overlay address.
    """
    where = ["--region", region] if region else []
    if allocation_id.startswith("rtb-"):
        tables, _, declared_as = allocation_id.partition(":")
        destination = declared_as.partition("=")[0]
        return " && ".join(
            shlex.join(
                [
                    *("aws", "ec2", "replace-route", *where, "--route-table-id", table),
                    *(_destination_option(destination), destination),
                    *("--network-interface-id", interface_id),
                ]
            )
            for table in tables.split(",")
        )
    address = ["--allocation-id", allocation_id, "--allow-reassociation"]
    place = ["--network-interface-id", interface_id, "--private-ip-address", private_ip]
    return shlex.join(["aws", "ec2", "associate-address", *where, *address, *place])


def _destination_option(destination: str) -> str:
    if destination.startswith("pl-"):
        return "--destination-prefix-list-id"
    return "--destination-ipv6-cidr-block" if ":" in destination else "--destination-cidr-block"


def start_command(resource: str, node: str, moves_from: str = "") -> str:
    """The command of Pacemaker's with which the service starts there, for root on a node.

    Args:
        resource: Pacemaker's.
        node: where it is to start.
        moves_from: a node that Pacemaker still sees it on, if there is one: it is moved then, and
            the constraint that keeps it off that node ends after ten minutes or by `clear_command`.
    """
    what = ["--resource", resource, "--node", node]
    if moves_from:
        return shlex.join(["crm_resource", "--move", *what, "--lifetime", "PT10M", "--force"])
    return shlex.join(["crm_resource", "--cleanup", *what])


def clear_command(resource: str, moved_from: str) -> str:
    """What lets the resource go back there after `start_command` moved it."""
    return shlex.join(["crm_resource", "--clear", "--resource", resource, "--node", moved_from])
