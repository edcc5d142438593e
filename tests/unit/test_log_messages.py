"""Every log call in the shipped code has a fixed message that operators can search for."""

from __future__ import annotations

import ast
import logging
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
ADAPTER = ROOT / "layers/core/python/eip_arbiter/aws/telemetry.py"
"""The only module that forwards its callers' messages."""
LOG_METHODS = {"debug", "info", "warning", "error", "exception", "critical"}
RESERVED_FIELDS = {*vars(logging.makeLogRecord({})), "message", "asctime"}
"""`logging` raises KeyError for these field names, which would abort the invocation."""


def find_log_calls(source: str) -> list[ast.Call]:
    return [
        node
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and node.func.attr in LOG_METHODS
    ]


def has_literal_message(call: ast.Call) -> bool:
    match call.args:
        case [ast.Constant(value=str())]:
            return True
    return False


@pytest.fixture(scope="module")
def shipped_calls() -> dict[str, ast.Call]:
    """Return the control plane's log calls by file and line."""
    paths = [*ROOT.glob("layers/core/python/**/*.py"), *ROOT.glob("functions/*/*.py")]
    calls = {
        f"{path.relative_to(ROOT)}:{call.lineno}": call
        for path in paths
        if path != ADAPTER
        for call in find_log_calls(path.read_text())
    }
    assert len(calls) > 20
    return calls


@pytest.mark.slow
def test_every_log_call_has_a_literal_message(shipped_calls: dict[str, ast.Call]) -> None:
    assert [place for place, call in shipped_calls.items() if not has_literal_message(call)] == []


@pytest.mark.slow
def test_every_log_call_of_the_agent_has_a_literal_message() -> None:
    messages = {
        f"{path.relative_to(ROOT)}:{node.lineno}": node.args[1]
        for path in ROOT.glob("node_agent/src/**/*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "log"
    }
    assert len(messages) > 5
    assert [place for place, text in messages.items() if not isinstance(text, ast.Constant)] == []


def test_no_log_call_uses_a_reserved_field_name(shipped_calls: dict[str, ast.Call]) -> None:
    for place, call in shipped_calls.items():
        assert not RESERVED_FIELDS & {keyword.arg for keyword in call.keywords}, place


@pytest.mark.parametrize("arguments", ['f"Moved {ip}"', "text", '"Moved " + ip', '"Moved %s", ip'])
def test_message_that_is_built_at_run_time_is_detected(arguments: str) -> None:
    (call,) = find_log_calls(f"self.telemetry.info({arguments})")
    assert not has_literal_message(call)
