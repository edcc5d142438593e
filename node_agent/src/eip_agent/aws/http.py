"""HTTP to AWS: endpoint selection, and a connection that survives an address move.

By which name and family this node reaches an AWS service, and what it tries first.

A dual-stack name leads to the same service over IPv6, which stays with the node when EC2 takes its
public IPv4 address away: that happens in each move of an Elastic IP, to both nodes.

One kept HTTP connection to one server, with bounded time and told-apart failures.

What is said over it (AWS's JSON calls, the metadata service) lives in `aws` and `metadata`.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import http.client
import io
import ipaddress
import itertools
import socket
import ssl
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from eip_agent.aws.errors import ErrorCode, classify_connect_error, classify_tls_error
from eip_agent.config import Settings
from eip_agent.system import HttpHeadReader

DEFAULT_DOMAIN = "amazonaws.com"
_PARTITIONS = {
    "cn-": ("amazonaws.com.cn", "api.amazonwebservices.com.cn"),
    "eusc-": ("amazonaws.eu", "api.amazonwebservices.eu"),
    "us-iso-": ("c2s.ic.gov", "api.aws.ic.gov"),
    "us-isob-": ("sc2s.sgov.gov", "api.aws.scloud"),
    "eu-isoe-": ("cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
    "us-isof-": ("csp.hci.ic.gov", "api.aws.hci.ic.gov"),
    "": (DEFAULT_DOMAIN, "api.aws"),
}
"""By how the names of a partition's regions begin, its classic and its dual-stack domain:
https://docs.aws.amazon.com/general/latest/gr/rande.html#dual-stack-endpoints"""

_DECIDE_AGAIN_SECONDS = 600.0
_ANY_IPV6 = ("2600::", 443)
"""An address of the internet. Nothing is sent there: only the route to it is looked up."""


@dataclass(frozen=True)
class Endpoint:
    """One URL of a service, the address family to connect by, and a proxy's URL, "" for none.

    The family is `AF_UNSPEC` for both.
    """

    url: str
    family: int = socket.AF_UNSPEC
    proxy: str = ""


class EndpointSelector:
    """The ways to one service, the best one first; for one thread.

    By itself (`endpoints = auto`) a node with a route for IPv6 takes the dual-stack name over IPv6,
    else the classic name. A classic name that resolves to addresses in the VPC goes first: whoever
    gave it an interface endpoint wants it used, and it needs no public address either. A way that
    failed is tried last for ten minutes. A proxy looks names up itself: there is one way then.
    """

    def __init__(self, service: str, settings: Settings) -> None:
        self._classic, self._dualstack = build_ipv4_url(service, settings), ""
        given = settings.get_endpoint_url(service)
        self._proxy = settings.proxy
        self._is_free_to_choose = settings.endpoints == "auto" and not given and not self._proxy
        if not given and settings.endpoints != "ipv4":
            self._dualstack = build_dualstack_url(service, settings)
            if settings.endpoints == "dualstack":
                self._classic = self._dualstack or self._classic
        self._order: tuple[Endpoint, ...] = ()
        self._had_ipv6, self._decided_at = False, 0.0

    def order(self) -> tuple[Endpoint, ...]:
        """All ways that this node has now."""
        has_ipv6 = self._is_free_to_choose and bool(self._dualstack) and has_ipv6_route()
        is_old = time.monotonic() - self._decided_at >= _DECIDE_AGAIN_SECONDS
        if not self._order or has_ipv6 != self._had_ipv6 or is_old:
            classic = Endpoint(self._classic, proxy=self._proxy)
            dualstack = Endpoint(self._dualstack, socket.AF_INET6)
            if not has_ipv6:
                self._decide((classic,))
            elif is_vpc_endpoint(self._classic):
                self._decide((classic, dualstack))
            else:
                self._decide((dualstack, classic))
            self._had_ipv6 = has_ipv6
        return self._order

    def failed(self, way: Endpoint) -> None:
        """Puts a way behind the others, and has the order stand for ten minutes from now."""
        others = tuple(other for other in self._order if other != way)
        if others:
            self._decide((*others, way))

    def _decide(self, order: tuple[Endpoint, ...]) -> None:
        self._order, self._decided_at = order, time.monotonic()


