"""Red node health ends a claim only together with a fault of the service."""

from __future__ import annotations

import pytest
from eip_arbiter.decision import liveness
from eip_contract.report import MissingService, ResourceState

from tests.support.fake_fleet import active_node


@pytest.mark.parametrize(
    ("health", "state", "service", "is_claim", "is_release"),
    [
        (("red",), "starting", "", True, False),
        (("red",), "starting", "stopped", True, False),
        (("red",), "started", "", True, False),
        (("red",), "started", "disabled", True, False),
        (("red",), "started", "failed", False, True),
        (("red",), "started", "stopped", False, True),
        (("red",), "stopped", "", False, True),
        (("red",), "unknown", "", False, False),
        ((), "started", "failed", True, False),
    ],
)
def test_red_node_releases_the_ip_only_if_it_does_not_serve(
    health: tuple[str, ...], state: str, service: str, is_claim: bool, is_release: bool
) -> None:
    missing = MissingService("nginx", service) if service else None
    resources = {"eip": ResourceState(state, 0, missing_service=missing)}
    node = active_node(health_failures=health, resources=resources)
    assert liveness.has_claimed(node, "eip") is is_claim
    assert bool(liveness.release_reason(node, "eip")) is is_release
