"""A fake of the context object that Lambda passes to a handler."""

from __future__ import annotations

from dataclasses import dataclass

ACCOUNT, REGION = "123456789012", "eu-central-1"


@dataclass
class FakeLambdaContext:
    """The context of one invocation that has `remaining_ms` left when the handler starts."""

    remaining_ms: int
    aws_request_id: str = "request-1"
    invoked_function_arn: str = f"arn:aws:lambda:{REGION}:{ACCOUNT}:function:arbiter"

    def get_remaining_time_in_millis(self) -> int:
        return self.remaining_ms
