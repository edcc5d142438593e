"""The conversion between dataclasses and maps, and the changes that it keeps compatible."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any

import pytest
from eip_contract.records import DROP, Code, FormatError, MaxEntries, from_map, to_map
from eip_contract.validation import Counter, Name


class Color(Code):
    RED = "red"


@dataclass(frozen=True)
class Part:
    name: Name
    size: Counter = 0


@dataclass(frozen=True)
class Machine:
    is_running: bool
    parts: Annotated[Mapping[str, tuple[Part, ...]], MaxEntries(2)] = field(default_factory=dict)
    color: Annotated[Color | None, DROP] = None


@dataclass(frozen=True)
class LaterMachine(Machine):
    speed: int = 5


MACHINE = Machine(is_running=False, parts={"front": (Part("wheel", 2),)}, color=Color.RED)


def test_record_survives_a_round_trip_through_json() -> None:
    assert from_map(Machine, json.loads(json.dumps(to_map(MACHINE)))) == MACHINE


def test_map_has_required_fields_but_no_empty_defaults() -> None:
    assert to_map(Machine(is_running=False)) == {"is_running": False}


def test_added_field_is_compatible_in_both_directions() -> None:
    assert from_map(Machine, to_map(LaterMachine(True, speed=9))) == Machine(True)
    assert from_map(LaterMachine, to_map(Machine(True))) == LaterMachine(True, speed=5)


def test_null_selects_the_default_value() -> None:
    assert from_map(Machine, {"is_running": True, "parts": None}) == Machine(True)


@pytest.mark.parametrize("color", ["green", ["red"], {}, 1])
def test_invalid_value_is_dropped_if_the_field_only_informs(color: Any) -> None:
    assert from_map(Machine, {"is_running": True, "color": color}) == Machine(True)


def test_error_has_the_path_of_each_invalid_field_in_printable_ascii() -> None:
    with pytest.raises(FormatError) as caught:
        from_map(Machine, {"is_running": 1, "parts": {"\x1b": [{"name": "wheel", "size": True}]}})
    assert str(caught.value) == (
        r"is_running: 1 is not true or false; parts.'\x1b'.0.size: true is not an integer"
    )


def test_code_is_formatted_as_its_value() -> None:
    assert (f"{Color.RED}", str(Color.RED), json.dumps(Color.RED)) == ("red", "red", '"red"')
