"""A signed release between two versions: whom it can be checked by, and what is newer than it."""

from __future__ import annotations

import re
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from eip_agent import __version__
from packaging.version import Version

from tests.e2e.deploy.checkout import checkout
from tests.e2e.deploy.emulator import ROOT
from tests.e2e.deploy.releases import dated, output, release
from tests.support.prerequisites import require

pytestmark = pytest.mark.timeout(240)

KEY = "builder@eip-arbiter.invalid"


@pytest.fixture(scope="module")
def gnupg(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The folder of a GnuPG that has one key."""
    for tool in ("gpg", "rpmsign"):
        require(tool, available=shutil.which(tool) is not None)
    home = tmp_path_factory.mktemp("g")  # short: gpg-agent listens there
    home.chmod(0o700)
    new_key = ("--passphrase", "", "--quick-gen-key", KEY, "rsa3072", "sign", "1d")
    command = ("gpg", "--homedir", home, "--batch", "--quiet", *new_key)
    subprocess.run(command, check=True, timeout=60)
    yield home
    stop = ("gpgconf", "--homedir", home, "--kill", "gpg-agent")
    subprocess.run(stop, check=False, timeout=20)


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return dated(checkout(tmp_path_factory.mktemp("source") / "clone"), "unreleased")


@pytest.fixture(scope="module")
def signed(source: Path, gnupg: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("signed") / "release"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GNUPGHOME", str(gnupg))
        done = release(source, folder, "--sign", KEY)
    assert done.returncode == 0, done.stdout + done.stderr
    return folder


def test_a_key_that_cannot_sign_is_said_before_anything_is_built(
    source: Path, gnupg: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GNUPGHOME", str(gnupg))
    done = release(source, tmp_path / "release", "--sign", "nobody@eip-arbiter.invalid")
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == (
        "make release: GnuPG cannot sign with the key nobody@eip-arbiter.invalid: No secret key\n"
    )
    assert list(tmp_path.iterdir()) == []


def test_users_can_check_a_signed_release_as_the_page_says(
    signed: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = (ROOT / "docs/deploy.md").read_text()
    (commands,) = re.findall(r"```\n(gpg --import .*?)```", page, re.DOTALL)
    user = tmp_path / "user"
    user.mkdir(mode=0o700)
    monkeypatch.setenv("GNUPGHOME", str(user))
    here = shutil.copytree(signed, tmp_path / "downloaded")

    def check() -> subprocess.CompletedProcess[str]:
        shell = ["sh", "-e", "-c", commands]
        return subprocess.run(shell, cwd=here, capture_output=True, text=True, check=False)

    done = check()
    assert done.returncode == 0, done.stderr
    assert f'Good signature from "{KEY}"' in done.stderr
    assert "Primary key fingerprint" in done.stderr
    assert "stack/template.yaml: OK" in done.stdout
    with (here / "SHA256SUMS").open("a") as sums:
        sums.write("\n")
    assert check().returncode != 0


def test_the_packages_are_signed_too(signed: Path, gnupg: Path) -> None:
    (package,) = signed.glob("*.deb")
    verify = ("gpg", "--homedir", gnupg, "--verify", f"{package}.asc", package)
    subprocess.run(verify, check=True)
    (package,) = signed.glob("*.rpm")
    shown = ("rpm", "--query", "--package", "--queryformat", "%{RSAHEADER:pgpsig}", package)
    assert "RSA" in output(*shown)


def test_what_is_built_between_two_releases_is_older_than_the_next_one(signed: Path) -> None:
    """To each tool that compares versions: otherwise it would skip the release."""
    (deb,), (rpm,), (wheel,) = (signed.glob(f"*.{kind}") for kind in ("deb", "rpm", "whl"))
    said = output("dpkg-deb", "--field", deb, "Version").strip()
    assert re.fullmatch(rf"{re.escape(__version__)}~dev\d{{14}}", said)
    subprocess.run(["dpkg", "--compare-versions", said, "lt", __version__], check=True)
    assert output("rpm", "-qp", "--queryformat", "%{VERSION}", rpm) == said
    compare = f'%{{lua:print(rpm.vercmp("{said}", "{__version__}"))}}'
    assert output("rpm", "--eval", compare).strip() == "-1"
    of_python = said.replace("~", ".")
    assert Version(of_python) < Version(__version__)
    assert wheel.name == f"eip_arbiter-{of_python}-py3-none-any.whl"
    with zipfile.ZipFile(signed / "eip-agent.sh") as single:
        assert single.read("version").decode() == said
        assert of_python in single.read("tree/usr/lib/eip-agent/eip_agent/__init__.py").decode()
    template = yaml.safe_load((signed / "stack/serverless-repository.yaml").read_text())
    about = template["Metadata"]["AWS::ServerlessRepo::Application"]
    assert about["SemanticVersion"] == said.replace("~dev", "-dev.")
    assert (signed / "CHANGES.md").read_text().startswith(f"## {__version__} (unreleased)")
