"""A temporary GnuPG key for the tests that sign packages and releases."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.prerequisites import require

KEY = "builder@eip-arbiter.invalid"


@contextlib.contextmanager
def create_gnupg_home() -> Iterator[Path]:
    """Yield a GnuPG home directory with the secret key for `KEY`, and stop gpg-agent afterward."""
    for tool in ("gpg", "rpmsign"):
        require(tool, available=shutil.which(tool) is not None)
    # pytest's temporary paths can be too long for the socket of gpg-agent.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        gpg = ("gpg", "--homedir", home, "--batch", "--quiet", "--passphrase", "")
        try:
            subprocess.run(
                [*gpg, "--quick-gen-key", KEY, "rsa3072", "sign", "1d"], check=True, timeout=60
            )
            yield Path(home)
        finally:
            subprocess.run(
                ["gpgconf", "--homedir", home, "--kill", "gpg-agent"], check=False, timeout=20
            )
