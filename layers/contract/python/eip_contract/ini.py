"""The syntax of the agent's and the CLI's configuration files. Every reader of them uses it.

A file is UTF-8 text, with or without a BOM, and with any line ending. The letter case of sections
and names does not matter. A `#` or a `;` starts a comment at the start of a line or after
whitespace. An indented line continues the previous value, unless it has a name of its own.
"""

from __future__ import annotations

import configparser
import io
import re
from typing import NamedTuple

COMMENT_PREFIXES = ("#", ";")
NEW_ENTRY = r"\[|(?!arn:|https?:)[\w-]+[^\S\n]*[=:]"
"""A pattern for the start of a section or a setting. An ARN or a URL is a value."""
_INDENTATION = re.compile(rf"^[^\S\n]+(?={NEW_ENTRY})", re.MULTILINE)
_HEADER = re.compile(r"\[(?P<header>.+)\](?!.*=)")
"""A section's line. By default, the parser would ignore a setting that follows on that line."""


class IniError(ValueError):
    """A file is malformed. The message quotes no value, because a value could be a secret."""


class Section(NamedTuple):
    """One section of a file.

    Attributes:
        values: The text of each setting, by lowercase name. It is empty if the section is missing.
        other_sections: The names of the file's other sections.
    """

    values: dict[str, str]
    other_sections: list[str]


def decode(content: bytes) -> str:
    """Return a file's text, without a BOM and with Unix line endings, or raise `IniError`."""
    try:
        return io.TextIOWrapper(io.BytesIO(content), encoding="utf-8-sig").read()
    except UnicodeDecodeError:
        raise IniError("the file is not UTF-8 text, so save it with that encoding") from None


def read_section(content: bytes, name: str) -> Section:
    """Return the section of a file that has this lowercase name, or raise `IniError`."""
    parser = configparser.ConfigParser(interpolation=None, inline_comment_prefixes=COMMENT_PREFIXES)
    parser.SECTCRE = _HEADER
    # The parser's own messages quote the lines, so they must not appear in a traceback either.
    try:
        parser.read_string(_INDENTATION.sub("", decode(content)))
    except configparser.MissingSectionHeaderError as error:
        raise IniError(f"the line [{name}] is missing before line {error.lineno}") from None
    except configparser.DuplicateSectionError as error:
        raise IniError(f"line {error.lineno}: section [{error.section}] already exists") from None
    except configparser.DuplicateOptionError as error:
        raise IniError(f"line {error.lineno}: the setting {error.option} already exists") from None
    except configparser.ParsingError as error:
        raise IniError(f"line {error.errors[0][0]} does not have the form name = value") from None
    sections = parser.sections()
    matches = (each for each in sections if each.strip().lower() == name)
    found = name if name in sections else next(matches, None)
    values = {key: value.strip() for key, value in parser[found].items()} if found else {}
    for key, value in values.items():
        if value.startswith(('"', "'")) and value.endswith(value[0]):
            raise IniError(f"{key}: remove the quotes around the value")
    return Section(values, [each for each in sections if each != found])
