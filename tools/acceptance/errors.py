"""The errors of the acceptance test."""

from __future__ import annotations

from botocore.exceptions import BotoCoreError, ClientError


class AcceptanceError(Exception):
    """An anticipated failure, with a message for the user."""


class WaitTimeoutError(AcceptanceError):
    """A condition was not met in time."""


class NodeUnreachableError(AcceptanceError):
    """A node did not respond to a Systems Manager command."""


class PrerequisiteError(AcceptanceError):
    """A check must be skipped because of the result of an earlier check."""

    def __init__(self, check_id: str) -> None:
        super().__init__(f"requires `{check_id}`")


def describe_error(error: Exception) -> str:
    """Return the message of an error, preceded by its type if the error was not anticipated."""
    if isinstance(error, (AcceptanceError, BotoCoreError, ClientError)):
        return str(error)
    return f"{type(error).__name__}: {error}"
