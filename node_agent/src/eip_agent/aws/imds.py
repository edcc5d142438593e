"""The EC2 instance metadata service (IMDSv2): identity, addresses, tags and credentials.

Each HTTP request has one second to connect and one second to complete. The methods of `ImdsClient`
raise `AwsError` if IMDS does not respond in time, or returns an error or invalid data.
"""

from __future__ import annotations

import calendar
import re
from collections.abc import Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Protocol

from eip_contract.validation import INSTANCE_ID_PATTERN, IPV4_PATTERN, parse_json_object

from eip_agent.aws.client import AwsClock, Credentials
from eip_agent.aws.errors import ErrorCode, classify_imds_status
from eip_agent.aws.http import DEFAULT_DOMAIN, AwsError, HttpConnection, get_partition_domain

_TOKEN_TTL_SECONDS = 21_600
_MACS_PATH = "meta-data/network/interfaces/macs/"
_ROLES_PATH = "meta-data/iam/security-credentials/"
_SUCCESS = "Success"
_ROLE_ERRORS = {
    "AssumeRoleUnauthorizedAccess": ErrorCode.ROLE_NOT_ASSUMABLE,
    "InstanceProfileNotFound": ErrorCode.NO_ROLE,
}
_TAGS_PATH = "meta-data/tags/instance/"
_SAFE_STRING = re.compile(r"[!-~]+\Z")


@dataclass(frozen=True)
class Identity:
    """The identity and location of this EC2 instance.

    Attributes:
        instance_id: The instance ID.
        region: The region, such as "eu-central-1".
        availability_zone: The Availability Zone, such as "eu-central-1a".
        account: The AWS account ID.
        partition: The AWS partition, such as "aws" or "aws-cn".
        domain: The domain of the partition's service endpoints, such as "amazonaws.com".
    """

    instance_id: str
    region: str
    availability_zone: str
    account: str
    partition: str
    domain: str = DEFAULT_DOMAIN


@dataclass(frozen=True)
class Interface:
    """A network interface of this instance.

    Attributes:
        private_ips: The private IPv4 addresses, with the primary address first.
        public: Maps each public IPv4 address to the private address that it is associated with.
        interface_id: The ID of the interface, or "" if IMDS did not return it.
    """

    private_ips: tuple[str, ...]
    public: Mapping[str, str]
    interface_id: str = ""


class InstanceMetadata(Protocol):
    """The part of the metadata service that the running agent uses."""

    @property
    def server_date(self) -> str:
        """Return the `Date` header of the last response, or "" if there was none."""

    def public_ips(self) -> tuple[str, ...]:
        """Return this instance's public IP addresses, sorted."""

    def credentials(self) -> Credentials:
        """Return the credentials of this instance's role."""


