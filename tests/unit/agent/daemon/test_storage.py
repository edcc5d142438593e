"""The fallback's saved state belongs to one instance of one cluster and stack."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.daemon.storage import FileStorage
from eip_agent.rules.snapshot import SavedState

INSTANCE_ID = "i-0123456789abcdef0"
STATE = SavedState(node_names={INSTANCE_ID: "n1"}, moves={"eip": 1_000})


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    """Return the settings of a node that has saved `STATE`."""
    settings = Settings(cluster_id="web", table="state", state_dir=str(tmp_path))
    FileStorage(settings, INSTANCE_ID).save(STATE)
    return settings


def test_instance_loads_its_own_state(settings: Settings) -> None:
    assert FileStorage(settings, INSTANCE_ID).load() == STATE


def test_instance_ignores_the_state_in_its_image(settings: Settings) -> None:
    assert FileStorage(settings, "i-0fedcba9876543210").load() == SavedState()


def test_state_of_another_cluster_or_stack_is_ignored(settings: Settings) -> None:
    for changed in (replace(settings, cluster_id="db"), replace(settings, table="other")):
        assert FileStorage(changed, INSTANCE_ID).load() == SavedState()
