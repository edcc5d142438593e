"""Plans the settings with which a service survives a merge of partitions. It runs no commands.

Without fencing, both partitions run the service. At the merge, `multiple-active` makes Pacemaker
stop only the extra instance, and the agent's preference selects the instance that has the IP. That
preference has a score of 1, so it would undo an operator's move unless a stickiness offsets it.
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Sequence

from eip_agent.cluster import Cluster
from eip_agent.pacemaker.cib import Configuration, get_property, parse_score
from eip_agent.pacemaker.setup import edits
from eip_agent.pacemaker.setup.edits import ID_PREFIX, Patch, Plan

_STOP_UNEXPECTED = "stop_unexpected"
_STOP_UNEXPECTED_VERSION = [2, 1, 3]
_STICKINESS = "resource-stickiness"
_STICKINESS_ID = f"{ID_PREFIX}stickiness"
_SET_ID, _SET_IN_OWN_SECTION_ID = f"{ID_PREFIX}defaults", f"{ID_PREFIX}rsc_defaults"
"""The IDs of setup's own set of defaults. The second records that setup also added the section."""


def plan_settings(plan: Plan, configuration: Configuration, cluster: Cluster) -> None:
    """Add the changes and the warnings for a cluster without fencing."""
    _plan_multiple_active(plan, configuration, cluster)
    _plan_stickiness(plan, configuration.cib)
    _warn_about_stickiness(plan, configuration, cluster)


def plan_removal(plan: Plan, cib: ET.Element) -> None:
    """Add the removal of the values that setup has set and that an operator has not changed."""
    path = f"meta_attributes/nvpair[@name='multiple-active'][@value='{_STOP_UNEXPECTED}']"
    if any(each.get("id", "").startswith(ID_PREFIX) for each in cib.iterfind(f".//{path}")):
        deletion = edits.build_deletion(f"//{path}[starts-with(@id,'{ID_PREFIX}')]")
        plan.add("Remove the values of multiple-active that setup has set.", deletion)
    for section in cib.iterfind("configuration/rsc_defaults"):
        for pairs in section.iterfind("meta_attributes"):
            for pair in pairs.iterfind(f"nvpair[@id='{_STICKINESS_ID}'][@value='1']"):
                patch = Patch(cib)
                patch.delete(_find_own_container(section, pairs, pair))
                change = f"Remove the default {_STICKINESS} that setup has set."
                plan.add(change, patch.to_command())


def _find_own_container(section: ET.Element, pairs: ET.Element, pair: ET.Element) -> ET.Element:
    """Return the outermost element that setup has added and that has nothing but its pair."""
    if len(pairs) > 1 or pairs.get("id") not in (_SET_ID, _SET_IN_OWN_SECTION_ID):
        return pair
    return section if len(section) == 1 and pairs.get("id") == _SET_IN_OWN_SECTION_ID else pairs


def supports_stop_unexpected(cib: ET.Element) -> bool:
    """Return True if the DC, which is the node with the oldest Pacemaker, knows that value."""
    numbers = re.findall("[0-9]+", get_property(cib, "dc-version"))
    return [int(number) for number in numbers[:3]] >= _STOP_UNEXPECTED_VERSION


def _plan_multiple_active(plan: Plan, configuration: Configuration, cluster: Cluster) -> None:
    """Make a merge of partitions stop only the extra instance of each service."""
    cib = configuration.cib
    if not supports_stop_unexpected(cib):
        plan.warnings.append(
            "Without fencing, Pacemaker before 2.1.3 restarts the service when partitions merge."
        )
        return
    parts = (part for service in cluster.services.values() for part in service.parts)
    top_levels = {configuration.top_levels[part] for part in parts}
    names, patch = [], Patch(cib)
    for resource in cib.iterfind("configuration/resources/*[@id]"):
        name = resource.attrib["id"]
        # A clone is meant to be active on several nodes. A group's members inherit its value.
        if name not in top_levels or resource.tag not in ("primitive", "group"):
            continue
        owners = [resource, *cib.iterfind("configuration/rsc_defaults")]
        inherited = _list_values(cib, owners, "multiple-active")
        if not inherited:
            values = {"multiple-active": _STOP_UNEXPECTED}
            patch.add(
                resource,
                edits.build_attribute_set("meta_attributes", f"{ID_PREFIX}{name}-merge", values),
            )
            names.append(name)
        of_members = _list_values(cib, resource.findall("primitive"), "multiple-active")
        plan.warnings += [
            f"Setup keeps your multiple-active={value} in {name}. With that value, the service can "
            "restart or stop when partitions merge."
            for value in sorted({*inherited[:1], *of_members} - {_STOP_UNEXPECTED})
        ]
    if names:
        plan.add(
            f"Set multiple-active={_STOP_UNEXPECTED} on {', '.join(names)}, so that the service "
            "keeps running when partitions merge.",
            patch.to_command(),
        )


