"""Validate the values of the EC2 tags that `eip_contract.tags` defines.

Operators tag instances and floating IPs to assign them to a cluster. The `read_*` functions return
a default for an invalid value. The `validate_*` functions describe each invalid value for alerts
and for the `doctor` commands, so that a default never replaces a typo unnoticed.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from eip_contract.tags import (
    DEFAULT_RESOURCE,
    TAG_INTERFACE,
    TAG_PRIVATE_IP_INDEX,
    TAG_PRIVATE_IP_PREFIX,
    TAG_RESOURCE,
    TAG_STACK,
    is_valid_integer,
)
from eip_contract.validation import IPV4_PATTERN, NAME_PATTERN, format_untrusted

INVALID_NAME = "(invalid)"
"""Replaces an invalid name from a tag, so that the tag's text reaches no message or command."""


def read_name(value: str) -> str:
    """Return a name from a tag, or `INVALID_NAME` if the name is neither valid nor empty."""
    return value if not value or NAME_PATTERN.match(value) else INVALID_NAME


def list_absent_tags(tags: Mapping[str, str]) -> tuple[str, ...]:
    """Return the keys of the optional tags that a floating IP lacks."""
    return tuple(key for key in (TAG_RESOURCE, TAG_PRIVATE_IP_INDEX, TAG_STACK) if key not in tags)


def read_private_ips(tags: Mapping[str, str]) -> dict[str, str]:
    """Return the valid private IPs in an instance's tags, by resource name."""
    return {name: ip for name, ip in _select_private_ip_tags(tags) if IPV4_PATTERN.fullmatch(ip)}


def _select_private_ip_tags(tags: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the resource name and the value of each nonempty private IP tag, sorted by name."""
    return sorted(
        (name, value)
        for key, value in tags.items()
        if value and key.startswith(TAG_PRIVATE_IP_PREFIX)
        if NAME_PATTERN.match(name := key.removeprefix(TAG_PRIVATE_IP_PREFIX))
    )


def validate_instance_tags(
    tags: Mapping[str, str], interface_ids: Collection[str], selected_id: str
) -> str:
    """Describe an instance's invalid tags and the defaults that replace them.

    Args:
        tags: The instance's tags.
        interface_ids: The IDs of all network interfaces of the instance.
        selected_id: The ID of the interface that was selected to receive floating IPs.

    Returns:
        One message that covers all invalid tags, or "" if all tags are valid.
    """
    errors = {}
    # A missing or empty tag is valid, so the check substitutes a valid value for it.
    if (tags.get(TAG_INTERFACE) or selected_id) not in interface_ids:
        errors[TAG_INTERFACE] = f"which is not attached to the instance (using {selected_id})"
    for name, value in _select_private_ip_tags(tags):
        if not IPV4_PATTERN.fullmatch(value):
            errors[TAG_PRIVATE_IP_PREFIX + name] = "which is not an IPv4 address (ignored)"
    return _format_errors(tags, errors)


def validate_address_tags(tags: Mapping[str, str]) -> str:
    """Describe a floating IP's invalid tags, or return "" if all tags are valid.

    If any tag of an IP is invalid, the arbiter applies none of that IP's tags. No default replaces
    the invalid value, so the message does not name a default.
    """
    errors = {}
    # A missing or empty tag is valid, so each check substitutes a valid value for it.
    if not is_valid_integer(tags.get(TAG_PRIVATE_IP_INDEX) or "0"):
        errors[TAG_PRIVATE_IP_INDEX] = "which is not an integer from 0 to 999999"
    if not NAME_PATTERN.match(tags.get(TAG_RESOURCE) or DEFAULT_RESOURCE):
        errors[TAG_RESOURCE] = "which is not a valid resource name"
    return _format_errors(tags, errors)


def validate_stack_tag(tags: Mapping[str, str], stack: str) -> str:
    """Return an error message if the tags name a stack other than `stack`, and "" otherwise."""
    if tags.get(TAG_STACK, stack) == stack:
        return ""
    return _format_errors(tags, {TAG_STACK: f"but this stack is {stack}"})


def _format_errors(tags: Mapping[str, str], errors: Mapping[str, str]) -> str:
    """Build one message with a part such as "tag KEY is 'VALUE', ERROR" for each invalid tag.

    `errors` maps the key of each invalid tag to its ERROR text.
    """
    return "; ".join(
        f"tag {key} is {format_untrusted(tags[key])}, {error}" for key, error in errors.items()
    )
