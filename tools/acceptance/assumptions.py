"""Reads the assumptions that the checks test from the page that documents them."""

from __future__ import annotations

import re

from tools.acceptance.sam import ROOT

PAGE = ROOT / "docs/internals/aws-assumptions.md"


def read_assumptions() -> list[dict[str, str]]:
    """Return the rows of all tables of assumptions, as cells by column name."""
    assumptions = []
    text = PAGE.read_text(encoding="utf-8")
    for table in re.findall(r"(?m)^\| Assumption .*\n(?:\|.*\n)+", text):
        header, _rule, *rows = (line.strip("| ").split(" | ") for line in table.splitlines())
        assumptions += [dict(zip(header, row, strict=True)) for row in rows]
    return assumptions


def describe_assumptions(check_id: str) -> list[str]:
    """Return the report's lines about each assumption that a check tests."""
    return [
        f"{column}: {row[column]}"
        for row in read_assumptions()
        if f"`{check_id}`" in row.get("Check", "")
        for column in ("Assumption", "If it is false", "Workaround")
    ]