def get_partition_domain(region: str) -> str:
    """The domain of a region's names, where neither settings nor metadata service tell it."""
    return next(domain for begin, (domain, _) in _PARTITIONS.items() if region.startswith(begin))


def build_ipv4_url(service: str, settings: Settings) -> str:
    """The name that every region has, for IPv4 only; the region must be known by now."""
    domain = settings.domain or get_partition_domain(settings.region)
    return settings.get_endpoint_url(service) or f"https://{service}.{settings.region}.{domain}"


def build_dualstack_url(service: str, settings: Settings) -> str:
    """The name for IPv4 and IPv6, "" where none is known for this partition."""
    domain = dict(_PARTITIONS.values()).get(
        settings.domain or get_partition_domain(settings.region)
    )
    return f"https://{service}.{settings.region}.{domain}" if domain else ""


def has_ipv6_route() -> bool:
    """Whether this node would speak to the internet from a global IPv6 address."""
    source = find_source_address(socket.AF_INET6, _ANY_IPV6)
    return source is not None and ipaddress.ip_address(source).is_global


def find_source_address(family: int, peer: tuple[Any, ...]) -> str | None:
    """The own address that a packet to `peer` would leave from now, None without a route."""
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(peer)  # A datagram socket sends nothing to connect.
            return str(probe.getsockname()[0]).partition("%")[0]
    except OSError:
        return None


def is_vpc_address(ip: str) -> bool:
    """Whether an address is in the VPC: one that the internet does not carry.

    Python's `is_vpc_endpoint` is not enough: a VPC may be 100.64.0.0/10, which is shared, not private.
    """
    return not ipaddress.ip_address(ip).is_global


def is_vpc_endpoint(url: str) -> bool:
    """Whether a URL's host resolves to addresses in the VPC only, as an interface endpoint does."""
    try:
        found = socket.getaddrinfo(urlsplit(url).hostname, None, socket.AF_INET)
    except OSError:
        return False
    return all(is_vpc_address(str(entry[4][0])) for entry in found)


UNREACHABLE_KINDS = ("dns", "connect", "tls")
"""Kinds of failure by which a server was not reached at all."""

_ADDRESSES_PER_FAMILY = 2
_MOST_BYTES = 1024 * 1024  # the state of a cluster is an item of DynamoDB, at most 400 kB
_MOST_GREETING_BYTES = 8192


class AwsError(Exception):
    """A call to AWS or IMDS that returned no usable response. The message is only for display.

    Attributes:
        kind: The stage that failed, which decides whether another endpoint is tried: `dns`,
            `connect`, `tls`, `timeout` or `connection`; or, if there was a response, `throttled`,
            `http`, `refused` or `credentials`.
        code: The most specific known cause. It defaults to the code with the same name as `kind`.
    """

    def __init__(self, kind: str, message: str, code: ErrorCode | None = None) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind, self.code = kind, code or ErrorCode(kind)


class _TunnelError(OSError):
    """A proxy's refusal to open a tunnel."""

    def __init__(self, status: int | None, status_line: str) -> None:
        super().__init__(f"the proxy does not connect to it: {status_line[:80]!a}")
        needs_password = status == http.HTTPStatus.PROXY_AUTHENTICATION_REQUIRED
        self.code = ErrorCode.PROXY_AUTHENTICATION if needs_password else ErrorCode.PROXY_REJECTED


