"""The parts of a plan. Planners and checks yield them, and change nothing."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple, TypeVar, Union

from eip_agent.finding import Finding, Level
from eip_agent.setup import NotReadyError, SetupError
from eip_agent.setup.swap.edits import Command, Marker, Probe

refuse = partial(Finding, Level.FAILURE)
wait_for = partial(Finding, Level.PENDING)
warn = partial(Finding, Level.WARNING)
note = partial(Finding, Level.NOTE)


class Change(NamedTuple):
    """A sentence for the operator, and any commands for it that need no maintenance mode."""

    text: str
    commands: tuple[Command, ...] = ()


Step = Union[Change, Finding]
AnyPlan = TypeVar("AnyPlan", bound="Plan")


@dataclass(frozen=True)
class Swap:
    """The change of some resources' agents on this node.

    Attributes:
        commands: The commands to run first. They leave the cluster in maintenance mode.
        marker: The swap that must prove complete before any other command runs, if there is one.
        probes: The tests that must pass before anything is changed, by resource.
        other_nodes: The nodes that run resources whose agents must still be swapped.
        definitions: The new definition of each primitive whose agent the commands change.
        first_node: The node on which the command must run before it can run here, or "".
    """

    commands: tuple[Command, ...] = ()
    marker: Marker | None = None
    probes: Mapping[str, Probe] = field(default_factory=dict)
    other_nodes: tuple[str, ...] = ()
    definitions: Mapping[str, ET.Element] = field(default_factory=dict)
    first_node: str = ""


@dataclass(frozen=True)
class Plan:
    """The remaining work on this node.

    Attributes:
        steps: The changes and the findings, in the order in which they are shown and applied.
        swap: What precedes the commands of the steps.
        followed: The followed resource of each mover, and of each earlier replacement.
    """

    steps: tuple[Step, ...] = ()
    swap: Swap = Swap()
    followed: Mapping[str, str] = field(default_factory=dict)

    @property
    def changes(self) -> list[str]:
        """A sentence for each change."""
        return [each.text for each in self.steps if isinstance(each, Change) and each.text]

    @property
    def final_commands(self) -> list[Command]:
        """The commands that end maintenance mode and make the other changes."""
        return [x for each in self.steps if isinstance(each, Change) for x in each.commands]

    def list_findings(self, *levels: Level) -> list[Finding]:
        """Return the findings of some levels."""
        return [each for each in self.steps if isinstance(each, Finding) and each.level in levels]

    def extend(self: AnyPlan, steps: Iterable[Step]) -> AnyPlan:  # noqa: PYI019 - for Python 3.9
        """Return the plan with more steps."""
        return replace(self, steps=(*self.steps, *steps))


def describe(finding: Finding) -> str:
    """Return a finding with its remediation."""
    return f"{finding.message} {finding.remediation}".rstrip()


def require(findings: Iterable[Finding]) -> None:
    """Raise `SetupError` with all failures, or else `NotReadyError` if anything is pending."""
    unique = list(dict.fromkeys(findings))
    for level, error in ((Level.FAILURE, SetupError), (Level.PENDING, NotReadyError)):
        texts = [describe(each) for each in unique if each.level is level]
        if len(texts) > 1:
            items = ("  - " + each.replace("\n", "\n    ") for each in texts)
            raise error("\n".join((f"Setup has found {len(texts)} obstacles:", *items)))
        if texts:
            raise error(texts[0])
