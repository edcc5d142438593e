"""What `test_order.py` shares with other tests."""

from __future__ import annotations

from tests import ROOT

MEDIA_SERVER = ROOT / "tests/cluster/harness/services/media_server.sh"


def move_with_pacemaker(cluster):
    """Move the service without a request, so that the target's agent expects nothing."""
    cluster.ban(cluster.active)
    cluster.wait_until_served(*set(cluster.nodes) - {cluster.active})
    cluster.wait_until_idle()
    cluster.run(f"crm_resource --clear --resource {cluster.service.top_resource}")
