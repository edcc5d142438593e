"""Writes the arbiter's current messages into the scenarios, for review in the diff.

A scenario is updated only if the rest of its outcome is still as expected: a message may be
reworded, but a decision must not change. Run `python -m tests.unit.reasons.update_messages`.
"""

from __future__ import annotations

import json
import sys
from dataclasses import replace

from tests.unit.reasons.scenarios import SCENARIO_FOLDER, load_scenarios, run_scenario


def main() -> int:
    """Rewrite the YAML files. Return 1 if any decision has changed."""
    status = 0
    for path in sorted(SCENARIO_FOLDER.glob("*.yaml")):
        lines = path.read_text(encoding="utf-8").splitlines()
        for index, line in enumerate(lines):
            if line.startswith("- name: "):
                scenario = load_scenarios()[line.removeprefix("- name: ")]
            elif line.startswith("  message: "):
                actual, expected = run_scenario(scenario), scenario.expected
                if replace(actual, message=expected.message) == expected:
                    lines[index] = f"  message: {json.dumps(actual.message)}"
                else:
                    sys.stderr.write(f"{scenario.name}: expected {expected}, got {actual}\n")
                    status = 1
        path.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return status


if __name__ == "__main__":
    sys.exit(main())
