"""Tests the installer's decisions without a container. `tests/packages` runs the whole script."""

from __future__ import annotations

import importlib.util

import pytest

from tests import ROOT

CONFIG = b"[agent]\ncluster_id = web\ntable = table\n"
CONFIRMED = {"resources": {"eip": {"is_location_current": True, "ip": "192.0.2.1"}}}
PENDING = {"resources": {}, "pending": ["the arbiter"], "problems": ["denied"]}


@pytest.fixture
def install(tmp_path):
    """Return a private copy of the module, which runs no command."""
    spec = importlib.util.spec_from_file_location(
        "install", ROOT / "node_agent/packaging/install.py"
    )
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.ZIPAPP_PATH, module.lines = tmp_path / "eip-agent.pyz", []
    module.print_line, module.validate_config = module.lines.append, lambda *_: None
    # This is the response of systemd 252 for a unit that does not exist.
    module.run_command = lambda *_: (1, "Failed to get unit file state: No such file or directory")
    return module


@pytest.mark.parametrize("name", ["cluster_id", "table"])
def test_cluster_or_stack_can_change_after_an_uninstall(install, name):
    config = install.apply_settings(CONFIG, [f"{name}=other"], reset=False)
    assert f"{name} = other".encode() in config
    install.ZIPAPP_PATH.touch()
    with pytest.raises(SystemExit, match="must leave"):
        install.apply_settings(CONFIG, [f"{name}=other"], reset=False)


def test_installer_waits_until_nothing_is_pending(install):
    statuses = [CONFIRMED, PENDING, PENDING]
    install.read_status = statuses.pop
    install.wait_for_first_results()
    assert (statuses, install.lines) == ([], ["Waiting for the arbiter."])


def test_timeout_names_the_problems_and_is_no_failure(install):
    install.read_status, install.PENDING_TIMEOUT_SECONDS = lambda: PENDING, -1
    install.wait_for_first_results()
    assert "Problem: denied" in install.lines
