#!/usr/bin/env python3
"""Build a signed apt and dnf repository that contains the agent's packages.

The result is a directory that any web server can serve. apt-ftparchive and createrepo_c generate
the package indexes.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

BUILD_SCRIPT = Path(__file__).with_name("build.py")
DEBIAN_PACKAGE_BY_TOOL = {
    "apt-ftparchive": "apt-utils",
    "createrepo_c": "createrepo-c",
    "rpmsign": "rpm",
}
PUBLIC_KEY_FILENAME = "eip-arbiter.asc"
# PLACE is a placeholder that the publisher replaces with the web server's host name and path.
DNF_REPO_TEMPLATE = """\
[eip-arbiter]
name=EIP Arbiter
baseurl=https://PLACE/rpm
gpgkey=https://PLACE/{key}
gpgcheck=1
repo_gpgcheck=1
"""
APT_SOURCE_TEMPLATE = "deb [signed-by=/etc/apt/keyrings/{key}] https://PLACE/deb ./\n"


def main() -> int:
    """Build the repository and return the exit status."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("directory", type=Path, help="output directory (replaced if it exists)")
    parser.add_argument("--sign", metavar="KEY", required=True, help="GnuPG key to sign with")
    arguments = parser.parse_args()
    missing = sorted(
        {
            DEBIAN_PACKAGE_BY_TOOL[tool]
            for tool in DEBIAN_PACKAGE_BY_TOOL
            if shutil.which(tool) is None
        }
    )
    if missing or not arguments.sign:
        message = (
            f"Missing packages: {', '.join(missing)}"
            if missing
            else "No signing key was specified. Pass --sign KEY."
        )
        sys.stderr.write(f"{message}\n")
        return 1
    directory = arguments.directory.resolve()
    directory.parent.mkdir(parents=True, exist_ok=True)
    # Build in a sibling directory, and keep the previous repository until the new one is complete.
    with tempfile.TemporaryDirectory(prefix=".repository-", dir=directory.parent) as work_dir:
        staging_dir = Path(work_dir) / "new"
        staging_dir.mkdir()
        _build_repository(staging_dir, arguments.sign)
        if directory.exists():
            directory.rename(Path(work_dir) / "previous")
        staging_dir.rename(directory)
    sys.stdout.write(
        f"Created {directory}. Publish it on a web server, and replace PLACE with its location in\n"
        "eip-arbiter.list (for /etc/apt/sources.list.d) and "
        "eip-arbiter.repo (for /etc/yum.repos.d).\n"
    )
    return 0


def _build_repository(directory: Path, key: str) -> None:
    """Write the packages, their indexes, the public key and the client configuration files."""
    for kind in ("deb", "rpm"):
        command = [
            sys.executable,
            str(BUILD_SCRIPT),
            str(directory / kind),
            "--only",
            kind,
            "--sign",
            key,
        ]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    (directory / PUBLIC_KEY_FILENAME).write_bytes(_run_command("gpg", "--armor", "--export", key))
    _write_apt_index(directory / "deb", key)
    _write_dnf_index(directory / "rpm", key)
    (directory / "eip-arbiter.list").write_text(APT_SOURCE_TEMPLATE.format(key=PUBLIC_KEY_FILENAME))
    (directory / "eip-arbiter.repo").write_text(DNF_REPO_TEMPLATE.format(key=PUBLIC_KEY_FILENAME))


def _write_apt_index(directory: Path, key: str) -> None:
    """Write and sign the apt index for the packages in `directory`."""
    (directory / "Packages").write_bytes(
        _run_command("apt-ftparchive", "packages", ".", cwd=directory)
    )
    (directory / "Release").write_bytes(
        _run_command("apt-ftparchive", "release", ".", cwd=directory)
    )
    _run_gpg(key, directory / "InRelease", "--clearsign", directory / "Release")


def _write_dnf_index(directory: Path, key: str) -> None:
    """Write and sign the dnf index for the packages in `directory`."""
    _run_command("createrepo_c", "--quiet", ".", cwd=directory)
    index = directory / "repodata/repomd.xml"
    _run_gpg(key, Path(f"{index}.asc"), "--armor", "--detach-sign", index)


def _run_gpg(key: str, output_path: Path, *command: str | Path) -> None:
    """Run a gpg signing command with `key`, and write the result to `output_path`."""
    options = ("--batch", "--yes", "--local-user", key, "--output")
    _run_command("gpg", *options, str(output_path), *map(str, command))


def _run_command(*command: str, cwd: Path | None = None) -> bytes:
    """Run a command and return its standard output. Raise CalledProcessError if it fails."""
    return subprocess.run(command, check=True, cwd=cwd, stdout=subprocess.PIPE).stdout


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:  # For example, gpg cannot find the key.
        sys.exit(f"{Path(error.cmd[0]).name} failed. See its error message above.")