def _plan_stickiness(plan: Plan, cib: ET.Element) -> None:
    """Set a default stickiness, unless the cluster has one that applies to every resource.

    A value on the service itself would override any default that the operator sets later.
    """
    sets = [_resolve(cib, each) for each in cib.iterfind("configuration/rsc_defaults/*[@id-ref]")]
    own_sets = cib.findall("configuration/rsc_defaults/meta_attributes[@id]")
    with_value = [each for each in (*sets, *own_sets) if _list_set_values(cib, each, _STICKINESS)]
    if any(each.find("rule") is None for each in with_value):
        return
    pair = ET.Element("nvpair", id=_STICKINESS_ID, name=_STICKINESS, value="1")
    patch, section = Patch(cib), cib.find("configuration/rsc_defaults")
    unconditional = [each for each in own_sets if each.find("rule") is None]
    if unconditional and not with_value:
        patch.add(unconditional[0], pair)  # pcs refuses to update the defaults of several sets.
    else:
        # The lowest score leaves the precedence to the operator's sets, including future ones.
        set_id = _SET_IN_OWN_SECTION_ID if section is None else _SET_ID
        pairs = ET.Element("meta_attributes", id=set_id, score="-INFINITY")
        pairs.append(pair)
        if section is None:
            section = ET.Element("rsc_defaults")
            section.append(pairs)
            patch.add(cib.findall("configuration")[0], section)
        else:
            patch.add(section, pairs)
    plan.add(
        f"Set the default {_STICKINESS}=1 for all resources, so that the service stays where you "
        "move it.",
        patch.to_command(),
    )


def _warn_about_stickiness(plan: Plan, configuration: Configuration, cluster: Cluster) -> None:
    """Warn about each service whose operator has turned its stickiness off."""
    cib = configuration.cib
    for anchor in sorted({service.anchor for service in cluster.services.values()}):
        top_level = cib.findall(f"configuration/resources/*[@id='{anchor}']")[0]
        scores = []
        for primitive in top_level.iter("primitive"):
            groups = top_level.findall(f"group/primitive[@id='{primitive.get('id')}']/..")
            owners = [primitive, *groups, top_level, *cib.iterfind("configuration/rsc_defaults")]
            scores.append(parse_score(next(iter(_list_values(cib, owners, _STICKINESS)), "1")))
        if sum(scores) <= 0:
            plan.warnings.append(
                f"The {_STICKINESS} of {anchor} is not positive, so the service can return to its "
                "previous node after `pcs resource move`. Set a stickiness of at least 1."
            )


def _list_values(cib: ET.Element, owners: Sequence[ET.Element], name: str) -> list[str]:
    """Return the values of a meta attribute in some elements, their templates and shared sets."""
    values = []
    for owner in owners:
        templates = cib.findall(f"configuration/resources/template[@id='{owner.get('template')}']")
        for holder in (owner, *templates):
            sets = [_resolve(cib, each) for each in holder.iterfind("meta_attributes")]
            sets.sort(key=lambda each: -parse_score(each.get("score", "")))
            values += [value for each in sets for value in _list_set_values(cib, each, name)]
    return values


def _list_set_values(cib: ET.Element, pairs: ET.Element, name: str) -> list[str]:
    """Return the values of a name in one set. A pair can take its name or value from another."""
    resolved = ({**_resolve(cib, pair).attrib, **pair.attrib} for pair in pairs.iterfind("nvpair"))
    return [pair.get("value", "") for pair in resolved if pair.get("name") == name]


def _resolve(cib: ET.Element, element: ET.Element) -> ET.Element:
    """Return the element to which an `id-ref` refers, or else the element itself."""
    reference = element.get("id-ref")
    found = cib.find(f"configuration//*[@id='{reference}']") if reference else None
    return element if found is None else found
