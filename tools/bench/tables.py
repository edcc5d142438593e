"""The formatting that the result tables share."""

from __future__ import annotations

import statistics
from collections.abc import Sequence

ARBITER = "EIP Arbiter"


def render_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table."""
    return "\n".join(f"|{'|'.join(cells)}|" for cells in (header, ["---"] * len(header), *rows))


def summarize(values: Sequence[float]) -> str:
    """Return the median and, if the values differ, the range."""
    median = f"{statistics.median(values):.3g}"
    return f"{median} ({min(values):.3g}-{max(values):.3g})" if len(set(values)) > 1 else median
