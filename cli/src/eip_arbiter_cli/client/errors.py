"""The CLI's errors and exit codes.

Expected failures are raised as `CommandError`, which carries a message and an exit code.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum

from botocore import exceptions

from eip_arbiter_cli.client.credentials import CredentialsError, is_aws_failure
from eip_arbiter_cli.client.debug_log import (
    redact,
)


class ExitCode(IntEnum):
    """The exit codes of the CLI. Scripts rely on the values; see `EXIT_CODE_DESCRIPTIONS`."""

    OK = 0
    PROBLEMS = 1
    USAGE = 2  # Click also uses 2 for an invalid command line.
    REFUSED = 3
    UNKNOWN = 4
    UNREACHABLE = 5
    TIMEOUT = 6
    DECLINED = 7
    INTERRUPTED = 130


EXIT_CODE_DESCRIPTIONS = {
    ExitCode.OK: "Success, or no problems were found",
    ExitCode.PROBLEMS: "A cluster has a problem, or a request or a probe failed",
    ExitCode.USAGE: "Invalid command line or configuration; nothing was changed",
    ExitCode.REFUSED: "The request was refused; nothing was changed",
    ExitCode.UNKNOWN: "The outcome is unknown; check `status` and `history`",
    ExitCode.UNREACHABLE: "The arbiter is unavailable, or you have no access to it",
    ExitCode.TIMEOUT: "Timed out; the request or move is still in progress",
    ExitCode.DECLINED: "You declined the prompt; nothing was changed",
    ExitCode.INTERRUPTED: "Interrupted by Ctrl-C; a submitted request stays pending",
}
"""The description of each exit code, as shown by --help."""


class CommandError(Exception):
    """An error that ends the command with a message for the user. The message is redacted.

    Attributes:
        exit_code: The exit code of the process.
    """

    def __init__(self, message: str, exit_code: ExitCode) -> None:
        super().__init__(redact(message))
        self.exit_code = exit_code


class AwsFailureError(CommandError):
    """A call failed for a reason other than the user's settings, credentials or permissions."""


class AccessDeniedError(CommandError):
    """IAM denied a call, so the call had no effect."""


class UnknownClusterError(CommandError):
    """The arbiter has no state for the cluster, because none of its nodes has reported."""


class StackNotFoundError(CommandError):
    """CloudFormation has no stack with the requested name."""


@contextmanager
def translate_aws_errors(no_response_code: ExitCode = ExitCode.UNREACHABLE) -> Iterator[None]:
    """Convert botocore exceptions in the `with` block to a CommandError with a helpful message.

    Args:
        no_response_code: The exit code if a request might have been sent but got no response.
    """
    try:
        yield
    except CredentialsError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error
    except exceptions.NoRegionError as error:
        message = "No AWS region is configured. Set AWS_REGION or pass --region."
        raise CommandError(message, ExitCode.USAGE) from error
    except exceptions.ProfileNotFound as error:
        raise CommandError(f"{error}. Run: aws configure list-profiles", ExitCode.USAGE) from error
    except (
        exceptions.ConfigParseError,
        exceptions.InvalidConfigError,
        exceptions.InvalidDefaultsMode,
        exceptions.InvalidRetryModeError,
    ) as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    except exceptions.ClientError as error:
        raise _convert_client_error(error) from error
    except (
        exceptions.ConnectTimeoutError,
        exceptions.EndpointConnectionError,
        exceptions.ProxyConnectionError,
    ) as error:
        # No connection was established, so the request was not sent.
        raise AwsFailureError(f"Cannot connect to AWS: {error}", ExitCode.UNREACHABLE) from error
    except exceptions.BotoCoreError as error:
        raise AwsFailureError(f"AWS did not respond: {error}", no_response_code) from error


def _convert_client_error(error: exceptions.ClientError) -> CommandError:
    """Return the CommandError for an error response from AWS."""
    code, details = error.response["Error"]["Code"], error.response["Error"].get("Message", "")
    # CloudFormation has no specific code for a missing stack. The only parameter of this call is
    # the stack's name, and no stack exists under an invalid name either.
    if code == "ValidationError" and error.operation_name == "DescribeStacks":
        return StackNotFoundError(details, ExitCode.USAGE)
    if code in {"AccessDenied", "AccessDeniedException"}:
        message = (
            f"Access denied: {details}. You need the policy in the output OperatorPolicyArn. "
            "The policy in ReadOnlyPolicyArn allows only list, status, history and doctor."
        )
        return AccessDeniedError(message, ExitCode.UNREACHABLE)
    if code == "UnauthorizedOperation":  # The stack's policies allow no call to EC2.
        return AccessDeniedError(f"Access denied: {details}", ExitCode.UNREACHABLE)
    # Whatever the reason, the arbiter is unavailable if it cannot be found or invoked.
    if is_aws_failure(error) or error.operation_name in {"DescribeStacks", "Invoke"}:
        return AwsFailureError(f"AWS returned an error ({code}): {details}", ExitCode.UNREACHABLE)
    # Earlier calls of the command might have made changes, which the exit code REFUSED would deny.
    message = f"AWS refused {error.operation_name} ({code}): {details}"
    return CommandError(message, ExitCode.PROBLEMS)
