"""The replacement restarts a service at a merge no more often than the stock Dummy does."""

from __future__ import annotations

from tests.cluster.harness.procedures import migrate
from tests.cluster.harness.scenario import scenario

MERGES, PARTITION_SECONDS = 10, 8


def count_restarts_in_merges(cluster):
    """Return how often the service restarts on the node that has the IP."""
    node, resource = cluster.active, cluster.service.resource
    before = cluster.pacemaker.count_operations("start", resource, node)
    for _ in range(MERGES):
        cluster.partition(cluster.standby)
        cluster.observe(PARTITION_SECONDS)
        cluster.rejoin()
        cluster.wait_until_ready()
        assert cluster.active == node
    return cluster.pacemaker.count_operations("start", resource, node) - before


@scenario("web", migrates_from="awseip", downtime_seconds=40, restarts=2 * MERGES + 6)
def test_merges_restart_no_more_than_with_the_stock_dummy(cluster):
    migrate(cluster)
    own = count_restarts_in_merges(cluster)
    cluster.run(
        "cibadmin --delete-all --force --xpath \"//primitive[@id='eip']/instance_attributes\"; "
        "crm_resource --wait; "
        'cibadmin --modify --xml-text \'<primitive id="eip" provider="pacemaker"/>\'; '
        "crm_resource --wait"
    )
    cluster.wait_until_ready()
    stock = count_restarts_in_merges(cluster)
    cluster.log(f"Restarts in {MERGES} merges: {own}, and {stock} with the stock Dummy")
    assert own <= stock
