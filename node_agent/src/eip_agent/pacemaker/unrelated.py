"""Keeps a simulation from moving the resources that cannot affect a service.

`crm_simulate` searches the whole CIB for each action that it executes, so the failure of a node
takes quadratic time. An unmanaged resource has no actions, and stays valid for any reference to it.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET

from eip_agent.pacemaker.cib import Configuration, get_property
from eip_agent.pacemaker.services import ClusterView

_PAIR = 2
_REFERENCES = ("rsc", "with-rsc", "first", "then")
_PLAIN_CLASSES = ("ocf", "systemd", "service", "lsb")


def set_unmanaged(cib: ET.Element, view: ClusterView, name: str) -> ET.Element:
    """Change a copy of a cluster's CIB for a simulation about one resource, and return it."""
    # Any resource can use up a node's capacity, or break a tie between several survivors.
    has_choice = len(cib.findall("configuration/nodes/node")) > _PAIR or view.remote_nodes
    if has_choice or get_property(cib, "placement-strategy") not in ("", "default"):
        return cib
    configuration = view.configuration
    resources = cib.findall("configuration/resources/*[@id]")
    related = {each.attrib["id"] for each in resources if not _is_plain(each)}
    related.add(configuration.top_levels[name])
    links = _list_links(configuration)
    while added := {id_ for link in links if link & related for id_ in link - related}:
        related |= added
    for resource in resources:
        if (id_ := resource.attrib["id"]) not in related:
            meta = ET.Element("meta_attributes", id=f"eip-agent-unrelated-{id_}", score="INFINITY")
            pair = {"id": f"eip-agent-unmanaged-{id_}", "name": "is-managed", "value": "false"}
            ET.SubElement(meta, "nvpair", pair)
            resource.insert(0, meta)
    return cib


def _is_plain(resource: ET.Element) -> bool:
    """Return False if a resource might be a fence device, a node or the container of another."""
    return (
        resource.tag not in ("template", "bundle")
        and all(each.get("class") in _PLAIN_CLASSES for each in resource.iter("primitive"))
        and all(each.get("type") != "remote" for each in resource.iter("primitive"))
        and all(
            each.get("name") not in ("remote-node", "container") for each in resource.iter("nvpair")
        )
    )


def _list_links(configuration: Configuration) -> list[set[str]]:
    """Return the top-level resources that each constraint names, whatever its kind and score."""
    cib, links = configuration.cib, []
    sets = {each.get("id"): each for each in cib.iterfind("configuration//resource_set")}
    for constraint in cib.iterfind("configuration/constraints/*"):
        names = [constraint.get(attribute) for attribute in _REFERENCES]
        for each in constraint.iter("resource_set"):
            names += (member.get("id") for member in sets.get(each.get("id-ref", ""), each))
        parts = (part for name in names if name for part in configuration.expand(name))
        links.append({configuration.top_levels[part] for part in parts})
    return links
