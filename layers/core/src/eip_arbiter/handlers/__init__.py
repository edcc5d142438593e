"""What each Lambda function does with one event.

The modules in `functions/` create the AWS clients and pass them to these handlers. The tests and
the simulation call the same handlers with fakes, so they cannot wire the product differently.
"""

from __future__ import annotations

from typing import Protocol


class LambdaContext(Protocol):
    """The parts of Lambda's context object that the handlers use.

    See https://docs.aws.amazon.com/lambda/latest/dg/python-context.html
    """

    aws_request_id: str
    invoked_function_arn: str

    def get_remaining_time_in_millis(self) -> int:
        """Return the milliseconds until Lambda ends the invocation."""
