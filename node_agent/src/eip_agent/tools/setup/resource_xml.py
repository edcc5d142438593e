"""Read, build and convert the XML definitions of Pacemaker resources."""

from __future__ import annotations

import base64
import copy
import xml.etree.ElementTree as ET
from collections.abc import Mapping, Sequence
from typing import Any

from eip_agent.pacemaker.ip_agents import (
    AWS_VPC_MOVE_IP,
    AWSEIP,
    CREATED_ATTRIBUTE,
    ORIGINAL_ATTRIBUTE,
    STOCK_AGENTS,
    identify_agent,
)
from eip_agent.tools.doctor.resource_checks import TRUE_VALUES

ARBITER_AGENT = "ocf:eip-arbiter:eip"
KEPT_TAGS = ("meta_attributes", "utilization")
"""The sections of a resource's definition that do not depend on its resource agent."""

STANDALONE_ATTRIBUTE = "eip-agent-standalone"
"""The meta attribute that records `--with none`, so that the doctor expects no service."""

ID_PREFIX = "eip-agent-"
"""The start of the ID of each attribute, attribute set or order that setup adds to resources.

The prefix lets `--leave` distinguish them from identical settings that the operator made.
"""
PROMOTION_ORDER_PREFIX = f"{ID_PREFIX}promote-"

# Neither the arbiter's resource agent nor IPaddr2 supports live migration, which a resource could
# otherwise inherit from its group or from the resource defaults.
ARBITER_META = {"multiple-active": "block", "allow-migrate": "false"}
# Pacemaker adds up the stickiness of grouped and colocated resources. If an added resource
# inherited the default stickiness, the sum could outweigh the operator's finite scores. A new IP
# resource still needs 1, because with 0, load balancing moves the service to a node that returns.
NEW_RESOURCE_META = {**ARBITER_META, "resource-stickiness": "1"}
LOCAL_META = {"allow-migrate": "false", "resource-stickiness": "0", CREATED_ATTRIBUTE: "true"}

# The interval and the timeout of each operation.
ARBITER_OPERATIONS = {"start": ("0s", "60s"), "stop": ("0s", "20s"), "monitor": ("10s", "20s")}
_STOCK_OPERATIONS = {"start": ("0s", "180s"), "stop": ("0s", "180s"), "monitor": ("60s", "120s")}


def get_agent(primitive: ET.Element) -> str:
    """Return a resource's agent as `CLASS[:PROVIDER]:TYPE`, or "" for other elements."""
    return ":".join(filter(None, map(primitive.get, ("class", "provider", "type"))))


def get_stock_ip(primitive: ET.Element) -> str:
    """Return the floating IP of a stock agent, or "" for another agent or a missing parameter."""
    names = STOCK_AGENTS.get(identify_agent(get_agent(primitive)), ())
    return next(filter(None, map(get_parameters(primitive).get, names)), "")


def get_parameters(primitive: ET.Element | None) -> dict[str, str]:
    """Return the parameters that are set directly on a resource, by name."""
    return get_values(primitive, "instance_attributes")


def get_values(element: ET.Element | None, tag: str) -> dict[str, str]:
    """Return the values in an element's attribute sets of one kind. Later values win."""
    nvpairs = () if element is None else element.iterfind(f"{tag}/nvpair")
    return {nvpair.get("name", ""): nvpair.get("value", "") for nvpair in nvpairs}


def is_promotable(resource: ET.Element) -> bool:
    """Return True for a promotable clone or bundle, including the legacy names of both."""
    if resource.tag == "bundle":
        return any(part.get("promoted-max", part.get("masters", "0")) != "0" for part in resource)
    promotable = get_values(resource, "meta_attributes").get("promotable", "").lower()
    return resource.tag == "master" or (resource.tag == "clone" and promotable in TRUE_VALUES)


def is_standalone(primitive: ET.Element | None) -> bool:
    """Return True if the operator has stated that a floating IP's resource needs no service."""
    return get_values(primitive, "meta_attributes").get(STANDALONE_ATTRIBUTE) == "true"


def get_route_tables(address: Mapping[str, Any]) -> list[str]:
    """Return the route table IDs of an overlay IP, or an empty list for an Elastic IP.

    An overlay IP has no EC2 allocation ID, so its `allocation_id` field holds its route tables and
    destination instead: `rtb-1,rtb-2:10.99.0.10/32`.
    """
    tables = str(address["allocation_id"]).partition(":")[0]
    return tables.split(",") if tables.startswith("rtb-") else []


def choose_stock_agent(address: Mapping[str, Any]) -> str:
    """Return "aws-vpc-move-ip" for an overlay IP, or "awseip" for an Elastic IP."""
    return AWS_VPC_MOVE_IP if get_route_tables(address) else AWSEIP


