"""The CLI keeps secrets out of its messages, and out of the process list of a node."""

from __future__ import annotations

import hashlib
import subprocess

import pytest
from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.provision import installer


def test_error_omits_the_password_of_a_proxy():
    error = CommandError('Cannot reach "http://me:s3@cret@proxy:3128"', ExitCode.USAGE)
    assert str(error) == 'Cannot reach "http://[redacted]@proxy:3128"'


@pytest.mark.slow
def test_install_command_passes_the_presigned_url_to_no_program(tmp_path):
    script = b"echo installed\n"
    (tmp_path / "installer").write_bytes(script)
    (folder := tmp_path / "bin").mkdir()
    for name, path in {"sh": "/bin/sh", "curl": "/usr/bin/curl", "sudo": ""}.items():
        (folder / name).write_text(f'#!/bin/sh\necho "$*" >> {tmp_path}/seen\nexec {path} "$@"\n')
        (folder / name).chmod(0o755)
    url = f"file://{tmp_path}/installer?a=%2F&X-Amz-Signature=s3cret"
    digest = hashlib.sha256(script).hexdigest()
    command = installer._build_install_command(url, digest)  # noqa: SLF001
    output = subprocess.check_output(["/bin/sh", "-c", command], env={"PATH": f"{folder}:/usr/bin"})
    seen = (tmp_path / "seen").read_text()
    assert (output, "--connect-timeout" in seen, "s3cret" in seen) == (b"installed\n", True, False)
