"""The decorator that declares on which variants a scenario runs, and with which limits."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pytest

from tests.cluster.harness import CONTROLS_VARIABLE
from tests.cluster.harness.checks import Limits, Violation

_MARKER = "scenario"
_TIMEOUT_SECONDS = 900

ONE_MOVE: Mapping[str, Any] = {"moves": 1, "restarts": 1}
"""The limits of a switchover or a failover, apart from the downtime."""
ONE_FENCED_MOVE: Mapping[str, Any] = {**ONE_MOVE, "fenced_nodes": 1, "lost_writes": 20}
"""The same for a database's failover. Replication is asynchronous, and 20 writes take 2 s."""


@dataclass(frozen=True)
class KnownDefect:
    """A defect that makes a case fail, until a fix makes it pass and the entry must be removed.

    Attributes:
        reason: What the product does wrong.
        check: The check that must fail.
        may_also_fail: Other checks that the defect affects. Any other failure fails the test.
    """

    reason: str
    check: str
    may_also_fail: Sequence[str] = ()


class KnownDefectError(AssertionError):
    """A case has failed exactly as its `KnownDefect` predicts."""


@dataclass(frozen=True)
class Case:
    """One scenario on one variant. See `scenario` for the other attributes.

    Attributes:
        is_control: True if a stock agent moves the IP instead of EIP Arbiter.
        is_tuned: True if the case is the tuned control.
    """

    variant: str
    limits: Limits
    in_ci: bool = False
    has_control: bool = False
    active_node: str = "n1"
    migrates_from: str = ""
    known_defect: KnownDefect | None = None
    has_tuned_control: bool = False
    needs_idle_machine: bool = False
    is_control: bool = False
    is_tuned: bool = False

    def raise_for(self, violations: Sequence[Violation]) -> None:
        """Fail the test if there are violations."""
        if not violations:
            return
        text = "\n".join(f"{violation.check}: {violation.text}" for violation in violations)
        defect, failed = self.known_defect, {violation.check for violation in violations}
        if defect and failed.difference(defect.may_also_fail) == {defect.check}:
            raise KnownDefectError(text)
        raise AssertionError(text)


def scenario(
    *variants: str,
    in_ci: bool = False,
    has_control: bool = False,
    active_node: str = "n1",
    migrates_from: str = "",
    known_defect: KnownDefect | None = None,
    has_tuned_control: bool = False,
    needs_idle_machine: bool = False,
    **limits: Any,
) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Run a test on some variants. Repeat the decorator for variants that need other limits.

    Args:
        *variants: Keys of `VARIANTS`.
        in_ci: Run the case for every change. All other cases run nightly.
        has_control: The scenario can also run on the control, which is measured but not checked.
            See `CONTROLS_VARIABLE`.
        active_node: The node that runs the service at first, unless the service is a database.
        migrates_from: A key of `STOCK_AGENTS`. The cluster then starts with that resource agent,
            and without EIP Arbiter.
        known_defect: Makes the case a strict expected failure.
        has_tuned_control: The same for a control in which Pacemaker ignores a failed monitor of
            `awseip`.
        needs_idle_machine: The result depends on the machine's speed, so the case must run alone.
            That always applies to a control, whose only purpose is a measurement.
        **limits: The fields of `Limits`.
    """
    assert not (in_ci and needs_idle_machine), "CI runs its cases beside other tests"
    cases = [
        Case(
            name,
            Limits(**limits),
            in_ci,
            has_control,
            active_node,
            migrates_from,
            known_defect,
            has_tuned_control,
            needs_idle_machine,
        )
        for name in variants
    ]
    return getattr(pytest.mark, _MARKER)(cases)  # type: ignore[no-any-return]


def list_parameters(test: pytest.Item) -> Iterator[Any]:
    """Yield a value of the parameter `case` for each case that a test's decorators declare."""
    for marker in reversed(list(test.iter_markers(_MARKER))):
        for case in marker.args[0]:
            name = "-from-".join(filter(None, (case.variant, case.migrates_from)))
            yield pytest.param(case, id=name, marks=build_marks(case))
            if os.environ.get(CONTROLS_VARIABLE) != "1":
                continue
            control = replace(case, is_control=True, in_ci=False, known_defect=None)
            if case.has_control:
                yield pytest.param(control, id=f"{name}-control", marks=build_marks(control))
            if case.has_tuned_control:
                tuned = replace(control, is_tuned=True)
                yield pytest.param(tuned, id=f"{name}-tuned-control", marks=build_marks(tuned))


def build_marks(case: Case) -> list[pytest.MarkDecorator]:
    """Return the pytest marks that decide when and how a case runs."""
    marks = [pytest.mark.real_cluster, pytest.mark.timeout(_TIMEOUT_SECONDS)]
    if not case.in_ci:
        marks.append(pytest.mark.nightly)
    if case.needs_idle_machine or case.is_control:
        marks.append(pytest.mark.needs_idle_machine)
    if defect := case.known_defect:
        marks.append(pytest.mark.xfail(reason=defect.reason, raises=KnownDefectError, strict=True))
    return marks
