"""The operator who does one chore."""

from __future__ import annotations

import contextlib
import signal
import time

from tests.cluster.harness.checks import Violation
from tools.lab.cluster.protocol import ClusterError


class Operator:
    """Types the commands of one chore, and records them.

    A command can contain the attributes below in braces, as in "pcs node standby {active}".

    Attributes:
        number: Determines all choices, and makes names and values unique.
        active: The node that was active when the chore began.
        standby: The other node.
        app: The service's primitive resource.
        top: Its group or clone, or the primitive if it has neither.
        role: The option with which a move applies only to a database's primary.
        steps: What the operator has done so far.
        violations: The expectations that have failed so far.
    """

    def __init__(self, cluster, number):
        self.cluster, self.number, self._digits = cluster, number, number
        self.active, self.standby = cluster.active, cluster.standby
        self.app, self.top = cluster.service.resource, cluster.service.top_resource
        self.is_database = cluster.service.is_promotable
        self.is_overlay = bool(cluster.world.overlays)
        self.role = "--promoted" if self.is_database else ""
        self.steps = [f"{self.app} is the service, and {self.standby} is the standby node"]
        self.violations = []

    def pick(self, *choices):
        """Return one choice. The numbers 0, 1, 2 and so on select a chore's first choices."""
        self._digits, index = divmod(self._digits, len(choices))
        return choices[index]

    def run(self, commands, node=""):
        """Type some commands. Wait for Pacemaker at each " -> ", and at the end."""
        for command in commands.format(**vars(self)).split(" -> "):
            self.steps.append(f"{node}# {command}")
            self.cluster.run(f"export HOME=/run; {command}", node)  # crmsh writes files there.
            self.wait_for_pacemaker()

    def do(self, action, *arguments):
        """Call a function of the harness, for something that is no command in the lab."""
        names = (each for each in arguments if isinstance(each, str))
        self.steps.append(f"{action.__name__}({', '.join(names)})")
        action(*arguments)

    def wait_for_pacemaker(self):
        self.cluster.observe(1)
        self.cluster.machines.wait_until(self.cluster.pacemaker.is_idle, "Pacemaker is idle", 90)

    def expect(self, check, text, condition, seconds=40):
        """Record a violation unless a condition becomes true in time."""
        try:
            self.cluster.machines.wait_until(condition, text, seconds)
        except ClusterError:
            self.violations.append(Violation(check, f"It is not true that {text}"))
            return False
        return True

    def expect_served(self, node):
        since, get_node = time.monotonic(), self.cluster.client.get_serving_node
        return self.expect("served", f"{node} serves", lambda: get_node(since) == node)

    def expect_warning(self):
        """Require that the status is not ok, because the service could not fail over now."""
        if self.cluster.has_arbiter:
            read = self.cluster.read_status
            self.expect("status", "the status warns", lambda: read().get("state", "ok") != "ok")

    @contextlib.contextmanager
    def stop_on_purpose(self):
        """Accept both a DOWN and its absence for the gaps of a block."""
        since = time.monotonic()
        try:
            yield
        finally:
            self.cluster.excused_periods.append((since, time.monotonic()))

    def reboot(self, node):
        """Reboot a node whose cluster software has stopped, unless it could not boot again."""
        if self.cluster.machines.node(node).can_reboot:
            self.cluster.kill_agent(node, signal.SIGTERM)
            self.do(self.cluster.power_off, node)
            self.cluster.machines.boot(node)

    def start_cluster(self):
        for node in self.pick(self.cluster.nodes, self.cluster.nodes[::-1]):
            self.do(self.cluster.machines.start, node)
        self.cluster.machines.wait_online(seconds=90)
        self.wait_for_pacemaker()

    def move_ip_in_ec2(self, node):
        """Point the Elastic IP or the overlay IP's routes at a node."""
        world = self.cluster.world
        self.steps.append(f"the IP is moved to {node} in EC2")
        if not self.is_overlay:
            world.associate(node, "eip")
        for overlay in world.overlays.values():
            for table in overlay.tables:
                self.cluster.aws.client("ec2").replace_route(
                    RouteTableId=table,
                    DestinationCidrBlock=f"{overlay.ip}/32",
                    NetworkInterfaceId=world.nodes[node].interface_id,
                )

    def list_added_resources(self):
        """Return the resources that earlier chores have added."""
        names = self.cluster.pacemaker.run("crm_resource --list-raw").split()
        return [name for name in names if name.startswith(("media", "helper"))]
