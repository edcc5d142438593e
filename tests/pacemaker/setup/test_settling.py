"""Tests which runs of `setup` end with the wait for the arbiter."""

from __future__ import annotations

from eip_agent.setup.migrate import settling

from tests.support.agent.setup_examples import (
    AWSEIP,
    WEB,
    cluster,  # noqa: F401
    group,
)


def test_every_real_setup_has_the_exit_status_of_the_wait(cluster, monkeypatch):  # noqa: F811
    monkeypatch.setattr(settling, "wait_until_in_effect", lambda _: settling.EXIT_NOT_IN_EFFECT)
    cluster.start(group(AWSEIP, WEB))
    assert cluster.run_setup(dry_run=True) == 0
    assert cluster.run_setup() == settling.EXIT_NOT_IN_EFFECT
    assert cluster.get_type("eip") == "Dummy"
    assert cluster.run_setup() == settling.EXIT_NOT_IN_EFFECT, "a run without changes also waits"
    assert cluster.run_setup(leave=True) == 0
