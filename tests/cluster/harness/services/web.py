"""Stateless services that respond to HTTP requests with the name of their node."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Literal

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.services.base import Send, Service, open_socket
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.environment import Environment

SLOW_AGENT = "ocf:lab:slow"
_SLOW_AGENT_PATH = "/usr/lib/ocf/resource.d/lab/slow"
_SLOW_SETTINGS = "/var/lib/slow-service"
PORT = 8080
_NGINX_CONFIG = f"""\
pid /run/nginx.pid;
# By default, nginx keeps stderr open, and the resource agent waits until it is closed.
error_log /var/log/nginx/error.log;
events {{}}
http {{
    access_log off;
    # The client counts a closed connection as a failure.
    keepalive_requests 1000000;
    keepalive_time 1d;
    server {{
        listen {PORT};
        return 200 $hostname;
    }}
}}
"""


class _WebService(Service):
    """A web server whose process ID is in `/run/RESOURCE.pid`."""

    @contextlib.contextmanager
    def connect(self, address: str) -> Iterator[Send]:
        """Open a persistent HTTP connection."""
        connection = HTTPConnection(address, PORT)
        connection.sock = open_socket(address, PORT)
        connection.auto_open = False

        def send(number: int) -> str:
            try:
                connection.request("GET", f"/{number}")
                return connection.getresponse().read().decode()
            except HTTPException as error:
                raise ConnectionError(error) from error

        with contextlib.closing(connection):
            yield send

    def is_active(self, node: str) -> bool:
        """Return True if the web server runs on a node."""
        try:
            return self.cluster.node(node).path(f"/proc/{self._read_pid(node)}").exists()
        except ClusterError, OSError, ValueError:
            return False

    def crash(self, node: str) -> None:
        """Kill the web server's process group."""
        self.cluster.shell(node, f"kill -KILL -{self._read_pid(node)}")

    def _read_pid(self, node: str) -> int:
        return int(self.cluster.node(node).path(f"/run/{self.resource}.pid").read_text())


class Nginx(_WebService):
    """nginx in a group, managed by `ocf:heartbeat:nginx`."""

    resource = "nginx"
    top_resource = "website"

    def install(self) -> None:
        """Configure nginx, and create its resource in a group or in a clone."""
        parent = "clone" if self.runs_on_all_nodes else f"--group {self.top_resource}"
        self.cluster.install("/etc/nginx/nginx.conf", _NGINX_CONFIG)
        self.cluster.shell(
            "n1",
            f"pcs resource create {self.resource} ocf:heartbeat:nginx"
            " configfile=/etc/nginx/nginx.conf op monitor interval=10s timeout=30s"
            f" {parent}",
        )


class ClonedNginx(Nginx):
    """nginx as a clone, so that the IP may be on any node."""

    top_resource = "nginx-clone"
    runs_on_all_nodes = True


class UnmanagedNginx(_WebService):
    """nginx that starts at boot on every node, and that Pacemaker does not know about.

    Pacemaker manages only a Dummy that the IP follows, so that resource counts as the service.
    """

    resource = top_resource = IP_RESOURCE

    def install(self) -> None:
        """Configure nginx, and start it now and after each boot."""
        self.cluster.install("/etc/nginx/nginx.conf", _NGINX_CONFIG)
        self.environment.at_boot.append(self._start)
        for node in self.cluster.nodes:
            self._start(self.cluster, node)

    def is_active(self, node: str) -> bool:
        """Return True if Pacemaker on a node reports that the IP's resource runs there."""
        view = self.cluster.view(node)
        return view is not None and node in view.started_on(self.resource)

    @staticmethod
    def _start(cluster: RealCluster, node: str) -> None:
        cluster.run(node, ["nginx"])


class SlowService(_WebService):
    """A service whose start and stop take time. A scenario can add more `SLOW_AGENT` resources.

    Args:
        environment: The cluster.
        delay_seconds: The default duration of a start and of a stop.
        group: The service's group, if it has one.
    """

    resource = "app"

    def __init__(
        self, environment: Environment, *, delay_seconds: int = 0, group: str = ""
    ) -> None:
        super().__init__(environment)
        self.top_resource = group or self.resource
        self._options = f"port={PORT} delay={delay_seconds}"
        if group:
            self._options += f" --group {group}"

    def install(self) -> None:
        """Install the resource agent and create the resource."""
        self.cluster.install(_SLOW_AGENT_PATH, Path(__file__).with_name("slow_service.sh"), 0o755)
        self.cluster.shell(
            "n1", f"pcs resource create {self.resource} {SLOW_AGENT} {self._options}"
        )

    def set_delay(
        self, node: str, action: Literal["start", "stop"], seconds: float, resource: str = resource
    ) -> None:
        """Set the duration of a resource's start or stop on one node."""
        self.cluster.node(node).install(f"{_SLOW_SETTINGS}/{resource}.{action}", str(seconds))

    def break_start(self, node: str, resource: str = resource) -> None:
        """Make each start of a resource fail on one node."""
        self.cluster.node(node).install(f"{_SLOW_SETTINGS}/{resource}.broken", "")


class ClonedSlowService(SlowService):
    """`SlowService` as a clone. An instance closes its port at the beginning of its stop."""

    runs_on_all_nodes = True

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self.top_resource = f"{self.resource}-clone"
        self._options += " clone"