class ImdsClient:
    """Reads from IMDS at one endpoint.

    `credentials` has its own connection, so one thread may call it while another thread calls
    the other methods. A credentials request that hangs therefore cannot delay reading the
    instance's IP addresses, which the agent must still see when an operator moves an IP manually.
    """

    def __init__(self, endpoint: str) -> None:
        self._session, self._credential_session = _Session(endpoint), _Session(endpoint)

    @property
    def server_date(self) -> str:
        """Return the `Date` header of the last response, or "" if there was none."""
        return self._session.connection.server_date

    def identity(self) -> Identity:
        """Return this instance's identity and location."""
        try:
            document = parse_json_object(self._session.get("dynamic/instance-identity/document"))
            region = _get_safe_string(document, "region")
            identity = Identity(
                instance_id=_get_safe_string(document, "instanceId"),
                region=region,
                availability_zone=_get_safe_string(document, "availabilityZone"),
                account=_get_safe_string(document, "accountId"),
                partition=self._session.get("meta-data/services/partition"),
                domain=self._session.get("meta-data/services/domain", missing="").strip()
                or get_partition_domain(region),
            )
        except ValueError as error:
            raise AwsError("http", "the identity document cannot be read") from error
        if not INSTANCE_ID_PATTERN.match(identity.instance_id):
            raise AwsError("http", f"{identity.instance_id!a} is not an instance ID")
        return identity

    def public_ips(self) -> tuple[str, ...]:
        """Return the public IPv4 addresses of all network interfaces, sorted."""
        ips: set[str] = set()
        for mac in self._list_directory(_MACS_PATH):
            ips.update(self._session.get(f"{_MACS_PATH}{mac}/public-ipv4s", missing="").split())
        return tuple(sorted(ip for ip in ips if IPV4_PATTERN.match(ip)))

    def interfaces(self) -> tuple[Interface, ...]:
        """Return all network interfaces of this instance."""
        return tuple(self._read_interface(mac) for mac in self._list_directory(_MACS_PATH))

    def tag(self, key: str) -> str | None:
        """Return the value of an instance tag, or "" if that tag is not set.

        Return None if IMDS lists no tags at all, usually because access to tags in instance
        metadata is disabled.
        """
        keys = self._session.get(_TAGS_PATH, missing="").split()
        if not keys:
            return None
        return self._session.get(f"{_TAGS_PATH}{key}", missing="") if key in keys else ""

    def credentials(self) -> Credentials:
        """Return the credentials of the instance role. An instance without a role is an error."""
        role = self._credential_session.get(_ROLES_PATH, missing="").strip()
        if not role:
            raise AwsError("credentials", "this instance has no IAM role", ErrorCode.NO_ROLE)
        try:
            document = parse_json_object(self._credential_session.get(_ROLES_PATH + role))
            return _parse_credentials(role, document)
        except (ValueError, TypeError, OverflowError) as error:
            raise AwsError("credentials", f"role {role!a} has no usable credentials") from error

    def _read_interface(self, mac: str) -> Interface:
        """Read the network interface that has the MAC address `mac`."""
        path = f"{_MACS_PATH}{mac}"
        associations_path = f"{path}/ipv4-associations/"
        private_by_public_ip = {
            ip: self._session.get(associations_path + ip, missing="").strip()
            for ip in self._list_directory(associations_path, missing="")
        }
        private_ips = self._session.get(f"{path}/local-ipv4s", missing="").split()
        interface_id = self._session.get(f"{path}/interface-id", missing="").strip()
        return Interface(tuple(private_ips), private_by_public_ip, interface_id)

    def _list_directory(self, path: str, *, missing: str | None = None) -> list[str]:
        """Return the entries under `path`, without trailing slashes.

        A path that does not exist raises `AwsError`. Pass `missing=""` to get an empty list
        instead.
        """
        return [entry.rstrip("/") for entry in self._session.get(path, missing=missing).split()]


class CredentialCache:
    """Caches the credentials of the instance role, so that reading them never blocks.

    A dedicated thread calls `refresh`, which renews the credentials well before they expire, so
    that no call to AWS has to wait for IMDS.
    """

    _REFRESH_MARGIN_SECONDS = 900

    def __init__(
        self, imds: InstanceMetadata, initial: Credentials | None, clock: AwsClock | None = None
    ) -> None:
        """Use the `initial` credentials, if given, until they are about to expire."""
        self._imds = imds
        self._credentials = initial
        # Compare expiration times with AWS's clock, because the node's clock may be far behind.
        self._clock = clock or AwsClock()

    def current(self) -> Credentials:
        """Return the cached credentials, even if they have expired.

        Raises:
            AwsError: No credentials have been loaded yet.
        """
        if self._credentials is None:
            raise AwsError("credentials", "the metadata service has not provided credentials yet")
        return self._credentials

    def refresh(self) -> None:
        """Load credentials from IMDS if there are none, or if they expire within 15 minutes.

        Raises:
            AwsError: IMDS returned no credentials. The cached credentials stay in use.
        """
        if self._credentials is None or self._is_expiring(self._credentials):
            self._credentials = self._imds.credentials()

    def _is_expiring(self, credentials: Credentials) -> bool:
        """Return True if the credentials have expired or will expire within the refresh margin."""
        threshold = self._clock.now_ms() / 1000 + self._REFRESH_MARGIN_SECONDS
        return credentials.expires_at is not None and credentials.expires_at < threshold


