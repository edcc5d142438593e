"""Tests of `python -m tests.generated_clusters` and of its shrinker."""

from __future__ import annotations

import pytest

from tests.generated_clusters import __main__ as command
from tests.generated_clusters.properties import PROPERTIES, check_ban, check_setup
from tests.generated_clusters.runs import Result, check_cluster
from tests.generated_clusters.shrinker import shrink

GROUP = ("primitive ip", "primitive app", "group web ip app")
PASSED = Result(GROUP, is_usable=True, evaluated=set(PROPERTIES))
WITHOUT_BAN = Result(GROUP, is_usable=True, evaluated=set(PROPERTIES) - {check_ban})
UNUSABLE = Result(GROUP, is_usable=False)
FAILED = Result(GROUP, is_usable=True, evaluated={check_setup}, violations={check_setup: "moved"})


@pytest.mark.parametrize(
    ("results", "error"),
    [
        ([PASSED, WITHOUT_BAN, PASSED, UNUSABLE], ""),
        ([WITHOUT_BAN], ""),
        ([PASSED, PASSED, UNUSABLE], "error: 1 of 3 clusters are unusable"),
        ([WITHOUT_BAN, WITHOUT_BAN], "error: check_ban was never evaluated"),
        ([PASSED, FAILED], "seed 2: check_setup: moved"),
    ],
)
def test_run_fails_if_it_finds_a_violation_or_proves_too_little(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    results: list[Result],
    error: str,
) -> None:
    monkeypatch.setattr(command, "check_seeds", lambda *_: results)
    monkeypatch.setattr("sys.argv", ["generated_clusters", "--seeds", str(len(results))])
    assert command.main() == bool(error)
    assert error in capsys.readouterr().out


def test_cluster_that_cannot_run_its_application_is_unusable() -> None:
    result = check_cluster((*GROUP, "locate app n1 -INFINITY", "locate app n2 -INFINITY"))
    assert (result.is_usable, result.evaluated) == (False, set())


def test_move_that_fails_with_awseip_is_not_counted() -> None:
    result = check_cluster((*GROUP, "locate app n2 -INFINITY", "then ban IP"), [check_ban])
    assert (result.is_usable, result.evaluated) == (True, set())


def test_shrinking_keeps_only_the_service_and_the_causes() -> None:
    causes = ("primitive volume", "colocate APP volume INFINITY")
    others = ("clone locks", "order locks-clone APP", "node n3", "locate IP n3 50", "fencing")
    smallest = shrink((*GROUP, *others, *causes), lambda facts: set(causes) <= set(facts))
    assert smallest == (*GROUP, *causes)
