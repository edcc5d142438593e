"""What is left to change in a CIB. A plan comes from the CIB alone, so it resumes by itself."""

from __future__ import annotations

import itertools
import re
import xml.etree.ElementTree as ET
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from eip_agent.doctor.alerts import ALERT_AGENT
from eip_agent.setup.definitions import (
    AWSEIP,
    MOVE_IP,
    former,
    old_agent,
    ours_instead_of,
    parameters,
    replacing,
    tables_of,
    with_parameters,
)
from eip_agent.setup.shells import Command, spelled

NOTHING, NONE = "nothing", "none"


class RefusedError(Exception):
    """Why it cannot go on, and what to do."""


@dataclass(frozen=True)
class Plan:
    """`addresses`: by resource, as the agent's status has them. `options`: of `--option`."""

    cib: ET.Element
    resources: Sequence[str]
    addresses: Mapping[str, Mapping[str, Any]]
    shell: str
    nic: str = ""
    options: Mapping[str, str] = field(default_factory=dict)
    cluster_id: str = ""

    def find(self, name: str) -> ET.Element | None:
        """The resource or constraint with this id."""
        return self.cib.find(f"configuration//*[@id='{name}']")

    def kind(self, name: str) -> str:
        """`ours`, else the type of its resource agent, else its tag; "" if there is none."""
        found = self.find(name)
        if found is None:
            return ""
        return "ours" if found.get("provider") == "eip-arbiter" else found.get("type", found.tag)

    def is_new(self, name: str) -> bool:
        """Whether it takes no other resource's place, and so has to be tied to the service."""
        return not self.kind(name) or (
            self.kind(name) == "ours" and former(self.find(name)) is None
        )

    def service(self) -> str:
        """The one resource that needs a new address.

        Raises:
            RefusedError: there are several.
        """
        own = {*self.resources, *map(local_of, self.resources)}
        names = [
            top.get("id", "")
            for top in self.cib.iterfind("configuration/resources/*")
            if top.get("class") != "stonith" and top.get("id") not in own
            if top.tag in ("primitive", "group") or is_promotable(top)
        ]
        if len(names) > 1:
            raise RefusedError(
                f"Several resources could need the address: {', '.join(names)}.\n"
                f"Type: eip-agent setup --with {names[0]}    (or another one, or none)"
            )
        return names[0] if names else NONE

    def coming(self, service: str) -> Iterator[Command]:
        """The way in. New addresses are tied to `service`; with "" nothing is being set up."""
        if not self._alerts():
            yield self._do("alert", ALERT_AGENT)
        for name in self.resources:
            if not self.kind(name):
                yield self._do("address", name)
            if service and self.needs_local(name) and not self.kind(local_of(name)):
                yield self._do("local", local_of(name), self._local_parameters(name))
            if self.kind(name) in (AWSEIP, MOVE_IP):
                yield replacing(ours_instead_of(self.find(name)))
        if service:
            yield from self.ties(service)

    def needs_local(self, name: str) -> bool:
        """Whether it is an overlay address that no IPaddr2 of the user's own puts on the node."""
        address = self.addresses[name]
        theirs = (
            parameters(each).get("ip")
            for each in self.cib.iterfind("configuration/resources//primitive[@type='IPaddr2']")
            if each.get("id") != local_of(name)
        )
        is_ours = self.kind(name) in ("", "ours", MOVE_IP)
        return is_ours and bool(tables_of(address)) and address["address"] not in theirs

    def leaving(self, to: str) -> Iterator[Command]:
        """The way out; "" is back to what each resource replaced."""
        for name in self.resources:
            successor = self.successor(name, to)
            if self.kind(name) == "ours":
                yield self._do("delete", name) if successor is None else replacing(successor)
            kind = self.kind(name) if successor is None else successor.get("type")
            if kind == MOVE_IP and self.kind(local_of(name)):
                yield self._do("delete", local_of(name))

    def without_alerts(self) -> list[Command]:
        """The last of the way out."""
        return [self._do("no alert", alert.get("id", "")) for alert in self._alerts()]

    def successor(self, name: str, to: str) -> ET.Element | None:
        """The definition that takes the place of our resource, if any does.

        Raises:
            RefusedError: it is not said which, or that agent cannot move this address.
        """
        if self.kind(name) != "ours" or to == NOTHING:
            return None
        made, address = former(self.find(name)), self.addresses.get(name)
        if made is None and not to:
            raise RefusedError(
                f"{name} replaced no other agent. Without one, its address stays on this node.\n"
                f"Type: eip-agent setup --leave {NOTHING}    (or {AWSEIP}, or {MOVE_IP})"
            )
        if made is None:
            kinds = {MOVE_IP if tables_of(each) else AWSEIP for each in self.addresses.values()}
            if address is None or to not in kinds:
                raise RefusedError(
                    f"The agent does not know {name} as an address that {to} can move.\n"
                    "Type: eip-agent status"
                )
            is_second = not tables_of(address) and address["private_ip_index"]
            if is_second and "private_ip_address" not in self.options:
                raise RefusedError(
                    f"{name} is on a secondary private address, which awseip has to be told.\n"
                    "Add: --option private_ip_address=ADDRESS"
                )
            nic = parameters(self.find(local_of(name))).get("nic", self.nic)
            made = old_agent(name, address, nic)
        # Tables may have been added since.
        tables = ",".join(tables_of(address)) if address else ""
        return with_parameters(
            made, {**({"routing_table": tables} if tables else {}), **self.options}
        )

    def _do(self, change: str, *words: str | list[str]) -> Command:
        return spelled(self.shell, change, *words)

    def _alerts(self) -> list[ET.Element]:
        return self.cib.findall(f"configuration/alerts/alert[@path='{ALERT_AGENT}']")

    def refuse_other_movers(self) -> None:
        """Two that move one address would fight, and one that is replaced must not lose any."""
        every = self.cib.iterfind("configuration/resources//primitive")
        olds = {p.get("id", ""): parameters(p) for p in every if p.get("type") in (AWSEIP, MOVE_IP)}
        ips = {
            its: g.get("elastic_ip") or g.get("ip") or g.get("address") for its, g in olds.items()
        }
        for (its, ip), name in itertools.product(ips.items(), self.resources):
            address, twins = self.addresses[name], [one for one in ips if ips[one] == ip]
            tables = list(filter(None, olds[its].get("routing_table", "").split(",")))
            if twins[1:] and ip == address["address"]:
                raise RefusedError(f"{' and '.join(twins)} all move {ip}.\nMake them one first.")
            is_lost = its == name and not set(tables) <= set(tables_of(address))
            if is_lost or (its == name) != (ip == address["address"]):
                more = "".join(f" --route-table {table}" for table in tables)
                raise RefusedError(
                    f"Pacemaker has {its} for {ip}, but the arbiter has {name} for "
                    f"{' '.join([address['address'], *tables_of(address)])}.\n"
                    f"Type on your machine: eip-arbiter join {self.cluster_id} --address {ip} "
                    f"--resource {its}{more}"
                )

    def ties(self, service: str) -> Iterator[Command]:
        """Yield the commands that place the addresses, then those that set `multiple-active`."""
        neighbors = yield from self._place_with(service)
        yield from self._kept_good(neighbors)

    def needs_ties(self, service: str) -> bool:
        """Return True if a group or a constraint is missing between an address and the service."""
        return any(self._place_with(service))

    def _place_with(self, service: str) -> Generator[Command, None, list[str]]:
        """Put each new address where the service is: into its group, or else by constraints.

        Returns:
            The other resources that start and stop with the addresses.

        Raises:
            RefusedError: there is no such service.
        """
        target, new = self.find(service), [name for name in self.resources if self.is_new(name)]
        groups = {name: self._group_of(name) for name in self.resources}
        loose = [name for name in new if not groups[name]]
        locals_ = [name for name in self.resources if self.needs_local(name)]
        if target is None and service != NONE:
            raise RefusedError(f"Pacemaker has no resource {service}.\nType: crm_mon -1")
        if target is None and len(loose) + len(set(loose) & set(locals_)) > 1:
            yield self._do("group", "service", loose)
            groups.update(dict.fromkeys(loose, "service"))
        for name in dict.fromkeys(groups[each] or each for each in new):
            if target is None or service in (name, *self._members(name)):
                continue
            if target.tag == "group" and name in loose:
                yield self._do("into", service, name, "before", self._members(service)[0])
                groups[name] = service
            elif target.tag in ("group", "primitive"):
                yield from self._constraint("with", service, name)
                yield from self._constraint("then", name, service)
            else:
                how = "with promoted" if is_promotable(target) else "with"
                yield from self._constraint(how, name, service)
        for name in locals_:
            if not groups[name]:
                # Before it, so that whatever is ordered after it finds both.
                yield from self._constraint("with", local_of(name), name)
                yield from self._constraint("then", local_of(name), name)
            elif not self._group_of(local_of(name)):
                yield self._do("into", groups[name], local_of(name), "after", name)
        members = [m for g in groups.values() for m in self._members(g) if m not in groups]
        return [*members, *map(local_of, locals_)]

    def _kept_good(self, names: list[str]) -> Iterator[Command]:
        """After a split-brain, only the second copy is to stop. That needs Pacemaker 2.1.3."""
        version = self.cib.find("configuration/crm_config//nvpair[@name='dc-version']")
        numbers = ("" if version is None else version.get("value", "")).partition("-")[0]
        release = [int(n) for n in re.findall("[0-9]+", numbers)[:3]]
        said = ".//nvpair[@name='multiple-active']"
        if release < [2, 1, 3] or self.cib.find(f"configuration/rsc_defaults/{said}") is not None:
            return
        for name in dict.fromkeys(names):
            if (found := self.find(name)) is None or found.find(said) is None:
                yield self._do("keep the good copy", name)

    def _constraint(self, how: str, first: str, second: str) -> Iterator[Command]:
        name = f"{first}-{how.partition(' ')[0]}-{second}"
        if self.find(name) is None:
            yield self._do(how, name, first, second)

    def _group_of(self, name: str) -> str:
        group = self.cib.find(f"configuration/resources//group/primitive[@id='{name}']/..")
        return "" if group is None else group.get("id", "")

    def _members(self, group: str) -> list[str]:
        found = self.cib.iterfind(f"configuration/resources//group[@id='{group}']/primitive")
        return [each.get("id", "") for each in found]

    def _local_parameters(self, name: str) -> list[str]:
        old = parameters(self.find(name)) if self.kind(name) == MOVE_IP else {}
        ip = self.addresses[name]["address"]
        nic = old.get("interface", "eth0" if old else self.nic)
        given = {"ip": ip, "cidr_netmask": "128" if ":" in ip else "32", "nic": nic}
        given |= {"iflabel": old.get("iflabel", ""), **self.options}
        if not given["nic"] or given["ip"].startswith("pl-"):
            raise RefusedError(
                f"It is not clear which address {name} needs on which network interface.\n"
                "Add, for example: --option nic=ens5 --option ip=10.99.0.10"
            )
        return [f"{key}={value}" for key, value in given.items() if value]


def local_of(name: str) -> str:
    """The resource that puts an overlay address on the node's interface."""
    return f"{name}-local"


def is_promotable(top: ET.Element) -> bool:
    """Whether it is a clone with a promoted role."""
    says = top.find("meta_attributes/nvpair[@name='promotable'][@value='true']")
    return top.tag == "master" or says is not None
