"""Error codes for failed calls to AWS or to the instance metadata service (IMDS).

A failure is classified once, where it occurs. The retry logic, `eip-agent status` and
`eip-agent doctor` use the error code. The error message is only displayed.

The arbiter is the Lambda function that decides which node gets a floating IP. Each node sends it
reports of the node's state, via EventBridge or the function's URL.
"""

from __future__ import annotations

import errno
import ssl
from enum import Enum
from http import HTTPStatus


class ErrorCode(str, Enum):
    """The cause of a failed call. The values appear in `eip-agent status --json`."""

    # General causes, used if no more specific cause is known. These values are also the possible
    # values of `AwsError.kind`.
    DNS = "dns"
    CONNECT = "connect"  # No connection could be opened.
    TLS = "tls"
    TIMEOUT = "timeout"
    CONNECTION = "connection"  # An open connection broke, or did not carry valid HTTP.
    THROTTLED = "throttled"
    HTTP = "http"  # The server failed, or its response is unusable.
    REFUSED = "refused"  # The server rejected the request, usually with HTTP 4xx.
    CREDENTIALS = "credentials"

    # The network path.
    NO_ROUTE = "no_route"
    CONNECTION_REFUSED = "connection_refused"
    PROXY_UNREACHABLE = "proxy_unreachable"
    PROXY_AUTHENTICATION = "proxy_authentication"
    PROXY_REJECTED = "proxy_rejected"
    CERTIFICATE_DATES = "certificate_dates"
    CERTIFICATE_NAME = "certificate_name"
    CERTIFICATE_UNTRUSTED = "certificate_untrusted"
    UNEXPECTED_RESPONSE = "unexpected_response"

    # The instance role and IMDS.
    IMDS_DISABLED = "imds_disabled"
    NO_ROLE = "no_role"
    ROLE_NOT_ASSUMABLE = "role_not_assumable"

    # Authentication and authorization.
    CLOCK_SKEW = "clock_skew"
    CREDENTIALS_EXPIRED = "credentials_expired"
    CREDENTIALS_UNKNOWN = "credentials_unknown"
    SIGNATURE_INVALID = "signature_invalid"
    WRONG_REGION = "wrong_region"
    REGION_DISABLED = "region_disabled"
    ACCESS_DENIED = "access_denied"
    DENIED_BY_KMS = "denied_by_kms"
    DENIED_BY_ENDPOINT_POLICY = "denied_by_endpoint_policy"
    DENIED_BY_OTHER_POLICY = "denied_by_other_policy"

    # The service.
    NOT_FOUND = "not_found"
    INVALID_REQUEST = "invalid_request"
    SERVER_ERROR = "server_error"
    STATE_UNREADABLE = "state_unreadable"  # The agent cannot parse the cluster's stored state.
    REPORT_SUPERSEDED = "report_superseded"  # The arbiter already has this report or a newer one.
    REPORT_REJECTED = "report_rejected"  # The arbiter rejected the report for another reason.


# AWS's error codes, without the suffix "Exception", which only some services add.
_AWS_CODES = {
    ErrorCode.CLOCK_SKEW: ("RequestTimeTooSkewed", "RequestExpired", "RequestInTheFuture"),
    ErrorCode.CREDENTIALS_EXPIRED: ("ExpiredToken",),
    ErrorCode.CREDENTIALS_UNKNOWN: (
        "UnrecognizedClient",
        "InvalidClientTokenId",
        "InvalidAccessKeyId",
        "InvalidToken",
    ),
    ErrorCode.SIGNATURE_INVALID: (
        "InvalidSignature",
        "SignatureDoesNotMatch",
        "IncompleteSignature",
        "MissingAuthenticationToken",
    ),
    ErrorCode.REGION_DISABLED: ("OptInRequired", "SubscriptionRequired"),
    ErrorCode.ACCESS_DENIED: (
        "AccessDenied",
        "NotAuthorized",
        "NotAuthorizedForSource",
        "NotAuthorizedForDetailType",
        "UnauthorizedOperation",
    ),
    ErrorCode.NOT_FOUND: ("ResourceNotFound", "InvalidAccountId"),
    ErrorCode.THROTTLED: (
        "Throttling",
        "Throttled",
        "TooManyRequests",
        "LimitExceeded",
        "RequestLimitExceeded",
        "ProvisionedThroughputExceeded",
    ),
    ErrorCode.SERVER_ERROR: (
        "Internal",
        "InternalError",
        "InternalFailure",
        "InternalServerError",
        "ServiceUnavailable",
        "Unavailable",
    ),
    ErrorCode.INVALID_REQUEST: (
        "Validation",
        "ValidationError",
        "InvalidAction",
        "InvalidArgument",
        "InvalidParameter",
        "InvalidParameterCombination",
        "InvalidParameterValue",
        "MalformedDetail",
        "MalformedQueryString",
        "NotFound",
        "RedactionFailure",
        "RequestEntityTooLarge",
        "Serialization",
        "UnknownOperation",
    ),
}
_BY_AWS_CODE = {name: code for code, names in _AWS_CODES.items() for name in names}

