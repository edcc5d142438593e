"""Random troubles of a fleet, as what its nodes report, and what a pager must get of them."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from eip_contract.report import ReasonCode

Said = Mapping[str, Any] | None
"""How a node's report differs from a calm one; None for silence."""

_OFF = {"could_run": False, "next_node": ""}
_BANNED = {
    **_OFF,
    "reason": "constraint cli-ban-eip-on-n2 keeps eip off",
    "reason_code": ReasonCode.BANNED_BY_COMMAND,
}
_FAILED = {
    **_OFF,
    "state": "failed",
    "reason": "eip has failed (fail count 1)",
    "reason_code": ReasonCode.RESOURCE_FAILED,
}
KINDS: dict[str, tuple[str, Said, Said]] = {
    # The end of the key that pages, and what n1 and n2 say.
    "standby dead": ("n2/node", {"lost": ("n2",)}, None),
    "standby banned": ("n2/node", {}, _BANNED),
    "standby sick": ("n2/node", {}, {"failing": ("/data is full",)}),
    "holder's agent ended": ("n1/node", None, {}),
    "no fencing": (
        "eip/failover",
        {},
        {
            "next_node": "",
            "reason": "nothing could fence n1",
            "reason_code": ReasonCode.NO_FENCING,
        },
    ),
    "split-brain": ("split-brain", {"lost": ("n2",)}, {"lost": ("n1",), **_FAILED}),
    "failed on both": ("eip/down", _FAILED, _FAILED),
    "both dead": ("eip/down", None, None),
    "holder dead, standby banned": ("eip/down", None, {"lost": ("n1",), **_BANNED}),
    "patched in a pause": ("", {"lost": ("n2",)}, None),
    "a blip": ("", {}, {"pacemaker_state": "standby"}),
}
IN_A_PAUSE = "patched in a pause"
LATEST_MINUTES = 3


@dataclass(frozen=True)
class Trouble:
    """From one minute until before another."""

    cluster: str
    kind: str
    begins: int
    ends: int


def drawn(clusters: Sequence[str], minutes: int, seed: int, most_gap: int) -> list[Trouble]:
    """One at a time in each cluster; none repeats a key within the hour, which would be counted."""
    rng, found = random.Random(seed), []  # noqa: S311 - no secret
    for cluster in clusters:
        at, used = 1, dict[str, int]()
        while True:
            at += rng.randint(2, most_gap)
            kind = rng.choice(list(KINDS))
            ends = at + (1 if kind == "a blip" else rng.randint(LATEST_MINUTES + 1, 12))
            key = KINDS[kind][0] or "n2/node"
            if ends > minutes - 2:
                break
            if at - used.get(key, -99) > 62:
                found.append(Trouble(cluster, kind, at, ends))
                at = used[key] = ends
    return found


def wrong(troubles: Sequence[Trouble], paged: Sequence[tuple[int, str, str]]) -> list[str]:
    """What a pager should have got and did not, and the other way round.

    Args:
        troubles: all of them.
        paged: the minute, `trigger` or `resolve`, and the key with nodes' names for their ids.
    """
    left, found = list(paged), []
    for trouble in (each for each in troubles if KINDS[each.kind][0]):
        key = f"{trouble.cluster}/{KINDS[trouble.kind][0]}"
        for action, first in (("trigger", trouble.begins), ("resolve", trouble.ends)):
            last = first + (LATEST_MINUTES if action == "trigger" else 0)
            got = [each for each in left if each[1:] == (action, key) and first <= each[0] <= last]
            if got:
                left.remove(got[0])
            else:
                found.append(f"no {action} for {trouble}")
    return [*found, *(f"needless: {each}" for each in left)]


def by_minute(troubles: Sequence[Trouble]) -> dict[tuple[str, int], Trouble]:
    """By cluster and minute."""
    return {(t.cluster, minute): t for t in troubles for minute in range(t.begins, t.ends)}
