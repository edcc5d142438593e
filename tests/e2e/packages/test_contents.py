"""What is in the packages, and that one commit always gives the same ones."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import stat
import subprocess
from dataclasses import astuple
from pathlib import Path

import pytest

from tests.e2e.packages.conftest import ROOT, Built, build
from tests.support.prerequisites import require
from tools.interpreters import interpreter

EXPECTED = {
    "/etc/eip-agent/eip-agent.conf": 0o644,
    "/usr/bin/eip-agent": 0o755,
    "/usr/lib/eip-agent/eip-agent-alert": 0o755,
    "/usr/lib/eip-agent/example-cluster-bootstrap": 0o755,
    "/usr/lib/eip-agent/metadata-guard": 0o755,
    "/usr/lib/eip-agent/eip_agent/__main__.py": 0o644,
    "/usr/lib/eip-agent/eip_contract/report.py": 0o644,
    "/usr/lib/ocf/resource.d/eip-arbiter/eip": 0o755,
    "/usr/lib/systemd/system/eip-agent.service": 0o644,
    "/usr/lib/systemd/system/eip-metadata-guard.service": 0o644,
    "/usr/lib/systemd/system/nftables.service.d/eip-metadata-guard.conf": 0o644,
    "/usr/lib/sysusers.d/eip-agent.conf": 0o644,
    "/usr/share/doc/eip-agent/copyright": 0o644,
    "/usr/share/man/man5/eip-agent.conf.5.gz": 0o644,
    "/usr/share/man/man7/ocf_eip-arbiter_eip.7.gz": 0o644,
    "/usr/share/man/man8/eip-agent.8.gz": 0o644,
}


def output(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=30)
    return done.stdout


def in_deb(package: Path) -> dict[str, int]:
    """File -> mode; every file must belong to root."""
    files = {}
    for line in output("dpkg-deb", "-c", package).splitlines():
        mode, owner, _, _, _, name = line.split(maxsplit=5)
        assert owner == "root/root"
        if not mode.startswith("d"):
            letters = zip(mode[1:], "rwxrwxrwx", strict=True)
            files[name[1:]] = int("".join(str(int(a == b)) for a, b in letters), 2)
    return files


def in_rpm(package: Path) -> dict[str, int]:
    query = "[%{FILENAMES} %{FILEMODES:octal} %{FILEUSERNAME}:%{FILEGROUPNAME}\\n]"
    files = {}
    for line in output("rpm", "-qp", "--queryformat", query, package).splitlines():
        name, mode, owner = line.rsplit(maxsplit=2)
        assert owner == "root:root"
        if stat.S_ISREG(int(mode, 8)):
            files[name] = stat.S_IMODE(int(mode, 8))
    return files


def test_both_packages_hold_the_same_files_and_no_bytecode(built: Built) -> None:
    deb, rpm = in_deb(built.deb), in_rpm(built.rpm)
    of_one = ("/usr/share/doc/eip-agent/", "/usr/share/lintian/", "/usr/share/licenses/")
    assert {name for name in deb.keys() ^ rpm.keys() if not name.startswith(of_one)} == set()
    assert {name: deb[name] for name in deb.keys() & rpm.keys()}.items() <= rpm.items()
    assert EXPECTED.items() <= deb.items()
    assert {Path(name).suffix for name in deb} == {"", ".py", ".conf", ".service", ".gz"}
    source = ROOT / "node_agent/src"
    modules = {f"/usr/lib/eip-agent/{path.relative_to(source)}" for path in source.rglob("*.py")}
    assert modules == {name for name in deb if "/eip_agent/" in name}


def test_the_sbom_lists_every_file_of_both_packages(built: Built, tmp_path: Path) -> None:
    output("dpkg-deb", "--extract", built.deb, tmp_path)
    content = {
        name: hashlib.sha256((tmp_path / name[1:]).read_bytes()).hexdigest()
        for name in in_deb(built.deb)
    }
    query = "[%{FILENAMES} %{FILEDIGESTS}\\n]"
    for line in output("rpm", "-qp", "--queryformat", query, built.rpm).splitlines():
        name, _, digest = line.partition(" ")
        if digest:
            content[name] = digest
    parts = json.loads(built.sbom.read_text())["components"]
    assert {part["name"]: part["hashes"][0]["content"] for part in parts} == content


def test_the_packages_say_what_they_need_and_which_file_is_the_operators(built: Built) -> None:
    assert output("dpkg-deb", "--info", built.deb, "conffiles") == (
        "/etc/eip-agent/eip-agent.conf\n"
    )
    assert output("rpm", "-qpc", built.rpm) == "/etc/eip-agent/eip-agent.conf\n"
    fields = output("dpkg-deb", "--field", built.deb, "Version", "Architecture", "Depends")
    assert "Version: 1.0.0" in fields
    assert "Architecture: all" in fields
    assert "python3 (>= 3.9)" in fields
    assert "digests OK" in output("rpm", "-K", built.rpm)


def test_who_publishes_the_packages_is_their_maintainer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MAINTAINER", "Ann Example <ann@example.com>")
    mine = build(tmp_path, "1.0.0")
    ann = "Ann Example <ann@example.com>"
    assert output("dpkg-deb", "--field", mine.deb, "Maintainer") == f"{ann}\n"
    assert output("rpm", "-qp", "--queryformat", "%{PACKAGER}", mine.rpm) == ann


def test_one_commit_gives_the_same_bytes_whatever_the_umask_and_the_folder(
    built: Built, tmp_path: Path
) -> None:
    before = os.umask(0o077)
    try:
        again = build(tmp_path / "elsewhere", "1.0.0")
    finally:
        os.umask(before)
    for one, other in (
        (built.deb, again.deb),
        (built.rpm, again.rpm),
        (built.single, again.single),
        (built.sbom, again.sbom),
    ):
        assert one.read_bytes() == other.read_bytes(), one.name


def test_another_python_builds_the_same_bytes(built: Built, tmp_path: Path) -> None:
    others = [found for version in ("3.9", "3.13") if (found := interpreter(version))]
    for at, other in enumerate([*others, "/usr/bin/python3"]):
        again = build(tmp_path / str(at), "1.0.0", other)
        for one, two in zip(astuple(built), astuple(again), strict=True):
            assert one.read_bytes() == two.read_bytes(), (one.name, other)


def test_the_distributions_own_judges_find_nothing_that_is_not_argued(built: Built) -> None:
    argued = str(ROOT / "node_agent/packaging/rpm/rpmlint.toml")
    for command in (["lintian", str(built.deb)], ["rpmlint", "-c", argued, str(built.rpm)]):
        require(command[0], available=shutil.which(command[0]) is not None)
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
        found = re.findall(r"^(?:eip-agent\.noarch: )?[EW]: .*", done.stdout, re.MULTILINE)
        assert (done.returncode, found) == (0, []), done.stderr


@pytest.mark.parametrize("page", sorted((ROOT / "node_agent/man").iterdir()), ids=lambda p: p.name)
def test_man_pages_are_free_of_warnings(page: Path) -> None:
    require("man", available=shutil.which("man") is not None)
    done = subprocess.run(
        ["man", "--warnings", "-l", "-Tutf8", "-Z", page],
        env={"PATH": os.defpath, "LANG": "C.UTF-8"},
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    assert (done.returncode, done.stderr) == (0, "")


def test_man_pages_name_every_setting_and_parameter() -> None:
    sample = (ROOT / "node_agent/etc/eip-agent.conf").read_text()
    settings = set(re.findall(r"^#?([a-z_]+) =", sample, re.MULTILINE))
    page = (ROOT / "node_agent/man/eip-agent.conf.5").read_text()
    assert settings
    assert {name for name in settings if not re.search(rf"\b{name}\b", page)} == set()
    agent = (ROOT / "node_agent/ocf/eip").read_text()
    page = (ROOT / "node_agent/man/ocf_eip-arbiter_eip.7").read_text()
    for parameter in re.findall(r'<parameter name="([^"]+)"', agent):
        assert f".B {parameter}\n" in page
