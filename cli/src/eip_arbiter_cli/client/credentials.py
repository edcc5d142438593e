"""A boto3 session that explains credential errors and names the command that fixes them.

botocore loads and refreshes credentials in the middle of a call. A failure then looks like an error
of that call, or is a plain exception such as `RuntimeError`. `Session` therefore gets the
credentials in a separate step before each call.

`make acceptance` also uses this module, so it must depend only on boto3.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any

import boto3
import botocore.session
from botocore import exceptions
from botocore.utils import JSONFileCache

_REJECTION_CODES = frozenset(
    {
        "ExpiredToken",
        "ExpiredTokenException",
        "InvalidClientTokenId",
        "InvalidSignatureException",
        "RequestExpired",
        "SignatureDoesNotMatch",
        "UnrecognizedClientException",
    }
)
"""The error codes with which AWS services reject expired or invalid credentials."""
_THROTTLING_CODES = frozenset(
    {
        "RequestLimitExceeded",
        "Throttling",
        "ThrottlingException",
        "TooManyRequestsError",
        "TooManyRequestsException",
    }
)
"""The throttling errors of EC2, IAM, Systems Manager, STS, AWS Sign-In and IAM Identity Center."""


class CredentialsError(exceptions.BotoCoreError):
    """The user's credentials are missing, expired or invalid, so the call had no effect."""

    fmt = "{problem}. {remediation}"


class Session(boto3.Session):
    """A session whose clients raise `CredentialsError` for any problem with the credentials.

    Args:
        profile: The profile that the user specified, or None to use the AWS configuration.
        region: The region that the user specified, or None to use the AWS configuration.

    Raises:
        ProfileNotFound: The profile does not exist.
        ConfigParseError: An AWS configuration file is invalid.
    """

    def __init__(self, profile: str | None = None, region: str | None = None) -> None:
        core = botocore.session.get_session()
        # boto3 reads only AWS_DEFAULT_REGION, but the AWS CLI and Terraform read AWS_REGION first.
        region = region or os.environ.get("AWS_REGION") or None
        super().__init__(botocore_session=core, profile_name=profile, region_name=region)
        # Keys in the environment override AWS_PROFILE, but not an explicit profile.
        self._uses_environment = not profile and bool(os.environ.get("AWS_ACCESS_KEY_ID"))
        self._chain = _follow_source_profiles(core.full_config["profiles"], self.profile_name)
        self._mfa_profiles = [
            name
            for name, settings in self._chain.items()
            if {"role_arn", "mfa_serial"} <= settings.keys() and not self._uses_environment
        ]
        if self._mfa_profiles:
            # AWS accepts each MFA code only once, so the next command needs the cached session.
            # The SAM CLI uses the same cache.
            provider = core.get_component("credential_provider").get_provider("assume-role")
            provider.cache = JSONFileCache()

    def client(self, *args: Any, **options: Any) -> Any:
        """Return a client, after checking that there are credentials."""
        self._load_credentials()
        client = super().client(*args, **options)
        client.meta.events.register("provide-client-params", self._refresh_credentials)
        # If AWS rejects the credentials, botocore renews them for its next attempt.
        client.meta.events.register("before-sign", self._refresh_credentials)
        client.meta.events.register("after-call", self._check_response)
        return client

    def _load_credentials(self) -> Any:
        with self._explain_errors():
            if (credentials := self.get_credentials()) is None:
                raise exceptions.NoCredentialsError
        return credentials

    def _refresh_credentials(self, **_: Any) -> None:
        credentials = self._load_credentials()
        with self._explain_errors():
            credentials.get_frozen_credentials()

    def _check_response(self, parsed: Mapping[str, Any], **_: Any) -> None:
        error = parsed.get("Error", {})
        if (code := error.get("Code")) in _REJECTION_CODES:
            # After its first line, a signature error quotes the request with its session token.
            details = str(error.get("Message", "")).partition("\n")[0].rstrip(".")
            problem = f"AWS rejected the credentials from {self._origin} ({code}): {details}"
            raise CredentialsError(problem=problem, remediation=self._describe_login())

    @property
    def _origin(self) -> str:
        return "the environment" if self._uses_environment else f"profile {self.profile_name}"

    @contextmanager
    def _explain_errors(self) -> Iterator[None]:
        """Convert the errors of botocore's credential providers, which can have any type."""
        try:
            yield
        except Exception as error:
            if isinstance(error, exceptions.NoRegionError) or is_aws_failure(error):
                raise
            details = str(error).strip().rstrip(".") or type(error).__name__
            raise CredentialsError(
                problem=f"Cannot get AWS credentials from {self._origin}: {details}",
                remediation=self._describe_remediation(error),
            ) from error

    def _describe_remediation(self, error: Exception) -> str:
        """Return what to do about an error of a credential provider."""
        if isinstance(error, exceptions.MissingDependencyException):
            return "Run: pip install 'boto3[crt]'"
        is_role_denied = (
            isinstance(error, exceptions.ClientError)
            and error.operation_name in {"AssumeRole", "GetRoleCredentials"}
            and error.response["Error"]["Code"] not in _REJECTION_CODES
        )
        mfa_errors = (
            EOFError,
            exceptions.ParamValidationError,
            exceptions.RefreshWithMFAUnsupportedError,
        )
        if self._mfa_profiles and (is_role_denied or isinstance(error, mfa_errors)):
            return "Repeat the command in a terminal, and enter a new MFA code."
        if is_role_denied or isinstance(error, exceptions.InvalidConfigError):
            return (
                "Check the profile's settings, and that you may assume its role. Then test it. "
                f"Run: aws sts get-caller-identity --profile {shlex.quote(self.profile_name)}"
            )
        return self._describe_login()

    def _describe_login(self) -> str:
        """Return how to renew the source credentials. The sources are in botocore's order."""
        name, settings = list(self._chain.items())[-1]
        option = f"--profile {shlex.quote(name)}"
        if self._uses_environment or settings.get("credential_source") == "Environment":
            return (
                "Export new credentials, or remove the old ones to use a profile. "
                "Run: unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN"
            )
        remediations = {
            "credential_source": "Check the IAM role of this instance or container.",
            "web_identity_token_file": "Renew the token in the profile's web_identity_token_file.",
            "sso_session": f"Run: aws sso login {option}",
            "sso_start_url": f"Run: aws sso login {option}",
            "aws_access_key_id": f"Run: aws configure {option}",
            "login_session": f"Run: aws login {option}",
            "credential_process": f"Log in to the credential_process tool of profile {name}. "
            f"Run: {settings.get('credential_process')} > /dev/null",
        }
        default = f"Set AWS_PROFILE, pass --profile, or log in. Run: aws login {option}"
        return next((text for key, text in remediations.items() if key in settings), default)


def _follow_source_profiles(profiles: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return the settings of a profile and its source profiles by name, ending with the source."""
    chain: dict[str, Any] = {}
    while name not in chain:
        settings = chain[name] = profiles.get(name, {})
        # A source profile that has keys supplies those keys, even if it also names a role.
        if "role_arn" in settings and (len(chain) == 1 or "aws_access_key_id" not in settings):
            name = settings.get("source_profile", name)
    return chain


def is_aws_failure(error: Exception) -> bool:
    """Return True if AWS is unreachable, failing or throttling, and has refused nothing."""
    if isinstance(error, exceptions.ClientError):
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        is_throttled = error.response["Error"]["Code"] in _THROTTLING_CODES
        return is_throttled or status >= HTTPStatus.INTERNAL_SERVER_ERROR
    return isinstance(error, (exceptions.ConnectionError, exceptions.HTTPClientError))
