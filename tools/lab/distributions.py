"""Test the agent's package and real clusters on several Debian releases. Requires root.

debootstrap installs each release, with its own version of Pacemaker, in a cached directory.
Commands run there in separate mount, process and network namespaces. The package is also tested
under the release's systemd. The tests of `setup` and of Pacemaker's tools run too, because those
tools differ between versions. Debian 13 (trixie) has Pacemaker 3.

pytest's output is written to srv/pytest.log in the release's directory.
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

from tests.cluster.harness.variants import FILE_BY_PACKAGE
from tools.lab.cluster import sandbox
from tools.lab.deployment import ROOT
from tools.lab.systemd_container import ContainerError, SystemdContainer, build_install_script

RELEASES = ("bookworm", "trixie", "sid")
FOLDER = Path("/var/cache/eip-arbiter-distributions")  # Several hundred MB, reused between runs.
PROJECT = "srv/project"
PYTHON_FOLDER = "opt/python"  # The tests need the project's Python, which a release might lack.
PYTEST_LOG = "srv/pytest.log"
PACKAGES = "ca-certificates,make,python3,iputils-ping,procps,systemd"
_PYTEST_TIMEOUT_SECONDS = 12 * 3600  # pytest has a timeout for each test.
_NAMESPACES = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child")
_CHROOT_SCRIPT = """
set -e
root=$1
shift
mount --make-rprivate /
mount --bind "$root" "$root"  # The lab's own mount namespaces need / to be a mount point.
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys" 2>/dev/null || mount --rbind /sys "$root/sys"
# Use a separate /dev, so that commands cannot reach the host's devices.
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
class ReleaseResult:
    """The package versions and test results of one release."""

    release: str
    versions: Mapping[str, str] = field(default_factory=dict)
    steps: dict[str, str] = field(default_factory=dict)

    @property
    def ok(self) -> bool:
        """Whether every step passed."""
        return bool(self.steps) and all(outcome == "passed" for outcome in self.steps.values())


