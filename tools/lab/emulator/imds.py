"""The instance metadata service (IMDSv2 only) for one node.

Usage: `python -m tools.lab.emulator.imds --metadata FILE`

The server rereads a JSON file on every request instead of calling the emulator. Like the real
service, it therefore keeps working on a node that cannot reach AWS. It uses only the standard
library, so that it starts quickly.

The file contains instance_id, account_id, region, availability_zone, local_ipv4, private_ips, mac,
interface_id, role, access_key_id, secret_access_key, and public_ips (keyed by private IP).
"""

from __future__ import annotations

import argparse
import http.server
import json
import secrets
import sys
import time
from pathlib import Path
from typing import Any

TOKEN_PATH = "/latest/api/token"
_MAX_TOKEN_SECONDS = 21_600
_TOKEN_HEADER = "X-aws-ec2-metadata-token"
_CREDENTIALS_SECONDS = 6 * 3600


def build_responses(metadata: dict[str, Any], now: float) -> dict[str, str]:
    """Return the response body for every path that exists under `/latest/`.

    Args:
        metadata: The contents of the metadata file.
        now: Seconds since the epoch, used for the timestamps of the credentials.
    """
    mac, role, public = metadata["mac"], metadata["role"], metadata["public_ips"]
    interface = f"meta-data/network/interfaces/macs/{mac}"
    identity = {
        "accountId": metadata["account_id"],
        "architecture": "x86_64",
        "availabilityZone": metadata["availability_zone"],
        "instanceId": metadata["instance_id"],
        "privateIp": metadata["local_ipv4"],
        "region": metadata["region"],
        "version": "2017-09-30",
    }
    credentials = {
        "Code": "Success",
        "Type": "AWS-HMAC",
        "LastUpdated": _format_time(now),
        "AccessKeyId": metadata["access_key_id"],
        "SecretAccessKey": metadata["secret_access_key"],
        "Token": "local",
        "Expiration": _format_time(now + _CREDENTIALS_SECONDS),
    }
    responses = {
        "dynamic/instance-identity/document": json.dumps(identity, indent=1),
        "meta-data/instance-id": metadata["instance_id"],
        "meta-data/local-ipv4": metadata["local_ipv4"],
        "meta-data/mac": mac,
        "meta-data/network/interfaces/macs": f"{mac}/",
        "meta-data/placement/availability-zone": metadata["availability_zone"],
        "meta-data/placement/region": metadata["region"],
        "meta-data/services/partition": "aws",
        "meta-data/services/domain": "amazonaws.com",
        "meta-data/iam/security-credentials": role,
        f"meta-data/iam/security-credentials/{role}": json.dumps(credentials, indent=1),
        f"{interface}/device-number": "0",
        f"{interface}/interface-id": metadata["interface_id"],
        f"{interface}/local-ipv4s": "\n".join(metadata["private_ips"]),
        f"{interface}/mac": mac,
    }
    if public:
        responses[f"{interface}/public-ipv4s"] = "\n".join(public.values())
        responses[f"{interface}/ipv4-associations"] = "\n".join(f"{ip}/" for ip in public.values())
    for private_ip, public_ip in public.items():
        responses[f"{interface}/ipv4-associations/{public_ip}"] = private_ip
    if metadata["local_ipv4"] in public:
        responses["meta-data/public-ipv4"] = public[metadata["local_ipv4"]]
    responses[interface] = "\n".join(
        sorted(
            {p.removeprefix(f"{interface}/").partition("/")[0] for p in responses if interface in p}
        )
    )
    return responses


def _format_time(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


class MetadataServer(http.server.ThreadingHTTPServer):
    """Serves one node's metadata from its file."""

    daemon_threads = True
    block_on_close = False

    def __init__(self, bind: str, port: int, metadata: Path) -> None:
        super().__init__((bind, port), _Handler)
        self.metadata = metadata
        self.tokens: dict[str, float] = {}
        """Maps each token to its expiry time on the monotonic clock."""

    def server_bind(self) -> None:
        """Bind without HTTPServer's reverse DNS lookup, which can hang if DNS is unavailable."""
        super(http.server.HTTPServer, self).server_bind()
        self.server_name, self.server_port = str(self.server_address[0]), self.server_address[1]


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1
    server: MetadataServer

    def log_message(self, *_args: object) -> None:
        """Suppress the access log, because nodes poll every few seconds."""

    def do_PUT(self) -> None:
        """Issue a session token."""
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        if self.path.rstrip("/") != TOKEN_PATH:
            self._send(404, "")
            return
        ttl = self.headers.get("X-aws-ec2-metadata-token-ttl-seconds", "")
        if not ttl.isdigit() or not 1 <= int(ttl) <= _MAX_TOKEN_SECONDS:
            self._send(400, "")
            return
        token = secrets.token_urlsafe(40)
        self.server.tokens[token] = time.monotonic() + int(ttl)
        self._send(200, token, {"X-aws-ec2-metadata-token-ttl-seconds": ttl})

    def do_GET(self) -> None:
        """Return the requested metadata if the session token is valid."""
        token = self.headers.get(_TOKEN_HEADER, "")
        if self.server.tokens.get(token, 0.0) <= time.monotonic():
            self._send(401, "")
            return
        metadata = json.loads(self.server.metadata.read_text())
        path = self.path.partition("?")[0].removeprefix("/latest/").strip("/")
        path = path.replace("//", "/")  # awseip relies on that after a MAC address from a listing.
        text = build_responses(metadata, time.time()).get(path)
        self._send(404, "") if text is None else self._send(200, text)

    def _send(self, status: int, text: str, headers: dict[str, str] | None = None) -> None:
        body = text.encode()
        self.send_response(status)
        for name, value in {"Content-Type": "text/plain", **(headers or {})}.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
        self.wfile.flush()


def main() -> int:
    """Serve one node's metadata until killed."""
    parser = argparse.ArgumentParser(description=main.__doc__)
    parser.add_argument("--metadata", type=Path, required=True)
    parser.add_argument("--bind", default="169.254.169.254")
    parser.add_argument("--port", type=int, default=80)
    arguments = parser.parse_args()
    with MetadataServer(arguments.bind, arguments.port, arguments.metadata) as server:
        print(f"http://{server.server_name}:{server.server_port}", flush=True)
        server.serve_forever(poll_interval=0.2)
    return 0


if __name__ == "__main__":
    sys.exit(main())
