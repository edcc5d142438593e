"""Running commands, and describing their failures."""

from __future__ import annotations

import time

import pytest
from eip_agent.system import CommandError, check_command, run_command


def test_timeout_and_missing_command_have_distinct_errors() -> None:
    started_at = time.monotonic()
    timed_out = run_command(["sleep", "5"], 0.2)
    assert time.monotonic() - started_at < 2
    assert (timed_out.status, timed_out.describe_error()) == (None, "sleep: timed out after 0.2 s")
    missing = run_command(["/nonexistent/crm_mon"], 0.2)
    assert (missing.status, missing.output) == (None, "")
    assert missing.describe_error() == "crm_mon: cannot be run: No such file or directory"


def test_failed_command_keeps_both_output_streams_and_describes_the_error() -> None:
    result = run_command(["sh", "-c", "echo value; echo Permission denied >&2; exit 4"], 5.0)
    assert (result.output, result.errors) == ("value\n", "Permission denied\n")
    assert result.describe_error() == "sh: exit status 4: Permission denied"
    assert result.describe_error("better") == "sh: exit status 4: better"
    assert run_command(["false"], 5.0).describe_error() == "false: exit status 1: no output"
    verbose = run_command(["sh", "-c", "yes x | head -1000; exit 1"], 5.0)
    assert len(verbose.describe_error()) < 250


def test_environment_is_added_to_the_inherited_environment() -> None:
    result = run_command(["sh", "-c", "echo $CIB_file $PATH"], 5.0, {"CIB_file": "/x"})
    assert result.output.startswith("/x /")


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("echo '<r><error>Not connected</error></r>'; exit 1", "exit status 1: Not connected$"),
        ("head -c 9000000 /dev/zero", "printed more than 8 MiB"),
    ],
)
def test_check_command_raises_on_failure_or_excessive_output(script: str, message: str) -> None:
    with pytest.raises(CommandError, match=message):
        check_command("sh", "-c", script)
