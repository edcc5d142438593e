"""Converts the values that operators paste to the form that AWS and the arbiter use.

The CLI and the API share these functions. None of them validates: text that they do not recognize
is returned as it is, so that the caller's error can show it.
"""

from __future__ import annotations

import re
from contextlib import suppress
from ipaddress import ip_interface

# A copy from a web page or a file can bring a zero-width space or a byte order mark with it.
_ITEM_PATTERN = re.compile(r"[^\s,\"'\u200b\ufeff]+")
_ID_PATTERN = re.compile(
    r"(?:arn:[\w-]+:ec2:[\w-]*:\w*:[\w-]+/)?((?:i|eipalloc|pl|rtb)-(?:[0-9a-f]{8}|[0-9a-f]{17}))",
    re.ASCII | re.IGNORECASE,
)


def split_items(text: str) -> list[str]:
    """Return the names or IDs in a text, without the commas, quotes and whitespace around them."""
    return _ITEM_PATTERN.findall(text)


def normalize_name(text: str) -> str:
    """Return the only name in a text. Its letter case stays, because names are case-sensitive."""
    items = split_items(text)
    return items[0] if len(items) == 1 else text


def normalize_id(text: str) -> str:
    """Return an EC2 ID or ARN as a lower-case ID. Treat any other text as a name."""
    name = normalize_name(text)
    match = _ID_PATTERN.fullmatch(name)
    return match[1].lower() if match else name


def normalize_address(text: str) -> str:
    """Return a single IP as the status shows it, without /32 or /128. Treat other text as an ID."""
    name = normalize_id(text)
    with suppress(ValueError):
        if (parsed := ip_interface(name)).network.num_addresses == 1:
            return str(parsed.ip)
    return name
