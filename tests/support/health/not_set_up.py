"""What `test_not_set_up.py` shares with other tests."""

from __future__ import annotations

from dataclasses import replace

from eip_contract.state import Node


def with_old_agent(node: Node) -> Node:
    assert node.report is not None
    return replace(node, report=replace(node.report, externally_managed=("eip",)))
