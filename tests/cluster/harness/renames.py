"""Renames the followed resource, as an operator would with crmsh."""

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.verdicts import expect_risk

NEW_NAME = "public-ip"


def rename_followed_resource(cluster):
    """Rename the IP's resource. crmsh renames only a resource that is stopped."""
    with expect_risk(cluster, cluster.active, "Resource", f"no resource named {IP_RESOURCE}"):
        with cluster.disable_service():
            cluster.wait_until_idle()
            cluster.run(f"crm configure rename {IP_RESOURCE} {NEW_NAME}", cluster.active)
        cluster.followed_resource = NEW_NAME
    cluster.wait_until_served()
    cluster.wait_until_idle()
