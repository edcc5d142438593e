#!/usr/bin/env python3
"""Builds the agent's packages: a .deb, an .rpm, and one file that installs it. Needs no root.

layout.py lists their files. The formats' own tools pack them (`dpkg-deb`, and `rpmbuild` of
Debian's package `rpm`): they are on any Debian, and leave nothing to us but two descriptions.
Everything is dated SOURCE_DATE_EPOCH, by default the last commit's time, and sorted, so that one
commit gives the same bytes everywhere.
"""

from __future__ import annotations

import argparse
import email.utils
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
import time
from pathlib import Path

from layout import NODE_AGENT, PACKAGING, ROOT, contents, single_file, sortable, with_list

TOOLS = {"deb": "dpkg-deb", "rpm": "rpmbuild", "sh": "python3", "sbom": "python3"}
DEB, RPM = "eip-agent_{}_all.deb", "eip-agent-{}-1.noarch.rpm"
MAINTAINER = os.environ.get("MAINTAINER", "EIP Arbiter <packages@eip-arbiter.invalid>")
"""Whom users of the packages write to; the default address tells that nobody answers there."""


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("folder", type=Path, help="where the packages go")
    parser.add_argument("--version", default=_version())
    parser.add_argument("--only", choices=sorted(TOOLS), help="by default all of them")
    parser.add_argument("--sign", metavar="KEY", help="of GnuPG: signs what is built")
    arguments = parser.parse_args()
    kinds = [arguments.only] if arguments.only else list(TOOLS)
    missing = [TOOLS[kind] for kind in kinds if shutil.which(TOOLS[kind]) is None]
    if missing:
        sys.stderr.write(f"missing: {', '.join(missing)} (on Debian: apt-get install dpkg rpm)\n")
        return 1
    os.environ["SOURCE_DATE_EPOCH"] = str(_epoch())
    folder = arguments.folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    for kind in kinds:
        with tempfile.TemporaryDirectory() as work:
            made = {"deb": deb, "rpm": rpm, "sh": sh, "sbom": sbom}[kind](
                Path(work), folder, arguments.version
            )
        if arguments.sign:
            sign(made, arguments.sign)
        sys.stdout.write(f"{made}\n")
    return 0


def sign(made: Path, key: str) -> None:
    """Signs a package: an .rpm within itself, all else by a file beside it."""
    if made.suffix == ".rpm":
        defines = (f"--define=_gpg_name {key}", f"--define=__gpg {shutil.which('gpg')}")
        _run("rpmsign", *defines, "--addsign", made)
    else:
        options = ("--batch", "--yes", "--armor", "--local-user", key)
        _run("gpg", *options, "--output", f"{made}.asc", "--detach-sign", made)


def deb(work: Path, folder: Path, version: str) -> Path:
    """Packs for Debian and Ubuntu."""
    tree, version = work / "tree", sortable(version)
    stage(tree)
    _stage_for_deb(tree, version)
    files = sorted(path for path in tree.rglob("*") if path.is_file())
    sums = [f"{hashlib.md5(p.read_bytes()).hexdigest()}  {p.relative_to(tree)}\n" for p in files]  # noqa: S324 - the format's
    _write(tree / "DEBIAN/md5sums", "".join(sums).encode(), 0o644)
    for script in ("postinst", "prerm", "postrm"):
        _write(tree / "DEBIAN" / script, (PACKAGING / "deb" / script).read_bytes(), 0o755)
    _write(tree / "DEBIAN/conffiles", (PACKAGING / "deb/conffiles").read_bytes(), 0o644)
    kilobytes = sum(path.stat().st_size for path in files) // 1024
    control = (PACKAGING / "deb/control").read_text()
    text = control.format(version=version, kilobytes=kilobytes, maintainer=MAINTAINER)
    _write(tree / "DEBIAN/control", text.encode(), 0o644)
    _date(tree)
    made = folder / DEB.format(version)
    _run("dpkg-deb", "--root-owner-group", "-Zxz", "--build", tree, made)
    return made


def rpm(work: Path, folder: Path, version: str) -> Path:
    """Packs for RHEL, SLES and their relatives."""
    version = sortable(version)
    stage(work / "tree")
    _stage_for_rpm(work / "tree")
    _date(work / "tree")
    _write(work / "changes", _rpm_changelog(version).encode(), 0o644)
    values = {
        "_topdir": work / "rpm",
        "staged": work / "tree",
        "agent_version": version,
        "changes": work / "changes",
        "packager": MAINTAINER,
    }
    defines = [f"--define={name} {value}" for name, value in values.items()]
    _run("rpmbuild", "--quiet", "-bb", *defines, PACKAGING / "rpm/eip-agent.spec")
    name = RPM.format(version)
    return Path(shutil.copy(work / "rpm/RPMS/noarch" / name, folder / name))


