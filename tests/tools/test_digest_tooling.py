"""A timeline digest changes with behavior, and with nothing else."""

from __future__ import annotations

import ast
import codecs
import enum
import re
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.simulation import digests
from tests.simulation.event_log import EventLog
from tests.simulation.faults.schedules import Fault
from tests.simulation.scripted_run import make_scripted_setup
from tests.simulation.setups import make_setup
from tests.simulation.world import Result, run
from tools.source_tree import build_isolated_environment, copy_project

PRODUCT = ("layers/contract/src", "layers/core/src", "node_agent/src", "functions")
PACKAGES = ("eip_contract", "eip_arbiter", "eip_agent")
SEEDS = range(1, 7)
FAILOVER = make_scripted_setup(1, 100.0, Fault("holder_dies", 60.0, 30.0, 0, 0, 0.5))
INNER_WORD = re.compile(r"(?<= )[a-z]{2,}(?= )")


class Color(enum.StrEnum):
    RED = "red"


@pytest.mark.parametrize("value", ["n1 is unreachable", Color.RED, KeyError("n1"), {"n1"}, 0.1])
def test_event_log_rejects_a_field_that_is_not_a_word_or_an_integer(value: Any) -> None:
    with pytest.raises(TypeError):
        EventLog(keep_lines=False).record(0.0, "alert", subject=value)


def test_events_of_a_failover_include_the_fault_the_rule_and_the_ec2_call() -> None:
    events = [line.split() for line in run(FAILOVER, keep_timeline=True).event_lines]
    after_fault = [fields for at, *fields in events if float(at) >= 60.0]
    kinds = {fields[0] for fields in after_fault}
    assert {"fault-start", "report-sent", "ocf-action", "association-changed"} <= kinds
    assert ["decision", "rule=R070"] in after_fault
    assert ["ec2-call", "call=associate"] in [fields[:2] for fields in after_fault]


def test_digest_changes_when_the_failover_takes_longer() -> None:
    slower = replace(FAILOVER, challenge_timeout_ms=FAILOVER.challenge_timeout_ms + 500)
    assert run(slower).digest != run(FAILOVER).digest


def test_comparison_lists_changed_and_unrecorded_seeds_and_the_next_commands(
    tmp_path: Path,
) -> None:
    first, second, third = (Result(make_setup(seed), digest=f"d{seed}") for seed in (1, 2, 3))
    digests.write_digests([second, first], tmp_path / "digests.txt")
    recorded = digests.read_digests(tmp_path / "digests.txt")

    assert not digests.describe_changes([first, second], recorded)
    message = digests.describe_changes([first, replace(second, digest="other"), third], recorded)
    assert ": 2, 3\n" in message
    assert "--diff --first 2" in message
    assert digests.RECORD_COMMAND in message


@pytest.mark.parametrize(
    ("after", "expected"),
    [
        (["a", "b"], []),
        (["a", "c"], ["  a", "- b", "+ c"]),
        (["a"], ["  a", "- b", "+ (end of the run)"]),
    ],
)
def test_first_difference_is_shown_after_the_common_events(
    after: list[str], expected: list[str]
) -> None:
    assert digests.describe_first_difference(["a", "b"], after).splitlines() == expected


@pytest.fixture(scope="module")
def baseline() -> list[Result]:
    return [run(make_setup(seed)) for seed in SEEDS]


@pytest.fixture
def project(tmp_path: Path, baseline: list[Result]) -> Path:
    """Return a copy of the project in which the digests of the working tree are recorded."""
    root = copy_project(tmp_path / "project")
    digests.write_digests(baseline, root / digests.DIGESTS.relative_to(digests.ROOT))
    return root


def simulate(root: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "tests.simulation", *arguments],
        cwd=root,
        env=build_isolated_environment() | {"PYTHONHASHSEED": "12345"},
        capture_output=True,
        text=True,
        check=False,
    )


def edit_sources(root: Path, folders: tuple[str, ...], edit: Callable[[str], str]) -> None:
    for folder in folders:
        for path in (root / folder).rglob("*.py"):
            path.write_text(edit(path.read_text(encoding="utf-8")), encoding="utf-8")


def reword_messages(source: str) -> str:
    """Replace each lowercase word that is between two spaces in a string with a longer word."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            node.value = INNER_WORD.sub(lambda m: codecs.encode(m[0], "rot13") + "x", node.value)
    return ast.unparse(tree)


def rename_classes(source: str) -> str:
    """Change the name that each class shows at run time, for example in `repr`."""
    names = [node.name for node in ast.parse(source).body if isinstance(node, ast.ClassDef)]
    return source + "".join(f"\n{n}.__name__ = {n}.__qualname__ = 'New{n}'" for n in names)


def move_packages(root: Path) -> None:
    """Give every module of the product a new import path."""
    for package in PACKAGES:
        (folder,) = root.glob(f"**/src/{package}")
        folder.rename(folder.with_name(f"moved_{package}"))
    name = re.compile(rf"\b({'|'.join(PACKAGES)})\b")
    edit_sources(root, (".",), lambda source: name.sub(r"moved_\1", source))


@pytest.mark.timeout(600)
def test_digests_stay_the_same_when_messages_are_reworded_and_code_is_moved(project: Path) -> None:
    """The copy also runs with another hash seed, and in worker processes."""
    edit_sources(project, PRODUCT, lambda source: rename_classes(reword_messages(source)))
    move_packages(project)

    done = simulate(project, "--digests", "compare", "--seeds", str(len(SEEDS)), "--jobs", "2")

    assert f"All {len(SEEDS)} seeds match" in done.stdout, done.stdout + done.stderr


@pytest.mark.timeout(600)
def test_changed_rule_id_fails_the_comparison_and_is_shown_as_the_first_difference(
    project: Path,
) -> None:
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
    for command in (("init",), ("add", "."), ("commit", "--no-gpg-sign", "-m", "Record digests")):
        subprocess.run(["git", *identity, *command], cwd=project, check=True, capture_output=True)
    edit_sources(project, PRODUCT, lambda source: re.sub(r"(?i)\b(r)050", r"\g<1>059", source))

    compared = simulate(project, "--digests", "compare", "--seeds", "1", "--jobs", "1")
    difference = simulate(project, "--diff", "--first", "1").stdout.splitlines()

    assert compared.returncode == 1
    assert digests.RECORD_COMMAND in compared.stdout, compared.stderr
    assert "rule=R050" in next(line for line in difference if line.startswith("-"))
    assert "rule=R059" in next(line for line in difference if line.startswith("+"))
