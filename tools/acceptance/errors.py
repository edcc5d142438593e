"""The errors of the acceptance test."""

from __future__ import annotations

from botocore.exceptions import BotoCoreError, ClientError


class AcceptanceError(Exception):
    """An anticipated error, with a message for the user. It proves nothing about an assumption."""


class CheckFailedError(AcceptanceError):
    """A check has observed something other than what the project assumes."""


def describe_error(error: Exception) -> str:
    """Return the message of an error, preceded by its type if the error was not anticipated."""
    if isinstance(error, (AcceptanceError, BotoCoreError, ClientError)):
        return str(error)
    return f"{type(error).__name__}: {error}"
