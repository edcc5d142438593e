"""The instance metadata service (IMDSv2): identity, addresses and credentials.

The instance metadata service, version 2: who this instance is, its addresses, its credentials.

The session token is kept and renewed; every question is answered within a second or given up.
Each raises `AwsError` if the service does not answer, or with something else.
"""

from __future__ import annotations

import calendar
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from eip_contract.validation import INSTANCE_ID_PATTERN, IPV4_PATTERN, parse_json_object

from eip_agent.aws.client import AwsClock, Credentials
from eip_agent.aws.errors import ErrorCode, classify_imds_status
from eip_agent.aws.http import DEFAULT_DOMAIN, AwsError, HttpConnection, get_partition_domain

_TOKEN_SECONDS = 21_600
_OK, _UNAUTHORIZED, _NOT_FOUND = 200, 401, 404
_MACS = "meta-data/network/interfaces/macs/"
_ROLES = "meta-data/iam/security-credentials/"
_SUCCESS = "Success"
_ROLE_ERRORS = {
    "AssumeRoleUnauthorizedAccess": ErrorCode.ROLE_NOT_ASSUMABLE,
    "InstanceProfileNotFound": ErrorCode.NO_ROLE,
}
_TAGS = "meta-data/tags/instance/"
_WORD = re.compile(r"[!-~]+\Z")


@dataclass(frozen=True)
class Identity:
    """This instance, in AWS's words; `domain` is that of its partition's names."""

    instance_id: str
    region: str
    availability_zone: str
    account: str
    partition: str
    domain: str = DEFAULT_DOMAIN


