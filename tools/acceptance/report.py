"""The report: a table for people, the same as JSON for machines. Pure, but for the two files."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from tools.acceptance import advice
from tools.acceptance.rows import QUESTIONS, Row
from tools.acceptance.run import Names
from tools.acceptance.waiting import AcceptanceError

SEND = (
    "Please send us `acceptance.json`, whatever it says: attach it to an issue in the project's "
    "issue tracker, once the project has one. It has no account id, no credentials and not your "
    "IP address."
)
_PRIVATE = (
    (r"(Encoded authorization failure message:) \S+", r"\1 REMOVED"),
    (r"(https?://[^\s?]+)\?\S+", r"\1?REMOVED"),
    # A text that was cut short may begin in the middle of a URL or of a message.
    (r"\S*X-Amz-\S+|[\w%+=-]{100,}", "REMOVED"),
    (r"\b(?:AKIA|ASIA|AROA|AIDA)[A-Z0-9]{12,}", "KEY"),  # the account can be computed from it
    (r"(?<![0-9])(?<![0-9]\.)[0-9]{12}(?![0-9])", "ACCOUNT"),
    (r"\bo-[a-z0-9]{10,32}\b", "ORGANIZATION"),
    (r":(user|assumed-role|federated-user)/[\w+=,.@/-]+", r":\1/NAME"),
)


def scrubbed(value: Any, private: Mapping[str, str]) -> Any:
    """The same without what names the account or the person; `private`: text -> its stand-in."""
    if isinstance(value, dict):
        return {key: scrubbed(each, private) for key, each in value.items()}
    if isinstance(value, list):
        return [scrubbed(each, private) for each in value]
    if isinstance(value, str):
        for pattern, instead in _PRIVATE:
            value = re.sub(pattern, instead, value)
        for text, instead in private.items():
            value = value.replace(text, instead) if len(text) > 1 else value
    return value


def as_json(names: Names, began: str, rows: Mapping[str, Row], left: Sequence[str]) -> Any:
    """The report as one JSON object; times in seconds."""
    return {
        "send": SEND,
        "name": names.run,
        "region": names.region,
        "began": began,
        "rows": [
            {
                "asks": asked.asks,
                "expected": asked.expects,
                **asdict(rows[row_id]),
                "cure": asked.cure if rows[row_id].verdict in {"otherwise", "failed"} else "",
            }
            for row_id, asked in QUESTIONS.items()
            if row_id in rows
        ],
        "settings": [asdict(setting) for setting in advice.settings(rows)],
        "left": list(left),
    }


def as_markdown(report: Mapping[str, Any]) -> str:
    """The same as a page, with what to do first."""
    lines = ["# Acceptance run", "", f"{report['region']}, begun at {report['began']}. {SEND}", ""]
    lines += ["## What to do", ""]
    lines += [
        f"- `{row['id']}`: {_cell(row['measured'])}\n\n  {row['cure']}"
        for row in report["rows"]
        if row["cure"]
    ] or ["No row asks for anything."]
    if any(row["verdict"] in {"failed", "not measured"} for row in report["rows"]):
        lines += ["", "To measure the missing rows, run the same command with `--resume`."]
    lines += ["", "## Rows", "", "| row | question | expected | measured | verdict |"]
    lines.append("|---|---|---|---|---|")
    for row in report["rows"]:
        cells = f"`{row['id']}`", row["asks"], row["expected"], row["measured"]
        lines.append(f"| {' | '.join(map(_cell, cells))} | **{row['verdict']}** |")
    lines += ["", "## Settings", "", "| setting | default | to set | why |", "|---|---|---|---|"]
    for one in report["settings"]:
        value = "none" if one["value"] is None else one["value"]
        lines.append(f"| `{one['name']}` | {one['default']} | {value} | {_cell(one['why'])} |")
    lines += ["", "## Left in the account", ""]
    lines += [f"- {problem}" for problem in report["left"]] or ["Nothing."]
    return "\n".join(lines) + "\n"


def read(folder: Path, names: Names) -> tuple[str, dict[str, Row]]:
    """When an earlier run began, and the rows that it answered.

    Raises:
        AcceptanceError: There is no report, or it is of another run.
    """
    path = _paths(folder)[1]
    try:
        found = json.loads(path.read_text())
        of, began = (found["name"], found["region"]), found["began"]
        rows = [
            Row(r["id"], r["measured"], r["verdict"], r["figures"], r["waited"])
            for r in found["rows"]
        ]
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise AcceptanceError(
            f"{path} is no report to resume ({error}). Name its folder with --report, or run "
            "--clean-up and begin again."
        ) from error
    if of != (names.run, names.region):
        raise AcceptanceError(f"{path} is of another run. Add: --name {of[0]} --region {of[1]}")
    return began, {row.id: row for row in rows if row.is_answered and row.id in QUESTIONS}


def try_folder(folder: Path) -> None:
    """Finds out whether a report can be written there, and leaves what is there as it is.

    Raises:
        AcceptanceError: It cannot; better known before the run costs anything.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for path in _paths(folder):
            was_there = path.exists()
            path.open("a").close()
            if not was_there:
                path.unlink()
    except OSError as error:
        raise AcceptanceError(
            f"--report {folder}: nothing can be written there: {error}"
        ) from error


def _paths(folder: Path) -> tuple[Path, Path]:
    return folder / "acceptance.md", folder / "acceptance.json"


def write(folder: Path, report: Mapping[str, Any]) -> tuple[Path, Path]:
    """Writes both files, each as a whole: a run may be killed at any moment."""
    folder.mkdir(parents=True, exist_ok=True)
    texts = as_markdown(report), json.dumps(report, indent=1) + "\n"
    for path, text in zip(_paths(folder), texts, strict=True):
        draft = path.with_suffix(".new")
        draft.write_text(text)
        draft.replace(path)
    return _paths(folder)


def _cell(text: str) -> str:
    return " ".join(text.replace("|", "\\|").split())
