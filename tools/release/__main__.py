"""Builds a version from the last commit: `make release`. CONTRIBUTING.md says what comes out."""

from __future__ import annotations

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tools.release import sbom, stack

ROOT = Path(__file__).parents[2]
_VERSIONS = ("node_agent/src/eip_agent/__init__.py", "cli/src/eip_arbiter_cli/__init__.py")
"""The agent and the command are installed apart, so each one knows its version by itself."""
_VERSION = re.compile(r'^__version__ = "(.+)"$', re.MULTILINE)


class ReleaseError(Exception):
    """The commit cannot be released; the message says why."""


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.release", description=__doc__)
    parser.add_argument("folder", type=Path, help="is made anew, such as dist/release")
    parser.add_argument("--sam", type=Path, default=ROOT / ".venv-sam/bin/sam", metavar="FILE")
    parser.add_argument("--sign", metavar="KEY", help="of GnuPG: signs packages and checksums")
    arguments = parser.parse_args()
    os.umask(0o022)  # it shows in the wheel
    folder = arguments.folder.resolve()
    folder.parent.mkdir(parents=True, exist_ok=True)
    try:
        key = signing_key(arguments.sign) if arguments.sign else None
        # Next to the previous release, which stays until the new one is complete.
        with tempfile.TemporaryDirectory(prefix=".release-", dir=folder.parent) as work:
            source, made = export(Path(work)), Path(work) / "made"
            version = make(source, made, arguments.sam.absolute(), key)
            if folder.exists():
                folder.rename(Path(work) / "previous")
            made.rename(folder)
    except ReleaseError as error:
        sys.stderr.write(f"make release: {error}\n")
        return 1
    sys.stdout.write(f"{folder}: version {version}\n")
    for path in sorted(folder.rglob("*")):
        if path.is_file():
            sys.stdout.write(f"{path.stat().st_size:10,}  {path.relative_to(folder)}\n")
    return 0


def signing_key(name: str) -> str:
    """The fingerprint of the key that GnuPG signs with for this name.

    Only a trial shows whether it can: the key may be missing, expired or locked.

    Raises:
        ReleaseError: It cannot.
    """
    try:
        told = _output("gpg", "--batch", "--status-fd=1", "--output=/dev/null",
                       f"--local-user={name}", "--detach-sign")  # fmt: skip
    except ReleaseError as error:
        reason = str(error).rpartition(": ")[2]
        raise ReleaseError(f"GnuPG cannot sign with the key {name}: {reason}") from None
    return told.decode().partition("SIG_CREATED ")[2].split()[5]


def export(work: Path) -> Path:
    """The files of the last commit, without anything that lies beside them here.

    Raises:
        ReleaseError: Something is not committed, and would be missing in the release.
    """
    changed = _output("git", "-C", ROOT, "status", "--porcelain")
    if changed:
        raise ReleaseError(f"commit these first, or take them away:\n{changed.decode()}")
    source = work / "source"
    source.mkdir()
    _output("tar", "-x", "-C", source, given=_output("git", "-C", ROOT, "archive", "HEAD"))
    committed_at = _output("git", "-C", ROOT, "log", "-1", "--format=%ct").decode().strip()
    os.environ.setdefault("SOURCE_DATE_EPOCH", committed_at)
    number(source, int(committed_at))
    return source


def number(source: Path, committed_at: int) -> None:
    """Gives a commit between two releases a version of its own, below the next release.

    apt, dnf, Ansible and Terraform skip a version that they already have. The number is the
    commit's time: a count of commits stays the same if one is amended, and is wrong in a shallow
    clone.
    """
    version = version_of(source)
    if "(unreleased)" not in changes(source, version).partition("\n")[0]:
        return
    moment = time.strftime("%Y%m%d%H%M%S", time.gmtime(committed_at))
    for name in _VERSIONS:
        text = (source / name).read_text()
        (source / name).write_text(_VERSION.sub(f'__version__ = "{version}.dev{moment}"', text))


def make(source: Path, folder: Path, sam: Path, key: str | None) -> str:
    """Fills a new folder, and returns the version."""
    folder.mkdir()
    version = version_of(source)
    (folder / "CHANGES.md").write_text(changes(source, version))
    sign = ["--sign", key] if key else []
    _output(sys.executable, source / "node_agent/packaging/build.py", folder, *sign)
    # With the .deb and the .rpm in it; the wheel would make one without them.
    shutil.copy(folder / "eip-agent.sh", source / "cli/src/eip_arbiter_cli")
    pip = (sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--no-build-isolation")
    _output(*pip, "--wheel-dir", folder, source / "cli")
    _output(sam, "build", "--build-dir", source / "built", folder=source)
    stack.pack(source / "built/template.yaml", source, folder / "stack", version)
    sbom.write(folder, version)
    if key:
        exported = _output("gpg", "--armor", "--export-options=export-minimal", "--export", key)
        (folder / "eip-arbiter.asc").write_bytes(exported)
    (folder / "SHA256SUMS").write_text(checksums(folder))
    if key:
        sums = folder / "SHA256SUMS"
        _output("gpg", "--batch", "--armor", "--local-user", key, "--detach-sign", sums)
    return version


def version_of(source: Path) -> str:
    """The version that the agent and the command have in common.

    Raises:
        ReleaseError: They differ.
    """
    found = {}
    for name in _VERSIONS:
        said = _VERSION.search((source / name).read_text())
        found[name] = said[1] if said else "none"
    if len(set(found.values())) > 1:
        raise ReleaseError(f"the versions differ: {found}")
    return found[_VERSIONS[0]]


def changes(source: Path, version: str) -> str:
    """The section of this version in CHANGELOG.md, or of the one that it leads to.

    Raises:
        ReleaseError: There is none.
    """
    version = version.partition(".dev")[0]
    text = (source / "CHANGELOG.md").read_text()
    found = re.search(rf"^## {re.escape(version)}\b.*?(?=^## |\Z)", text, re.MULTILINE | re.DOTALL)
    if not found:
        raise ReleaseError(f"CHANGELOG.md has no section {version}")
    return found[0].strip() + "\n"


def checksums(folder: Path) -> str:
    """One line for each file, as `sha256sum --check` reads it."""
    files = sorted(path for path in folder.rglob("*") if path.is_file())
    return "".join(
        f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.relative_to(folder)}\n"
        for path in files
    )


def _output(*command: str | Path, folder: Path | None = None, given: bytes = b"") -> bytes:
    try:
        done = subprocess.run(command, cwd=folder, input=given, check=True, capture_output=True)
    except FileNotFoundError as error:
        raise ReleaseError(f"{error.filename} is missing") from None
    except subprocess.CalledProcessError as error:
        said = error.stderr.decode(errors="replace").strip()
        raise ReleaseError(f"{Path(command[0]).name} fails: {said}") from None
    return done.stdout


if __name__ == "__main__":
    sys.exit(main())
