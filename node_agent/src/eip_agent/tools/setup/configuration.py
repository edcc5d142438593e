"""Read-only queries of the cluster's configuration, and the errors that end a setup."""

from __future__ import annotations

import base64
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from eip_contract.validation import NAME_PATTERN

from eip_agent.pacemaker.ip_agents import (
    AWS_VPC_MOVE_IP,
    CREATED_ATTRIBUTE,
    ORIGINAL_ATTRIBUTE,
    STOCK_AGENTS,
    get_local_id,
    identify_agent,
)
from eip_agent.tools.doctor.resource_checks import ALERT_AGENT, TRUE_VALUES
from eip_agent.tools.setup.resource_xml import (
    ARBITER_AGENT,
    get_agent,
    get_parameters,
    get_route_tables,
    get_values,
)
from eip_agent.tools.setup.shell import Command, build_shell_command

MAINTENANCE_MODE_XPATH = "configuration/crm_config//nvpair[@name='maintenance-mode']"


class SetupError(Exception):
    """Setup cannot continue. The message gives the reason, then the remediation on a new line."""


class OtherNodeError(SetupError):
    """The operator must run setup on another node next."""


@dataclass(frozen=True)
class Configuration:
    """The CIB, the floating IPs and the options from which setup computes its commands.

    Attributes:
        cib: The root element of the CIB.
        resources: The IDs of the floating IP resources to build commands for.
        addresses: The floating IP of each resource, from the eip-agent daemon's status response.
            Each entry has these keys:
            - `address`: The IP.
            - `allocation_id`: An Elastic IP's allocation ID, or an overlay IP's routes.
            - `private_ip_index`: Which private IP an Elastic IP uses; 0 is the primary.
            - `private_ips`: For an Elastic IP, one entry for each node, with the keys `node`,
              `instance`, `ip` ("" if the node has no private IP for it) and `is_primary`.
            - `active_node`: The ID of the instance that has the IP, if any.
        cluster_shell: `pcs` or `crm`.
        default_nic: The network interface of this node's default route, or "" if there is none.
        options: The resource parameters from `--option`. They apply to new `IPaddr2` resources or,
            with `--leave`, to the stock agents' resources.
        cluster_id: The arbiter's name for the cluster, for use in messages.
        interfaces: This node's network interfaces, each with its addresses in CIDR notation.
    """

    cib: ET.Element
    resources: Sequence[str]
    addresses: Mapping[str, Mapping[str, Any]]
    cluster_shell: str
    default_nic: str = ""
    options: Mapping[str, str] = field(default_factory=dict)
    cluster_id: str = ""
    interfaces: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def find(self, name: str) -> ET.Element | None:
        """Return the resource or constraint with this ID, or None."""
        return self.cib.find(f"configuration//*[@id='{name}']")

    def resolve(self, name: str) -> ET.Element | None:
        """Like `find`, but return a copy in which references are expanded; see `expand`."""
        element = self.find(name)
        return None if element is None else self.expand(element)

    def resolve_all(self, xpath: str) -> Iterator[ET.Element]:
        """Return expanded copies of the elements at a path below `configuration`."""
        return map(self.expand, self.cib.iterfind(f"configuration/{xpath}"))

    def expand(self, element: ET.Element) -> ET.Element:
        """Return a copy of an element that includes what its `template` and `id-ref`s refer to.

        Attribute sets are sorted by precedence, so the last value of a name is the effective one.
        Rules are not evaluated. The copy repeats IDs, so it must not be written to the CIB.
        """
        reference = element.get("template") or element.get("id-ref")
        base = self.find(reference) if reference else None
        if base is None:
            base = ET.Element(element.tag)
        expanded = ET.Element(element.tag, {**base.attrib, **element.attrib})
        children = map(self.expand, [*base, *element])
        expanded[:] = sorted(children, key=lambda child: float(child.get("score", "0")))
        return expanded

    def get_setting(self, section: str, name: str) -> str:
        """Return a value from `crm_config` or `rsc_defaults` in lowercase, or "" if it is unset."""
        return get_values(next(self.resolve_all(section), None), "*").get(name, "").lower()

    def find_constraints(self, kind: str, name: str) -> set[str]:
        """Return the IDs of the "colocation", "order" or other constraints on a resource.

        A constraint can refer to the resource directly, or through a set, a template or a tag.
        """
        names = {name, *(e.get("template", name) for e in self.resolve_all(f"/*[@id='{name}']"))}
        tags = self.cib.iterfind("configuration/tags/tag")
        names |= {tag.get("id", "") for tag in tags if any(ref.get("id") in names for ref in tag)}
        return {
            constraint.get("id", "")
            for constraint in self.resolve_all(f"constraints/rsc_{kind}")
            for element in constraint.iter()
            if names.intersection(map(element.get, ("id", "rsc", "with-rsc", "first", "then")))
        }

    def exists(self, name: str) -> bool:
        """Return True if the CIB has a resource or constraint with this ID."""
        return self.find(name) is not None

    def get_type(self, name: str) -> str:
        """Return the type of a resource, or "" if the resource does not exist.

        The type is `ARBITER_AGENT`, the name of another agent such as "awseip", or else an XML tag
        such as "group".
        """
        element = self.resolve(name)
        if element is None:
            return ""
        if element.get("provider") == "eip-arbiter":
            return ARBITER_AGENT
        return identify_agent(get_agent(element)) or element.tag

    def is_new(self, name: str) -> bool:
        """Return True if setup has created this floating IP resource, or has yet to create it.

        The result is False for a resource that setup converts from a stock agent. A
        converted resource keeps its group and constraints, whereas setup must add them for a new
        resource.
        """
        if self.get_type(name) == ARBITER_AGENT:
            return self.read_original_definition(name) is None
        return not self.exists(name)

    def get_group(self, name: str) -> str:
        """Return the ID of the group that contains a resource, or "" if there is none."""
        group = self.cib.find(f"configuration/resources//group/primitive[@id='{name}']/..")
        return "" if group is None else group.get("id", "")

    def get_members(self, group: str) -> list[str]:
        """Return the IDs of a group's members, or an empty list if there is no such group."""
        members = self.cib.iterfind(f"configuration/resources//group[@id='{group}']/primitive")
        return [member.get("id", "") for member in members]

    def find_alerts(self) -> list[ET.Element]:
        """Return the alerts that notify the eip-agent daemon."""
        return self.cib.findall(f"configuration/alerts/alert[@path='{ALERT_AGENT}']")

    def build_command(self, action: str, **fields: str | list[str]) -> Command:
        """Return the command for an action in the syntax of this cluster's shell."""
        return build_shell_command(self.cluster_shell, action, **fields)

    def needs_local_resource(self, name: str) -> bool:
        """Return True if setup is responsible for a floating IP's `IPaddr2` resource.

        An overlay IP needs this "local" resource to add the IP to the network interface. Setup is
        responsible unless the operator has configured their own. The result does not depend on
        whether setup has already created the resource. For an Elastic IP, the result is False.
        """
        address = self.addresses[name]
        # Setup creates a missing resource (type "") and converts an aws-vpc-move-ip resource.
        will_use_arbiter = self.get_type(name) in ("", ARBITER_AGENT, AWS_VPC_MOVE_IP)
        is_overlay = bool(get_route_tables(address))
        return (
            will_use_arbiter
            and is_overlay
            and not self.has_operator_resource(name, address["address"])
        )

    def has_operator_resource(self, name: str, ip: str) -> bool:
        """Return True if an `IPaddr2` resource of the operator has the IP of resource `name`."""
        return any(
            get_parameters(primitive).get("ip") == ip
            for primitive in self.resolve_all("resources//primitive")
            if primitive.get("type") == "IPaddr2"
            if primitive.get("id") != get_local_id(name) or not self.owns_local_resource(name)
        )

    def owns_local_resource(self, name: str) -> bool:
        """Return True if an IP resource has a local resource that setup created."""
        xpath = f".//primitive[@id='{get_local_id(name)}']/*/nvpair[@name='{CREATED_ATTRIBUTE}']"
        return self.cib.find(xpath) is not None

    def read_original_definition(self, name: str) -> ET.Element | None:
        """Return the definition that a resource had before setup converted it to use the arbiter.

        Setup saves that definition in a meta attribute. Return None if it is missing or invalid.

        A valid definition has the same resource ID and uses a stock agent from a
        provider whose name is not a path. Without this check, permission to write meta attributes
        would be enough to make setup run any resource agent as root.
        """
        encoded = get_values(self.find(name), "meta_attributes").get(ORIGINAL_ATTRIBUTE, "")
        try:
            original = ET.fromstring(base64.b64decode(encoded))  # noqa: S314 - from the CIB
            expanded = self.expand(original)
        except (ValueError, SyntaxError):  # Invalid XML and invalid references are syntax errors.
            return None
        is_valid = (
            (original.tag, original.get("id"), expanded.get("class")) == ("primitive", name, "ocf")
            and NAME_PATTERN.fullmatch(expanded.get("provider", ""))
            and NAME_PATTERN.fullmatch(expanded.get("type", ""))
            and identify_agent(get_agent(expanded)) in STOCK_AGENTS
        )
        return original if is_valid else None


def is_in_maintenance_mode(cib: ET.Element) -> bool:
    """Return True if the whole cluster is in maintenance mode."""
    nvpairs = cib.iterfind(MAINTENANCE_MODE_XPATH)
    return any(nvpair.get("value", "").lower() in TRUE_VALUES for nvpair in nvpairs)