class Release:
    """A Debian release that is installed in a directory."""

    def __init__(self, name: str, folder: Path) -> None:
        self.name, self.root = name, folder / name

    def prepare(self, mirror: str) -> None:
        """Install the release unless it is cached, and copy the working tree into it."""
        if not (self.root / "bootstrap-complete").exists():
            shutil.rmtree(self.root, ignore_errors=True)
            self.root.parent.mkdir(parents=True, exist_ok=True)
            command = ["debootstrap", "--variant=minbase", f"--include={PACKAGES}"]
            _run([*command, self.name, str(self.root), *([mirror] if mirror else [])], seconds=1800)
            # Keep the packages from starting their services, which would fail in a chroot.
            (self.root / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
            (self.root / "usr/sbin/policy-rc.d").chmod(0o755)
            (self.root / "bootstrap-complete").touch()
        self._install_python()
        needed = [*sandbox.list_debian_packages(), *FILE_BY_PACKAGE, "nftables", "python3-requests"]
        needed += ["crmsh", "libxml2-utils"]  # The tests of setup use both cluster shells.
        if self.name != "bookworm":  # Later releases have a package for each fence agent.
            needed[needed.index("fence-agents")] = "fence-agents-aws"
        install = ["apt-get", "install", "-y", "-qq", "--no-install-recommends"]
        self.run(["apt-get", "update", "-qq"], seconds=600, network=True)
        self.run([*install, *needed], seconds=1800, network=True)
        # Copy the host's certificates, because pip may need a corporate certificate authority.
        trusted = "etc/ssl/certs/ca-certificates.crt"
        if Path("/", trusted).exists():
            shutil.copy(Path("/", trusted), self.root / trusted)
        shutil.rmtree(self.root / PROJECT, ignore_errors=True)
        (self.root / PROJECT).mkdir(parents=True)
        tracked_files = subprocess.run(
            ["git", "-C", ROOT, "ls-files", "-z"], check=True, capture_output=True
        )
        _run(
            ["tar", "-C", str(ROOT), "--null", "-T-", "-cf", str(self.root / "srv/project.tar")],
            stdin=tracked_files.stdout,
        )
        _run(["tar", "-C", str(self.root / PROJECT), "-xf", str(self.root / "srv/project.tar")])

    def _install_python(self) -> None:
        version = (ROOT / ".python-version").read_text().strip()
        folder = self.root / PYTHON_FOLDER
        shutil.rmtree(folder, ignore_errors=True)
        create = ["micromamba", "create", "--yes", "--override-channels", "--channel=conda-forge"]
        location = [f"--prefix={folder}", f"--relocate-prefix=/{PYTHON_FOLDER}"]
        _run([*create, *location, f"python={version}"], seconds=900)

    def run(
        self, command: Sequence[str], *, seconds: float = 60, network: bool = False
    ) -> subprocess.CompletedProcess[str]:
        """Run a command as root in the release's chroot, in new namespaces."""
        unshare = [flag for flag in _NAMESPACES if flag != "--net" or not network]
        enter = [*unshare, "--", "sh", "-c", _CHROOT_SCRIPT, "sh", str(self.root)]
        pip = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        environment = {
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "LANG": "C.UTF-8",
            "HOME": "/root",
            "DEBIAN_FRONTEND": "noninteractive",
            "SOURCE_DATE_EPOCH": str(int(time.time())),  # The chroot has no git to supply the date.
            **pip,
        }
        return _run([*enter, *command], seconds=seconds, environment=environment, check=network)


def _run(
    command: Sequence[str],
    *,
    seconds: float = 60,
    environment: Mapping[str, str] | None = None,
    stdin: bytes | None = None,
    check: bool = True,
) -> subprocess.CompletedProcess[str]:
    result = subprocess.run(
        command, capture_output=True, timeout=seconds, check=False, env=environment, input=stdin
    )
    texts = (text.decode("utf-8", "replace") for text in (result.stdout, result.stderr))
    decoded = subprocess.CompletedProcess(command, result.returncode, *texts)
    if check and decoded.returncode:
        raise SystemExit(
            f"{' '.join(command[:3])} ...: {decoded.stdout[-2000:]}{decoded.stderr[-2000:]}"
        )
    return decoded


def check_release(
    release: Release, old: Path, new: Path, pytest_options: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Test the package, Pacemaker's tools and real clusters. Yield each step's name and result."""
    for package in (old, new):
        shutil.copy(package, release.root / "srv")
    steps = {
        "install": ["dpkg", "--install", f"/srv/{old.name}"],
        "run": ["eip-agent", "--version"],
        "upgrade": ["dpkg", "--install", f"/srv/{new.name}"],
        "purge": ["dpkg", "--purge", "eip-agent"],
    }
    for step, command in steps.items():
        result = release.run(command)
        yield step, "passed" if result.returncode == 0 else f"FAILED: {_get_last_line(result)}"
    remaining = [
        path for path in ("etc/eip-agent", "usr/lib/eip-agent") if (release.root / path).exists()
    ]
    yield "purge removes all files", "passed" if not remaining else f"FAILED: {remaining}"
    yield from check_with_systemd(release, old, new)
    make = ["make", "-C", f"/{PROJECT}", ".venv/.dev", f"PYTHON=/{PYTHON_FOLDER}/bin/python"]
    release.run(make, seconds=900, network=True)
    # With CI=true, a missing package fails the tests instead of skipping them.
    pytest = "env CI=true .venv/bin/python -m pytest tests/pacemaker tests/cluster"
    script = f'cd /{PROJECT} && exec {pytest} "$@" > /{PYTEST_LOG} 2>&1'
    result = release.run(
        ["sh", "-c", script, "sh", *pytest_options], seconds=_PYTEST_TIMEOUT_SECONDS
    )
    outcome = "passed" if result.returncode == 0 else f"FAILED: see {release.root / PYTEST_LOG}"
    yield "Pacemaker's tools and real clusters", outcome


def check_with_systemd(release: Release, old: Path, new: Path) -> Iterator[tuple[str, str]]:
    """Test boot, upgrade and removal under the release's systemd, without instance metadata."""
    pid = ["systemctl", "show", "--value", "-p", "MainPID", "eip-agent"]
    try:
        with (
            tempfile.TemporaryDirectory() as folder,
            SystemdContainer(
                Path(folder, release.name), [old, new], build_install_script(old), release.root
            ) as machine,
        ):
            machine.run("systemctl", "is-active", "multi-user.target")
            before = machine.run(*pid).stdout
            yield "agent starts at boot", "passed" if before != "0\n" else "FAILED: not running"
            machine.run("dpkg", "--no-triggers", "--install", f"/srv/input/{new.name}")
            after = machine.run(*pid).stdout
            yield (
                "upgrade restarts the agent",
                "passed" if after not in (before, "0\n") else "FAILED",
            )
            machine.run("dpkg", "--no-triggers", "--purge", "eip-agent")
            remaining = machine.run("pgrep", "-x", "eip-agent", check=False).stdout
            yield "removal stops the agent", "passed" if not remaining else "FAILED: still running"
    except ContainerError as error:
        yield "systemd", f"FAILED: {str(error).strip().splitlines()[-1][:200]}"


def _get_last_line(result: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in (result.stdout + result.stderr).splitlines() if line.strip()]
    return lines[-1][:200] if lines else f"exit status {result.returncode}"


def read_versions(release: Release) -> dict[str, str]:
    """Return the installed versions of the agent's dependencies."""
    query = ["dpkg-query", "-W", "-f", "${Package} ${Version}\n"]
    result = release.run([*query, "pacemaker", "corosync", "pcs", "python3"])
    return dict(line.split(" ", 1) for line in result.stdout.splitlines())


def format_table(reports: Sequence[ReleaseResult]) -> str:
    """Format the results as a Markdown table with one column for each release."""
    rows = [["", *(report.release for report in reports)], ["---"] * (len(reports) + 1)]
    rows += [
        [name, *(report.versions.get(name, "?") for report in reports)]
        for name in ("pacemaker", "corosync", "pcs", "python3")
    ]
    rows += [
        [step, *(report.steps.get(step, "not run") for report in reports)]
        for step in dict.fromkeys(step for report in reports for step in report.steps)
    ]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def find_host_mirror() -> str:
    """Return the host's Debian mirror, or "" to use debootstrap's default."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    mirrors = [uri for uri in result.stdout.split() if uri.rstrip("/").endswith("/debian")]
    return mirrors[0] if mirrors else ""


def main() -> int:
    """Test the selected releases and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.lab.distributions", description=__doc__)
    parser.add_argument("--releases", nargs="+", default=RELEASES)
    parser.add_argument("--folder", type=Path, default=FOLDER, help="cache directory")
    parser.add_argument("--mirror", default=find_host_mirror())
    parser.add_argument(
        "--json", type=Path, metavar="FILE", help="also write the results to a file"
    )
    parser.add_argument(
        "pytest_options",
        nargs="*",
        default=["-m", "not nightly"],
        help="after --, the options for pytest (default: -m 'not nightly')",
    )
    arguments = parser.parse_args()
    if os.geteuid() != 0 or not all(map(shutil.which, ("debootstrap", "micromamba"))):
        sys.stderr.write("This command requires root, debootstrap and micromamba.\n")
        return 2
    build = [sys.executable, str(ROOT / "node_agent/packaging/build.py"), "--only", "deb"]
    packages = []
    for version in ("0.0.1", ""):
        options = ["--version", version] if version else []
        result = _run([*build, *options, str(arguments.folder / "packages")])
        packages.append(Path(result.stdout.strip()))
    reports = []
    for name in arguments.releases:
        release, started_at = Release(name, arguments.folder), time.monotonic()
        print(f"{name}: preparing {release.root}", flush=True)
        release.prepare(arguments.mirror)
        report = ReleaseResult(name, read_versions(release))
        steps = check_release(release, packages[0], packages[1], arguments.pytest_options)
        for step, outcome in steps:
            report.steps[step] = outcome
            print(f"  {time.monotonic() - started_at:5.0f} s  {step}: {outcome}", flush=True)
        reports.append(report)
    print(f"\n{format_table(reports)}")
    if arguments.json:
        summary = {c.release: {**c.versions, **c.steps} for c in reports}
        arguments.json.write_text(json.dumps(summary, indent=1) + "\n")
    return 0 if all(report.ok for report in reports) else 1


if __name__ == "__main__":
    sys.exit(main())
