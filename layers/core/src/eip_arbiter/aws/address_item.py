"""An address with its grant and its order in the state item, and back; as `state_item`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract import state_item as key
from eip_contract.answer import Answer

from eip_arbiter.decision.snapshot import (
    ELASTIC_IP,
    Address,
    Order,
    OrderKind,
    Phase,
)

DENIALS, DENIED, THROTTLED, WAITS = "dn", "no", "tu", "w"


def from_address(address: Address) -> dict[str, Any]:
    """An address with the grant in force."""
    raw: dict[str, Any] = {
        key.ALLOCATION: address.allocation_id,
        key.PUBLIC_IP: address.public_ip,
        key.TERM: address.term,
        key.PHASE: address.phase.value,
    }
    optional: dict[str, Any] = {
        key.PRIVATE_IP_INDEX: key.NO_PRIVATE_IP
        if address.private_ip_index is None
        else address.private_ip_index,
        key.KIND: address.kind if address.kind != ELASTIC_IP else "",
        WAITS: not address.serve_without,
        key.HOLDER: address.holder,
        "as": address.association_id,
        "e": address.interface_id,
        "d": address.deadline_ms,
        "ch": address.changed_at_ms,
        "r": address.rule,
        key.ORDER: address.order and from_order(address.order),
        key.ANSWERS: {instance: list(answer) for instance, answer in address.answers.items()},
        "mv": list(address.recent_moves_ms),
        DENIALS: address.denials,
        DENIED: address.denied_term,
        THROTTLED: address.throttled,
        "eo": list(address.ended_orders),
    }
    raw.update({name: value for name, value in optional.items() if value})
    return raw


def to_address(resource: str, raw: Mapping[str, Any]) -> Address:
    """The address as an item has it."""
    index = raw.get(key.PRIVATE_IP_INDEX, 0)
    return Address(
        resource=resource,
        allocation_id=raw[key.ALLOCATION],
        public_ip=raw[key.PUBLIC_IP],
        private_ip_index=None if index == key.NO_PRIVATE_IP else index,
        kind=raw.get(key.KIND, ELASTIC_IP),
        holder=raw.get(key.HOLDER),
        term=raw[key.TERM],
        phase=Phase(raw[key.PHASE]),
        association_id=raw.get("as") or None,
        interface_id=raw.get("e") or None,
        deadline_ms=raw.get("d", 0),
        changed_at_ms=raw.get("ch", 0),
        rule=raw.get("r", ""),
        order=_to_order(raw.get(key.ORDER)),
        ended_orders=tuple(raw.get("eo", [])),
        answers={i: Answer(*fields) for i, fields in raw.get(key.ANSWERS, {}).items()},
        recent_moves_ms=tuple(raw.get("mv", ())),
        denials=raw.get(DENIALS, 0),
        denied_term=raw.get(DENIED, 0),
        serve_without=not raw.get(WAITS, False),
        throttled=bool(raw.get(THROTTLED)),
    )


def from_order(order: Order) -> dict[str, Any]:
    """A standing order."""
    raw: dict[str, Any] = {
        key.ORDER_ID: order.id,
        key.ORDER_TARGET: order.target,
        key.ORDER_UNTIL: order.until_ms,
        "f": order.force,
        "at": order.issued_at_ms,
    }
    if order.kind is not OrderKind.FAILOVER:
        raw["k"] = order.kind.value
    if order.holder:
        raw["h"] = order.holder
    if order.cancelled:
        raw[key.ORDER_CANCELLED] = True
    return raw


def _to_order(raw: Mapping[str, Any] | None) -> Order | None:
    if raw is None:
        return None
    return Order(
        id=raw[key.ORDER_ID],
        target=raw[key.ORDER_TARGET],
        force=raw["f"],
        issued_at_ms=raw["at"],
        until_ms=raw[key.ORDER_UNTIL],
        kind=OrderKind(raw.get("k", OrderKind.FAILOVER.value)),
        holder=raw.get("h", ""),
        cancelled=raw.get(key.ORDER_CANCELLED, False),
    )
