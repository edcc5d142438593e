"""Generates `docs/internals/rules.md` from the rule table and the corpus.

Run `python -m tools.docs`. A test fails if the page is out of date.
"""

from __future__ import annotations

from collections.abc import Iterator

from eip_arbiter.decision.rules import RULES

from tests.unit.rules.reading import Scenario, corpus
from tools.docs import ROOT

PAGE = ROOT / "docs/internals/rules.md"
HEAD = """# Rules

*For people who want to know what the arbiter decides in a certain situation, or who read a rule's
id in the history. `make docs` generates this page from the code and from the tests' scenarios.*

The first rule that applies decides. [Design](design.md#rules) has all of them in one table. Each
example below is a test: first the situation, then the arbiter's message. What an example does
not mention is healthy, and every node has just reported.
"""


def main() -> None:
    """Write the page."""
    PAGE.write_text(page(), encoding="utf-8")


def page() -> str:
    """Return the page as Markdown."""
    lines = [HEAD]
    for rule in RULES:
        lines.extend(_format_rule(rule_id(rule.__name__), (rule.__doc__ or "").partition("\n")[0]))
    return "\n".join(lines)


def rule_id(function_name: str) -> str:
    """Return the rule ID for a function name, for example `R070` for `r070_silent`."""
    return function_name.partition("_")[0].upper()


def _format_rule(rule: str, summary: str) -> Iterator[str]:
    scenarios = corpus().values()
    firing = [scenario for scenario in scenarios if scenario.expected.rule == rule]
    near_misses = [scenario for scenario in scenarios if scenario.narrowly_not == rule]
    kinds = sorted({scenario.expected.kind for scenario in firing})
    yield f"## {rule}\n\n{summary}  \nDecision: {' or '.join(kinds)}.\n"
    yield from map(_format_match, firing)
    yield "\nAlmost, but not this rule:\n"
    yield from map(_format_near_miss, near_misses)
    yield ""


def _format_match(scenario: Scenario) -> str:
    return f"- **{scenario.name}**: {scenario.description}  \n  {_format_message(scenario)}"


def _format_near_miss(scenario: Scenario) -> str:
    fact = scenario.but[0]
    return (
        f"- **{scenario.name}** is `{scenario.like}` with another `{fact}`: "
        f"{scenario.description}  \n"
        f"  {scenario.expected.rule}: {_format_message(scenario)}"
    )


def _format_message(scenario: Scenario) -> str:
    return f"*{scenario.expected.message}*"


if __name__ == "__main__":
    main()
