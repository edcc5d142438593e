"""A wrapper for the Spin model checker, which requires the Debian packages `spin` and `gcc`.

Spin translates a model into a C program, the verifier, which searches the model's states. A search
can need any amount of time and memory, so both are limited.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

MODEL = Path(__file__).with_name("protocol.pml")
LEASE_MODEL = MODEL.with_name("lease.pml")
TOOLS = ("spin", "gcc")
_TIMEOUT_SECONDS = 120.0
_COMPILER_FLAGS = ("-w", "-DVECTORSZ=4096", "-DNOBOUNDCHECK")
_LIMIT_EXCEEDED = re.compile(r"max search depth|-DMEMLIM|out of memory|VECTORSZ is too small")


class MissingToolError(Exception):
    """Spin or the C compiler is not installed."""


class ModelError(Exception):
    """A check has no result, because the model is invalid or the search exceeded a limit."""


@dataclass(frozen=True)
class SearchResult:
    """The result of running a verifier.

    Attributes:
        violation: The assertion or property that failed, or "" if none did.
        states: The number of distinct states that were visited.
        seconds: The duration of the search.
        output: The verifier's complete output.
    """

    violation: str
    states: int
    seconds: float
    output: str


def require_tools() -> None:
    """Raise `MissingToolError` unless Spin and the C compiler are installed."""
    if missing := find_missing_tools():
        raise MissingToolError(f"Cannot find {' or '.join(missing)}. Run: apt-get install spin gcc")


def find_missing_tools() -> list[str]:
    """Return the required programs that are not installed."""
    return [tool for tool in TOOLS if shutil.which(tool) is None]


def build_verifier(
    model: Path,
    folder: Path,
    *,
    defines: tuple[str, ...],
    optimize: bool,
    liveness: bool = False,
    memory_limit_mb: int = 4096,
) -> Path:
    """Compile a model and return the path of its verifier.

    Args:
        model: The Promela file.
        folder: The folder for the generated files.
        defines: Macros for the model, as `NAME` or `NAME=VALUE`.
        optimize: Whether to optimize. For a short search, that costs more time than it saves.
        liveness: Whether to check the model's LTL formula in addition to its assertions.
        memory_limit_mb: The maximum memory for a search.

    Raises:
        ModelError: Spin or the compiler rejected the model.
    """
    _run_command(folder, "spin", "-a", *(f"-D{define}" for define in defines), str(model))
    flags = ["-Og" if optimize else "-O0", *_COMPILER_FLAGS, f"-DMEMLIM={memory_limit_mb}"]
    if not liveness:
        flags += ["-DSAFETY", "-DNOCLAIM"]
    _run_command(folder, "gcc", *flags, "-o", "pan", "pan.c")
    return folder / "pan"


def search(verifier: Path, *options: str, cwd: Path | None = None) -> SearchResult:
    """Run a verifier until it finds a violation or has visited every reachable state.

    Args:
        verifier: The result of `build_verifier`.
        options: Additional options, such as `-a` to check the LTL formula.
        cwd: The folder that contains the verifier's input. The default is its own folder.

    Raises:
        ModelError: The search did not finish.
    """
    # Without -E, the verifier would report a deadlock wherever a history cannot continue.
    output = _run_command(cwd or verifier.parent, str(verifier), "-E", "-n", *options)
    violation = re.search(r"^pan:\d+: (.*?)(?: \(at depth \d+\))?$", output, re.MULTILINE)
    if _LIMIT_EXCEEDED.search(output) or ("Search not completed" in output and not violation):
        raise ModelError(f"The search exceeded a limit:\n{output}")
    states = re.search(r"^\s*(\d[\d.e+]*) states, stored", output, re.MULTILINE)
    elapsed = re.search(r"elapsed time ([\d.]+) seconds", output)
    if not states:
        raise ModelError(output)
    return SearchResult(
        violation=violation[1] if violation else "",
        states=int(float(states[1])),
        seconds=float(elapsed[1]) if elapsed else 0.0,
        output=output,
    )


def read_symbol_names(verifier: Path) -> dict[int, str]:
    """Return the model's `mtype` names by the numbers that Spin assigned to them."""
    cases = re.findall(r'case (\d+): Printf\("(\w+)"\)', verifier.with_suffix(".c").read_text())
    return {int(number): name for number, name in cases}


def _run_command(cwd: Path, *command: str) -> str:
    """Return a command's standard output, or raise `ModelError` if it fails or times out."""
    # With setpriv, the kernel kills the command if this process dies. The new session allows a
    # timeout to kill the command's children too.
    prefix = ("setpriv", "--pdeathsig", "KILL", "--") if shutil.which("setpriv") else ()
    process = subprocess.Popen(
        (*prefix, *command),
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    try:
        stdout, stderr = process.communicate(timeout=_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        raise ModelError(f"{command[0]} timed out after {_TIMEOUT_SECONDS:.0f} s") from None
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()
    if process.returncode:
        raise ModelError(f"{command[0]}: {stdout}{stderr}")
    return stdout
