"""Finds floating IPs that follow a promoted instance, but do not wait for its promotion.

Pacemaker starts such an IP on the new node while the old instance is still being demoted. If that
start fails, Pacemaker aborts the transition. Resource agents such as PAF check that the replica has
all data only if the demotion and the promotion share a transition, so the move can then lose data.
The same applies to a read-only IP, which moves in the opposite direction in the same transition.

The *promotion order* prevents this: "promote the clone, then start the IP". Its options make it
change only the sequence of actions, and never which resources run:

- With `kind=Optional`, an IP with a finite colocation score still starts if no instance can be
  promoted. A mandatory order would keep that IP stopped.
- With `symmetrical=false`, the demotion does not wait for the IP to stop.

The *demotion order* keeps an overlay IP on its interface until the demotion has ended. Replicas
often connect through the IP. Without this order, they would miss the primary's last record, and a
resource agent such as PAF would refuse every switchover.

This module reads only the CIB's configuration, so it also works if a cluster is too large to
simulate. "Clone" includes bundles.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from eip_agent.pacemaker.constraints import (
    FALSE_VALUES,
    PROMOTED_ROLES,
    UNPROMOTED_ROLES,
    Operand,
    expand,
    find_reachable,
    is_mandatory_order,
    is_symmetrical_order,
    list_pairs,
)
from eip_agent.pacemaker.ip_agents import ORIGINAL_ATTRIBUTE, get_local_id

LOOP_REMEDIATION = "Unless the promotion needs the IP, remove that order and run: eip-agent setup"

_OPPOSITE_ACTIONS = {"start": "stop", "stop": "start", "promote": "demote", "demote": "promote"}
_ACTION_SEQUENCE = ("demote", "stop", "start", "promote")
"""The sequence in which Pacemaker runs the actions of one resource within a transition."""


class MissingOrder(NamedTuple):
    """A promotion order that the CIB lacks.

    Attributes:
        clone: The ID of the promotable clone.
        resource: The ID of the primitive that should start after the promotion.
        would_loop: True if the promotion waits for `resource`, so the order must not be added.
    """

    clone: str
    resource: str
    would_loop: bool = False

    def describe(self) -> str:
        """Return the problem and its consequence, for display."""
        starts = "is ordered to start" if self.would_loop else "can start"
        return (
            f"{self.resource} {starts} before {self.clone} is promoted, "
            "so a failed start during a move can lose data"
        )


def find_missing_orders(cib: ET.Element, ips: Iterable[str]) -> list[MissingOrder]:
    """Return the promotion orders that IP resources and their `IPaddr2` resources need.

    Each result assumes that the earlier ones are added, except for those that would form a loop.
    """
    graph = _ActionGraph(cib)
    missing = []
    for resource in (name for ip in ips for name in (*expand(cib, ip), get_local_id(ip))):
        for clone in graph.find_deciding_clones(resource):
            if graph.is_started_after_promotion(resource, clone):
                continue
            would_loop = graph.is_started_before_promotion(resource, clone)
            missing.append(MissingOrder(clone, resource, would_loop))
            if not would_loop:
                graph.add_promotion_order(resource, clone)
    return missing


def find_missing_demotion_orders(cib: ET.Element, ip: str) -> list[str]:
    """Return the clones whose demotion an overlay IP's `IPaddr2` resource should wait for.

    This applies only if setup has colocated the IP with the promoted instance, so a migrated IP
    keeps its sequence. An existing order takes precedence, regardless of its direction.
    """
    local_id = get_local_id(ip)
    if cib.find(f".//rsc_colocation[@id='{local_id}-with-{ip}']") is None:
        return []
    if cib.find(f".//primitive[@id='{ip}']/*/nvpair[@name='{ORIGINAL_ATTRIBUTE}']") is not None:
        return []
    graph = _ActionGraph(cib)
    return [
        clone
        for clone in graph.find_deciding_clones(local_id)
        for colocation in cib.iterfind(f".//rsc_colocation[@id='{ip}-with-{clone}']")
        if colocation.get("with-rsc-role") in PROMOTED_ROLES
        and (local_id, "stop") not in graph.find_actions_after([(clone, "demote")])
        and (clone, "demote") not in graph.find_actions_after([(local_id, "stop")])
    ]


def is_started_before(cib: ET.Element, first: str, then: str) -> bool:
    """Return True if any chain of orders starts one uncloned resource or group before another."""
    later = _ActionGraph(cib).find_actions_after([(name, "start") for name in expand(cib, first)])
    return any((name, "start") in later for name in expand(cib, then))


def is_ordered_group(group: ET.Element) -> bool:
    """Return True if a group starts its members in sequence, which is the default."""
    settings = group.iterfind("meta_attributes/nvpair[@name='ordered']")
    return all(pair.get("value", "").lower() not in FALSE_VALUES for pair in settings)


class _Order(NamedTuple):
    """An order between two actions.

    Attributes:
        first: The earlier action.
        then: The later action.
        causes_restart: True if `first` makes Pacemaker repeat `then` for an active resource.
        is_guaranteed: False if `then` waits only for any one of several actions.
    """

    first: Operand
    then: Operand
    causes_restart: bool = False
    is_guaranteed: bool = True


class _ActionGraph:
    """The colocations and orders of a CIB. A clone's ID stands for all resources inside the clone.

    Attributes:
        _clones: Maps each clone, and each element inside a clone, to the clone's ID.
        _follows: Pairs (a, b) in which a runs with b, or with b's promoted instance.
        _moves_with: Pairs (a, b) in which a move of b, or of its promoted role, can move a. This
            also covers a resource that avoids b, or that runs with an unpromoted instance.
        _orders: The orders that result from groups and constraints.
    """

    def __init__(self, cib: ET.Element) -> None:
        self._cib = cib
        self._clones = {
            element.attrib["id"]: top.attrib["id"]
            for top in cib.iterfind("configuration/resources/*")
            if top.tag in ("clone", "master", "bundle")
            for element in (top, *top.iter("primitive"))
        }
        self._follows: set[tuple[str, str]] = set()
        self._moves_with: set[tuple[str, str]] = set()
        self._orders: list[_Order] = []
        for group in cib.iterfind("configuration/resources/group"):
            self._read_group(group)
        for constraint in cib.iterfind("configuration/constraints/rsc_colocation"):
            self._read_colocation(constraint)
        for constraint in cib.iterfind("configuration/constraints/rsc_order"):
            self._read_order(constraint)

    def find_deciding_clones(self, resource: str) -> list[str]:
        """Return the clones whose roles decide where an uncloned resource runs, nearest first."""
        if resource in self._clones:
            return []
        return [
            name for name in find_reachable([resource], self._moves_with) if name in self._clones
        ]

    def is_started_after_promotion(self, resource: str, clone: str) -> bool:
        """Return True if a resource's start waits for the promotion when the promoted role moves.

        A chain of orders has this effect only if every action in the chain is part of the move.
        """
        followers = find_reachable([clone], [(b, a) for a, b in self._follows])
        moving = {(name, "promote" if name in self._clones else "start") for name in followers}
        moving.add((resource, "start"))
        pairs = [
            (order.first, order.then)
            for order in self._orders
            if order.is_guaranteed and (order.causes_restart or order.then in moving)
        ]
        return (resource, "start") in find_reachable([(clone, "promote")], pairs)

    def is_started_before_promotion(self, resource: str, clone: str) -> bool:
        """Return True if the promotion can wait for a resource's start in any transition."""
        return (clone, "promote") in self.find_actions_after([(resource, "start")])

    def find_actions_after(self, earlier: Iterable[Operand]) -> list[Operand]:
        """Return the `earlier` actions, and every action that can wait for one of them."""
        pairs = [(order.first, order.then) for order in self._orders]
        for name in {name for _, (name, _) in pairs}:
            actions = [(name, action) for action in _ACTION_SEQUENCE]
            pairs += zip(actions, actions[1:])
        return find_reachable(earlier, pairs)

    def add_promotion_order(self, resource: str, clone: str) -> None:
        """Add a promotion order to this graph. The CIB stays unchanged."""
        self._orders.append(_Order((clone, "promote"), (resource, "start")))

    def _read_group(self, group: ET.Element) -> None:
        """Record that a group's members move together and start in sequence."""
        members = [member.attrib["id"] for member in group.iterfind("primitive")]
        for earlier, later in zip(members, members[1:]):
            self._follows |= {(later, earlier), (earlier, later)}
            self._moves_with |= {(later, earlier), (earlier, later)}
            if is_ordered_group(group):
                order = _Order((earlier, "start"), (later, "start"), causes_restart=True)
                self._orders += [order, _reverse(order)]

    def _read_colocation(self, constraint: ET.Element) -> None:
        """Record a colocation. A finite or negative score can also move a resource."""
        for (dependent, _), (primary, role), score in self._list_pairs(constraint):
            has_role = role in (*PROMOTED_ROLES, *UNPROMOTED_ROLES)
            if score == 0 or (primary in self._clones and not has_role):
                continue
            self._moves_with.add((dependent, primary))
            if score > 0 and role not in UNPROMOTED_ROLES:
                self._follows.add((dependent, primary))

    def _read_order(self, constraint: ET.Element) -> None:
        """Record an order of any kind, and its reverse if the order is symmetrical."""
        is_symmetrical = is_symmetrical_order(constraint)
        sets = constraint.iterfind("resource_set")
        is_guaranteed = all(element.get("require-all") not in FALSE_VALUES for element in sets)
        default_action = constraint.get("first-action", "start")
        for (then, then_action), (first, first_action), _ in self._list_pairs(constraint):
            order = _Order(
                first=(first, first_action or default_action),
                then=(then, then_action or default_action),
                causes_restart=is_symmetrical and is_mandatory_order(constraint),
                is_guaranteed=is_guaranteed,
            )
            self._orders += [order, _reverse(order)] if is_symmetrical else [order]

    def _list_pairs(self, constraint: ET.Element) -> Iterator[tuple[Operand, Operand, float]]:
        """Yield the results of `list_pairs`, with each cloned resource replaced by its clone."""
        for *operands, score in list_pairs(self._cib, constraint):
            dependent, primary = ((self._clones.get(name, name), rest) for name, rest in operands)
            yield dependent, primary, score


def _reverse(order: _Order) -> _Order:
    """Return the other half of a symmetrical order: "stop b, then a" for "start a, then b"."""
    first, then = (
        (name, _OPPOSITE_ACTIONS.get(action, action)) for name, action in (order.then, order.first)
    )
    return _Order(first, then, is_guaranteed=order.is_guaranteed)
