"""The exit statuses, which scripts rely on."""

from __future__ import annotations

from enum import IntEnum


class Exit(IntEnum):
    """A command's exit status; `MEANINGS` says what each one means."""

    OK = 0
    PROBLEMS = 1
    USAGE = 2  # click's own status for a wrong command line
    REFUSED = 3
    UNKNOWN = 4
    UNREACHABLE = 5
    TIMEOUT = 6
    DECLINED = 7
    INTERRUPTED = 130


MEANINGS = {
    Exit.OK: "done, or nothing is wrong",
    Exit.PROBLEMS: "something is wrong with a cluster, or an order ended without its goal",
    Exit.USAGE: "the command line or the configuration is wrong; nothing was asked",
    Exit.REFUSED: "the arbiter refused the request; nothing changed",
    Exit.UNKNOWN: "it may or may not have been done: see `status` and `history`",
    Exit.UNREACHABLE: "no answer: credentials, permissions or the network",
    Exit.TIMEOUT: "it is not done in time; the order or the move goes on",
    Exit.DECLINED: "you answered no; nothing was done",
    Exit.INTERRUPTED: "interrupted by Ctrl-C; an order that was sent still stands",
}


class CommandError(Exception):
    """Ends a command with one sentence for the person and a status for the script."""

    def __init__(self, sentence: str, status: Exit) -> None:
        super().__init__(sentence)
        self.status = status