@dataclass(frozen=True)
class Interface:
    """One network interface: its private addresses, the primary one first, and who is public.

    `public` maps a public address to the private one that it belongs to.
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


class _Session:
    """One connection to IMDS and its session token. Use it from one thread at a time."""

    def __init__(self, endpoint: str) -> None:
        self.channel = HttpConnection(endpoint, connect_seconds=1.0, read_seconds=1.0)
        self._token = ""

    def get(self, path: str, *, missing: str | None = None) -> str:
        """Return the text at `path`. If `missing` is given, return it instead of a 404 error."""
        if not self._token:
            self._renew_token()
        status, body = self._read(path)
        if status == _UNAUTHORIZED:
            self._renew_token()
            status, body = self._read(path)
        if status == _NOT_FOUND and missing is not None:
            return missing
        if status != _OK:
            message = f"the metadata service answers {status} to {path}"
            raise AwsError("http", message, classify_imds_status(status))
        return body.decode("utf-8", "replace")

    def _read(self, path: str) -> tuple[int, bytes]:
        headers = {"X-aws-ec2-metadata-token": self._token}
        return self.channel.request("GET", f"/latest/{path}", None, headers)

    def _renew_token(self) -> None:
        headers = {"X-aws-ec2-metadata-token-ttl-seconds": str(_TOKEN_SECONDS)}
        status, body = self.channel.request("PUT", "/latest/api/token", None, headers)
        if status != _OK:
            message = f"the metadata service gives no token ({status})"
            raise AwsError("http", message, classify_imds_status(status))
        token = body.decode("ascii", "replace").strip()
        # A token that cannot be sent in a header never gets the 401 that would replace it.
        if not _WORD.match(token):
            raise AwsError("http", "the metadata service returned an invalid token")
        self._token = token


class ImdsClient:
    """Reads from IMDS at one endpoint.

    `credentials` has its own connection, so one thread may call it while another thread calls
    the other methods. Break-glass depends on reading addresses while the role is broken.
    """

    def __init__(self, endpoint: str) -> None:
        self._session, self._credential_session = _Session(endpoint), _Session(endpoint)

    @property
    def server_date(self) -> str:
        """The date of the last answer, empty where there was none."""
        return self._session.channel.server_date

    def identity(self) -> Identity:
        """Who this instance is."""
        try:
            document = parse_json_object(self._session.get("dynamic/instance-identity/document"))
            region = _word(document, "region")
            identity = Identity(
                instance_id=_word(document, "instanceId"),
                region=region,
                availability_zone=_word(document, "availabilityZone"),
                account=_word(document, "accountId"),
                partition=self._session.get("meta-data/services/partition"),
                domain=self._session.get("meta-data/services/domain", missing="").strip()
                or get_partition_domain(region),
            )
        except ValueError as error:
            raise AwsError("http", "the identity document cannot be read") from error
        if not INSTANCE_ID_PATTERN.match(identity.instance_id):
            raise AwsError("http", f"{identity.instance_id!a} is not an instance id")
        return identity

    def public_ips(self) -> tuple[str, ...]:
        """The public addresses bound to this instance's interfaces, sorted."""
        found: set[str] = set()
        for mac in self._session.get(_MACS).split():
            found.update(
                self._session.get(f"{_MACS}{mac.rstrip('/')}/public-ipv4s", missing="").split()
            )
        return tuple(sorted(ip for ip in found if IPV4_PATTERN.match(ip)))

    def interfaces(self) -> tuple[Interface, ...]:
        """All network interfaces of this instance."""
        found = []
        for mac in self._session.get(_MACS).split():
            at = f"{_MACS}{mac.rstrip('/')}"
            names = self._session.get(f"{at}/ipv4-associations/", missing="").split()
            public = {
                ip: self._session.get(f"{at}/ipv4-associations/{ip}", missing="").strip()
                for ip in (name.rstrip("/") for name in names)
            }
            private = self._session.get(f"{at}/local-ipv4s", missing="").split()
            interface_id = self._session.get(f"{at}/interface-id", missing="").strip()
            found.append(Interface(tuple(private), public, interface_id))
        return tuple(found)

    def tag(self, key: str) -> str | None:
        """An instance tag's value, empty when it is not set; None when tags are not shown."""
        keys = self._session.get(_TAGS, missing="").split()
        if not keys:
            return None
        return self._session.get(f"{_TAGS}{key}", missing="") if key in keys else ""

    def credentials(self) -> Credentials:
        """Keys of the instance's role; it is an error that it has none."""
        role = self._credential_session.get(_ROLES, missing="").strip()
        if not role:
            raise AwsError("credentials", "this instance has no IAM role", ErrorCode.NO_ROLE)
        try:
            raw = parse_json_object(self._credential_session.get(_ROLES + role))
            if raw.get("Code", _SUCCESS) != _SUCCESS:
                said = f"{raw['Code']!s} {raw.get('Message', '')!s}".strip()
                code = _ROLE_ERRORS.get(str(raw["Code"]))
                raise AwsError("credentials", f"role {role!a} gives no keys: {said}", code)
            expires = [int(number) for number in re.findall(r"\d+", _word(raw, "Expiration"))[:6]]
            return Credentials(
                access_key=_word(raw, "AccessKeyId"),
                secret_key=_word(raw, "SecretAccessKey"),
                token=_word(raw, "Token") if raw.get("Token") else None,
                expires_at=calendar.timegm((*expires, 0, 0, 0)),
            )
        except (ValueError, TypeError, OverflowError) as error:
            raise AwsError("credentials", f"role {role!a} has no usable keys") from error


def _word(document: Mapping[str, Any], key: str) -> str:
    """A value that goes into requests: text without a space or a line's end.

    Raises:
        ValueError: it is missing, or something else.
    """
    value = document.get(key)
    if not isinstance(value, str) or not _WORD.match(value):
        raise ValueError(f"{key} is {value!a:.40}")
    return value


class CredentialCache:
    """The credentials in force; reading them never waits for the metadata service.

    A dedicated thread calls `refresh`, which renews the credentials well before they expire, so
    that no report has to wait for IMDS.
    """

    _AHEAD_SECONDS = 900

    def __init__(
        self, service: InstanceMetadata, fixed: Credentials | None, clock: AwsClock | None = None
    ) -> None:
        self._service = service
        self._credentials = fixed
        # Keys end by AWS's time: this machine's own may be an hour behind.
        self._clock = clock or AwsClock()

    def current(self) -> Credentials:
        """The keys to sign with now.

        Raises:
            ExchangeError: there have been none so far.
        """
        if self._credentials is None:
            raise AwsError("credentials", "the metadata service has given none so far")
        return self._credentials

    def refresh(self) -> None:
        """Renews the keys when they are missing or expire soon.

        Raises:
            ExchangeError: they could not be renewed; the old ones stay in force.
        """
        held = self._credentials
        soon = self._clock.now_ms() / 1000 + self._AHEAD_SECONDS
        if held is None or (held.expires_at is not None and held.expires_at < soon):
            self._credentials = self._service.credentials()
