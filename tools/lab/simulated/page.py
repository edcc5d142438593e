"""The simulated cluster's service: a web page that shows the name of the node that serves it.

A node runs this file as `page.py NODE ADDRESS PORT`. The demo's client calls `fetch`.
"""

from __future__ import annotations

import sys
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import URLError
from urllib.request import urlopen


def fetch(address: str, port: int, seconds: float = 1.0) -> str | None:
    """Return the name of the node that responds at an address, or None if the request fails."""
    try:
        with urlopen(f"http://{address}:{port}/", timeout=seconds) as response:
            text: bytes = response.read()
    except URLError, HTTPException, OSError:
        return None
    return text.decode().strip()


def _main(node: str, address: str, port: int) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = f"{node}\n".encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/plain")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    ThreadingHTTPServer((address, port), Handler).serve_forever()


if __name__ == "__main__":
    _main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
