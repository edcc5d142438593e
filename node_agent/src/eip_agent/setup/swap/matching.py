"""Determines which floating IP each replacement stands for. This module runs no commands."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection, Mapping

from eip_agent.cluster import Cluster
from eip_agent.ipc.status import FollowedStatus
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.movers import STOCK_AGENTS, identify_agent
from eip_agent.setup import SetupError
from eip_agent.setup.swap.definitions import (
    ORIGINAL_ATTRIBUTE,
    SAVED_DEFINITION_SECTION,
    build_original,
    find_primitives,
    is_replacement,
)


def assign_replacements(
    configuration: Configuration,
    cluster: Cluster,
    resources: Mapping[str, FollowedStatus],
    taken: Collection[str],
) -> dict[str, str]:
    """Return the followed resource of each replacement whose IP is still in the cluster.

    Args:
        configuration: The cluster's resources.
        cluster: The cluster, with the services of the followed resources.
        resources: The running agent's status by followed resource, as far as it is known.
        taken: The followed resources whose IPs have a mover already.

    Raises:
        SetupError: A replacement could belong to a current IP or to a removed one.
    """
    primitives = find_primitives(configuration.cib)
    replaced = {name for name, each in primitives.items() if is_replacement(each)}
    found = {name: name for name in cluster.services if name in replaced}
    for must_name_ip in (True, False):
        for followed in sorted(cluster.services.keys() - {*taken, *found.values()}):
            status = resources[followed]
            names = replaced.intersection(cluster.services[followed].all_parts) - found.keys()
            saved = {name: build_original(primitives[name]) for name in sorted(names)}
            if must_name_ip:
                matches = [name for name in saved if _names_ip(saved[name], status)]
            else:
                matches = _match_outdated(saved, followed, primitives.get(followed), status)
            found.update(dict.fromkeys(matches[:1], followed))
    return found


def _names_ip(original: ET.Element, status: FollowedStatus) -> bool:
    keys = {status.address, status.ec2_settings.get("allocation_id")} - {""}
    pairs = original.iterfind("instance_attributes/nvpair")
    return any(pair.get("value", "") in keys for pair in pairs)


def _match_outdated(
    saved: Mapping[str, ET.Element],
    followed: str,
    primitive: ET.Element | None,
    status: FollowedStatus,
) -> list[str]:
    """Return the replacement for a followed resource whose IP no saved definition names, if any."""
    # A followed Dummy is the resource of an IP that was added without a resource agent.
    is_dummy = primitive is not None and primitive.get("type") == "Dummy"
    # Setup replaces a home-made agent only in a followed resource.
    names = [name for name in saved if identify_agent(saved[name]) in STOCK_AGENTS]
    if status.address:
        # Only an Elastic IP can have been replaced since setup.
        if is_dummy or "route_tables" in status.ec2_settings:
            return []
        names = [name for name in names if identify_agent(saved[name]) != "aws-vpc-move-ip"]
    if len(names) > 1 or (names and is_dummy):
        advice = f"see {SAVED_DEFINITION_SECTION}" if status.address else "start eip-agent"
        raise SetupError(
            f"Setup cannot tell whether {' or '.join(names)} moved the floating IP of {followed}. "
            f"Nothing was changed. If it did, {advice}. For a resource whose IP was removed, run: "
            f"crm_resource --meta --delete-parameter {ORIGINAL_ATTRIBUTE} --resource NAME"
        )
    return names
