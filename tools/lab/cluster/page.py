"""The lab's sample service: a web page that shows the name of the node that serves it.

A node runs this file as `page.py NODE ADDRESS [PORT]`. The lab calls `serve` and `fetch`.
"""

from __future__ import annotations

import sys
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.error import URLError
from urllib.request import urlopen

if TYPE_CHECKING:
    from tools.lab.cluster.processes import NodeProcess
    from tools.lab.cluster.real import RealCluster

PORT = 80


def serve(cluster: RealCluster, node: str) -> NodeProcess:
    """Start the web server on a node."""
    argv = [sys.executable, str(Path(__file__).resolve()), node, cluster.address(node)]
    return cluster.spawn(node, argv, log="page.log")


def fetch(address: str, port: int = PORT, seconds: float = 1.0) -> str | None:
    """Return the name of the node that responds at an address, or None if the request fails."""
    try:
        with urlopen(f"http://{address}:{port}/", timeout=seconds) as response:
            text: bytes = response.read()
    except (URLError, HTTPException, OSError):
        return None
    return text.decode().strip()


def _main(node: str, address: str, port: int = PORT) -> None:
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
    _main(sys.argv[1], sys.argv[2], *(int(port) for port in sys.argv[3:]))
