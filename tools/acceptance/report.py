"""The report of a run, as Markdown and as JSON. A resumed run reads the JSON file."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from tools.acceptance.checks import CHECKS, STATUS_MEANINGS, Result
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.recommendations import recommend_settings
from tools.acceptance.run import Names

_SHARING_NOTE = (
    "Please send us `acceptance.json`, whatever the results: attach it to an issue in the "
    "project's issue tracker, once the project has one. The file does not contain your account "
    "ID, credentials or IP address."
)
_SETTINGS_NOTE = (
    "All values are in seconds. "
    "Set `EC2_READ_SECONDS` in `layers/core/python/eip_arbiter/config.py`."
)
_REDACTIONS = (
    (r"(Encoded authorization failure message:) \S+", r"\1 REMOVED"),
    (r"(https?://[^\s?]+)\?\S+", r"\1?REMOVED"),
    # Truncated output may start in the middle of a URL or of an encoded message.
    (r"\S*X-Amz-\S+|[\w%+=-]{100,}", "REMOVED"),
    (r"\b(?:AKIA|ASIA|AROA|AIDA)[A-Z0-9]{12,}", "KEY"),  # These IDs encode the account ID.
    (r"(?<![0-9])(?<![0-9]\.)[0-9]{12}(?![0-9])", "ACCOUNT"),
    (r"\bo-[a-z0-9]{10,32}\b", "ORGANIZATION"),
    (r":(user|assumed-role|federated-user)/[\w+=,.@/-]+", r":\1/NAME"),
)


def redact(value: Any, placeholders: Mapping[str, str]) -> Any:
    """Return a copy of a JSON value without anything that identifies the account or the user.

    `placeholders` maps additional private strings to their replacements.
    """
    if isinstance(value, dict):
        return {key: redact(item, placeholders) for key, item in value.items()}
    if isinstance(value, list):
        return [redact(item, placeholders) for item in value]
    if isinstance(value, str):
        for pattern, replacement in _REDACTIONS:
            value = re.sub(pattern, replacement, value)
        for text, placeholder in placeholders.items():
            value = value.replace(text, placeholder) if len(text) > 1 else value
    return value


def build(
    names: Names, started_at: str, results: Mapping[str, Result], leftovers: Sequence[str]
) -> dict[str, Any]:
    """Return the report as a JSON object. Durations are in seconds."""
    checks = []
    for check_id, check in CHECKS.items():
        if result := results.get(check_id):
            remediation = check.remediation if result.status in {"unexpected", "error"} else ""
            checks.append({**asdict(result), **asdict(check), "remediation": remediation})
    return {
        "note": _SHARING_NOTE,
        "name": names.run,
        "region": names.region,
        "started_at": started_at,
        "checks": checks,
        "settings": [asdict(recommendation) for recommendation in recommend_settings(results)],
        "leftovers": list(leftovers),
    }


def format_markdown(report: Mapping[str, Any]) -> str:
    """Return the report as Markdown, with the problems before the full results."""
    counts = Counter(check["status"] for check in report["checks"])
    lines = ["# EIP Arbiter acceptance test", ""]
    lines += [f"The test started at {report['started_at']} in {report['region']}.", ""]
    lines += ["| Status | Checks | Meaning |", "|---|---|---|"]
    lines += [_format_row(s, counts[s], text) for s, text in STATUS_MEANINGS.items() if counts[s]]
    lines += ["", _SHARING_NOTE, "", "## Problems and what to do", ""]
    lines += [
        f"- `{check['id']}`: {check['question']} Result: {_escape(check['message'])}\n\n"
        f"  {check['remediation']}"
        for check in report["checks"]
        if check["remediation"]
    ] or ["No check found a problem."]
    if counts["error"] or counts["skipped"]:
        lines += ["", "To retry the unfinished checks, run the same command with `--resume`."]

    lines += ["", "## All checks", ""]
    lines += ["| Check | Question | Expected | Result | Status |", "|---|---|---|---|---|"]
    for check in report["checks"]:
        texts = check["question"], check["expected"], check["message"]
        lines.append(_format_row(f"`{check['id']}`", *texts, f"**{check['status']}**"))

    lines += ["", "## Recommended settings", "", _SETTINGS_NOTE, ""]
    lines += ["| Setting | Default | Recommended | Reason |", "|---|---|---|---|"]
    for setting in report["settings"]:
        name, value = f"`{setting['name']}`", setting["value"] or "none"
        lines.append(_format_row(name, setting["default"], value, setting["reason"]))

    lines += ["", "## Resources left in the account", ""]
    lines += [f"- {leftover}" for leftover in report["leftovers"]] or ["None."]
    return "\n".join(lines) + "\n"


def read(folder: Path, names: Names) -> tuple[str, dict[str, Result]]:
    """Return the start time and the finished measurements of an earlier run.

    Raises:
        AcceptanceError: The report is unreadable or belongs to another run.
    """
    _, path = _get_paths(folder)
    try:
        report = json.loads(path.read_text())
        name, region, started_at = report["name"], report["region"], report["started_at"]
        results = [
            Result(check["id"], check["message"], check["status"], check["values"], check["waited"])
            for check in report["checks"]
        ]
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise AcceptanceError(
            f"Cannot resume from {path} ({error}). Pass the report's directory with --report, or "
            "run with --clean-up and start over."
        ) from error
    if (name, region) != (names.run, names.region):
        raise AcceptanceError(f"{path} is from another run. Add: --name {name} --region {region}")
    return started_at, {r.id: r for r in results if r.is_measured and r.id in CHECKS}


def require_writable(folder: Path) -> None:
    """Raise `AcceptanceError` if the report cannot be written. Leave an existing report intact."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for path in _get_paths(folder):
            existed = path.exists()
            path.open("a").close()
            if not existed:
                path.unlink()
    except OSError as error:
        raise AcceptanceError(f"Cannot write to --report {folder}: {error}") from error


def write(folder: Path, report: Mapping[str, Any]) -> tuple[Path, Path]:
    """Write both files atomically, because the run may be killed, and return their paths."""
    folder.mkdir(parents=True, exist_ok=True)
    texts = format_markdown(report), json.dumps(report, indent=1) + "\n"
    for path, text in zip(_get_paths(folder), texts, strict=True):
        temporary = path.with_suffix(".new")
        temporary.write_text(text)
        temporary.replace(path)
    return _get_paths(folder)


def _get_paths(folder: Path) -> tuple[Path, Path]:
    return folder / "acceptance.md", folder / "acceptance.json"


def _format_row(*cells: object) -> str:
    return f"| {' | '.join(_escape(str(cell)) for cell in cells)} |"


def _escape(text: str) -> str:
    return " ".join(text.replace("|", "\\|").split())