class HttpConnection:
    """Requests to one server over one connection that is kept; for one thread at a time.

    Establishing a connection takes at most `connect_seconds` per address; a request and its whole
    answer take at most `read_seconds`, however slowly the parts of it come, and the answer has at
    most a megabyte. `server_date` is the date of the last answer, `peer` the address that it came
    from.

    A kept connection may be dead without a word: EC2 takes the public address away that it was
    made from. So one is not used again after that is known (`close_ipv4_connections`), nor from an address
    that this machine no longer has; and where the other side's kernel does not acknowledge what
    was sent for `connect_seconds`, the request is sent again over a new one. A server that is only
    slow does acknowledge.
    """

    def __init__(
        self,
        url: str,
        connect_seconds: float,
        read_seconds: float,
        family: int = socket.AF_UNSPEC,
        proxy: str = "",
    ) -> None:
        parts = urlsplit(url)
        self._proxy = urlsplit(proxy)
        self.host, self._name = parts.netloc, parts.hostname or ""
        self.server_date, self.peer = "", ""
        self._connect_seconds = connect_seconds
        self._read_seconds = read_seconds
        self._family = family
        self._ipv4_left = False
        self._is_secure = parts.scheme == "https"
        if self._is_secure:
            self._connection: http.client.HTTPConnection = http.client.HTTPSConnection(
                parts.netloc, context=_trust()
            )
        else:
            self._connection = http.client.HTTPConnection(parts.netloc)
        self._connection.response_class = self._answer  # type: ignore[assignment]
        self._deadline = 0.0

    def close_ipv4_connections(self) -> None:
        """Ends a connection over IPv4, from any thread; a request that waits is sent again."""
        self._ipv4_left, sock = True, self._connection.sock
        if sock is not None and sock.family == socket.AF_INET:
            with contextlib.suppress(OSError):  # It has ended already.
                socket.socket.shutdown(sock, socket.SHUT_RDWR)  # below TLS, which has its thread

    def request(
        self, method: str, path: str, body: bytes | None, headers: Mapping[str, str]
    ) -> tuple[int, bytes]:
        """Status and body of the answer.

        Raises:
            ExchangeError: there was no answer in time, or one that is not HTTP or has no end.
        """
        self._drop_what_is_dead()
        kept = self._connection.sock is not None
        try:
            return self._exchange(method, path, body, headers)
        except OSError as error:
            self._connection.close()
            if not (kept or self._ipv4_left):
                raise AwsError("connection", _told(error)) from error
        # A connection that we kept had ended meanwhile: try once more, over a new one.
        return self.request(method, path, body, headers)

    def _exchange(
        self, method: str, path: str, body: bytes | None, headers: Mapping[str, str]
    ) -> tuple[int, bytes]:
        if self._connection.sock is None:
            self._connect()
        self._deadline = time.monotonic() + self._read_seconds
        try:
            self._connection.sock.settimeout(self._read_seconds)
            self._connection.request(method, path, body=body, headers=dict(headers))
            answer = self._connection.getresponse()
            self.server_date = answer.getheader("Date", "")
            return answer.status, _whole(answer)
        except OSError as error:
            # A time-out with a number is the kernel's: nothing of what was sent has arrived.
            if not isinstance(error, socket.timeout) or error.errno == errno.ETIMEDOUT:
                raise
            self._connection.close()
            text = f"{self.host} did not answer within {self._read_seconds:g} s"
            raise AwsError("timeout", text) from error
        except (http.client.HTTPException, ValueError) as error:
            # ValueError: of what an earlier answer gave us, something can be no header.
            self._connection.close()
            raise AwsError("connection", _told(error)) from error

    def _answer(
        self, sock: socket.socket, *arguments: Any, **options: Any
    ) -> http.client.HTTPResponse:
        """The answer that http.client reads, from a stream that ends with the exchange's time."""
        answer = http.client.HTTPResponse(sock, *arguments, **options)
        answer.fp = io.BufferedReader(_Timed(sock, answer.fp, self._deadline))
        return answer

    def _drop_what_is_dead(self) -> None:
        left, self._ipv4_left = self._ipv4_left, False
        sock = self._connection.sock
        if sock is None:
            return
        try:
            peer, own = sock.getpeername(), str(sock.getsockname()[0]).partition("%")[0]
        except OSError:  # it was reset
            self._connection.close()
            return
        family = sock.family
        if (left and family == socket.AF_INET) or find_source_address(family, peer) != own:
            self._connection.close()

    def _connect(self) -> None:
        host = f"{self.host} through the proxy" if self._proxy.hostname else self.host
        proxy_code = ErrorCode.PROXY_UNREACHABLE if self._proxy.hostname else None
        try:
            self._connection.sock = self._open()
            self.peer = str(self._connection.sock.getpeername()[0])
        except socket.gaierror as error:
            raise AwsError("dns", f"{host}: {error.strerror}", proxy_code) from error
        except socket.timeout as error:
            text = f"{host} took no connection within {self._connect_seconds:g} s"
            raise AwsError("connect", text, proxy_code) from error
        except ssl.SSLError as error:
            self._connection.close()
            code = classify_tls_error(error)
            raise AwsError("tls", f"{self.host}: {_told(error)}", code) from error
        except _TunnelError as error:
            raise AwsError("connect", f"{host}: {error}", error.code) from error
        except OSError as error:
            code = proxy_code or classify_connect_error(error)
            raise AwsError("connect", f"{host}: {_told(error)}", code) from error

    def _open(self) -> socket.socket:
        """A new connection, to the first of a few addresses that takes one.

        Raises:
            OSError: none does; the last one's error.
        """
        name, port = self._name, self._connection.port
        if self._proxy.hostname:
            name, port = self._proxy.hostname, self._proxy.port or port
        found = socket.getaddrinfo(name, port, self._family, socket.SOCK_STREAM)
        trouble: OSError = OSError("the name has no address")
        for family, _type, protocol, _name, address in _few(found):
            sock = socket.socket(family, socket.SOCK_STREAM, protocol)
            try:
                return self._greet(sock, address)
            except OSError as error:
                sock.close()
                trouble = error
        raise trouble

    def _greet(self, sock: socket.socket, address: Any) -> socket.socket:
        sock.settimeout(self._connect_seconds)
        # A request is small and answered at once: do not let Nagle's algorithm hold it back.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            milliseconds = int(self._connect_seconds * 1000)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)
        sock.connect(address)
        if self._proxy.hostname:
            self._tunnel(sock)
        return _trust().wrap_socket(sock, server_hostname=self._name) if self._is_secure else sock

    def _tunnel(self, sock: socket.socket) -> None:
        """Has the proxy connect us; what is said then is between the server and us.

        Raises:
            OSError: it does not.
        """
        place = f"{self._name}:{self._connection.port}"
        sock.sendall(f"CONNECT {place} HTTP/1.1\r\nHost: {place}\r\n\r\n".encode())
        reader = HttpHeadReader(sock, self._read_seconds, _MOST_GREETING_BYTES)
        status = reader.read_status()
        if status is None or not http.HTTPStatus.OK <= status < http.HTTPStatus.MULTIPLE_CHOICES:
            raise _TunnelError(status, reader.read_line())
        reader.skip_head()
        sock.settimeout(self._connect_seconds)


