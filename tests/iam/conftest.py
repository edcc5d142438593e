"""Fixtures for the tests that evaluate IAM policies."""

import shutil

import pytest

from tests.support.cli_fixtures import run, shell  # noqa: F401
from tests.support.iam.evaluator import FOLDER
from tests.support.prerequisites import require
from tests.support.stack_fixtures import (  # noqa: F401
    aws,
    cluster,
    invocations,
    local,
    module_arbiter,
    module_aws,
    new_cluster,
)


@pytest.fixture(scope="module", autouse=True)
def _require_evaluator() -> None:
    require("node", available=shutil.which("node") is not None)
    require("the npm packages in tests/support/iam", available=(FOLDER / "node_modules").is_dir())
