"""Tests of the contents, dependencies and reproducibility of the agent's packages."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import stat
import subprocess
import zipfile
from dataclasses import astuple, fields
from pathlib import Path

import pytest
from eip_agent.__main__ import build_parser
from eip_agent.config import Settings

from tests import ROOT
from tests.packages.conftest import Packages, build_packages
from tests.packages.distributions import DISTRIBUTIONS, FORCE_DEBIAN, create_rpm_database
from tests.support.prerequisites import require
from tools.interpreters import find_interpreter

pytestmark = pytest.mark.timeout(600)

EXPECTED_MODES = {
    "/etc/eip-agent/eip-agent.conf": 0o644,
    "/usr/bin/eip-agent": 0o755,
    "/usr/lib/eip-agent/eip-agent-alert": 0o755,
    "/usr/lib/eip-agent/floating-ip": 0o755,
    "/usr/lib/eip-agent/metadata-guard": 0o755,
    "/usr/lib/eip-agent/eip-agent.pyz": 0o644,
    "/usr/lib/systemd/system/eip-agent.service": 0o644,
    "/usr/lib/systemd/system/eip-metadata-guard.service": 0o644,
    "/usr/lib/systemd/system/nftables.service.d/eip-metadata-guard.conf": 0o644,
    "/usr/lib/sysusers.d/eip-agent.conf": 0o644,
    "/usr/share/doc/eip-agent/copyright": 0o644,
    "/usr/share/man/man5/eip-agent.conf.5.gz": 0o644,
    "/usr/share/man/man8/eip-agent.8.gz": 0o644,
}


def read_output(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, check=True, timeout=30)
    return result.stdout


def list_deb_files(package: Path) -> dict[str, int]:
    """Return the mode of each file in a .deb, and assert that root owns every file."""
    files = {}
    for line in read_output("dpkg-deb", "-c", package).splitlines():
        mode, owner, _, _, _, name = line.split(maxsplit=5)
        assert owner == "root/root"
        if not mode.startswith("d"):
            letters = zip(mode[1:], "rwxrwxrwx", strict=True)
            files[name[1:]] = int("".join(str(int(a == b)) for a, b in letters), 2)
    return files


def list_rpm_files(package: Path) -> dict[str, int]:
    query = "[%{FILENAMES} %{FILEMODES:octal} %{FILEUSERNAME}:%{FILEGROUPNAME}\\n]"
    files = {}
    for line in read_output("rpm", "-qp", "--queryformat", query, package).splitlines():
        name, mode, owner = line.rsplit(maxsplit=2)
        assert owner == "root:root"
        if stat.S_ISREG(int(mode, 8)):
            files[name] = stat.S_IMODE(int(mode, 8))
    return files


def test_deb_and_rpm_contain_same_files(packages: Packages) -> None:
    deb, rpm = list_deb_files(packages.deb), list_rpm_files(packages.rpm)
    format_specific = ("/usr/share/doc/eip-agent/", "/usr/share/lintian/", "/usr/share/licenses/")
    assert {
        name for name in deb.keys() ^ rpm.keys() if not name.startswith(format_specific)
    } == set()
    assert {name: deb[name] for name in deb.keys() & rpm.keys()}.items() <= rpm.items()
    assert EXPECTED_MODES.items() <= deb.items()
    assert {Path(name).suffix for name in deb} == {"", ".pyz", ".conf", ".path", ".service", ".gz"}


def test_zipapp_contains_every_module_and_no_bytecode(packages: Packages, tmp_path: Path) -> None:
    read_output("dpkg-deb", "--extract", packages.deb, tmp_path)
    modules = {
        str(path.relative_to(source))
        for source in (ROOT / "node_agent/src", ROOT / "layers/contract/python")
        for path in source.rglob("*.py")
    }
    with zipfile.ZipFile(tmp_path / "usr/lib/eip-agent/eip-agent.pyz") as zipapp:
        assert set(zipapp.namelist()) == {"__main__.py", *modules}


def test_sbom_lists_every_file_of_both_packages(packages: Packages, tmp_path: Path) -> None:
    read_output("dpkg-deb", "--extract", packages.deb, tmp_path)
    content = {
        name: hashlib.sha256((tmp_path / name[1:]).read_bytes()).hexdigest()
        for name in list_deb_files(packages.deb)
    }
    query = "[%{FILENAMES} %{FILEDIGESTS}\\n]"
    for line in read_output("rpm", "-qp", "--queryformat", query, packages.rpm).splitlines():
        name, _, digest = line.partition(" ")
        if digest:
            content[name] = digest
    parts = json.loads(packages.sbom.read_text())["components"]
    assert {part["name"]: part["hashes"][0]["content"] for part in parts} == content


def test_packages_declare_dependencies_and_configuration_file(packages: Packages) -> None:
    assert read_output("dpkg-deb", "--info", packages.deb, "conffiles") == (
        "/etc/eip-agent/eip-agent.conf\n"
    )
    assert read_output("rpm", "-qpc", packages.rpm) == "/etc/eip-agent/eip-agent.conf\n"
    control = read_output("dpkg-deb", "--field", packages.deb, "Version", "Architecture", "Depends")
    assert "Version: 1.0.0" in control
    assert "Architecture: all" in control
    assert "python3 (>= 3.9)" in control
    assert "digests OK" in read_output("rpm", "-K", packages.rpm)


def test_package_changelog_has_whole_entries_and_no_subheadings(tmp_path: Path) -> None:
    package = build_packages(tmp_path, "0.10.0").rpm
    changes = " ".join(read_output("rpm", "-qp", "--changelog", package).split())
    assert "it needs `--fallback` or `--no-fallback`." in changes  # The last line of a long entry.
    assert "###" not in changes


def test_maintainer_is_taken_from_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MAINTAINER", "Ann Example <ann@example.com>")
    custom = build_packages(tmp_path, "1.0.0")
    maintainer = "Ann Example <ann@example.com>"
    assert read_output("dpkg-deb", "--field", custom.deb, "Maintainer") == f"{maintainer}\n"
    assert read_output("rpm", "-qp", "--queryformat", "%{PACKAGER}", custom.rpm) == maintainer


def test_packages_are_identical_with_other_python_umask_and_folder(
    packages: Packages, tmp_path: Path
) -> None:
    pythons = [found for version in ("3.9", "3.15") if (found := find_interpreter(version))]
    for index, python in enumerate([*pythons, "/usr/bin/python3"]):
        previous_umask = os.umask(0o077)
        try:
            rebuilt = build_packages(tmp_path / str(index), "1.0.0", python)
        finally:
            os.umask(previous_umask)
        for original, copy in zip(astuple(packages), astuple(rebuilt), strict=True):
            assert original.read_bytes() == copy.read_bytes(), (original.name, python)


def test_packages_pass_lintian_and_rpmlint(packages: Packages) -> None:
    config = str(ROOT / "node_agent/packaging/rpm/rpmlint.toml")
    for command in (["lintian", str(packages.deb)], ["rpmlint", "-c", config, str(packages.rpm)]):
        require(command[0], available=shutil.which(command[0]) is not None)
        result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)
        found = re.findall(r"^(?:eip-agent\.noarch: )?[EW]: .*", result.stdout, re.MULTILINE)
        assert (result.returncode, found) == (0, []), result.stderr


@pytest.mark.parametrize("page", sorted((ROOT / "node_agent/man").iterdir()), ids=lambda p: p.name)
def test_man_pages_are_free_of_warnings(page: Path) -> None:
    require("man", available=shutil.which("man") is not None)
    result = subprocess.run(
        ["man", "--warnings", "-l", "-Tutf8", "-Z", page],
        env={"PATH": os.defpath, "LANG": "C.UTF-8"},
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    assert (result.returncode, result.stderr) == (0, "")


def test_sample_configuration_and_man_page_define_exactly_the_settings() -> None:
    settings = {field.name for field in fields(Settings)}
    sample = (ROOT / "node_agent/etc/eip-agent.conf").read_text()
    assert set(re.findall(r"^#?([a-z0-9_]+) =", sample, re.MULTILINE)) == settings
    page = (ROOT / "docs/man/eip-agent.conf.5.md").read_text()
    entries = " ".join(re.findall(r"^(.*)\n: ", page, re.MULTILINE))
    assert set(re.findall(r"[a-z][a-z0-9_]+", entries)) == settings


def test_man_page_defines_exactly_the_options_of_each_command(
    capsys: pytest.CaptureFixture[str],
) -> None:
    page = (ROOT / "docs/man/eip-agent.8.md").read_text()
    sections = page.partition("\n## Commands\n")[2].partition("\n## ")[0].split("\n### ")[1:]
    assert sections
    for section in sections:
        with pytest.raises(SystemExit):
            build_parser().parse_args([section.split()[0], "--help"])
        options = re.findall(r"^  (--[a-z-]+)", capsys.readouterr().out, re.MULTILINE)
        documented = re.findall(r"^\*\*(--[a-z-]+)\*\*.*\n: ", section, re.MULTILINE)
        assert {*documented, "--config"} == set(options)


def check_rpm_dependencies(package: Path, db_path: Path) -> str:
    """Test an installation against an rpm database, and return rpm's errors, if any."""
    command = ["rpm", "--dbpath", db_path, *FORCE_DEBIAN, "--install", "--test", package]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)
    return "" if result.returncode == 0 else result.stderr


