"""What the distributions that take an .rpm call what the agent needs, by their own packages."""

from __future__ import annotations

import subprocess
from pathlib import Path

FORCE = (
    ("--force-debian",)
    if "--force-debian"
    in subprocess.run(["rpm", "--help"], capture_output=True, text=True, check=False).stdout
    else ()
)
"""Debian's rpm wants to be told that we mean it; newer ones do not know the option any more."""

PROVIDED = {
    "RHEL 8": {
        "python36": ("3.6.8", "python3 = 3.6.8", "/usr/bin/python3"),
        "python39": ("3.9.20", "/usr/bin/python3.9"),
        "shadow-utils": ("4.6", "/usr/sbin/useradd"),
        "corosync": ("3.1.8",),
        "pacemaker": ("2.1.7",),
        "pacemaker-cli": ("2.1.7",),
    },
    "RHEL 9": {
        "python3": ("3.9.21", "/usr/bin/python3"),
        "shadow-utils": ("4.9", "/usr/sbin/useradd"),
        "corosync": ("3.1.9",),
        "pacemaker": ("2.1.10",),
        "pacemaker-cli": ("2.1.10",),
    },
    "RHEL 10": {
        "python3": ("3.12.9", "/usr/bin/python3"),
        "shadow-utils": ("4.15", "/usr/sbin/useradd"),
        "corosync": ("3.1.9",),
        "pacemaker": ("3.0.1",),
        "pacemaker-cli": ("3.0.1",),
    },
    "SLES 15": {
        "python3-base": ("3.6.15", "python3 = 3.6.15", "/usr/bin/python3"),
        "python311": ("3.11.10", "/usr/bin/python3.11"),
        "shadow": ("4.8.1", "/usr/sbin/useradd"),
        "corosync": ("2.4.6",),
        "pacemaker": ("2.1.7+20231219",),
        "pacemaker-cli": ("2.1.7+20231219",),
    },
    "SLES 16": {
        "python313-base": ("3.13.5", "python3-base = 3.13.5", "/usr/bin/python3"),
        "python313": ("3.13.5", "python3 = 3.13.5"),
        "shadow": ("4.17", "/usr/sbin/useradd"),
        "corosync": ("3.1.9",),
        "pacemaker": ("3.0.1",),
        "pacemaker-cli": ("3.0.1",),
    },
}
"""By package: its version, and what else it provides. Read in the distributions' package lists and
spec files, not on such a machine."""


def database(folder: Path, distribution: str, without: str = "") -> Path:
    """An rpm database that has these packages, and nothing of theirs."""
    made, found = folder / "made", folder / "db"
    packages = {"sh": ("1", "/bin/sh"), **PROVIDED[distribution]}
    for name, (version, *provides) in packages.items():
        if name == without:
            continue
        spec = folder / f"{name}.spec"
        lines = [f"Name: {name}", f"Version: {version}", "Release: 1", "Summary: x", "License: x"]
        lines += ["BuildArch: noarch", "AutoReqProv: no", *(f"Provides: {p}" for p in provides)]
        spec.write_text("\n".join([*lines, "%description", "x", "%files", ""]))
        define = ["--define", f"_topdir {folder}/build", "--define", f"_rpmdir {made}"]
        _run("rpmbuild", "--quiet", "-bb", *define, str(spec))
    _run("rpm", "--dbpath", str(found), "--initdb")
    packed = map(str, made.rglob("*.rpm"))
    _run("rpm", "--dbpath", str(found), *FORCE, "--justdb", "--nodeps", "--install", *packed)
    return found


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stderr
