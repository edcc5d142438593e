"""Converts dataclasses and named tuples to the maps that DynamoDB stores, and back.

The keys of a map are the names of the fields, so renaming a field changes the stored format. A
tuple is stored as a list, and an enum as its value. An optional field is omitted while it has an
empty default value, such as None, 0 or "".

The maps contain plain Python values, and not DynamoDB's typed attributes. They use only the types
that a read returns, so that a retried write can compare its own map with the stored map.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import MISSING, fields, is_dataclass
from enum import Enum
from functools import cache, partial
from types import NoneType, UnionType
from typing import Any, TypeVar, get_args, get_origin, get_type_hints

from eip_contract.state import FloatingIp, read_floating_ip

T = TypeVar("T")
Decoder = Callable[[Any], Any]


def to_map(record: Any, omit: Collection[str] = ()) -> dict[str, Any]:
    """Return the map for a dataclass or a named tuple, without the fields in `omit`."""
    result = {}
    for name, default in _get_defaults(record.__class__).items():
        value = getattr(record, name)
        if (value or value != default) and name not in omit:
            result[name] = _encode(value)
    return result


def from_map(record_type: type[T], values: Mapping[str, Any], /, **other_fields: Any) -> T:
    """Build a dataclass or a named tuple from its map. Unknown keys are ignored.

    Args:
        record_type: The class to build. Its type annotations determine how values are converted.
        values: The result of `to_map`.
        other_fields: The values of fields that are not read from the map.

    Raises:
        TypeError, ValueError, KeyError, AttributeError: The map is malformed.
    """
    decoders = _get_decoders(record_type)  # type: ignore[arg-type] # Classes are hashable.
    for name, value in values.items():
        if name in decoders and name not in other_fields:
            decode = decoders[name]
            other_fields[name] = decode(value) if decode else value
    return record_type(**other_fields)


def _encode(value: Any) -> Any:
    if value is None or isinstance(value, (str, int)):
        return value
    if _is_record(type(value)):
        return to_map(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Mapping):
        return {name: _encode(each) for name, each in value.items()}
    return [_encode(each) for each in value]


def _is_record(value_type: Any) -> bool:
    return is_dataclass(value_type) or hasattr(value_type, "_fields")


@cache
def _get_defaults(record_type: Any) -> dict[str, Any]:
    """Return the default value of each field, or `MISSING` for a required field."""
    if not is_dataclass(record_type):
        return dict.fromkeys(record_type._fields, MISSING) | dict(record_type._field_defaults)
    return {
        field.name: field.default if field.default_factory is MISSING else field.default_factory()
        for field in fields(record_type)
    }


@cache
def _get_decoders(record_type: Any) -> dict[str, Decoder | None]:
    """Return the decoder of each field. Reading annotations is slow, so the result is cached."""
    return {name: _build_decoder(hint) for name, hint in get_type_hints(record_type).items()}


def _build_decoder(hint: Any) -> Decoder | None:
    """Return the function that converts a stored value to a type, or None if none is needed."""
    origin, arguments = get_origin(hint), get_args(hint)
    if hint == FloatingIp:
        return read_floating_ip
    if origin is UnionType:
        # None is never stored, because it is the default value of every field that allows it.
        (value_type,) = set(arguments) - {NoneType}
        return _build_decoder(value_type)
    if origin is tuple:
        decode_entry = _build_decoder(arguments[0])
        return (lambda values: tuple(map(decode_entry, values))) if decode_entry else tuple
    if origin is Mapping:
        decode = _build_decoder(arguments[1])
        return (lambda values: {key: decode(values[key]) for key in values}) if decode else dict
    if _is_record(hint):
        return partial(from_map, hint)
    return hint if issubclass(hint, Enum) else None
