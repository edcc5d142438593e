"""Runs documented commands as a user would: in a terminal, on a workstation or on a node."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from tests.cluster.harness.client_network import ClientNetwork
from tests.support.aws_cli import SYSTEM_PATH
from tools.lab import CLI_PATHS
from tools.lab.environment import Environment

_TERMINAL = """
import os, pty, sys

def read_and_respond(terminal):
    output = os.read(terminal, 65536)
    if b"[y/N]" in output or b"'y' to proceed" in output:
        os.write(terminal, b"y\\n")
    if output.rstrip().lower().endswith(b"password:"):
        os.write(terminal, b"only-for-the-lab\\n")
    return output

sys.exit(os.waitstatus_to_exitcode(pty.spawn(["bash", "-ec", sys.argv[1]], read_and_respond)))
"""
"""A program that runs a shell script in a terminal, and responds to each prompt."""


@dataclass
class Terminal:
    """Runs scripts on a workstation with an administrator's credentials, or as root on a node.

    Attributes:
        environment: The cluster and its AWS emulator.
        log: Receives each script and its output.
        network: The workstation's path to the floating IP, or None if that IP does not exist yet.
    """

    environment: Environment
    log: Callable[[str], None]
    network: ClientNetwork | None = None

    def run_on_workstation(self, script: str, **variables: str) -> str:
        """Run a script with the cluster's IDs instead of the examples, and return its output."""
        aws, (n1, n2, *_) = self.environment.aws, self.environment.world.nodes.values()
        if self.network:
            script = script.replace("203.0.113.1", self.network.address)
        script = script.replace("i-0123456789abcdef0", n1.instance_id)
        script = script.replace("i-0fedcba9876543210", n2.instance_id)
        key, secret = aws.credentials("operator")
        environment = {
            "PATH": SYSTEM_PATH,
            "PYTHONPATH": ":".join(CLI_PATHS),
            "COLUMNS": "120",
            "AWS_PAGER": "",
            "AWS_ENDPOINT_URL": aws.endpoint_url,
            "AWS_DEFAULT_REGION": aws.region,
            "AWS_ACCESS_KEY_ID": key,
            "AWS_SECRET_ACCESS_KEY": secret,
            **variables,
        }
        # The AWS CLI in Debian 12 is too old to read AWS_ENDPOINT_URL.
        functions = (
            f'eip-arbiter() {{ {shlex.quote(sys.executable)} -m eip_arbiter_cli "$@"; }}\n'
            'aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }\n'
        )
        enter_network = self.network.enter if self.network else None
        with ThreadPoolExecutor(1, initializer=enter_network) as workstation:
            process = workstation.submit(
                subprocess.run, [sys.executable, "-c", _TERMINAL, functions + script],
                env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False,
                timeout=300,
            ).result()  # fmt: skip
        output = _remove_terminal_codes(process.stdout.decode())
        self.log(f"$ {script}{output}")
        assert process.returncode == 0, output
        return output

    def run_on_node(self, node: str, script: str) -> str:
        """Run a script as root, and return its output. The nodes have no `sudo`."""
        command = shlex.join(["python3", "-c", _TERMINAL, script.replace("sudo ", "")])
        output = self.environment.cluster.shell(node, f"cd /run; {command} < /dev/null")
        output = _remove_terminal_codes(output)
        self.log(f"{node}$ {script}\n{output}")
        return output


def find_install_command(output_of_join: str) -> str:
    """Return the command that `join` has printed for the nodes."""
    (command,) = re.findall(r".*sha256sum.*", output_of_join)
    return str(command)


def _remove_terminal_codes(output: str) -> str:
    return re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]|\r", "", output)
