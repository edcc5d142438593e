"""A stand-in for EC2 with many large route tables. The emulator is too slow for so many routes."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

from eip_agent.aws.client import AwsClock, Credentials
from eip_agent.aws.ec2 import Ec2Client
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.config import Settings
from eip_contract.address import Address, OverlayIp

DESTINATION, OLD, NEW = "10.99.0.10/32", "eni-0aaaaaaaaaaaaaaa1", "eni-0bbbbbbbbbbbbbbb2"
_ROUTE = """
        <item>
          <destinationCidrBlock>{}</destinationCidrBlock>
          <instanceId>i-0aaaaaaaaaaaaaaa1</instanceId>
          <instanceOwnerId>123456789012</instanceOwnerId>
          <networkInterfaceId>{}</networkInterfaceId>
          <state>active</state>
          <origin>CreateRoute</origin>
        </item>"""
_TAGS = (
    f"<tagSet><item><key>eip-arbiter:route:{DESTINATION}</key><value>web</value></item></tagSet>"
)
_THROTTLED = (
    "<Response><Errors><Error><Code>RequestLimitExceeded</Code></Error></Errors></Response>"
)


class RouteServer(ThreadingHTTPServer):
    """Serves DescribeRouteTables and ReplaceRoute on loopback.

    Attributes:
        targets: The target of the overlay IP's route, by table.
        may_change: Is called for each ReplaceRoute, which is throttled if the result is False.
    """

    request_queue_size = 128

    def __init__(self, tables: int, routes: int, call_seconds: float) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url, self.call_seconds = f"http://127.0.0.1:{self.server_port}", call_seconds
        self.targets = {f"rtb-{number:017x}": OLD for number in range(tables)}
        self.may_change: Callable[[], bool] = lambda: True
        others = (f"10.{n // 250}.{n % 250}.0/24" for n in range(routes - 1))
        self._other_routes = "".join(_ROUTE.format(each, OLD) for each in others)

    @property
    def address(self) -> Address:
        """The overlay IP."""
        overlay_ip = OverlayIp(DESTINATION, tuple(self.targets), "web")
        return Address("vip", overlay_ip, DESTINATION.partition("/")[0])

    def create_agent_client(self) -> Ec2Client:
        """Return the fallback's client for this server."""
        credentials = CredentialCache(ImdsClient(self.url), Credentials("key", "secret"))
        settings = Settings(region="eu-central-1", endpoint_url_ec2=self.url)
        return Ec2Client(settings, credentials, AwsClock())

    def respond(self, request: dict[str, str]) -> tuple[HTTPStatus, str]:
        """Execute a request."""
        time.sleep(self.call_seconds)
        if request["Action"] == "ReplaceRoute":
            if not self.may_change():
                return HTTPStatus.SERVICE_UNAVAILABLE, _THROTTLED
            self.targets[request["RouteTableId"]] = request["NetworkInterfaceId"]
            return HTTPStatus.OK, "<ReplaceRouteResponse/>"
        tables = "".join(
            f"<item><routeTableId>{id_}</routeTableId><routeSet>{self._other_routes}"
            f"{_ROUTE.format(DESTINATION, self.targets[id_])}</routeSet>{_TAGS}</item>"
            for name, id_ in request.items()
            if name.startswith("Filter.1.Value.")
        )
        name = "DescribeRouteTablesResponse"
        return HTTPStatus.OK, f"<{name}><routeTableSet>{tables}</routeTableSet></{name}>"


class _Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: RouteServer

    def do_POST(self) -> None:
        request = self.rfile.read(int(self.headers["content-length"])).decode()
        status, text = self.server.respond(dict(parse_qsl(request)))
        self.send_response_only(status)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


@contextlib.contextmanager
def serve_routes(tables: int, routes: int = 1, call_seconds: float = 0) -> Iterator[RouteServer]:
    """Run a server whose tables each have `routes` routes, and whose calls take `call_seconds`."""
    with RouteServer(tables, routes, call_seconds) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
