"""DynamoDB deletes a history entry after the documented time."""

from __future__ import annotations

import re

import pytest

from tests import ROOT
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter


@pytest.mark.slow
def test_history_entry_expires_after_the_documented_retention(
    cluster: Cluster, local: LocalArbiter
) -> None:
    documented = re.search(r"expire after (\d+) days", (ROOT / "docs/operations.md").read_text())
    assert documented, "the documentation no longer states the retention"
    # The emulator has configured the table from the template.
    dynamodb = cluster.aws.client("dynamodb", "inspector")
    ttl = dynamodb.describe_time_to_live(TableName=cluster.table_name)["TimeToLiveDescription"]
    assert ttl["TimeToLiveStatus"] == "ENABLED"

    local.deliver(cluster.claims("n1"))

    (grant,) = cluster.history("grant")
    # DynamoDB ignores the attribute unless it is a number, and reads it as seconds since the epoch.
    expires_at = int(grant[ttl["AttributeName"]]["N"])
    assert expires_at - local.now_ms // 1000 == int(documented[1]) * 24 * 60 * 60
    assert ttl["AttributeName"] not in cluster.item(), "the cluster's state must never expire"
