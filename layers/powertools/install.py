"""Install the pinned packages into the layer: `python3 install.py TARGET_FOLDER`.

`sam build` runs this script with the machine's `python3`, which can be as old as 3.6 and might
have no pip. The pip options select the wheels for Lambda's Python, not for the interpreter that
runs pip. Any interpreter with a recent pip can therefore do the installation.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

MIN_PIP_VERSION = 20
"""The oldest major version of pip that is used. Older versions might reject `PIP_OPTIONS`."""
PROBE_TIMEOUT_SECONDS = 120
"""The timeout for checking pip's version or for creating a virtual environment."""
INSTALL_TIMEOUT_SECONDS = 1800
"""The timeout for `pip install`. It allows for a slow network."""
PIP_OPTIONS = (
    "--quiet",
    "--disable-pip-version-check",
    "--require-hashes",
    "--requirement=requirements.txt",
    "--no-deps",
    "--no-compile",
    "--only-binary=:all:",
    "--platform=manylinux2014_aarch64",
    "--implementation=cp",
    "--python-version=3.14",
    # pip compares Requires-Python with its own interpreter, even with --python-version.
    "--ignore-requires-python",
)
"""Options that install exactly the pinned wheels, for Lambda's platform and Python version."""
NO_PIP_MESSAGE = f"""\
Cannot build the Powertools layer: {sys.executable} does not have pip {MIN_PIP_VERSION} or newer.
On Debian or Ubuntu, run: sudo apt-get install python3-pip
On RHEL or Amazon Linux, run: sudo dnf install python3-pip
If pip is installed but too old, run: python3 -m pip install --user --upgrade pip"""
"""The error message if no interpreter has a usable pip."""


def try_command(*command: str) -> bool:
    """Run a command silently, and return True if it exits with status 0."""
    try:
        subprocess.check_output(command, stderr=subprocess.STDOUT, timeout=PROBE_TIMEOUT_SECONDS)
    except (OSError, subprocess.SubprocessError):
        return False
    return True


def has_usable_pip(python: str) -> bool:
    """Return True if the interpreter has a pip that can install for another platform."""
    # The check exits with status 0 (False) if pip is recent enough. It exits with status 1 if pip
    # is too old or missing.
    check = f"import pip; raise SystemExit(int(pip.__version__.split('.')[0]) < {MIN_PIP_VERSION})"
    return try_command(python, "-c", check)


def find_sam_python() -> str:
    """Return the interpreter that runs sam, or an empty string if it is unknown.

    `sam build` runs make, and make runs this script. sam does not pass on the path of its
    interpreter, so the Makefile sets SAM_PID to sam's process ID, and this function reads the
    command line of that process. The method works only on Linux, if pip or pipx installed sam.
    """
    try:
        command_line = Path("/proc", os.environ["SAM_PID"], "cmdline").read_bytes()
    except (KeyError, OSError):
        return ""
    program = os.fsdecode(command_line.split(b"\0")[0])
    return program if Path(program).name.startswith("python") else ""


def find_python_with_pip(scratch_folder: str) -> str:
    """Return an interpreter that has a usable pip, or an empty string if there is none."""
    for python in (sys.executable, find_sam_python()):
        if python and has_usable_pip(python):
            return python
    # Neither interpreter has a usable pip, so create a temporary virtual environment. The `venv`
    # module installs pip there, and leaves the rest of the machine unchanged.
    python = str(Path(scratch_folder, "bin/python"))
    is_created = try_command(sys.executable, "-m", "venv", scratch_folder)
    return python if is_created and has_usable_pip(python) else ""


def main(target_folder: str) -> int:
    """Install the packages and return pip's exit status."""
    with tempfile.TemporaryDirectory() as scratch_folder:
        python = find_python_with_pip(scratch_folder)
        if not python:
            sys.exit(NO_PIP_MESSAGE)
        command = [python, "-m", "pip", "install", *PIP_OPTIONS, "--target", target_folder]
        # The user's pip configuration might enable `user` or `require-virtualenv`. Either setting
        # would make `pip install --target` fail, so disable both. Doing so is safe, because pip
        # installs only into the target folder and not into the machine's own packages.
        environment = dict(os.environ, PIP_USER="false", PIP_REQUIRE_VIRTUALENV="false")
        return subprocess.call(command, env=environment, timeout=INSTALL_TIMEOUT_SECONDS)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
