"""What `test_instance_states.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.support.cluster_driver import Cluster
from tools.lab.emulator.runtime import Invocation


def change_instance_state(cluster: Cluster, node: str, *states: str) -> list[Invocation]:
    """Put an instance into the last of `states`, and return the invocation for each state."""
    instance = cluster.instance(node)
    cluster.aws.set_instance_state(instance, states[-1])

    def is_event_for(state: str) -> Callable[[Any], bool]:
        return lambda payload: payload.get("detail") == {"instance-id": instance, "state": state}

    return [cluster.invocations.wait(is_event_for(state))[0] for state in states]
