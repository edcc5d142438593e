"""A proxy on 127.0.0.1 that inspects TLS. It forwards nothing, and responds with an AWS error.

As a script, it takes a port, and uses the certificates in its own folder.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

_BODY = b'{"__type": "InspectedException"}'
_RESPONSE = b"HTTP/1.1 400 No\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s"


def create_certificates(folder: Path) -> None:
    """Write ca.pem, which has no `keyUsage`, and a certificate for localhost."""
    (folder / "ext").write_text("subjectAltName=DNS:localhost\n")
    key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    for arguments in (
        f"req -x509 {key} -keyout ca.key -out ca.pem -subj /CN=Inspection",
        f"req {key} -keyout leaf.key -out leaf.csr -subj /CN=localhost",
        "x509 -req -in leaf.csr -CA ca.pem -CAkey ca.key -set_serial 1 -out leaf.pem -extfile ext",
    ):
        subprocess.run(["openssl", *arguments.split()], cwd=folder, check=True, capture_output=True)


class InspectingProxy:
    """The server. A client that sends no CONNECT sees a transparent proxy.

    Attributes:
        delays: The seconds before each of the next handshakes. The last value repeats.
        has_hello: Set when a client has begun a handshake.
    """

    def __init__(self, folder: Path, port: int = 0) -> None:
        self.delays, self.has_hello = [0.0], threading.Event()
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(folder / "leaf.pem", folder / "leaf.key")
        self.listener = socket.create_server(("127.0.0.1", port))
        self.port = self.listener.getsockname()[1]

    def serve(self) -> None:
        with contextlib.suppress(OSError), self.listener:
            while True:
                client = self.listener.accept()[0]
                threading.Thread(target=self._respond, args=(client,), daemon=True).start()

    def _respond(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client:
            if client.recv(1, socket.MSG_PEEK) == b"C":
                client.recv(4096)
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            delay = self.delays.pop(0) if self.delays[1:] else self.delays[0]
            self.has_hello.set()
            time.sleep(delay)
            with self._context.wrap_socket(client, server_side=True) as secured:
                secured.recv(65536)
                secured.sendall(_RESPONSE % (len(_BODY), _BODY))
                while secured.recv(65536):  # Closing with unread data would reset the connection.
                    pass


if __name__ == "__main__":
    InspectingProxy(Path(__file__).parent, int(sys.argv[1])).serve()
