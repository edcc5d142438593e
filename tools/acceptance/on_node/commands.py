"""The shell commands that the test runs on a node, as root."""

from __future__ import annotations

import base64
from pathlib import Path

_PROBE_BASE64 = base64.b64encode(Path(__file__).with_name("probe.py").read_bytes()).decode()
_SET_FOLDER = "folder=${EIP_ACCEPTANCE_DIR:-/root}"
_RUN_PROBE = 'python3 -BIS "$folder/eip-acceptance.py"'

INSTALL_PROBE = f'{_SET_FOLDER}; echo {_PROBE_BASE64} | base64 -d > "$folder/eip-acceptance.py"'
CLUSTER_STATUS = "crm_mon -1 --output-as=xml"
CLEAR_FAILURES = "crm_resource --cleanup"
# These two programs exit with an error if they find a problem, but their output is still needed.
BOOT_STATUS = (
    "cloud-init status; tail -n 15 ${EIP_ACCEPTANCE_DIR:-/var/log}/cloud-init-output.log; true"
)
DOCTOR = "eip-agent doctor --json; true"

DELAY_SECONDS = 5.0
"""The delay before a command that interrupts the node's access to AWS. The SSM Agent must deliver
the command's output first, because it resends lost output only minutes later."""


def _build_delayed_command(command: str) -> str:
    """Return a command that prints the node's time and runs `command` after `DELAY_SECONDS`."""
    return f"date +%s.%N; (sleep {DELAY_SECONDS:g}; {command}) > /dev/null 2>&1 < /dev/null &"


POWER_LOSS = _build_delayed_command("echo b > /proc/sysrq-trigger")
"""Reboots without stopping any service or notifying the cluster. EC2 sees no state change."""


def add_address(address: str) -> str:
    """Return a command that makes the node accept traffic for an additional IP address."""
    return f"ip address replace {address}/32 dev lo"


def remove_address(address: str) -> str:
    """Return a command that undoes `add_address`."""
    return f"ip address delete {address}/32 dev lo"


def start_probe(mode: str, name: str, *arguments: str) -> str:
    """Return a command that starts a probe in the background."""
    log = f'"$folder/eip-acceptance-{name}.log"'
    probe = " ".join([_RUN_PROBE, mode, name, *arguments])
    return f"{_SET_FOLDER}; setsid {probe} > {log} 2>&1 < /dev/null &"


def run_probe(*arguments: str) -> str:
    """Return a command that runs the probe script in the foreground."""
    return f"{_SET_FOLDER}; {_RUN_PROBE} {' '.join(arguments)}"


def move_resource(resource: str, node: str) -> str:
    """Return a command that makes Pacemaker move a resource after `DELAY_SECONDS`.

    Infinite stickiness would prevent the move, so the command uses --force. That option bans the
    resource from its current node until the lifetime expires.
    """
    options = f"--resource {resource} --node {node} --force --lifetime PT5M"
    return _build_delayed_command(f"crm_resource --move {options}")


def clear_bans(resource: str) -> str:
    """Return a command that removes the constraints that `move_resource` created."""
    return f"crm_resource --clear --resource {resource}"
