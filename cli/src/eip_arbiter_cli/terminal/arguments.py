"""Parses the values on the command line, in the forms that people type and paste.

An empty value is a usage error, because it usually comes from an unset shell variable. A default
in its place could select another cluster, node or duration.
"""

from __future__ import annotations

import math
import os
import re
import time
from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

import click
from eip_contract import durations, pasted

from eip_arbiter_cli.client.errors import CommandError, ExitCode

_TIME_WITHOUT_ZONE = re.compile(
    r"(?P<date>[0-9]{4}-[0-9-]{5})?[ T]?(?:(?P<hour>[0-9]{1,2})(?P<rest>:[0-9:]+))?"
)
"""A date, a time of day, or both."""
_NORMALIZERS: Mapping[str, Callable[[str], str]] = {
    **dict.fromkeys(("address", "replace"), pasted.normalize_address),
    **dict.fromkeys(("node", "target", "route_table"), pasted.normalize_id),
    "zone": str.lower,
}
"""The conversion of each item of a parameter that is more than a name, by the parameter's name."""


def add_default_parsers(command: click.Command) -> None:
    """Make each text parameter of a command that has no callback accept pasted names and IDs."""
    for parameter in command.params:
        if parameter.type is click.STRING and parameter.callback is None:
            parameter.callback = _parse_items


def _parse_items(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
    """Return a parameter's name or ID. For a repeatable option, return those of all its values."""
    if value is None or context.resilient_parsing:
        return value
    items: list[str] = []
    for text in value if parameter.multiple else [value]:
        if not (found := pasted.split_items(text)):
            raise click.BadParameter("the value is empty.")
        if not "".join(found).isprintable():
            raise click.BadParameter(f"{text!a} contains an invisible character.")
        items += map(_NORMALIZERS.get(parameter.name or "", str), found)
    if parameter.multiple:
        return tuple(items)
    if len(items) > 1:
        raise click.BadParameter(f"expected one value, but {value!r} has {len(items)}.")
    return items[0]


def keep_text(_context: click.Context, _parameter: click.Parameter, value: Any) -> Any:
    """Return free text as it was typed, unless it is the next option on the command line."""
    if re.fullmatch(r"--?[A-Za-z][\w-]*(=.*)?", str(value)):
        raise click.BadParameter(f"{str(value)!r} is an option, so the value is missing.")
    return value


def _parse_seconds(text: str) -> int:
    """Convert a duration such as "2h", "30 min" or "1h30m" to seconds."""
    if (seconds := durations.parse_seconds(text)) is None:
        raise click.BadParameter(f"{text!r} is not a duration such as 30m, 2h or 7d.")
    return seconds


class Seconds(click.IntRange):
    """A number of seconds, or a duration with a unit."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Return the seconds."""
        has_unit = isinstance(value, str) and durations.DURATION_PART.search(value)
        return super().convert(_parse_seconds(value) if has_unit else value, param, ctx)


def parse_minutes(context: click.Context, _parameter: click.Parameter, value: Any) -> int | None:
    """Return the duration of a silence in minutes, rounded up."""
    if value is None or context.resilient_parsing:
        return None
    minutes = math.ceil(_parse_seconds(value) / 60)
    if not 1 <= minutes <= durations.MAX_SILENCE_DAYS * 24 * 60:
        limit = f"from 1 minute to {durations.MAX_SILENCE_DAYS} days"
        raise CommandError(f"A silence can last {limit}, but not {value!r}.", ExitCode.REFUSED)
    return minutes


def parse_time(_context: click.Context, _parameter: click.Parameter, value: Any) -> str | None:
    """Give a local time its offset from UTC, and return any other text unchanged.

    A time is local if it has no time zone, or the local zone's name, which the CLI prints. The
    arbiter parses the result. It cannot resolve such a name, because the names are ambiguous.
    """
    if value is None:
        return None
    if not (text := str(value).strip()):
        raise click.BadParameter("the value is empty.")
    if match := _TIME_WITHOUT_ZONE.fullmatch(text):
        date = match["date"] or time.strftime("%Y-%m-%d")
        clock = f"{match['hour'] or '':0>2}{match['rest'] or ':00'}"
        try:
            local = datetime.fromisoformat(f"{date}T{clock}").astimezone()
        except (ValueError, OverflowError, OSError) as error:
            raise click.BadParameter(f"{text!r} is not a valid time.") from error
        return (local if match["date"] else local.timetz()).isoformat()
    clock, _, zone = text.rpartition(" ")
    offsets = {time.tzname[1].upper(): -time.altzone, time.tzname[0].upper(): -time.timezone}
    if not clock or (offset := offsets.get(zone.upper())) is None or zone.upper() == "UTC":
        return text
    hours, minutes = divmod(abs(offset) // 60, 60)
    return f"{clock}{'-' if offset < 0 else '+'}{hours:02}:{minutes:02}"


def parse_new_file(context: click.Context, parameter: click.Parameter, value: Any) -> Path | None:
    """Return the path of a file that the command writes after it has made its other changes."""
    if value is None:
        return None
    text = keep_text(context, parameter, value)
    # A shell does not expand the tilde in --save=~/agent.sh.
    path = Path(os.path.expanduser(text))  # noqa: PTH111 - `Path` fails for an unknown user
    if path.is_dir() or not path.parent.is_dir():
        raise click.BadParameter(f"{str(value)!r} is not a file in an existing directory.")
    return path
