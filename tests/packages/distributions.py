"""Fake rpm databases with the agent's dependencies, as each supported distribution names them."""

from __future__ import annotations

import subprocess
from pathlib import Path

FORCE_DEBIAN = (
    ("--force-debian",)
    if "--force-debian"
    in subprocess.run(["rpm", "--help"], capture_output=True, text=True, check=False).stdout
    else ()
)
"""Older versions of Debian's rpm only install with this option, and newer versions reject it."""

DISTRIBUTIONS = {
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
"""The version of each package, followed by the capabilities that it provides.

The values come from the distributions' package lists and spec files, not from installed systems.
"""


def create_rpm_database(folder: Path, distribution: str, without: str = "") -> Path:
    """Create an rpm database with empty versions of a distribution's packages, except `without`."""
    output, db_path = folder / "rpms", folder / "db"
    packages = {"sh": ("1", "/bin/sh"), **DISTRIBUTIONS[distribution]}
    # A single spec file with subpackages is much faster to build than one for each package.
    lines = ["Name: fakes", "Version: 1", "Release: 1", "Summary: x", "License: x"]
    lines += ["BuildArch: noarch", "%description", "x"]
    for name, (version, *provides) in packages.items():
        if name != without:
            lines += [f"%package -n {name}", f"Version: {version}", "Summary: x", "AutoReqProv: no"]
            lines += [f"Provides: {capability}" for capability in provides]
            lines += [f"%description -n {name}", "x", f"%files -n {name}"]
    spec = folder / "fakes.spec"
    spec.write_text("\n".join(lines) + "\n")
    define = ["--define", f"_topdir {folder}/build", "--define", f"_rpmdir {output}"]
    _run("rpmbuild", "--quiet", "-bb", *define, str(spec))
    _run("rpm", "--dbpath", str(db_path), "--initdb")
    rpms = map(str, output.rglob("*.rpm"))
    _run("rpm", "--dbpath", str(db_path), *FORCE_DEBIAN, "--justdb", "--nodeps", "--install", *rpms)
    return db_path


def _run(*command: str) -> None:
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert result.returncode == 0, result.stderr
