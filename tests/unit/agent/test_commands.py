"""How the cluster's commands end, and that what a failing one says of it is kept."""

from __future__ import annotations

import time

import pytest
from eip_agent.system import CommandError, check_command, run_command


def test_a_command_that_hangs_or_is_missing_is_told_as_that() -> None:
    began = time.monotonic()
    hangs = run_command(["sleep", "5"], 0.2)
    assert time.monotonic() - began < 2
    assert (hangs.status, hangs.describe_error()) == (None, "sleep: no answer within 0.2 s")
    missing = run_command(["/nonexistent/crm_mon"], 0.2)
    assert (missing.status, missing.output) == (None, "")
    assert missing.describe_error() == "crm_mon: cannot be run: No such file or directory"


def test_output_and_errors_are_kept_apart_and_a_failure_says_why() -> None:
    done = run_command(["sh", "-c", "echo value; echo Permission denied >&2; exit 4"], 5.0)
    assert (done.output, done.errors) == ("value\n", "Permission denied\n")
    assert done.describe_error() == "sh: exit status 4: Permission denied"
    assert done.describe_error("better") == "sh: exit status 4: better"
    assert run_command(["false"], 5.0).describe_error() == "false: exit status 1: without a word"
    chatty = run_command(["sh", "-c", "yes x | head -1000; exit 1"], 5.0)
    assert len(chatty.describe_error()) < 250


def test_an_environment_is_added_to_the_agents_own() -> None:
    done = run_command(["sh", "-c", "echo $CIB_file $PATH"], 5.0, {"CIB_file": "/x"})
    assert done.output.startswith("/x /")


@pytest.mark.parametrize(
    ("script", "why"),
    [
        ("echo '<r><error>Not connected</error></r>'; exit 1", "exit status 1: Not connected$"),
        ("head -c 9000000 /dev/zero", "printed more than 8 MiB"),
    ],
)
def test_a_failure_or_a_flood_is_no_answer(script: str, why: str) -> None:
    with pytest.raises(CommandError, match=why):
        check_command("sh", "-c", script)