# AWS uses one error code for several causes, which only a phrase in its message distinguishes. The
# message may also quote ARNs. Each phrase includes a space, so it cannot match inside an ARN.
_BY_AWS_MESSAGE = {
    ErrorCode.SIGNATURE_INVALID: {
        "signature expired": ErrorCode.CLOCK_SKEW,
        "not yet current": ErrorCode.CLOCK_SKEW,
        "scoped to": ErrorCode.WRONG_REGION,
    },
    ErrorCode.ACCESS_DENIED: {
        " kms:": ErrorCode.DENIED_BY_KMS,
        "kms key ": ErrorCode.DENIED_BY_KMS,
        "vpc endpoint policy": ErrorCode.DENIED_BY_ENDPOINT_POLICY,
        "an explicit deny": ErrorCode.DENIED_BY_OTHER_POLICY,
        "service control policy": ErrorCode.DENIED_BY_OTHER_POLICY,
        "permissions boundary": ErrorCode.DENIED_BY_OTHER_POLICY,
    },
}

# The arbiter's reasons for rejecting a report that it received via the function URL.
_BY_REJECTION = {
    "stale": ErrorCode.REPORT_SUPERSEDED,
    "duplicate": ErrorCode.REPORT_SUPERSEDED,
    "rate_limited": ErrorCode.THROTTLED,
}

_BY_ERRNO: dict[int | None, ErrorCode] = {
    errno.ENETUNREACH: ErrorCode.NO_ROUTE,
    errno.EHOSTUNREACH: ErrorCode.NO_ROUTE,
    errno.ECONNREFUSED: ErrorCode.CONNECTION_REFUSED,
}

# The X509_V_ERR constants of OpenSSL's x509_vfy.h.
_BY_VERIFY_CODE = {
    9: ErrorCode.CERTIFICATE_DATES,  # CERT_NOT_YET_VALID
    10: ErrorCode.CERTIFICATE_DATES,  # CERT_HAS_EXPIRED
    62: ErrorCode.CERTIFICATE_NAME,  # HOSTNAME_MISMATCH
    64: ErrorCode.CERTIFICATE_NAME,  # IP_ADDRESS_MISMATCH
}


def classify_aws_error(status: int, aws_code: str, aws_message: str) -> ErrorCode:
    """Classify an error response of an AWS service.

    `status` is the HTTP status. `aws_code` is the error type in the response, such as
    "ThrottlingException", or "" if the response has no error type.
    """
    if code := _BY_AWS_CODE.get(aws_code.removesuffix("Exception")):
        # Some AWS error types have several causes, which only the message distinguishes.
        for phrase, specific_code in _BY_AWS_MESSAGE.get(code, {}).items():
            if phrase in aws_message.lower():
                return specific_code
        return code
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        return ErrorCode.THROTTLED
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return ErrorCode.SERVER_ERROR
    if status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
        return ErrorCode.PROXY_AUTHENTICATION
    # A response without an error type may not come from AWS at all.
    return ErrorCode.REFUSED if aws_code else ErrorCode.UNEXPECTED_RESPONSE


def classify_function_error(status: int, error_type: str, message: str) -> ErrorCode:
    """Classify an error response from the arbiter's Lambda function URL.

    Either the Lambda service rejected the call, or the arbiter's own code returned the error.
    """
    code = classify_aws_error(status, error_type, message)
    if code is ErrorCode.REFUSED and status == HTTPStatus.BAD_REQUEST:
        # REFUSED means that the error type is not a known AWS error. With HTTP 400, the type is the
        # arbiter's reason for rejecting the node's report, such as "duplicate".
        return _BY_REJECTION.get(error_type, ErrorCode.REPORT_REJECTED)
    return code


def classify_imds_status(status: int) -> ErrorCode:
    """Classify an HTTP status of IMDS other than 200."""
    if status == HTTPStatus.FORBIDDEN:
        return ErrorCode.IMDS_DISABLED
    if status in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE):
        return ErrorCode.THROTTLED
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return ErrorCode.SERVER_ERROR
    return ErrorCode.UNEXPECTED_RESPONSE


def classify_connect_error(error: OSError) -> ErrorCode:
    """Classify a failure to open a TCP connection."""
    return _BY_ERRNO.get(error.errno, ErrorCode.CONNECT)


def classify_tls_error(error: ssl.SSLError) -> ErrorCode:
    """Classify a failed TLS handshake."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return _BY_VERIFY_CODE.get(error.verify_code, ErrorCode.CERTIFICATE_UNTRUSTED)
    return ErrorCode.TLS