class _Session:
    """One connection to IMDS and its session token. Use it from one thread at a time."""

    def __init__(self, endpoint: str) -> None:
        self.connection = HttpConnection(endpoint, connect_seconds=1.0, read_seconds=1.0)
        self._token = ""

    def get(self, path: str, *, missing: str | None = None) -> str:
        """Return the text at `path`. For HTTP 404, return the default `missing` if it is given."""
        if not self._token:
            self._renew_token()
        status, body = self._read(path)
        if status == HTTPStatus.UNAUTHORIZED:  # The token has expired.
            self._renew_token()
            status, body = self._read(path)
        if status == HTTPStatus.NOT_FOUND and missing is not None:
            return missing
        if status != HTTPStatus.OK:
            message = f"the metadata service returned HTTP {status} for {path}"
            raise AwsError("http", message, classify_imds_status(status))
        return body.decode("utf-8", "replace")

    def _read(self, path: str) -> tuple[int, bytes]:
        """Send one GET request with the current token, and return the HTTP status and the body."""
        headers = {"X-aws-ec2-metadata-token": self._token}
        return self.connection.request("GET", f"/latest/{path}", None, headers)

    def _renew_token(self) -> None:
        headers = {"X-aws-ec2-metadata-token-ttl-seconds": str(_TOKEN_TTL_SECONDS)}
        status, body = self.connection.request("PUT", "/latest/api/token", None, headers)
        if status != HTTPStatus.OK:
            message = f"the metadata service returned HTTP {status} for the token request"
            raise AwsError("http", message, classify_imds_status(status))
        token = body.decode("ascii", "replace").strip()
        # Never store a token that is invalid in an HTTP header. Every request would fail before it
        # is sent, so IMDS would never return the HTTP 401 that makes `get` renew the token.
        if not _SAFE_STRING.match(token):
            raise AwsError("http", "the metadata service returned an invalid token")
        self._token = token


def _parse_credentials(role: str, document: Mapping[str, Any]) -> Credentials:
    """Convert the JSON document that IMDS returns for a role.

    Raises:
        AwsError: The document reports an error instead of credentials.
        ValueError, TypeError, OverflowError: The document is malformed.
    """
    result = str(document.get("Code", _SUCCESS))
    if result != _SUCCESS:
        details = f"{result} {document.get('Message', '')}".strip()
        message = f"role {role!a} has no credentials: {details}"
        raise AwsError("credentials", message, _ROLE_ERRORS.get(result))
    # The expiration is in UTC, as in "2026-11-22T13:00:00Z".
    numbers = re.findall(r"\d+", _get_safe_string(document, "Expiration"))
    date_and_time = [int(number) for number in numbers[:6]]
    return Credentials(
        access_key=_get_safe_string(document, "AccessKeyId"),
        secret_key=_get_safe_string(document, "SecretAccessKey"),
        token=_get_safe_string(document, "Token") if document.get("Token") else None,
        # The zeros fill the unused weekday, day of year and DST fields of the time tuple.
        expires_at=calendar.timegm((*date_and_time, 0, 0, 0)),
    )


def _get_safe_string(document: Mapping[str, Any], key: str) -> str:
    """Return a field that is safe to put in a request: printable ASCII without whitespace.

    Raises:
        ValueError: The field is missing or is not such a string.
    """
    value = document.get(key)
    if not isinstance(value, str) or not _SAFE_STRING.match(value):
        raise ValueError(f"{key} is {value!a:.40}")
    return value
