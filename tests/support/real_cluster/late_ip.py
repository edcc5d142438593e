"""What `test_late_ip.py` shares with other tests."""

from __future__ import annotations

from tests.support.real_cluster.order import MEDIA_SERVER


def add_media_server(cluster):
    """Add a server that reads its public IP only at its start. This restarts the service."""
    cluster.world.metadata_lag_seconds = 2.0
    cluster.machines.install("/usr/lib/ocf/resource.d/lab/media", MEDIA_SERVER, 0o755)
    cluster.run("pcs resource create media ocf:lab:media --group website --after eip --wait=120")
    cluster.wait_until_ready()


def wait_until_ip_is_advertised(cluster):
    def is_advertised():
        node = cluster.client.get_serving_node()
        if node not in cluster.machines.powered_nodes:
            return False
        text = cluster.machines.shell(node, "cat /run/media.advertised || true")
        return text.strip() == cluster.client.network.address

    cluster.wait(is_advertised, "the server advertises the IP")