@pytest.mark.parametrize("distribution", sorted(DISTRIBUTIONS))
def test_rpm_dependencies_resolve_on_each_distribution(
    tmp_path: Path, packages: Packages, distribution: str
) -> None:
    assert check_rpm_dependencies(packages.rpm, create_rpm_database(tmp_path, distribution)) == ""


@pytest.mark.parametrize(
    ("distribution", "python"), [("RHEL 8", "python39"), ("SLES 15", "python311")]
)
def test_rpm_requires_newer_python_if_default_is_too_old(
    tmp_path: Path, packages: Packages, distribution: str, python: str
) -> None:
    errors = check_rpm_dependencies(
        packages.rpm, create_rpm_database(tmp_path, distribution, without=python)
    )
    assert "python3 >= 3.9 or" in errors


@pytest.mark.parametrize("version", ["3.10", "3.11", "3.12", "3.13", "3.14", "3.15"])
def test_rpm_accepts_a_python_of_the_launcher_from_any_package(
    tmp_path: Path, packages: Packages, version: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    python = (f"{version}.1", f"/usr/bin/python{version}")
    monkeypatch.setitem(DISTRIBUTIONS["SLES 15"], "other-python-base", python)
    database = create_rpm_database(tmp_path, "SLES 15", without="python311")
    assert check_rpm_dependencies(packages.rpm, database) == ""
