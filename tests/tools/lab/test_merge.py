"""The checks of the merge suite, without a cluster."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import MagicMock

import pytest

from tools.lab.cluster.status import ClusterView, ResourceView
from tools.lab.production.history import Attempt
from tools.lab.production.postgres import Postgres
from tools.lab.scenarios.merge import SUITE, database, steps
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


DEMOTION = "Requesting local execution of demote operation for db on n1"
BAN = '<rsc_location id="eip-arbiter-merge-eip-on-n1"'


@pytest.mark.parametrize(
    ("log", "score", "is_rejected"),
    [
        ([DEMOTION, BAN], -1, True),
        ([DEMOTION, BAN], 1001, False),
        ([BAN, DEMOTION], -1, False),
        ([], -1, False),
    ],
)
def test_demoted_holder_is_excused_only_if_no_ban_came_first_and_paf_rejects_it(
    log: list[str], score: int, is_rejected: bool
) -> None:
    ctx = MagicMock(service=MagicMock(Postgres, resource="db"))
    ctx.service.is_active.return_value, ctx.service.read_score.return_value = False, score
    ctx.pacemaker.search_logs.return_value = log
    assert database.is_holder_rejected(ctx, "n1") == is_rejected


def test_holder_that_remains_the_primary_must_keep_its_rows() -> None:
    ctx = MagicMock()
    ctx.client.list_attempts.return_value = [Attempt(1, 0.0, "n1"), Attempt(2, 0.1, "n1")]
    with database.expect_one_primary(ctx, "n1"):
        ctx.get_service.return_value.read_stored_numbers.return_value = {2}
    ctx.record_with_limit.assert_called_once_with("holder_lost_writes", 1, 0)
