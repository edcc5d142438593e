# ruff: noqa: INP001 - no package
"""The one list of the agent's files, and the single file that installs them. Needs Python alone."""

from __future__ import annotations

import io
import re
import zipfile
from pathlib import Path

PACKAGING = Path(__file__).resolve().parent
NODE_AGENT, ROOT = PACKAGING.parents[0], PACKAGING.parents[1]
MODULES = (NODE_AGENT / "src/eip_agent", ROOT / "layers/contract/src/eip_contract")
PRIVATE, UNITS = "usr/lib/eip-agent", "usr/lib/systemd/system"
FILES = (
    (PACKAGING / "eip-agent", "usr/bin/eip-agent", 0o755),
    (PACKAGING / "sysusers.conf", "usr/lib/sysusers.d/eip-agent.conf", 0o644),
    (NODE_AGENT / "alert/eip-agent-alert", f"{PRIVATE}/eip-agent-alert", 0o755),
    (NODE_AGENT / "guard/metadata-guard", f"{PRIVATE}/metadata-guard", 0o755),
    # Here, not among the examples in /usr/share/doc, which small images leave out.
    (ROOT / "examples/classic/bootstrap.sh", f"{PRIVATE}/classic-bootstrap", 0o755),
    (NODE_AGENT / "etc/eip-agent.conf", "etc/eip-agent/eip-agent.conf", 0o644),
    (NODE_AGENT / "ocf/eip", "usr/lib/ocf/resource.d/eip-arbiter/eip", 0o755),
    (NODE_AGENT / "systemd/eip-agent.service", f"{UNITS}/eip-agent.service", 0o644),
    (
        NODE_AGENT / "systemd/eip-metadata-guard.service",
        f"{UNITS}/eip-metadata-guard.service",
        0o644,
    ),
    (
        NODE_AGENT / "systemd/nftables-guard.conf",
        f"{UNITS}/nftables.service.d/eip-metadata-guard.conf",
        0o644,
    ),
)
MAIN = """\
import sys

if sys.version_info < (3, 9):
    sys.exit("eip-agent: Python 3.9 or newer is needed, this is %d.%d" % sys.version_info[:2])

from eip_agent.__main__ import main

sys.exit(main())
"""
Files = dict[str, tuple[bytes, int]]


def contents() -> Files:
    """Content and mode of what every form puts on a node. Manual pages are not compressed yet."""
    files = {target: (source.read_bytes(), mode) for source, target, mode in FILES}
    files[f"{PRIVATE}/__main__.py"] = MAIN.encode(), 0o644
    for path, name in _modules():
        files[f"{PRIVATE}/{name}"] = path.read_bytes(), 0o644
    for page in sorted((NODE_AGENT / "man").glob("*.[1-8]")):
        files[f"usr/share/man/man{page.suffix[1:]}/{page.name}.gz"] = page.read_bytes(), 0o644
    return files


def with_list(files: Files) -> Files:
    """Adds their list: by it, a package and the single file remove what is not of their version."""
    names = sorted(name for name in [*files, f"{PRIVATE}/files"] if name.startswith("usr/"))
    return {**files, f"{PRIVATE}/files": ("".join(f"/{name}\n" for name in names).encode(), 0o644)}


def single_file(version: str, *packages: Path) -> bytes:
    """The installer: the agent's launcher, which finds a Python, before a zip file that it runs.

    It needs neither a tool nor git: `pip install ./cli` makes it on anybody's machine.
    """
    version, files = sortable(version), contents()
    files[f"{PRIVATE}/uninstall"] = _uninstall(version, files), 0o755
    members = {f"tree/{name}": file for name, file in with_list(files).items()}
    members["version"] = version.encode(), 0o644
    members["__main__.py"] = (PACKAGING / "install.py").read_bytes(), 0o644
    members["postinst"] = (PACKAGING / "deb/postinst").read_bytes(), 0o644
    members.update({f"agent{path.suffix}": (path.read_bytes(), 0o644) for path in packages})
    packed = io.BytesIO()
    # Not compressed: what Python's zlib makes of the same bytes differs from one to another.
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_STORED) as archive:
        for name, (content, mode) in sorted(members.items()):
            member = zipfile.ZipInfo(name)
            member.create_system, member.external_attr = 3, mode << 16  # Unix, wherever it is built
            archive.writestr(member, content)
    launcher = re.sub(r"(?m)^# .*\n", "", (PACKAGING / "eip-agent").read_text())
    return launcher.replace(f"/{PRIVATE}", '"$0"').encode() + packed.getvalue()


def _uninstall(version: str, files: Files) -> bytes:
    """What `dpkg --remove` does, by the package's own scripts."""
    before, after = ((PACKAGING / "deb" / name).read_text() for name in ("prerm", "postrm"))
    others = [f"/{name}" for name in files if not name.startswith((PRIVATE, "etc/"))]
    return f"""#!/bin/sh
# eip-agent {version} came without a package. This removes it; its settings and its user stay.
[ "$(id -u)" = 0 ] || {{ echo "eip-agent: only root can remove it. Type: sudo $0" >&2; exit 1; }}
set -- remove
if [ -e /{UNITS}/eip-agent.service ]; then
{before}fi
rm -f {" ".join(others)}
rmdir /usr/lib/ocf/resource.d/eip-arbiter /{UNITS}/nftables.service.d 2>/dev/null || :
{after}rm -rf /{PRIVATE}
echo "eip-agent is removed. Its settings stay in /etc/eip-agent."
""".encode()


def sortable(version: str) -> str:
    """The version as dpkg and rpm sort it: `0.3.0.dev1` would be newer than 0.3.0 to them."""
    return version.replace(".dev", "~dev")


def _modules() -> list[tuple[Path, str]]:
    """The Python modules with their names below the folder that `sys.path` gets."""
    return [
        (path, path.relative_to(package.parent).as_posix())
        for package in MODULES
        for path in sorted(package.rglob("*.py"))
    ]
