"""The settings that follow from what was measured.

Pure, but that the product is asked whether it takes a value.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace

from tools.acceptance import product
from tools.acceptance.rows import Row

READ_SECONDS, METADATA_LAG_SECONDS, START_TIMEOUT_SECONDS = 5, 45, 60
"""The product's defaults; a test compares them with its settings and its template."""


@dataclass(frozen=True, slots=True)
class Setting:
    """A value to set, beside the default and the reason; None where no value can be advised."""

    name: str
    default: int
    value: int | None
    why: str


@dataclass(frozen=True, slots=True)
class _Asked:
    """Which rows' figures a setting follows from: `times` the most of them, and `more` seconds."""

    name: str
    default: int
    step: int
    row_ids: tuple[str, ...]
    keys: tuple[str, ...]
    more: int = 0
    times: int = 2


_CALLS = ("associate", "associate_node", "dry_run_time", "replace_route")
_ASKED = (
    # A call that times out is made again, so the timeout need not fit the slowest one.
    _Asked("EC2_READ_SECONDS", READ_SECONDS, 1, _CALLS, ("median",), 1, 1),
    _Asked("metadata_lag_seconds", METADATA_LAG_SECONDS, 5, ("metadata_lag",), ("came", "went")),
    _Asked("start timeout", START_TIMEOUT_SECONDS, 10, ("way_ipv4",), ("came",), 20),
)
_NO_FIT = "does not fit this account's EC2: please open an issue"


def settings(rows: Mapping[str, Row]) -> list[Setting]:
    """The values that the figures ask for, each of them one that the product takes.

    One run proves no maximum, so more than was seen is asked for, and never less than the default.
    """
    return [_setting(asked, rows) for asked in _ASKED]


def _setting(asked: _Asked, rows: Mapping[str, Row]) -> Setting:
    given = [rows[row_id] for row_id in asked.row_ids if row_id in rows]
    measured = [row for row in given if row.figures]
    if not measured:
        why = f"{asked.row_ids[0]}: {given[0].verdict if given else 'not measured'}"
        return Setting(asked.name, asked.default, None, why)
    row = max(measured, key=lambda row: max(row.figures[key] or 0.0 for key in asked.keys))
    ran_out = [row.waited[key] for key in asked.keys if row.figures[key] is None]
    known = [figure for key in asked.keys if (figure := row.figures[key]) is not None]
    most = max(known + ran_out)
    least = asked.times * most + asked.more
    value = max(asked.default, math.ceil(least / asked.step) * asked.step)
    refused = product.problems(asked.name, value)
    if ran_out:
        what = _NO_FIT if refused else "how much more is not known: please open an issue"
        why = f"more than {least:.0f} s: {row.id} was not over after {max(ran_out):.0f} s"
        return Setting(asked.name, asked.default, None, f"{why}; {what}")
    why = f"{'twice ' if asked.times > 1 else ''}{most:.2f} s ({row.id})"
    why += f" and {asked.more} s" if asked.more else ""
    if refused:
        why = f"{why}, {value}, is refused: {'; '.join(refused)}. It {_NO_FIT}"
    return Setting(asked.name, asked.default, None if refused else value, why)


def fitting(row: Row) -> Row:
    """The row, "otherwise" where the product takes no value that it asks for."""
    for asked in _ASKED:
        if row.id in asked.row_ids and _NO_FIT in _setting(asked, {row.id: row}).why:
            measured = f"{row.measured}: {asked.name} {_NO_FIT}"
            return replace(row, measured=measured, verdict="otherwise")
    return row
