"""Writes the rules' current messages into the corpus, so that they can be reviewed in the diff.

A scenario is updated only if its rule, kind and target are still as expected: a message may be
reworded, but a decision must not change. Run `python -m tests.unit.rules.accept` from `tests/`.
"""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from pathlib import Path

ROOT = Path(__file__).parents[3]

from tests.unit.rules.reading import CORPUS, Scenario, corpus, found

_MESSAGE_KEY = "\n    message: "


def main() -> int:
    """Rewrite the corpus files. Return 1 if any decision has changed."""
    changed_decisions = 0
    for path in sorted(CORPUS.glob("*.yaml")):
        head, *entries = path.read_text(encoding="utf-8").split("- name: ")
        written = [head]
        for entry in entries:
            scenario = corpus()[entry.splitlines()[0]]
            message = _get_accepted_message(scenario)
            changed_decisions += message is None
            before, _, rest = entry.partition(_MESSAGE_KEY)
            after = rest[rest.index("\n") :]
            line = (
                entry if message is None else f"{before}{_MESSAGE_KEY}{json.dumps(message)}{after}"
            )
            written.append(f"- name: {line}")
        path.write_text("".join(written), encoding="utf-8")
    return min(changed_decisions, 1)


def _get_accepted_message(scenario: Scenario) -> str | None:
    """Return the scenario's current message, or None if more than the message has changed."""
    actual, expected = found(scenario), scenario.expected
    if replace(actual, message=expected.message) != expected:
        sys.stderr.write(f"{scenario.name}: {expected} is now {actual}\n")
        return None
    return actual.message


if __name__ == "__main__":
    sys.exit(main())
