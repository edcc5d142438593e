"""Apply random Cosmic Ray mutations to the failover rules, and list those that the unit tests miss.

Each mutation is made in a temporary copy of the project. A surviving mutant needs a review rather
than a fix, because some mutations do not change behavior. The exit status is therefore 1 only if
the tests fail without any mutation.
"""

from __future__ import annotations

import argparse
import difflib
import random
import signal
import sys
import tempfile
from pathlib import Path
from typing import Any

from cosmic_ray import ast, mutating, plugins

from tools.planted_bugs.bugs import Bug
from tools.planted_bugs.runner import Outcome, run_tests, run_with_bug
from tools.source_tree import ROOT, copy_project

RULES = "layers/core/src/eip_arbiter/decision/rules.py"
TESTS = "tests/unit/rules"


def list_mutations() -> list[tuple[Any, int]]:
    """Return each possible mutation as a Cosmic Ray operator and the number of its occurrence."""
    nodes = list(ast.ast_nodes(ast.get_ast_from_path(ROOT / RULES)))
    classes = [plugins.get_operator(name) for name in sorted(plugins.operator_names())]
    mutations = []
    for operator in (each() for each in classes if not each.arguments()):
        targets = [node for node in nodes for _ in operator.mutation_positions(node)]
        mutations += [
            (operator, occurrence)
            for occurrence, node in enumerate(targets)
            if not _is_in_annotation(node)
        ]
    return mutations


def _is_in_annotation(node: Any) -> bool:
    """Return True if a parso node is in a type annotation, where no test can detect a change."""
    while (parent := node.parent) is not None:
        previous = node.get_previous_sibling()
        if previous == "->" or (previous == ":" and parent.type in ("tfpdef", "annassign")):
            return True
        node = parent
    return False


def main() -> int:
    """Parse the command line and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.mutants", description=__doc__)
    parser.add_argument("--count", type=int, default=20, help="number of mutants (default: 20)")
    parser.add_argument("--seed", type=int, default=1, help="selects the mutants (default: 1)")
    arguments = parser.parse_args()
    # `make soak` stops its last batch with SIGTERM. Exit normally, so that the copies are removed.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    mutations = list_mutations()
    random.Random(arguments.seed).shuffle(mutations)  # noqa: S311 - not used for security
    selected = mutations[: arguments.count]
    source, caught = (ROOT / RULES).read_text(encoding="utf-8"), 0
    with tempfile.TemporaryDirectory(prefix="mutants-") as folder:
        root = copy_project(Path(folder) / "project")
        if (baseline := run_tests(root, [TESTS])).outcome is not Outcome.PASSED:
            print(f"{baseline.output}\nThe tests must pass before any code is mutated.")
            return 1
        for operator, occurrence in selected:
            mutated = mutating.mutate_code(source, operator, occurrence)
            bug = Bug("mutant", type(operator).__name__, RULES, source, mutated, TESTS)
            if run_with_bug(root, bug).outcome is Outcome.PASSED:
                diff = difflib.unified_diff(source.split("\n"), mutated.split("\n"), n=0)
                changed_lines = [line.rstrip() for line in diff][2:]  # Skip the two file headers.
                print(f"A mutant of {RULES} survived:", *changed_lines, sep="\n", flush=True)
            else:
                caught += 1
    print(f"The tests in {TESTS} caught {caught} of {len(selected)} mutants.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
