"""How the cluster's commands end, and that what a failing one says of it is kept."""

from __future__ import annotations

import time

import pytest
from eip_agent.calls.commands import NoAnswerError, ask, ended


def test_a_command_that_hangs_or_is_missing_is_told_as_that() -> None:
    began = time.monotonic()
    hangs = ended(["sleep", "5"], 0.2)
    assert time.monotonic() - began < 2
    assert (hangs.status, hangs.trouble()) == (None, "sleep: no answer within 0.2 s")
    missing = ended(["/nonexistent/crm_mon"], 0.2)
    assert (missing.status, missing.output) == (None, "")
    assert missing.trouble() == "crm_mon: cannot be run: No such file or directory"


def test_output_and_errors_are_kept_apart_and_a_failure_says_why() -> None:
    done = ended(["sh", "-c", "echo value; echo Permission denied >&2; exit 4"], 5.0)
    assert (done.output, done.errors) == ("value\n", "Permission denied\n")
    assert done.trouble() == "sh: exit status 4: Permission denied"
    assert done.trouble("better") == "sh: exit status 4: better"
    assert ended(["false"], 5.0).trouble() == "false: exit status 1: without a word"
    chatty = ended(["sh", "-c", "yes x | head -1000; exit 1"], 5.0)
    assert len(chatty.trouble()) < 250


def test_an_environment_is_added_to_the_agents_own() -> None:
    done = ended(["sh", "-c", "echo $CIB_file $PATH"], 5.0, {"CIB_file": "/x"})
    assert done.output.startswith("/x /")


@pytest.mark.parametrize(
    ("script", "why"),
    [
        ("echo '<r><error>Not connected</error></r>'; exit 1", "exit status 1: Not connected$"),
        ("head -c 9000000 /dev/zero", "printed more than 8 MiB"),
    ],
)
def test_a_failure_or_a_flood_is_no_answer(script: str, why: str) -> None:
    with pytest.raises(NoAnswerError, match=why):
        ask("sh -c", script)
