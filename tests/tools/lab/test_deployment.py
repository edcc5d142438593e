"""The client probe and the status request of a deployment."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock, PropertyMock

import pytest

from tools.lab.deployment import Deployment, find_free_port, get_status


def test_node_responds_only_if_it_has_the_ip_and_runs_the_resource() -> None:
    holder, running_since = MagicMock(return_value="n2"), {"n1": 1.0}
    deployment = Deployment(
        aws=MagicMock(),
        world=MagicMock(holder=holder),
        cluster=MagicMock(running_since=running_since.get),
        agent_log=Path,
        fetch_page=lambda node: node,
    )
    assert deployment.probe_client() is None
    running_since["n2"] = 2.0
    assert deployment.probe_client() == "n2"
    holder.return_value = None
    assert deployment.probe_client() is None


def build_emulator_whose_first_status_fails(error_type: str) -> MagicMock:
    failure = MagicMock(error={"errorType": error_type})
    type(failure).result = PropertyMock(side_effect=RuntimeError(error_type))
    success = MagicMock(error=None, result={"addresses": [], "nodes": []})
    return MagicMock(invoke=MagicMock(side_effect=[failure, success]))


def test_status_request_is_retried_after_a_timeout() -> None:
    assert get_status(build_emulator_whose_first_status_fails("Sandbox.Timedout"))


def test_status_request_fails_when_the_api_function_crashes() -> None:
    with pytest.raises(RuntimeError, match="KeyError"):
        get_status(build_emulator_whose_first_status_fails("KeyError"))


def test_free_port_is_not_given_out_again_before_its_server_starts() -> None:
    assert len({find_free_port() for _ in range(500)}) == 500