class _Timed(io.RawIOBase):
    """What comes over a socket, until a deadline: each part of it has only the time that is left.

    http.client bounds the wait for each part, so that one byte a second never ends.
    """

    def __init__(self, sock: socket.socket, stream: io.BufferedIOBase, deadline: float) -> None:
        super().__init__()
        self._sock, self._stream, self._deadline = sock, stream, deadline
        self._left = _MOST_BYTES

    def readable(self) -> bool:
        """As a reader has to be."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Some bytes, as they come.

        Raises:
            OSError: the time is over.
            http.client.HTTPException: there are too many bytes.
        """
        seconds = self._deadline - time.monotonic()
        if seconds <= 0:
            raise socket.timeout("timed out")
        self._sock.settimeout(seconds)
        count = self._stream.readinto1(buffer)
        self._left -= count
        if self._left < 0:
            raise http.client.HTTPException(f"an answer of more than {_MOST_BYTES} bytes")
        return count

    def close(self) -> None:
        """Lets go of the socket, which the connection may keep."""
        self._stream.close()
        super().close()


def _whole(answer: http.client.HTTPResponse) -> bytes:
    """The body; never room for more than there may be, whatever the answer says of its length."""
    if answer.length is None:
        body = answer.read(_MOST_BYTES)
        if not (answer.will_close or answer.isclosed()):
            raise http.client.HTTPException(f"an answer of more than {_MOST_BYTES} bytes")
        return body
    if answer.length > _MOST_BYTES:
        raise http.client.HTTPException(f"an answer of {answer.length} bytes")
    return answer.read()


def _few(found: list[Any]) -> list[Any]:
    """A name's first addresses of each family, in the resolver's order.

    A name may have eight, and each one that is dead costs a time-out.
    """
    seen = {family: itertools.count() for family in {entry[0] for entry in found}}
    return [entry for entry in found if next(seen[entry[0]]) < _ADDRESSES_PER_FAMILY]


@functools.lru_cache(maxsize=1)
def _trust() -> ssl.SSLContext:
    """The system's certificate authorities, loaded once: they take 2 MB."""
    return ssl.create_default_context()


def _told(error: BaseException) -> str:
    return str(getattr(error, "strerror", None) or error or type(error).__name__)
