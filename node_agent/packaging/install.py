# ruff: noqa: INP001 - no package
"""Installs or updates the agent on this node: sh eip-agent.sh [setting=value]...

This is `__main__.py` of the single file, a zip file behind a few lines of shell. It checks first,
then changes only what differs. If it is killed, run it again.
"""

from __future__ import annotations

import argparse
import configparser
import ctypes
import fcntl
import gzip
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from pathlib import Path

PRIVATE, CONFIG = Path("/usr/lib/eip-agent"), Path("/etc/eip-agent/eip-agent.conf")
UNIT = "eip-agent.service"
LOCK = Path("/run/eip-agent-install.lock")
PENDING = Path("/run/eip-agent-install.pending")
"""Something was changed, and the agent has not been restarted since. It outlives a kill."""
LOCK_SECONDS = float(os.environ.get("EIP_INSTALL_LOCK_SECONDS", "120"))
COMMAND_SECONDS = 120
INSTALL = {
    # Not apt or dnf: they need their repositories, and their hooks may restart other services.
    "deb": ("dpkg", "--force-confold", "--install"),
    "rpm": ("rpm", "--upgrade", "--oldpackage", "--replacepkgs"),
}
Files = dict[Path, tuple[bytes, int]]


def main() -> None:
    """Runs the command line."""
    parser = argparse.ArgumentParser(prog="sh eip-agent.sh", description="Installs eip-agent.")
    parser.add_argument("settings", nargs="*", metavar="setting=value", help=f"go into {CONFIG}")
    parser.add_argument("--downgrade", action="store_true", help="replace a newer agent")
    arguments = parser.parse_intermixed_args()
    if os.geteuid() != 0:
        sys.exit(f"eip-agent: only root can install it. Type: sudo sh {sys.argv[0]}")
    if not Path("/usr/bin/python3").exists():
        sys.exit("eip-agent: the resource agent needs /usr/bin/python3. Install python3 first.")
    os.umask(0o022)
    os.environ.update(LC_ALL="C", PATH=os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin")
    lock()
    with zipfile.ZipFile(sys.argv[0]) as archive:
        files = unpacked(archive)
        sample = files.pop(CONFIG)[0]
        old = CONFIG.read_bytes() if CONFIG.exists() else sample
        new = with_settings(old, arguments.settings) if arguments.settings else old
        install(archive, files, may_downgrade=arguments.downgrade)
    if new != old or not CONFIG.exists():
        PENDING.touch()
        replace(CONFIG.resolve(), new)
        say(f"The settings are in {CONFIG}.")
    if PENDING.exists() and shutil.which("restorecon"):
        must("restorecon", "-R", "-i", PRIVATE, CONFIG.parent, *files)
    start(is_wanted=bool(arguments.settings))


def lock() -> None:
    """Waits for another installer. The lock ends with this process."""
    held, deadline = os.open(LOCK, os.O_CREAT, 0o600), time.monotonic() + LOCK_SECONDS
    while time.monotonic() < deadline:
        try:
            return fcntl.flock(held, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            time.sleep(0.2)
    sys.exit("eip-agent: another installer is running here. Run this again when it has ended.")


def unpacked(archive: zipfile.ZipFile) -> Files:
    """Content and mode of each file, by its place on the node."""
    files = {}
    for member in archive.infolist():
        if member.filename.startswith("tree/"):
            path, content = Path(member.filename.removeprefix("tree")), archive.read(member)
            packed = gzip.compress(content, mtime=0) if path.suffix == ".gz" else content
            files[path] = packed, member.external_attr >> 16 & 0o777
    return files


def with_settings(old: bytes, words: list[str]) -> bytes:
    """The settings file with these values, if the new agent accepts it. Other lines stay."""
    sys.path.insert(0, f"{sys.argv[0]}/tree{PRIVATE}")
    from eip_agent.config import SettingsError, load_settings  # noqa: PLC0415

    text = old.decode()
    before = values(text)
    wanted = dict(before)
    for word in words:
        if not re.fullmatch(r"[a-z_]+=[ -~]*", word):
            sys.exit(f"eip-agent: {word!r} is not setting=value on one line. Nothing was changed.")
        name, _, value = word.partition("=")
        if wanted.get(name) != value.strip():
            wanted[name] = value.strip()
            text = with_line(text, name, f"{name} = {value}".strip())
    if values(text) != wanted:
        sys.exit(f"eip-agent: cannot edit {CONFIG}. Set these there by hand: {' '.join(words)}")
    with tempfile.NamedTemporaryFile() as trial:
        Path(trial.name).write_bytes(text.encode())
        try:
            load_settings(trial.name, {})
        except SettingsError as error:
            problems = str(error).replace(trial.name, str(CONFIG))
            sys.exit(f"eip-agent: nothing was changed, because of these settings. {problems}")
    for name in ("cluster_id", "table"):
        if before.get(name) and before[name] != wanted[name]:
            runs = any(Path("/run/resource-agents").glob("eip-arbiter-*.state"))
            if runs or run("systemctl", "is-enabled", UNIT)[1] not in ("disabled", "not-found"):
                sys.exit(
                    f"eip-agent: this node has {name} {before[name]}, not {wanted[name]}. Nothing"
                    " was changed.\nTo leave that arbiter first, type: eip-agent setup --leave\n"
                    f"If it is gone, delete the line {name} in {CONFIG} and run this again."
                )
            say(f"The agent was disabled. Its {name} changes: {before[name]} -> {wanted[name]}.")
    return text.encode()


def values(text: str) -> dict[str, str]:
    """What a settings file sets."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string(text, str(CONFIG))
    return dict(parser["agent"]) if "agent" in parser else {}


def with_line(text: str, name: str, line: str) -> str:
    """Replaces a setting with its continuation lines, or adds it below its example or the head."""
    for place, kept in (
        (rf"^{name}[ \t]*[=:].*(\n[ \t]+[^#;\s].*)*", ""),
        (rf"^#{name} =.*", "{}\n"),
        (r"^\[agent\].*", "{}\n"),
    ):
        if found := re.search(place, text, re.MULTILINE | re.IGNORECASE):
            return text[: found.start()] + kept.format(found[0]) + line + text[found.end() :]
    return f"{text}\n[agent]\n{line}\n"


def install(archive: zipfile.ZipFile, files: Files, *, may_downgrade: bool) -> None:
    """Brings the agent to this version: by a package if possible, and never over a package."""
    version = archive.read("version").decode()
    kind, has = packaged("eip-agent")
    if not kind and (PRIVATE / "uninstall").exists():
        has = (PRIVATE / "uninstall").read_text().partition("# eip-agent ")[2].split()[0]
    if order(has) > order(version) and not may_downgrade:
        sys.exit(
            f"eip-agent: this node has {has}, which is newer than {version}. Nothing was changed.\n"
            "Update eip-arbiter. To go back, get this file with `eip-arbiter join --save FILE`,"
            " and type here: sh FILE --downgrade"
        )
    manager = kind or packaged("pacemaker")[0]
    if kind and has == version:
        say(f"The package eip-agent {version} is already installed.")
        if any(differs(path, *files[path]) for path in files if path.suffix == ".py"):
            say("Its code differs from this file's, and stays. To replace it, install a package.")
    elif f"agent.{manager}" in archive.namelist():
        with tempfile.TemporaryDirectory() as folder:
            install_package(manager, archive.extract(f"agent.{manager}", folder))
        say(f"Installed the package eip-agent {version}.")
    elif kind:
        sys.exit(
            f"eip-agent: this node has the package {has or 'half installed'}, and this file has no"
            f" .{kind} of {version}. Nothing was changed.\nUse the eip-arbiter of a release, or"
            " install the package from `make agent-packages`. Then run this again."
        )
    else:
        lay_out(files)
        if PENDING.exists() or run("id", "eip-agent")[0]:  # the package's script makes the user
            must("sh", "-c", archive.read("postinst").decode(), "postinst", "configure")
        say(f"eip-agent {version} is installed. To remove it: {PRIVATE}/uninstall")


def packaged(name: str) -> tuple[str, str]:
    """The kind and the version of an installed package; no version if it is half installed."""
    status, said = run("dpkg-query", "-W", "-f", "${db:Status-Status} ${Version}", name)
    state, _, version = said.partition(" ")
    if status == 0 and state not in ("not-installed", "config-files"):
        return "deb", version if state.startswith(("installed", "triggers")) else ""
    # On Debian, a question to rpm would create its database.
    if not Path("/etc/debian_version").exists():
        status, said = run("rpm", "--query", "--queryformat", "%{VERSION}\n", name)
        if status == 0:
            return "rpm", said.split()[-1]
    return "", ""


def order(version: str) -> list[list[float]]:
    """Sorts 0.3.0~dev1 before 0.3.0, as dpkg and rpm do."""
    release, _, early = version.partition("~")
    numbers = [[float(n) for n in re.findall(r"\d+", part)] for part in (release, early)]
    return [numbers[0], numbers[1] or [float("inf")]]


def install_package(kind: str, package: str) -> None:
    """Hands a package to the node's package manager, and waits for its lock."""
    if kind == "deb":  # rpm checks this by itself; dpkg would unpack first, and block apt
        needs = re.findall(r"(?:^|, )([^ ,]+)", must("dpkg-deb", "--field", package, "Depends"))
        if missing := " ".join(name for name in needs if not packaged(name)[1]):
            sys.exit(f"eip-agent: packages are missing. First type: apt-get install {missing}")
    PENDING.touch()
    deadline = time.monotonic() + LOCK_SECONDS
    while True:
        status, said = run(*INSTALL[kind], package)
        if status == 0:
            return
        if not re.search(r"\block(ed)?\b", said) or time.monotonic() > deadline:
            sys.exit(f"eip-agent: {INSTALL[kind][0]} failed. Fix this and run it again:\n{said}")
        time.sleep(1)


def lay_out(files: Files) -> None:
    """Replaces the agent's folder in one step, and then each other file in one step."""
    own = {path: file for path, file in files.items() if PRIVATE in path.parents}
    changed = [path for path in files if differs(path, *files[path])]
    there = {path for path in PRIVATE.rglob("*") if path.is_file() and path.suffix != ".pyc"}
    staged = PRIVATE.with_name(".eip-agent.new")
    shutil.rmtree(staged, ignore_errors=True)
    if there != own.keys() or own.keys() & changed:
        PENDING.touch()
        for path, file in own.items():
            replace(staged / path.relative_to(PRIVATE), *file)
        listed = (PRIVATE / "files").read_text().split() if PRIVATE / "files" in there else []
        for path in set(map(Path, listed)) - files.keys() - there:
            path.unlink(missing_ok=True)
        exchange(staged, PRIVATE)
        shutil.rmtree(staged, ignore_errors=True)
    for path in changed:
        if path not in own:
            PENDING.touch()
            replace(path, *files[path])


def exchange(new: Path, old: Path) -> None:
    """Puts one folder in the place of another."""
    here, swap = -100, 2  # AT_FDCWD and RENAME_EXCHANGE
    renameat2 = getattr(ctypes.CDLL(None), "renameat2", None)
    if renameat2 is None or renameat2(here, bytes(new), here, bytes(old), swap) != 0:
        # The first installation, or a file system that cannot swap.
        shutil.rmtree(old, ignore_errors=True)
        new.rename(old)


def differs(path: Path, content: bytes, mode: int) -> bool:
    """Whether a file is missing, or is not this one."""
    return not path.is_file() or (path.read_bytes(), path.stat().st_mode & 0o777) != (content, mode)


def replace(path: Path, content: bytes, mode: int | None = None) -> None:
    """Readers see the old file or the new one. Without a mode, it keeps its mode and owner."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f".{path.name}.new")
    with new.open("wb") as file:
        if mode is None and path.exists():
            os.chown(new, path.stat().st_uid, path.stat().st_gid)
            mode = path.stat().st_mode
        new.chmod(mode or 0o644)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    new.replace(path)


def start(*, is_wanted: bool) -> None:
    """Restarts the agent if something changed. Only who gives settings wants it enabled."""
    has_systemd = Path("/run/systemd/system").is_dir()
    if has_systemd and is_wanted:
        if run("systemctl", "is-enabled", UNIT)[1] != "enabled":
            must("systemctl", "enable", UNIT)
        must("systemctl", "restart" if PENDING.exists() else "start", UNIT)
        say("The agent is running.")
    elif has_systemd:
        if PENDING.exists():
            must("systemctl", "try-restart", UNIT)
        say(f"On a new node, fill in {CONFIG} and type: systemctl enable --now eip-agent")
    else:
        say("systemd is not running here. Start or restart the agent yourself: eip-agent run")
    PENDING.unlink(missing_ok=True)
    say("When every node has its agent, type on the node that runs the service: eip-agent setup")


def run(*command: str | Path) -> tuple[int, str]:
    """The exit status and the output of a command, which may be missing."""
    try:
        done = subprocess.run(
            command, input="", capture_output=True, text=True, check=False, timeout=COMMAND_SECONDS
        )
    except FileNotFoundError:
        return 127, "command not found"
    return done.returncode, (done.stdout + done.stderr * bool(done.returncode)).strip()


def must(*command: str | Path) -> str:
    """The output of a command that has to succeed."""
    status, said = run(*command)
    if status != 0:
        sys.exit(f"eip-agent: {command[0]} failed. Fix this and run it again:\n{said}")
    return said


def say(sentence: str) -> None:
    """Prints one line."""
    sys.stdout.write(f"{sentence}\n")


if __name__ == "__main__":
    try:
        main()
    except (OSError, UnicodeError, configparser.Error, subprocess.TimeoutExpired) as error:
        sys.exit(f"eip-agent: the installation stopped. Fix this and run it again: {error}")
