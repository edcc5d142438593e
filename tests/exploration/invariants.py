"""The invariants, as predicates on the steps that write or call. Each says in words what broke.

They look at what is in force at that instant, not at what the invocation read.
"""

from __future__ import annotations

from exploration.shipped import Call
from exploration.world import (
    GOES,
    POLICY,
    TICK_MS,
    Address,
    Invocation,
    Item,
    State,
    claims,
    is_fresh,
)

ANSWER_TICKS = POLICY.answer_ms // TICK_MS


def of_decision(item: Item, call: Call) -> str | None:
    """I3: no grant without a fresh claim. I9: no order ends before it is done."""
    before, after = item.address, call.address
    if after is None:
        return None
    if call.granted:
        known = item.known[after.holder - 1]
        if not claims(known) or not is_fresh(known):
            return f"I3: {call.rule} grants n{after.holder}, which does not freshly claim"
        holder = item.known[before.holder - 1] if before.holder else None
        if call.rule == "R070" and holder and holder.age - known.age - known.late < ANSWER_TICKS:
            return f"I2: R070 by words of n{after.holder} from before n{before.holder} was silent"
    return _ended_early(item, before, after)


def _ended_early(item: Item, before: Address, after: Address) -> str | None:
    """An order stands until it expires, its target serves, or its target cannot serve."""
    order = before.order
    if order is None or after.order or not order.left:
        return None
    target = item.known[order.target - 1]
    runs = claims(target) and not target.said.awaiting
    serves = runs and before.holder == order.target and not before.moving
    outvoted = any(_alone_quorate(item, n, order.target) for n in range(1, len(item.known) + 1))
    if serves or outvoted or target.ec2 == GOES or not is_fresh(target):
        return None
    return f"I9: the order to n{order.target} ends before it was carried out"


def of_commit(item: Item, call: Call, after: Address) -> str | None:
    """What a commit must never do."""
    before = item.address
    checks = (
        _i1(before, after, call),
        _i2(item, before, after, call),
        _i3(item, before, after, call),
        _i4(item, call),
        _i9(before, after, call),
    )
    return next((broken for broken in checks if broken), None)


def _i1(before: Address, after: Address, call: Call) -> str | None:
    """Terms grow by one with each grant, and one grant has one holder."""
    if call.granted not in (0, 1):
        return f"I1: the term changed by {call.granted}"
    if not call.granted and after.holder != before.holder:
        return f"I1: n{after.holder} holds it without a grant"
    return None


def _i2(item: Item, before: Address, after: Address, call: Call) -> str | None:
    """An address never leaves a holder that keeps answering."""
    if before.holder in (0, after.holder) or call.rule == "R020":
        return None
    holder = item.known[before.holder - 1]
    if holder.age or not claims(holder) or holder.ec2 == GOES:
        return None
    if _alone_quorate(item, after.holder, before.holder):
        return None
    return f"I2: {call.rule} takes it off n{before.holder}, which has just claimed"


def _alone_quorate(item: Item, claimant: int, holder: int) -> bool:
    size = len(item.known)
    in_sight = [known.said.lost.count(0) for known in item.known]
    return size > 2 and 2 * in_sight[claimant - 1] > size >= 2 * in_sight[holder - 1]


def _i3(item: Item, before: Address, after: Address, call: Call) -> str | None:
    """The newest word of who gets it is a claim, even where an operator ordered it."""
    if not call.granted:
        return None
    if call.rule == "R020" and not (before.order and before.order.target == after.holder):
        return f"I3: R020 moves it to n{after.holder}, which nobody ordered"
    if claims(item.known[after.holder - 1]):
        return None
    return f"I3: {call.rule} gives it to n{after.holder}, which has stopped meanwhile"


def _i4(item: Item, call: Call) -> str | None:
    """Nothing moves while paused, orders excepted."""
    if item.paused and call.granted and call.rule != "R020":
        return f"I4: {call.rule} while the cluster is paused"
    return None


def _i9(before: Address, after: Address, call: Call) -> str | None:
    """Only the rule of orders ends an order, and never by a grant."""
    if before.order and not after.order and (call.rule != "R020" or call.granted):
        return f"I9: {call.rule} overwrites the order to n{before.order.target}"
    return None


def of_associate(answers: tuple[tuple[int, str], ...]) -> str | None:
    """EC2 is asked to move an address only while the deadline covers the call."""
    waited = sum(ticks for ticks, _ in answers)
    if waited * TICK_MS + POLICY.ec2_call_ms <= POLICY.move_ms:
        return None
    return f"late call: EC2 is called {waited} ticks after the decision"


def of_settle(state: State, invocation: Invocation) -> str | None:
    """A settlement is that of the grant in force, and says where its holder is."""
    address = state.item.address
    if not (invocation.term and invocation.changed):
        return "overtaken: an old grant's settlement changes the state of a newer one"
    if address.holder != invocation.interface:
        return f"settled on n{invocation.interface}, while n{address.holder} holds it"
    return None
