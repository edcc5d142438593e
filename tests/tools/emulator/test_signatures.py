"""The emulator rejects a signature with the wrong time, and uses each service's own error."""

from __future__ import annotations

import pytest
from botocore.exceptions import ClientError

from tools.lab.emulator import server
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.signatures import verify_signature_age

SERVICES = {
    "dynamodb": ("list_tables", 15, ("InvalidSignatureException", 400)),
    "events": ("list_event_buses", 5, ("InvalidSignatureException", 400)),
    "lambda": ("list_functions", 5, ("InvalidSignatureException", 403)),
    "ec2": ("describe_addresses", 5, ("AuthFailure", 401)),
    "sns": ("list_topics", 5, ("SignatureDoesNotMatch", 403)),
    "s3": ("list_buckets", 15, ("RequestTimeTooSkewed", 403)),
}
"""For each service, an operation, the limit in minutes, and the error code with its HTTP status."""


@pytest.mark.parametrize("direction", [-1, 1], ids=["client behind", "client ahead"])
@pytest.mark.parametrize("service", SERVICES)
def test_signature_is_rejected_only_beyond_the_limit_of_its_service(
    aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch, service: str, direction: int
) -> None:
    operation, limit_minutes, error = SERVICES[service]

    def call_with_clock_error(minutes: int) -> tuple[str, int] | None:
        monkeypatch.setattr(
            server,
            "verify_signature_age",
            lambda request, now: verify_signature_age(request, now - direction * minutes * 60),
        )
        try:
            getattr(aws.client(service), operation)()
        except ClientError as raised:
            response = raised.response
            return response["Error"]["Code"], response["ResponseMetadata"]["HTTPStatusCode"]
        return None

    # The emulator does not implement all of these operations, so a call may fail for that reason.
    assert call_with_clock_error(limit_minutes - 1) == call_with_clock_error(0) != error
    assert call_with_clock_error(limit_minutes + 1) == error
