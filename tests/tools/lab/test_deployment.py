"""The client probe of a deployment."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock

from tools.lab.deployment import Deployment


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
