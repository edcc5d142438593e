"""`python -m alarms.picture`: writes `docs/alarms.svg`, the lives of the alarms in each scene.

Run from `tests/`. A test says when the picture is out of date.
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Mapping
from itertools import groupby
from pathlib import Path
from xml.sax.saxutils import escape

ROOT = Path(__file__).parents[2]
SOURCES = ("", "tests", "layers/contract/src", "layers/core/src")
sys.path[:0] = [str(ROOT / part) for part in SOURCES]

from alarms.lives import Minute, played  # noqa: E402 - the path comes first
from alarms.scenes import FIVE, SCENES  # noqa: E402
from lab.embedded.cloud import EmbeddedAws  # noqa: E402

PICTURE = ROOT / "docs" / "alarms.svg"
COLOURS = {"OK": "#9ccfa4", "ALARM": "#c8553d", "INSUFFICIENT_DATA": "#d5dbdb"}
PHASES = ("#e9edf2", "#cfd8e3")
CELL, ROW, LABEL, GAP = 17, 15, 118, 24
COLUMN, BLOCK, TOP = LABEL + 25 * CELL, GAP + 7 * ROW + 16, 44
COLUMNS = 2


def main() -> None:
    """Plays each scene and draws it."""
    with (
        tempfile.TemporaryDirectory() as folder,
        EmbeddedAws(
            ROOT / "template.yaml",
            work_dir=Path(folder),
            minute_seconds=0,
        ) as aws,
    ):
        lives = {scene.name: played(aws, scene, Path(folder)) for scene in SCENES}
    PICTURE.write_text(svg(lives), encoding="utf-8")


def svg(lives: Mapping[str, list[Minute]]) -> str:
    """The whole picture, from the minutes of each scene."""
    rows = -(-len(lives) // COLUMNS)
    width, height = COLUMNS * COLUMN + 10, TOP + rows * BLOCK
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" role="img"',
        'font-family="system-ui, sans-serif" font-size="11">',
        "<title>The state of each alarm, minute by minute, in each kind of trouble</title>",
        f'<rect width="{width}" height="{height}" fill="#fff"/>',
        *_legend(),
    ]
    for number, (name, minutes) in enumerate(lives.items()):
        x, y = number % COLUMNS * COLUMN + 8, TOP + number // COLUMNS * BLOCK
        parts += _scene(name, minutes, x, y)
    return "\n".join([*parts, "</svg>", ""])


def _legend() -> list[str]:
    parts, x = [], 8
    texts = {"OK": "OK", "ALARM": "ALARM", "INSUFFICIENT_DATA": "no data yet"}
    for state, text in texts.items():
        parts += [_rect(x, 12, 12, COLOURS[state]), _text(x + 18, 22, text)]
        x += 90
    return [*parts, _text(x, 22, "each cell is the end of a minute; grey above: what happens")]


def _scene(name: str, minutes: list[Minute], x: int, y: int) -> list[str]:
    parts = [_text(x, y + 12, name, "bold")]
    at, top = x + LABEL, y + GAP
    for index, (phase, same) in enumerate(groupby(minute.phase for minute in minutes)):
        wide = len(list(same)) * CELL
        parts += [_rect(at, top, wide - 1, PHASES[index % 2], ROW - 1)]
        above = top - 3 if wide < len(phase) * 6 else top + 11
        parts += [_text(at + 2, above, phase)]
        at += wide
    for row, alarm in enumerate(FIVE, 1):
        here = top + row * ROW
        parts.append(_text(x, here + 11, alarm.removesuffix("Alarm")))
        parts += [
            _rect(
                x + LABEL + n * CELL, here, CELL - 1, COLOURS[minute.states[alarm].value], ROW - 1
            )
            for n, minute in enumerate(minutes)
        ]
    return parts


def _rect(x: int, y: int, width: int, colour: str, height: int = 12) -> str:
    return f'<rect x="{x}" y="{y}" width="{width}" height="{height}" fill="{colour}"/>'


def _text(x: int, y: int, text: str, weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" font-weight="{weight}" fill="#16191f">{escape(text)}</text>'


if __name__ == "__main__":
    main()
