"""The cluster's commands, run without a shell and within a time.

What a command that fails says of it is kept: whoever asks it says so, instead of "no answer".
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Callable

Say = Callable[..., None]
ToolRunner = Callable[[list[str]], str]
"""`System.try_command` for one command."""

CHANGE_TIMEOUT_SECONDS = 10.0
"""A tool that changes something waits for the answers of Pacemaker's daemons."""
QUERY_TIMEOUT_SECONDS = 5.0
_LONGEST_TROUBLE = 200
_LONGEST_ANSWER = 8 * 2**20  # parsed, it takes many times as much memory
_ERROR = re.compile(r"<error>([^<]*)</error>")


class CommandError(Exception):
    """A command gave no answer; the message says which one, and why."""


@dataclass(frozen=True)
class CommandResult:
    """How a command ended.

    Without a `status` it could not be run or was too slow, and `errors` says so; otherwise that is
    what it wrote to its standard error.
    """

    command: str
    status: int | None
    output: str
    errors: str = ""

    @property
    def combined_output(self) -> str:
        """All that it wrote, errors last."""
        return self.output + self.errors

    def describe_error(self, reason: str = "") -> str:
        """One line on why this is no answer: the command, how it ended, and what it said.

        Args:
            reason: what it said, where that is known better than by its standard error.
        """
        text = " ".join((reason or self.errors or self.output).split())
        if len(text) > _LONGEST_TROUBLE:
            text = f"{text[:_LONGEST_TROUBLE]}..."
        if self.status is None:
            return f"{self.command}: {text}"
        return f"{self.command}: exit status {self.status}: {text or 'without a word'}"


def run_command(
    command: Sequence[str],
    timeout_seconds: float,
    environment: Mapping[str, str] | None = None,
    **user: Any,
) -> CommandResult:
    """Runs a command to its end; `environment` is added to our own, `user` says as whom."""
    name = os.path.basename(command[0])
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout_seconds,
            check=False,
            env={**os.environ, **environment} if environment else None,
            **user,
        )
    except subprocess.TimeoutExpired:
        return CommandResult(name, None, "", f"no answer within {timeout_seconds:g} s")
    except OSError as error:
        return CommandResult(name, None, "", f"cannot be run: {error.strerror}")
    texts = (text.decode("utf-8", "replace") for text in (done.stdout, done.stderr))
    return CommandResult(name, done.returncode, *texts)


def check_command(
    program: str,
    *arguments: str,
    good: Collection[int] = (0,),
    seconds: float = QUERY_TIMEOUT_SECONDS,
    environment: Mapping[str, str] | None = None,
) -> CommandResult:
    """Runs a program as the settings name it; raises `CommandError` unless its status is good."""
    done = run_command([*shlex.split(program), *arguments], seconds, environment)
    if done.status not in good:
        raise CommandError(done.describe_error(" ".join(_ERROR.findall(done.output))))
    if len(done.output) > _LONGEST_ANSWER:
        raise CommandError(f"{done.command} printed more than {_LONGEST_ANSWER // 2**20} MiB")
    return done
