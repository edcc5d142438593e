"""Formats the output of the fake `crm_mon` and `corosync-quorumtool` commands."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from tools.lab.simulated.constraints import Ban
from tools.lab.simulated.plan import Role

NOT_CONNECTED_XML = (
    '<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">'
    '<status code="102" message="Not connected"/></pacemaker-result>\n'
)


def format_quorumtool(names: Sequence[str], members: Collection[str]) -> str:
    """Return the output of `corosync-quorumtool -s`. In the model, every partition has quorum."""
    rows = "".join(
        f"{number:10} {1:10} {name}\n" for number, name in enumerate(names, 1) if name in members
    )
    return (
        f"Expected votes:   {len(names)}\nTotal votes:      {len(members)}\n"
        "Quorum:           1  \nFlags:            2Node Quorate WaitForAll \n\n"
        f"    Nodeid      Votes Name\n{rows}"
    )


def format_crm_mon(
    *,
    names: Sequence[str],
    shut_down: Collection[str],
    roles: Mapping[str, Role],
    failed: Mapping[str, str],
    resources: Sequence[str],
    bans: Mapping[str, Ban] | None = None,
) -> str:
    """Return the parts of `crm_mon --output-as=xml` that the agent and the lab read.

    Args:
        names: All nodes of the cluster, in the order of their node IDs, which start at 1.
        shut_down: The offline nodes that left cleanly. All other offline nodes count as lost.
        roles: The role of the resource on each online node of this partition.
        failed: The key of the failed operation, for each node that has one.
        resources: The ID of the resource, or the IDs of the members of a group.
        bans: The bans of failover requests, by top-level resource.
    """
    online = roles.keys()
    dc = min(online)
    active = {name: roles[name] for name in sorted(online) if roles[name] != "Stopped"}
    pending = [role for role in active.values() if role != "Started"]
    role = pending[0] if pending else ("Started" if active else "Stopped")
    nodes = "".join(
        f'<node name="{name}" id="{number}" online="{_xml_bool(name in online)}" standby="false"'
        ' maintenance="false" pending="false" unclean="false" health="green"'
        f' expected_up="{_xml_bool(name not in shut_down)}"'
        f' is_dc="{_xml_bool(name == dc)}" type="member"/>'
        for number, name in enumerate(names, 1)
    )
    locations = "".join(
        f'<node name="{name}" id="{names.index(name) + 1}" cached="true"/>' for name in active
    )
    failures = "".join(
        f'<failure op_key="{key}" node="{name}" exitstatus="error" exitreason="" exitcode="1"'
        ' status="complete"/>'
        for name, key in sorted(failed.items())
    )
    resources_xml = "".join(
        f'<resource id="{resource}" resource_agent="ocf:eip-arbiter:eip" role="{role}"'
        f' active="{_xml_bool(bool(active))}" orphaned="false" blocked="false" managed="true"'
        f' failed="false" nodes_running_on="{len(active)}">{locations}</resource>'
        for resource in resources
    )
    bans_xml = "".join(
        f'<ban id="{ban.rule_id}" resource="{resource}" node="{name}"/>'
        for resource, ban in (bans or {}).items()
        for name in names
        if name != ban.target
    )
    if len(resources) > 1:
        resources_xml = f'<group id="service">{resources_xml}</group>'
    return (
        '<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">'
        f'<summary><current_dc present="true" name="{dc}" id="{names.index(dc) + 1}"'
        ' with_quorum="true"/><cluster_options stonith-enabled="false"'
        ' no-quorum-policy="ignore" maintenance-mode="false"/></summary>'
        f"<nodes>{nodes}</nodes><resources>{resources_xml}</resources>"
        f"<failures>{failures}</failures><bans>{bans_xml}</bans>"
        '<status code="0" message="OK"/></pacemaker-result>\n'
    )


def _xml_bool(value: bool) -> str:
    return "true" if value else "false"
