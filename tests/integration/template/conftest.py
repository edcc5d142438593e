"""Fixtures for the template after the SAM transform, with default parameter values."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests import ROOT
from tools.lab.emulator.translate import Translation, translate


@pytest.fixture(scope="session")
def template_file() -> Path:
    return ROOT / "template.yaml"


@pytest.fixture(scope="session")
def translation(template_file: Path) -> Translation:
    return translate(template_file)


@pytest.fixture(scope="session")
def resources(translation: Translation) -> dict[str, Any]:
    """Return the translated resources, keyed by logical ID."""
    found: dict[str, Any] = translation.template["Resources"]
    return found
