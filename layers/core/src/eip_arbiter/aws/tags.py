"""EC2's tags: their keys, how their values are read, and what is wrong with those that nobody can.

A value that cannot be read is never taken for another one in silence.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.validation import NAME_PATTERN, format_untrusted

from eip_arbiter import ports

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from mypy_boto3_ec2.type_defs import TagTypeDef

TAG_CLUSTER = ports.TAG_CLUSTER
TAG_STACK = "eip-arbiter:stack"
TAG_RESOURCE = "eip-arbiter:resource"
TAG_PRIORITY = "eip-arbiter:priority"
TAG_NOFAILOVER = "eip-arbiter:nofailover"
TAG_INTERFACE = "eip-arbiter:interface"
TAG_PRIVATE_IP_INDEX = "eip-arbiter:private-ip-index"
TAG_REQUIRE_ADDRESS = "eip-arbiter:require-address"
DEFAULT_RESOURCE = "eip"

_YES, _NO = ("true", "yes", "1"), ("false", "no", "0")
_MOST_DIGITS = 6


def tags_to_dict(tags: Sequence[TagTypeDef]) -> dict[str, str]:
    """The tags by their keys."""
    return {tag["Key"]: tag["Value"] for tag in tags}


def read_integer(tags: Mapping[str, str], key: str) -> int:
    """A tag's whole number; 0 where it is missing or none."""
    text = tags.get(key, "")
    return int(text) if _is_whole(text) else 0


def read_boolean(tags: Mapping[str, str], key: str) -> bool:
    """Return whether a tag is set to true. A missing or invalid value counts as false."""
    return tags.get(key, "").lower() in _YES


def validate_instance_tags(tags: Mapping[str, str], interfaces: Collection[str], taken: str) -> str:
    """Which tags of an instance do not fit, and what is taken instead; "" for none.

    Args:
        tags: those of the instance.
        interfaces: the ids of its interfaces.
        taken: the one of them that gets the addresses.
    """
    no_number = not _is_whole(tags.get(TAG_PRIORITY) or "0")
    no_word = tags.get(TAG_NOFAILOVER, "").lower() not in ("", *_YES, *_NO)
    return _told(
        tags,
        {
            TAG_INTERFACE: (tags.get(TAG_INTERFACE) or taken) not in interfaces
            and f"none of its interfaces: {taken} is taken",
            TAG_PRIORITY: no_number and "not a whole number from 0 on: 0 is taken",
            TAG_NOFAILOVER: no_word and "neither true nor false: false is taken",
        },
    )


def validate_address_tags(tags: Mapping[str, str]) -> str:
    """Which tags of an Elastic IP do not fit; "" for none. Nothing can be taken instead."""
    no_number = not _is_whole(tags.get(TAG_PRIVATE_IP_INDEX) or "0")
    no_name = not NAME_PATTERN.match(tags.get(TAG_RESOURCE) or DEFAULT_RESOURCE)
    no_word = tags.get(TAG_REQUIRE_ADDRESS, "").lower() not in ("", *_YES, *_NO)
    return _told(
        tags,
        {
            TAG_PRIVATE_IP_INDEX: no_number and "not a whole number from 0 on",
            TAG_RESOURCE: no_name and "not the name of a resource",
            TAG_REQUIRE_ADDRESS: no_word and "neither true nor false",
        },
    )


def validate_stack_tag(tags: Mapping[str, str], stack: str) -> str:
    """That an address is tagged for another stack than this one, or ""."""
    return _told(tags, {TAG_STACK: tags.get(TAG_STACK, stack) != stack and f"but this is {stack}"})


def _is_whole(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= _MOST_DIGITS


def _told(tags: Mapping[str, str], found: Mapping[str, str | bool]) -> str:
    return "; ".join(
        f"its tag {key} is {format_untrusted(tags[key])}, {what}"
        for key, what in found.items()
        if what
    )
