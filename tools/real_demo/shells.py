"""The shells of the workstation and the nodes, and the commands that the demo adds to them."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

from tests.cluster.harness.cluster import Cluster
from tools.lab import CLI_PATHS
from tools.lab.cluster import sandbox
from tools.lab.cluster.node import PATH

SOCKET = sandbox.STATE / "commands.sock"
"""Where `Commands` receives requests. The nodes see the same path."""
WORKSTATION_SHELL = sandbox.STATE / "workstation"
_HOME = sandbox.STATE / "home"
_BIN = sandbox.STATE / "bin"

_COMMAND_CLIENT = f"""#!/usr/bin/python3 -IS
import json, os, socket, sys
server = socket.socket(socket.AF_UNIX)
server.connect("{SOCKET}")
request = [socket.gethostname(), os.path.basename(sys.argv[0]), sys.argv[1:]]
server.sendall(json.dumps(request).encode() + b"\\n")
code, output = json.load(server.makefile())
sys.stdout.write(output and output + "\\n")
sys.exit(code)
"""
_WORKSTATION_SHELL = """#!/bin/sh
cd {home}
exec nsenter --target {client_pid} --net env -i TERM="$TERM" {variables} bash --norc "$@"
"""
_NODE_SHELL = f"""#!/bin/sh
pid=$(node-pid "$1") || {{ echo "$pid" >&2; exit 1; }}
shift
[ $# = 0 ] || set -- -c "$*"
exec nsenter --target "$pid" --mount --uts --ipc --net --pid --root env -i --chdir=/var/tmp \\
    TERM="$TERM" PATH={PATH} LANG=C.UTF-8 HOME=/var/tmp PS1='root@\\h# ' bash --norc "$@"
"""
_FAKE_SUDO = '#!/bin/sh\n# The shell already runs as root.\nexec env "$@"\n'


def install(cluster: Cluster) -> None:
    """Create the workstation's shell and its commands, and install the nodes' commands."""
    _HOME.mkdir()
    _BIN.mkdir()
    scripts = {
        "eip-arbiter": (
            f"#!/bin/sh\nexport PYTHONPATH={shlex.quote(':'.join(CLI_PATHS))}\n"
            f'exec {shlex.quote(sys.executable)} -m eip_arbiter_cli "$@"\n'
        ),
        # The AWS CLI in Debian 12 is too old to read AWS_ENDPOINT_URL.
        "aws": '#!/bin/sh\nexec /usr/bin/aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"\n',
        "node-shell": _NODE_SHELL,
        **dict.fromkeys(("node-pid", "power-off", "power-on"), _COMMAND_CLIENT),
    }
    for name, script in scripts.items():
        _write_script(_BIN / name, script)
    _write_script(WORKSTATION_SHELL, _build_workstation_shell(cluster))

    cluster.machines.install("/usr/local/bin/sudo", _FAKE_SUDO, 0o755)
    # pcs runs /usr/bin/systemctl without searching the PATH.
    for path in (
        "bin/systemctl",
        "local/bin/systemctl",
        "local/bin/journalctl",
        "local/sbin/reboot",
    ):
        cluster.machines.install(f"/usr/{path}", _COMMAND_CLIENT, 0o755)


def _build_workstation_shell(cluster: Cluster) -> str:
    key, secret = cluster.aws.credentials("operator")
    variables = {
        "PATH": f"{_BIN}:{PATH}",
        "HOME": _HOME,
        "TMPDIR": _HOME,
        "LANG": "C.UTF-8",
        "PS1": "workstation$ ",
        "AWS_PAGER": "",
        "AWS_ENDPOINT_URL": cluster.aws.endpoint_url,
        "AWS_DEFAULT_REGION": cluster.aws.region,
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
    }
    return _WORKSTATION_SHELL.format(
        home=_HOME,
        client_pid=cluster.client.network.pid,
        variables=shlex.join(f"{name}={value}" for name, value in variables.items()),
    )


def _write_script(path: Path, script: str) -> None:
    path.write_text(script)
    path.chmod(0o755)
