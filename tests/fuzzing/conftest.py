"""The shipped handlers, for all hostile input."""

from __future__ import annotations

import importlib.util
from unittest.mock import Mock

import boto3
import pytest
from fuzzing.region import HANDLERS, ROOT


@pytest.fixture(autouse=True, scope="module")
def handlers() -> None:
    """The shipped handlers' modules, without clients and parts of their own."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(boto3, "client", Mock())
        for part in ("assembly.assemble", "aws.ec2.ec2_of", "settings.read_settings"):
            patch.setattr(f"eip_arbiter.{part}", Mock())
        for name in ("arbitrate", "operate"):
            spec = importlib.util.spec_from_file_location(
                f"fuzzed_{name}", ROOT / "functions" / name / "handler.py"
            )
            assert spec is not None
            assert spec.loader is not None
            HANDLERS[name] = importlib.util.module_from_spec(spec)
            spec.loader.exec_module(HANDLERS[name])
