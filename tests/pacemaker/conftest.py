"""Fixtures for tests that run Pacemaker's real tools on CIB files, without a cluster or root."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.support.agent.fake_commands import FakeCommands
from tests.support.agent.offline_cluster import OfflineCluster
from tests.support.prerequisites import require

TOOLS = ("cibadmin", "crm_attribute", "crm_mon", "crm_resource", "crm_simulate", "crm_verify")
SCHEMA_DIRECTORY = Path("/usr/share/pacemaker")
PERMISSIVE_SCHEMA = """<grammar xmlns="http://relaxng.org/ns/structure/1.0">
  <start><ref name="any"/></start>
  <define name="any">
    <element>
      <anyName/>
      <zeroOrMore><attribute><anyName/></attribute></zeroOrMore>
      <zeroOrMore><choice><text/><ref name="any"/></choice></zeroOrMore>
    </element>
  </define>
</grammar>
"""


@pytest.fixture(autouse=True, scope="session")
def _require_pacemaker() -> None:
    for tool in TOOLS:
        require(tool, available=shutil.which(tool) is not None)


@pytest.fixture
def commands(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeCommands:
    return FakeCommands(tmp_path, monkeypatch)


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> OfflineCluster:
    return OfflineCluster(tmp_path, monkeypatch)


@pytest.fixture(scope="session")
def permissive_schemas(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a schema directory in which each version of the CIB schema accepts any document."""
    directory = tmp_path_factory.mktemp("schemas")
    for path in SCHEMA_DIRECTORY.iterdir():
        if path.match("pacemaker-*.rng"):
            (directory / path.name).write_text(PERMISSIVE_SCHEMA)
        else:
            (directory / path.name).symlink_to(path)
    return directory


@pytest.fixture(autouse=True)
def _skip_repeated_validation(
    permissive_schemas: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Keep the tools from validating the same CIB again, which takes two thirds of their time.

    `cibadmin`, `crm_simulate` and `crm_verify` always use the real schema, so an invalid CIB from a
    test or from the agent is still rejected.
    """
    wrappers = FakeCommands(tmp_path, monkeypatch)
    skip = f"export PCMK_schema_directory={permissive_schemas}"
    for tool, preamble in {
        "crm_attribute": f'case "$*" in *--query*) {skip} ;; esac',
        "crm_mon": skip,
        "crm_resource": skip,
    }.items():
        wrappers.install(tool, f'{preamble}\nexec {shutil.which(tool)} "$@"')
