"""The shell commands that a node carries out for the run, as root."""

from __future__ import annotations

import base64
from pathlib import Path

_PROBE = Path(__file__).with_name("probe.py").read_bytes()
_FOLDER = "folder=${EIP_ACCEPTANCE_DIR:-/root}"
_RUN = 'python3 -BIS "$folder/eip-acceptance.py"'

LIST_CLUSTER = "crm_mon -1 --output-as=xml"
FORGET_FAILURES = "crm_resource --cleanup"
BOOT = "cloud-init status; tail -n 15 ${EIP_ACCEPTANCE_DIR:-/var/log}/cloud-init-output.log; true"
DOCTOR = "eip-agent doctor --json; true"
"""Both end with a status other than 0 where they have something to say."""
SOON_SECONDS = 5.0
"""Until a node does what cuts its own way to AWS. Its answer has to arrive before: one that is lost
is sent again minutes later."""


def _soon(command: str) -> str:
    """Prints the node's time, and carries the command out `SOON_SECONDS` later."""
    return f"date +%s.%N; (sleep {SOON_SECONDS:g}; {command}) > /dev/null 2>&1 < /dev/null &"


POWER_LOSS = _soon("echo b > /proc/sysrq-trigger")
"""The kernel starts anew at once: nothing is stopped, nobody says goodbye, EC2 sees nothing."""


def bring_probe() -> str:
    """Puts the probe on the node."""
    text = base64.b64encode(_PROBE).decode()
    return f'{_FOLDER}; echo {text} | base64 -d > "$folder/eip-acceptance.py"'


def add_address(address: str) -> str:
    """Has the node take packets to an address that is on none of its network interfaces."""
    return f"ip address replace {address}/32 dev lo"


def remove_address(address: str) -> str:
    """Takes that back."""
    return f"ip address delete {address}/32 dev lo"


def begin(*arguments: str) -> str:
    """Starts a probe, whose name is its second argument; it runs on when the command has ended."""
    shown = " ".join(arguments)
    log = f'"$folder/eip-acceptance-{arguments[1]}.log"'
    return f"{_FOLDER}; setsid {_RUN} {shown} > {log} 2>&1 < /dev/null &"


def ask(*arguments: str) -> str:
    """Runs the probe to its end."""
    return f"{_FOLDER}; {_RUN} {' '.join(arguments)}"


def move(resource: str, node: str) -> str:
    """Has Pacemaker move a resource, soon.

    Without --force the infinite stickiness of the nodes' stack would keep it where it is. It bans
    the node before, at most for the lifetime.
    """
    return _soon(f"crm_resource --move --resource {resource} --node {node} --force --lifetime PT5M")


def clear(resource: str) -> str:
    """Takes back the constraints that a move leaves behind."""
    return f"crm_resource --clear --resource {resource}"
