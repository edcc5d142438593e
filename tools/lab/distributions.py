"""The whole story on other releases of Debian, each with its own Pacemaker: `make matrix`, as root.

Each release is a folder that debootstrap fills once; what runs in it has mounts, processes and a
network of its own. A copy of it boots with its own systemd, with the package installed. The real
cluster's story has no systemd, and starts the agent as its unit does.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tools.lab.booted import Booted, BootError, with_agent
from tools.lab.cluster import sandbox
from tools.lab.deployment import ROOT

RELEASES = ("bookworm", "trixie", "sid")
FOLDER = Path("/var/cache/eip-arbiter-matrix")  # some hundred MB, to be kept
PROJECT = "srv/project"
PACKAGES = "ca-certificates,make,python3,python3-venv,iputils-ping,procps,systemd"
_NAMESPACES = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child")
_ENTER = """
set -e
root=$1
shift
mount --make-rprivate /
mount --bind "$root" "$root"  # the lab makes mount namespaces of its own in there
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys" 2>/dev/null || mount --rbind /sys "$root/sys"
# Its own devices: nothing in there is to reach the machine's.
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for device in null zero full random urandom tty; do
    cp -a "/dev/$device" "$root/dev/"
done
mkdir "$root/dev/shm" "$root/dev/pts"
mount -t tmpfs -o mode=1777 tmpfs "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s /proc/self/fd "$root/dev/fd"
exec chroot "$root" "$@"
"""


@dataclass
class Column:
    """What came of one release."""

    release: str
    versions: Mapping[str, str] = field(default_factory=dict)
    steps: dict[str, str] = field(default_factory=dict)

    @property
    def ok(self) -> bool:
        """Whether every step went well."""
        return bool(self.steps) and all(said == "yes" for said in self.steps.values())


class Release:
    """One release's folder, and how to run something in it."""

    def __init__(self, name: str, folder: Path) -> None:
        self.name, self.root = name, folder / name

    def make(self, mirror: str) -> None:
        """Fills the folder, where that has not been done, and puts this checkout into it."""
        if not (self.root / "made").exists():
            shutil.rmtree(self.root, ignore_errors=True)
            self.root.parent.mkdir(parents=True, exist_ok=True)
            command = ["debootstrap", "--variant=minbase", f"--include={PACKAGES}"]
            _run([*command, self.name, str(self.root), *([mirror] if mirror else [])], seconds=1800)
            needed = [name for name in sandbox.list_debian_packages() if name != "awscli"]
            # Their services are not to start, nor could they.
            (self.root / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
            (self.root / "usr/sbin/policy-rc.d").chmod(0o755)
            install = ["apt-get", "install", "-y", "-qq", "--no-install-recommends"]
            self.run([*install, *needed, "nftables"], seconds=1800, network=True)
            (self.root / "made").touch()
        # A company's own certificate authority is known to this machine, and to pip by that.
        trusted = "etc/ssl/certs/ca-certificates.crt"
        if Path("/", trusted).exists():
            shutil.copy(Path("/", trusted), self.root / trusted)
        shutil.rmtree(self.root / PROJECT, ignore_errors=True)
        (self.root / PROJECT).mkdir(parents=True)
        listed = subprocess.run(
            ["git", "-C", ROOT, "ls-files", "-z"], check=True, capture_output=True
        )
        _run(
            ["tar", "-C", str(ROOT), "--null", "-T-", "-cf", str(self.root / "srv/project.tar")],
            given=listed.stdout,
        )
        _run(["tar", "-C", str(self.root / PROJECT), "-xf", str(self.root / "srv/project.tar")])

    def run(
        self, command: Sequence[str], *, seconds: float = 60, network: bool = False
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command in the folder, as root of its own namespaces."""
        spaces = [space for space in _NAMESPACES if space != "--net" or not network]
        enter = [*spaces, "--", "sh", "-c", _ENTER, "sh", str(self.root)]
        pip = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        environment = {
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "LANG": "C.UTF-8",
            "HOME": "/root",
            "DEBIAN_FRONTEND": "noninteractive",
            "SOURCE_DATE_EPOCH": str(int(time.time())),  # there is no git in there
            **pip,
        }
        return _run([*enter, *command], seconds=seconds, environment=environment, check=network)


def _run(
    command: Sequence[str],
    *,
    seconds: float = 60,
    environment: Mapping[str, str] | None = None,
    given: bytes | None = None,
    check: bool = True,
) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        command, capture_output=True, timeout=seconds, check=False, env=environment, input=given
    )
    texts = (text.decode("utf-8", "replace") for text in (done.stdout, done.stderr))
    ended = subprocess.CompletedProcess(command, done.returncode, *texts)
    if check and ended.returncode:
        raise SystemExit(
            f"{' '.join(command[:3])} ...: {ended.stdout[-2000:]}{ended.stderr[-2000:]}"
        )
    return ended


def tried(release: Release, old: Path, new: Path) -> Iterator[tuple[str, str]]:
    """The life of the package and the story, step by step; "yes" or what went wrong."""
    for package in (old, new):
        shutil.copy(package, release.root / "srv")
    steps = {
        "installs": ["dpkg", "--install", f"/srv/{old.name}"],
        "runs": ["eip-agent", "--version"],
        "upgrades": ["dpkg", "--install", f"/srv/{new.name}"],
        "is purged": ["dpkg", "--purge", "eip-agent"],
    }
    for step, command in steps.items():
        done = release.run(command)
        yield step, "yes" if done.returncode == 0 else f"NO: {_last(done)}"
    left = [
        path for path in ("etc/eip-agent", "usr/lib/eip-agent") if (release.root / path).exists()
    ]
    yield "leaves nothing", "yes" if not left else f"NO: {left}"
    yield from booted(release, old, new)
    done = release.run(["make", "-C", f"/{PROJECT}", ".venv/.lab"], seconds=900, network=True)
    command = [f"/{PROJECT}/.venv/bin/python", "-m", "tools.lab", "run", "failover"]
    command = [
        "sh",
        "-c",
        f'cd /{PROJECT} && exec "$@"',
        "sh",
        *command,
        "--json",
        "/srv/story.json",
    ]
    done = release.run(command, seconds=1200)
    (release.root / "srv/story.log").write_text(done.stdout + done.stderr)
    yield "story", "yes" if done.returncode == 0 else f"NO: {_last(done)}"


def booted(release: Release, old: Path, new: Path) -> Iterator[tuple[str, str]]:
    """The package's life where the release's own systemd runs, without a metadata service."""
    pid = ["systemctl", "show", "--value", "-p", "MainPID", "eip-agent"]
    try:
        with (
            tempfile.TemporaryDirectory() as place,
            Booted(Path(place, release.name), [old, new], with_agent(old), release.root) as machine,
        ):
            machine.run("systemctl", "is-active", "multi-user.target")
            before = machine.run(*pid).stdout
            yield "boots with the agent", "yes" if before != "0\n" else "NO: it does not run"
            machine.run("dpkg", "--no-triggers", "--install", f"/srv/given/{new.name}")
            after = machine.run(*pid).stdout
            yield "an upgrade restarts it", "yes" if after not in (before, "0\n") else "NO"
            machine.run("dpkg", "--no-triggers", "--purge", "eip-agent")
            left = machine.run("pgrep", "-x", "eip-agent", check=False).stdout
            yield "a removal ends it", "yes" if not left else "NO: it still runs"
    except BootError as error:
        yield "systemd", f"NO: {str(error).strip().splitlines()[-1][:200]}"


def _last(done: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in (done.stdout + done.stderr).splitlines() if line.strip()]
    return lines[-1][:200] if lines else f"exit status {done.returncode}"


def versions(release: Release) -> dict[str, str]:
    """What the release has of what the agent needs."""
    asked = ["dpkg-query", "-W", "-f", "${Package} ${Version}\n"]
    done = release.run([*asked, "pacemaker", "corosync", "pcs", "python3"])
    return dict(line.split(" ", 1) for line in done.stdout.splitlines())


def table(columns: Sequence[Column]) -> str:
    """All releases as one table, in Markdown."""
    rows = [["", *(column.release for column in columns)], ["---"] * (len(columns) + 1)]
    rows += [
        [name, *(column.versions.get(name, "?") for column in columns)]
        for name in ("pacemaker", "corosync", "pcs", "python3")
    ]
    rows += [
        [step, *(column.steps.get(step, "not tried") for column in columns)]
        for step in dict.fromkeys(step for column in columns for step in column.steps)
    ]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def own_mirror() -> str:
    """The Debian mirror that this machine itself uses; empty for debootstrap's own choice."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    found = [uri for uri in done.stdout.split() if uri.rstrip("/").endswith("/debian")]
    return found[0] if found else ""


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.lab.matrix", description=__doc__)
    parser.add_argument("--releases", nargs="+", default=RELEASES)
    parser.add_argument("--folder", type=Path, default=FOLDER, help="kept for the next time")
    parser.add_argument("--mirror", default=own_mirror())
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the table there as well")
    arguments = parser.parse_args()
    if os.geteuid() != 0 or shutil.which("debootstrap") is None:
        sys.stderr.write("it needs root and the Debian package debootstrap\n")
        return 2
    build = [sys.executable, str(ROOT / "node_agent/packaging/build.py"), "--only", "deb"]
    packages = []
    for version in ("0.0.1", ""):
        more = ["--version", version] if version else []
        done = _run([*build, *more, str(arguments.folder / "packages")])
        packages.append(Path(done.stdout.strip()))
    columns = []
    for name in arguments.releases:
        release, began = Release(name, arguments.folder), time.monotonic()
        print(f"{name}: filling {release.root}", flush=True)
        release.make(arguments.mirror)
        column = Column(name, versions(release))
        for step, said in tried(release, *packages):
            column.steps[step] = said
            print(f"  {time.monotonic() - began:5.0f} s  {step}: {said}", flush=True)
        columns.append(column)
    print(f"\n{table(columns)}")
    if arguments.json:
        plain = {c.release: {**c.versions, **c.steps} for c in columns}
        arguments.json.write_text(json.dumps(plain, indent=1) + "\n")
    return 0 if all(column.ok for column in columns) else 1


if __name__ == "__main__":
    sys.exit(main())
