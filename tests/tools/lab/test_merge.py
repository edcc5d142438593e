"""The checks of the merge suite, without a cluster."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import MagicMock

import pytest

from tools.lab.cluster.status import ClusterView, ResourceView
from tools.lab.scenarios.merge import SUITE, steps
from tools.soak import MERGE_BATCHES


def test_soak_runs_each_variant_once() -> None:
    assert sorted(" ".join(MERGE_BATCHES).split()) == sorted(SUITE.variants)


@pytest.mark.parametrize("resource", ["eip", "app"])
@pytest.mark.parametrize(
    "change",
    [
        {},
        {"blocked": True},
        {"failed": True},
        {"pending": "Stopping"},
        {"running_on": ("n1", "n2")},
    ],
)
def test_single_instance_requires_that_every_resource_has_settled(
    resource: str, change: dict[str, Any]
) -> None:
    resources = {
        name: ResourceView(
            name, "Started", ("n2",), managed=True, failed=False, blocked=False, pending=None
        )
        for name in ("eip", "app")
    }
    resources[resource] = replace(resources[resource], **change)
    ctx = MagicMock()
    ctx.client.get_serving_node.return_value = ctx.world.holder.return_value = "n2"
    ctx.list_service_nodes.return_value, ctx.world.resources = ["n2"], ["eip"]
    ctx.cluster.view.return_value = ClusterView(True, "n1", (), tuple(resources.values()), ())
    assert steps.has_single_instance(ctx) == (not change)
