"""Tests how the daemon handles an exception in an essential and in an optional task."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from eip_agent.state_store import StateStore
from eip_agent.system import CommandError
from eip_agent.task import RETRY_SECONDS, Task, contain_errors, run_task

from tests.support.agent.log import capture_log, format_without_details


@pytest.fixture
def store() -> StateStore:
    return StateStore("n1", "i-1", Mock(), Mock(monotonic=lambda: 0.0))


def test_error_in_an_essential_task_is_raised(store: StateStore) -> None:
    with pytest.raises(KeyError):
        run_task(Task("poll", Mock(side_effect=[KeyError, SystemExit])), store)


def test_optional_task_is_retried_after_a_pause_that_no_event_shortens(store: StateStore) -> None:
    step, wake, on_error = Mock(side_effect=[KeyError("a"), 7.0, SystemExit]), Mock(), Mock()
    never_set = Mock()
    store.system = Mock(monotonic=lambda: 0.0, new_event=lambda: never_set)

    with pytest.raises(SystemExit):
        run_task(Task("extra", step, wake, is_optional=True, on_error=on_error), store)

    on_error.assert_called_once_with("KeyError: 'a'")
    never_set.wait.assert_called_once_with(RETRY_SECONDS)
    wake.wait.assert_called_once_with(7.0)
    assert not store.optional_tasks["extra"].error


@pytest.mark.parametrize(("error", "tracebacks"), [(KeyError, 1), (CommandError, 0)])
def test_repeated_error_is_logged_once_with_a_traceback_if_it_is_a_defect(
    store: StateStore, error: type[Exception], tracebacks: int
) -> None:
    lines = capture_log(format_without_details)

    for _ in range(3):
        with contain_errors(store, "extra"):
            raise error("planted")

    assert lines.count("Operation failed  operation=extra") == 1
    assert sum("most recent call last" in line for line in lines) == tracebacks
    assert "planted" in store.optional_tasks["extra"].error