def convert_to_arbiter_resource(primitive: ET.Element, cib: ET.Element) -> ET.Element:
    """Return an `ocf:eip-arbiter:eip` definition that replaces `primitive`.

    The original definition is saved in a meta attribute, so that `--leave` can restore it.

    The ID, the meta attributes and the utilization are kept, so that constraints and other
    references to the resource remain valid. A resource cannot override its template's resource
    agent, so it gets copies of the template's meta attributes and utilization from `cib` instead.
    """
    original = copy.deepcopy(primitive)
    for element in original.iter():
        element.text = element.tail = None  # Remove the indentation.
    converted = _create_primitive(original.get("id", ""), "eip-arbiter", "eip", ARBITER_OPERATIONS)
    converted.extend(copy.deepcopy(section) for section in original if section.tag in KEPT_TAGS)
    encoded = base64.b64encode(ET.tostring(original)).decode()
    attributes = {**ARBITER_META, ORIGINAL_ATTRIBUTE: encoded}
    prefix = f"{ID_PREFIX}{original.get('id')}"
    if _has_simple_meta_attributes(original, cib):
        set_attributes(converted, "meta_attributes", attributes)
    else:
        overrides = ET.SubElement(
            converted, "meta_attributes", id=f"{prefix}-meta", score="INFINITY"
        )
        for name, value in attributes.items():
            ET.SubElement(overrides, "nvpair", id=f"{prefix}-{name}", name=name, value=value)
    inherited = cib.iterfind(f".//template[@id='{original.get('template', '')}']/*")
    for section in (copy.deepcopy(section) for section in inherited if section.tag in KEPT_TAGS):
        for element in section.iter():
            if "id" in element.attrib:
                element.set("id", f"{prefix}-from-{element.get('id')}")
                section.attrib.setdefault("score", "-1")  # The resource's own sets take precedence.
        converted.append(section)
    return converted


def _has_simple_meta_attributes(primitive: ET.Element, cib: ET.Element) -> bool:
    """Return True if a value in the first `meta_attributes` set always applies, and only here.

    That is not the case with several sets, with rules, or with sets that other resources share.
    """
    parts = [part for section in primitive.iterfind("meta_attributes") for part in section.iter()]
    return (
        sum(part.tag != "nvpair" for part in parts) <= 1
        and not any(part.get("id-ref") for part in parts)
        and not find_referenced_ids(parts, cib)
    )


def find_referenced_ids(elements: Sequence[ET.Element], cib: ET.Element) -> set[str]:
    """Return the IDs of those elements that an `id-ref` in the CIB refers to."""
    references = {element.get("id-ref", "") for element in cib.iterfind(".//*[@id-ref]")}
    return references.intersection(element.get("id") for element in elements)


def apply_changes(before: ET.Element, after: ET.Element, target: ET.Element) -> None:
    """Change `target` in the same way in which `before` was changed to `after` (a three-way merge).

    IDs are not compared, because the cluster shells generate new IDs when they edit an element.
    """
    changed = {key: value for key, value in after.items() if before.get(key) != value}
    target.attrib.update({key: value for key, value in changed.items() if key != "id"})
    old, new, kept = map(_index_children, (before, after, target))
    for key in (old.keys() - new.keys()) & kept.keys():
        target.remove(kept[key])
    new.pop((ORIGINAL_ATTRIBUTE, 0), None)
    new.pop((STANDALONE_ATTRIBUTE, 0), None)
    for key, child in new.items():
        merged = kept.get(key, ET.Element(child.tag))
        apply_changes(old.get(key, ET.Element(child.tag)), child, merged)
        # An element that `target` lacks is added only if the element is new or contains a change.
        if key not in kept and (key not in old or merged.attrib or len(merged)):
            merged.attrib.update(child.attrib)
            target.append(merged)


def _index_children(parent: ET.Element) -> dict[tuple[str, int], ET.Element]:
    """Return an element's children by their name or tag, and by their position among namesakes."""
    names = [child.get("name") or child.get("id-ref") or child.tag for child in parent]
    return {(name, names[:index].count(name)): parent[index] for index, name in enumerate(names)}


def create_stock_resource(name: str, address: Mapping[str, Any], nic: str) -> ET.Element:
    """Return a new `awseip` or `aws-vpc-move-ip` definition for a floating IP.

    For `aws-vpc-move-ip`, the caller must add the `routing_table` parameter.
    """
    agent = choose_stock_agent(address)
    if agent == AWS_VPC_MOVE_IP:
        parameters = {"ip": address["address"], "interface": nic}
    else:
        parameters = {"elastic_ip": address["address"], "allocation_id": address["allocation_id"]}
    primitive = _create_primitive(name, "heartbeat", agent, _STOCK_OPERATIONS)
    set_attributes(primitive, "instance_attributes", parameters)
    return primitive


def _create_primitive(
    name: str, provider: str, agent: str, operations: Mapping[str, tuple[str, str]]
) -> ET.Element:
    """Return an OCF `primitive` element. `operations` maps names to (interval, timeout)."""
    attributes = {"id": name, "class": "ocf", "provider": provider, "type": agent}
    primitive = ET.Element("primitive", attributes)
    section = ET.SubElement(primitive, "operations")
    for operation, (interval, timeout) in operations.items():
        op_id = f"{name}-{operation}-interval-{interval}"
        ET.SubElement(section, "op", id=op_id, name=operation, interval=interval, timeout=timeout)
    return primitive


def set_attributes(primitive: ET.Element, tag: str, values: Mapping[str, str]) -> None:
    """Add or replace values in a resource's `instance_attributes` or `meta_attributes`."""
    section = primitive.find(tag)
    if section is None:
        section = ET.SubElement(primitive, tag, id=f"{primitive.get('id')}-{tag}")
    section[:] = [nvpair for nvpair in section if nvpair.get("name") not in values]
    for name, value in values.items():
        ET.SubElement(section, "nvpair", id=f"{section.get('id')}-{name}", name=name, value=value)
