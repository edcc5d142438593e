"""Checks for `join` that no other route takes an address away from a prefix list."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache

from eip_contract.ec2 import (
    Ec2Object,
    RouteConflict,
    find_route_conflicts,
    index_routes,
    is_prefix_list,
)
from eip_contract.tags import read_route_declarations

from eip_arbiter_cli.client.errors import CommandError
from eip_arbiter_cli.provision.account import Account, PreconditionError

_MAX_SHOWN = 10
"""The most conflicts that one message lists."""


def check_route_conflicts(
    account: Account,
    tables: Sequence[Ec2Object],
    planned: Mapping[str, Collection[str]],
    registered: Collection[str],
) -> list[str]:
    """Refuse the conflicts that `join` would cause, and return warnings about the cluster's others.

    A conflict that exists anyway is no reason to refuse, because the cluster might need `join` to
    add a node or to restore its tags.

    Args:
        account: The cluster's account.
        tables: All route tables of the nodes' VPC.
        planned: The IDs of the tables that will declare each of the cluster's overlay IPs, by
            route destination.
        registered: The addresses that the arbiter already manages for the cluster.

    Raises:
        PreconditionError: The planned tags would cause a conflict.
        CommandError: A prefix list that is new to the cluster cannot be read.
    """
    if not planned:
        return []
    warnings = []

    @cache
    def read_entries(prefix_list: str) -> list[str]:
        try:
            response = account.call(
                "ec2", "get_managed_prefix_list_entries", PrefixListId=prefix_list
            )
        except CommandError as error:
            if prefix_list in planned and prefix_list not in registered:
                raise
            warnings.append(f"The addresses in {prefix_list} were not checked: {error}")
            return []
        return [entry["Cidr"] for entry in response.get("Entries", [])]

    def find(lists: Iterable[str], declared: Mapping[str, set[str]]) -> list[RouteConflict]:
        region = account.control_plane.region_name
        return [
            conflict
            for prefix_list in sorted(filter(is_prefix_list, lists))
            for conflict in find_route_conflicts(
                prefix_list, tables, declared, read_entries, region
            )
        ]

    # The arbiter still moves a registered address in a table that has lost its tags.
    before = {
        table["RouteTableId"]: {*read_route_declarations(table)}
        | (index_routes(table).keys() & registered)
        for table in tables
    }
    after = {
        table_id: destinations | {each for each in planned if table_id in planned[each]}
        for table_id, destinations in before.items()
    }
    new_addresses = planned.keys() - registered
    all_addresses = set(planned).union(*before.values())
    existing = set(find(all_addresses - new_addresses, before))
    conflicts = find(all_addresses, after)
    if caused := [each for each in conflicts if each not in existing]:
        raise PreconditionError(
            f"{_format_conflicts(caused)}\nNothing was changed. Run `join` again after the repair. "
            "To migrate from aws-vpc-move-ip, pass each of its IPs as --address instead of a list."
        )
    if own := [each for each in conflicts if each.prefix_list in planned]:
        warnings.append(_format_conflicts(own))
    return warnings


def _format_conflicts(conflicts: Sequence[RouteConflict]) -> str:
    """Return the first conflicts, each with its command on a separate line if it has one."""
    shown: dict[object, str] = {}
    for conflict in conflicts:
        text = f"{conflict.describe()}."
        if conflict.is_deletable:
            text += " {}:\n  {}".format(*conflict.advise())
        # Only one command can create a table's route to the list.
        creates_route = conflict.is_deletable and not conflict.has_list_route
        shown.setdefault((conflict.table_id, conflict.prefix_list) if creates_route else text, text)
    lines = list(shown.values())[:_MAX_SHOWN]
    if omitted := len(conflicts) - len(lines):
        lines.append(f"Further conflicts: {omitted}. `join` lists them after these are repaired.")
    return "\n".join(lines)
