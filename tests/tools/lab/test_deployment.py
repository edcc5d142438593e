"""The client probe and the status request of a deployment."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock, PropertyMock

import pytest

from tools.lab.deployment import Deployment
from tools.lab.solutions import EipArbiter


def test_node_responds_only_if_it_has_the_ip_and_runs_the_resource(
    tmp_path: Path,
) -> None:
    holder = MagicMock(return_value="n2")
    deployment = Deployment(
        aws=MagicMock(),
        world=MagicMock(holder=holder),
        cluster=MagicMock(),
        state_file=lambda node: tmp_path / node,
        agent_log=lambda node: tmp_path / f"{node}.log",
        run_monitor=lambda _node: 0,
        fetch_page=lambda node: node,
        link_settle_seconds=0.0,
    )
    (tmp_path / "n1").touch()
    assert deployment.probe_client() is None
    (tmp_path / "n2").touch()
    assert deployment.probe_client() == "n2"
    holder.return_value = None
    assert deployment.probe_client() is None


def build_environment_whose_first_status_fails(error_type: str) -> MagicMock:
    failure = MagicMock(error={"errorType": error_type})
    type(failure).result = PropertyMock(side_effect=RuntimeError(error_type))
    success = MagicMock(error=None, result={"addresses": [], "nodes": []})
    return MagicMock(aws=MagicMock(invoke=MagicMock(side_effect=[failure, success])))


def test_steady_state_check_retries_when_the_status_request_times_out() -> None:
    assert EipArbiter().is_steady(build_environment_whose_first_status_fails("Sandbox.Timedout"))


def test_steady_state_check_fails_when_the_api_function_crashes() -> None:
    with pytest.raises(RuntimeError, match="KeyError"):
        EipArbiter().is_steady(build_environment_whose_first_status_fails("KeyError"))
