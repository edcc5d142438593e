"""Reads the command blocks of a documentation page, so that tests can run or validate them.

An HTML comment on the line before a fenced block is the block's mark, such as `<!-- run -->`.
Tests select blocks by their mark. The mark `output` is for text that was copied from a run of
`tests/cluster/test_tutorial.py`, which compares it with the output of each run.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from tests import ROOT

DOCS = ROOT / "docs"

RUN = "run"
"""Marks commands that a test runs as written."""
RUN_UNTIL = "run in the background until it prints: "
"""Marks a command that keeps running. The rest of the mark is what it prints when it is ready."""
REAL_ACCOUNT = "real account"
"""Marks commands that need an AWS account. Tests validate their syntax and options."""
ON_A_NODE = "on a node"
"""Marks commands that need a cluster node. Tests validate their syntax and options."""

_MARKED_BLOCK = re.compile(
    r"^(?P<indent> *)<!-- (?P<mark>[^>]*?) -->\n *```\w*\n(?P<text>.*?)^ *```$",
    re.MULTILINE | re.DOTALL,
)
_FENCE = re.compile(r"^ *```", re.MULTILINE)


@dataclass(frozen=True)
class Block:
    """A fenced block of commands, and its mark."""

    page: str
    line: int
    mark: str
    text: str

    def __str__(self) -> str:
        return f"{self.page}:{self.line}"


def read_blocks(page: str, section: str = "") -> list[Block]:
    """Return the marked blocks of a page, or of the section with this second-level heading.

    The page's path is relative to `docs/`.
    """
    text = (DOCS / page).read_text()
    start = text.index(f"## {section}\n") if section else 0
    end = f"{text}\n## ".index("\n## ", start) if section else len(text)
    return [
        Block(
            page,
            line=text.count("\n", 0, match.start()) + 2,
            mark=match["mark"],
            # A block inside a numbered step is indented.
            text=re.sub(f"(?m)^{match['indent']}", "", match["text"]),
        )
        for match in _MARKED_BLOCK.finditer(text, start, end)
    ]


def list_missing_lines(block: Block, output: str) -> list[str]:
    """Return the lines of an output block that a command has not printed.

    Numbers that stand alone, such as times, may differ, and so may the white space. A block can
    also have the command after "$ ", and "..." in place of omitted lines.
    """

    def normalize(text: str) -> str:
        return " ".join(re.sub(r"\b\d+\b", "0", text).split())

    lines = [line for line in block.text.splitlines() if not line.startswith(("$ ", "..."))]
    return [line for line in lines if normalize(line) not in normalize(output)]


def count_blocks(page: str) -> int:
    """Return the number of fenced blocks on a page, including those without a mark."""
    return len(_FENCE.findall((DOCS / page).read_text())) // 2


def split_commands(text: str) -> list[str]:
    """Return the commands of a block, each joined into one line, without comment lines."""
    lines = text.replace("\\\n", " ").splitlines()
    return [line.strip() for line in lines if line.strip() and not line.startswith("#")]
