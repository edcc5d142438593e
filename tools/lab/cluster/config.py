"""The files that a node boots with: corosync.conf and Pacemaker's configuration (the CIB)."""

from __future__ import annotations

import subprocess
from typing import TYPE_CHECKING
from xml.etree import ElementTree as ET
from xml.sax.saxutils import quoteattr

from tools.lab.cluster.network import AWS_ADDRESS, get_ring_address

if TYPE_CHECKING:
    from collections.abc import Mapping

CLUSTER_PROPERTIES: Mapping[str, str] = {
    "stonith-enabled": "false",
    "no-quorum-policy": "ignore",
    "dc-deadtime": "2s",  # The default of 20 s would dominate the cluster's startup time.
    "load-threshold": "0%",  # Do not throttle actions because of unrelated load on the host.
}
"""The properties of a typical two-node cluster without fencing."""

RESOURCE_DEFAULTS: Mapping[str, str] = {"resource-stickiness": "INFINITY"}

TWO_NODES = 2
_QUORUM_DEVICE = f"""  device {{
    model: net
    votes: 1
    net {{
      tls: off
      host: {AWS_ADDRESS}
      algorithm: ffsplit
    }}
  }}
"""


def build_corosync_conf(
    nodes: Mapping[str, int],
    token_ms: int,
    *,
    has_quorum_device: bool = False,
    transport: str = "knet",
) -> str:
    """Return the text of corosync.conf.

    Args:
        nodes: The node ID for each node name.
        token_ms: The token timeout. The consensus timeout keeps its default of 1.2 times this.
        has_quorum_device: True to use a quorum server in the sandbox instead of `two_node`.
        transport: Corosync's transport.
    """
    quorum_lines = "  two_node: 1\n" if len(nodes) == TWO_NODES else ""
    if has_quorum_device:
        quorum_lines = _QUORUM_DEVICE
    members = "".join(
        f"  node {{\n    name: {name}\n    nodeid: {number}\n"
        f"    ring0_addr: {get_ring_address(number)}\n  }}\n"
        for name, number in nodes.items()
    )
    return f"""totem {{
  version: 2
  cluster_name: eip-arbiter-lab
  transport: {transport}
  crypto_cipher: none
  crypto_hash: none
  token: {token_ms}
}}
# Containers and small virtual machines may not permit the defaults of these three settings.
system {{
  sched_rr: no
  move_to_root_cgroup: no
  allow_knet_handle_fallback: yes
}}
logging {{
  to_stderr: no
  to_syslog: no
  to_logfile: yes
  logfile: /var/log/corosync/corosync.log
  timestamp: hires
}}
quorum {{
  provider: corosync_votequorum
{quorum_lines}}}
nodelist {{
{members}}}
"""


def build_initial_cib(properties: Mapping[str, str], defaults: Mapping[str, str]) -> str:
    """Return a minimal CIB, which Pacemaker upgrades and completes when it starts.

    A property or a default with an empty value is left out, so Pacemaker's own default applies.
    """
    # The schema and the default stickiness depend on Pacemaker's version and build options.
    empty = ET.fromstring(subprocess.check_output(["/usr/sbin/cibadmin", "--empty"]))  # noqa: S314
    values = {pair.attrib["name"]: pair.attrib["value"] for pair in empty.iter("nvpair")}
    values |= {name: value for name, value in defaults.items() if value}
    section = ""
    if pairs := _format_nvpairs("default", values):
        section = (
            f'<rsc_defaults><meta_attributes id="build-resource-defaults">{pairs}'
            "</meta_attributes></rsc_defaults>"
        )
    return (
        f'<cib crm_feature_set="{empty.get("crm_feature_set")}"'
        f' validate-with="{empty.get("validate-with")}" admin_epoch="0" epoch="1"'
        ' num_updates="0"><configuration><crm_config>'
        f'<cluster_property_set id="cib-bootstrap-options">{_format_nvpairs("option", properties)}'
        "</cluster_property_set></crm_config><nodes/><resources/><constraints/>"
        f"{section}</configuration><status/></cib>\n"
    )


def _format_nvpairs(kind: str, values: Mapping[str, str]) -> str:
    return "".join(
        f"<nvpair id={quoteattr(f'{kind}-{name}')} name={quoteattr(name)}"
        f" value={quoteattr(value)}/>"
        for name, value in values.items()
        if value
    )