def sh(_work: Path, folder: Path, version: str) -> Path:
    """Writes the single file. It carries the packages of its version that are in the folder."""
    names = (name.format(sortable(version)) for name in (DEB, RPM))
    packages = [folder / name for name in names if (folder / name).exists()]
    _write(folder / "eip-agent.sh", single_file(version, *packages), 0o755)
    return folder / "eip-agent.sh"


def sbom(work: Path, folder: Path, version: str) -> Path:
    """Lists what the packages hold, in CycloneDX's words; they contain nobody else's code."""
    stage(work / "tree")
    _stage_for_deb(work / "tree", sortable(version))
    _stage_for_rpm(work / "tree")
    files = sorted(path for path in (work / "tree").rglob("*") if path.is_file())
    licenses = [{"license": {"id": "Apache-2.0"}}]
    about = {"type": "application", "name": "eip-agent", "version": version, "licenses": licenses}
    made_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(_epoch()))
    components = [
        {
            "type": "file",
            "name": f"/{path.relative_to(work / 'tree')}",
            "hashes": [
                {"alg": "SHA-256", "content": hashlib.sha256(path.read_bytes()).hexdigest()}
            ],
        }
        for path in files
    ]
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": made_at, "component": about},
        "components": components,
    }
    made = folder / f"eip-agent-{version}.cdx.json"
    made.write_text(json.dumps(document, indent=1) + "\n")
    return made


def stage(tree: Path) -> None:
    """Lays out the files as they will lie on a node."""
    for name, (content, mode) in with_list(contents()).items():
        _write(tree / name, _packed(content) if name.endswith(".gz") else content, mode)


def _stage_for_deb(tree: Path, version: str) -> None:
    """Adds the files that only the .deb has."""
    about = tree / "usr/share/doc/eip-agent"
    _write(about / "changelog.gz", _packed(_debian_changelog(version).encode()), 0o644)
    _write(about / "copyright", (PACKAGING / "deb/copyright").read_bytes(), 0o644)
    argued = (PACKAGING / "deb/lintian-overrides").read_bytes()
    _write(tree / "usr/share/lintian/overrides/eip-agent", argued, 0o644)


def _stage_for_rpm(tree: Path) -> None:
    """Adds the file that only the .rpm has."""
    license_text = (ROOT / "LICENSE").read_bytes()
    _write(tree / "usr/share/licenses/eip-agent/LICENSE", license_text, 0o644)


def _changes(version: str) -> list[str]:
    """The entries of this version in CHANGELOG.md, one line each."""
    text = (ROOT / "CHANGELOG.md").read_text()
    version = version.partition("~dev")[0]
    of_version = text.partition(f"\n## {version}")[2].partition("\n## ")[0]
    entries = of_version.partition("\n")[2].split("\n- ")[1:]
    return [" ".join(entry.split()) for entry in entries] or [f"Version {version}."]


def _debian_changelog(version: str) -> str:
    entries = [
        textwrap.fill(entry, 78, initial_indent="  * ", subsequent_indent="    ")
        for entry in _changes(version)
    ]
    date = email.utils.formatdate(_epoch())
    lines = [f"eip-agent ({version}) unstable; urgency=medium", "", *entries, ""]
    return "\n".join([*lines, f" -- {MAINTAINER}  {date}", ""])


def _rpm_changelog(version: str) -> str:
    date = time.strftime("%a %b %d %Y", time.gmtime(_epoch()))
    entries = [
        # A percent sign begins a macro there.
        textwrap.fill(entry.replace("%", "%%"), 78, initial_indent="- ", subsequent_indent="  ")
        for entry in _changes(version)
    ]
    return "\n".join([f"* {date} {MAINTAINER} - {version}-1", *entries, ""])


def _packed(content: bytes) -> bytes:
    """By the tool, as Python's own gzip writes another header from version to version."""
    command = ["gzip", "--no-name", "--best"]
    return subprocess.run(command, input=content, check=True, stdout=subprocess.PIPE).stdout


def _write(path: Path, content: bytes, mode: int) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


def _date(tree: Path) -> None:
    """Gives every file and folder the same time, and folders the same mode whatever the umask."""
    for path in [*tree.rglob("*"), tree]:
        if path.is_dir():
            path.chmod(0o755)
        os.utime(path, (_epoch(), _epoch()))


def _epoch() -> int:
    given = os.environ.get("SOURCE_DATE_EPOCH")
    if given:
        return int(given)
    command = ["git", "-C", str(ROOT), "log", "-1", "--format=%ct"]
    return int(subprocess.run(command, check=True, capture_output=True).stdout)


def _version() -> str:
    text = (NODE_AGENT / "src/eip_agent/__init__.py").read_text()
    found = re.search(r'^__version__ = "(.+)"$', text, re.MULTILINE)
    if found is None:
        raise SystemExit("eip_agent/__init__.py has no __version__")
    return found[1]


def _run(*command: str | Path) -> None:
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:  # such as gpg, without the key
        sys.exit(f"{Path(error.cmd[0]).name} failed, and says why above")
