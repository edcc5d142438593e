"""What `test_upgrade_replacements.py` shares with other tests."""

import contextlib
import shlex
from xml.etree import ElementTree as ET

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.procedures import (
    expect_no_restart,
)
from tests.support.real_cluster.upgrade import (
    expect_no_gap_and_no_alert,
)

PRIMITIVE = f"//primitive[@id='{IP_RESOURCE}']"


def query(cluster, xpath, file=""):
    prefix = f"CIB_file={file}" if file else ""
    return ET.fromstring(cluster.run(f'{prefix} cibadmin --query --xpath "{xpath}"'))  # noqa: S314


def read_agent(cluster):
    return ":".join(map(query(cluster, PRIMITIVE).get, ("class", "provider", "type")))


class Tool:
    """A tool such as `ha_cluster`, which renders its declarations with `pcs` and pushes them.

    It declares the current resources, including the meta attributes that `setup` has added.
    """

    def __init__(self, cluster, definition):
        self._cluster, self._resources = cluster, query(cluster, "//resources")
        self.declare(definition)

    def declare(self, definition):
        """Change the agent and the parameters of the IP's resource."""
        primitive, draft = self._resources.find(f".{PRIMITIVE}"), "/run/tool.xml"
        pairs = primitive.iterfind("meta_attributes/nvpair")
        meta = shlex.join(f"{pair.get('name')}={pair.get('value')}" for pair in pairs)
        self._cluster.run(f"cibadmin --empty > {draft}")
        self._cluster.run(f"pcs -f {draft} resource create {IP_RESOURCE} {definition} meta {meta}")
        rendered = query(self._cluster, PRIMITIVE, draft)
        primitive.attrib, primitive[:] = rendered.attrib, rendered[:]

    def run(self):
        xml = shlex.quote(ET.tostring(self._resources, "unicode"))
        self._cluster.run(f"cibadmin --replace --scope resources --xml-text {xml}")
        self._cluster.run("crm_resource --wait")


@contextlib.contextmanager
def expect_no_effect(cluster):
    """Require that a block causes no gap, no alert, no restart and no failed action."""
    events = []
    cluster.aws.events.subscribe(lambda _bus, event: events.append(event))
    with expect_no_restart(cluster), expect_no_gap_and_no_alert(cluster, events):
        yield
        cluster.wait_until_ready()
    assert cluster.pacemaker.list_failed_actions() == []


def follow_advice_of_doctor(cluster, agent):
    """Run the `setup` that doctor asks for, and return its output."""
    advice = cluster.run("eip-agent doctor || true", cluster.active)
    assert agent in advice
    assert "Run: eip-agent setup" in advice
    output = cluster.run("eip-agent setup --yes", cluster.active)
    assert read_agent(cluster) == agent
    for node in cluster.nodes:
        assert "eip-agent setup" not in cluster.run("eip-agent doctor || true", node)
    return output
