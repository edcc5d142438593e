"""Tests of the signatures and the version number of a signed development build."""

from __future__ import annotations

import re
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from eip_agent import __version__
from packaging.version import Version

from tests import ROOT
from tests.deploy.releases import (
    build_release,
    clone_working_tree,
    read_output,
    set_release_date,
)
from tests.support.signing import KEY, create_gnupg_home

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def gnupg() -> Iterator[Path]:
    with create_gnupg_home() as home:
        yield home


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return set_release_date(
        clone_working_tree(tmp_path_factory.mktemp("source") / "clone"), "unreleased"
    )


@pytest.fixture(scope="module")
def signed_release(source: Path, gnupg: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("signed") / "release"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GNUPGHOME", str(gnupg))
        result = build_release(source, folder, "--sign", KEY)
    assert result.returncode == 0, result.stdout + result.stderr
    return folder


def test_unusable_key_is_reported_before_the_build(
    source: Path, gnupg: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GNUPGHOME", str(gnupg))
    result = build_release(source, tmp_path / "release", "--sign", "unknown@eip-arbiter.invalid")
    assert (result.returncode, result.stdout) == (1, "")
    assert result.stderr == (
        "make release: GnuPG cannot sign with the key unknown@eip-arbiter.invalid: No secret key\n"
    )
    assert list(tmp_path.iterdir()) == []


def test_tag_is_refused_if_changelog_has_no_release_date(source: Path, tmp_path: Path) -> None:
    result = build_release(source, tmp_path / "release", "--tag", f"v{__version__}")
    assert result.returncode == 1
    assert "CHANGELOG.md" in result.stderr


def test_documented_commands_verify_release_and_detect_tampering(
    signed_release: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = (ROOT / "docs/deploy.md").read_text()
    (commands,) = re.findall(r"```\n(gpg --import .*?)```", page, re.DOTALL)
    user = tmp_path / "user"
    user.mkdir(mode=0o700)
    (user / "gpg.conf").write_text("no-autostart\n")  # A gpg-agent would outlive the test.
    monkeypatch.setenv("GNUPGHOME", str(user))
    download = shutil.copytree(signed_release, tmp_path / "downloaded")

    def check() -> subprocess.CompletedProcess[str]:
        shell = ["sh", "-e", "-c", commands]
        return subprocess.run(shell, cwd=download, capture_output=True, text=True, check=False)

    result = check()
    assert result.returncode == 0, result.stderr
    assert f'Good signature from "{KEY}"' in result.stderr
    assert "Primary key fingerprint" in result.stderr
    assert "stack/template.yaml: OK" in result.stdout
    with (download / "SHA256SUMS").open("a") as sums:
        sums.write("\n")
    assert check().returncode != 0


def test_deb_and_rpm_are_signed(signed_release: Path, gnupg: Path) -> None:
    (package,) = signed_release.glob("*.deb")
    verify = ("gpg", "--homedir", gnupg, "--verify", f"{package}.asc", package)
    subprocess.run(verify, check=True)
    (package,) = signed_release.glob("*.rpm")
    query = ("rpm", "--query", "--package", "--queryformat", "%{RSAHEADER:pgpsig}", package)
    assert "RSA" in read_output(*query)


def test_development_version_sorts_before_next_release(signed_release: Path) -> None:
    """Otherwise, package managers would not upgrade a development build to the release."""
    (deb,), (rpm,), (wheel,) = (signed_release.glob(f"*.{kind}") for kind in ("deb", "rpm", "whl"))
    version = read_output("dpkg-deb", "--field", deb, "Version").strip()
    assert re.fullmatch(rf"{re.escape(__version__)}~dev\d{{14}}", version)
    subprocess.run(["dpkg", "--compare-versions", version, "lt", __version__], check=True)
    assert read_output("rpm", "-qp", "--queryformat", "%{VERSION}", rpm) == version
    compare = f'%{{lua:print(rpm.vercmp("{version}", "{__version__}"))}}'
    assert read_output("rpm", "--eval", compare).strip() == "-1"
    python_version = version.replace("~", ".")
    assert Version(python_version) < Version(__version__)
    assert wheel.name == f"eip_arbiter-{python_version}-py3-none-any.whl"
    with zipfile.ZipFile(signed_release / "eip-agent.sh") as installer:
        assert installer.read("version").decode() == version
        with zipfile.ZipFile(installer.open("tree/usr/lib/eip-agent/eip-agent.pyz")) as zipapp:
            assert python_version in zipapp.read("eip_agent/__init__.py").decode()
    assert f"eip-arbiter/{python_version}/" in (signed_release / "stack/template.yaml").read_text()
    assert (signed_release / "CHANGES.md").read_text().startswith(f"## {__version__} (unreleased)")
