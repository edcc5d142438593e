"""Tests the route table tag and the Pacemaker commands that are documented for overlay IPs."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from eip_arbiter.aws.route_tags import parse_route_tags

from tests.docs.pages import DOCS
from tests.support.prerequisites import require

CREATE_CLUSTER = """
nodes='<node id="1" uname="n1"/><node id="2" uname="n2"/>'
cibadmin --empty | sed "s#<nodes/>#<nodes>$nodes</nodes>#" > cib
pcs() { command pcs -f cib "$@"; }
pcs property set stonith-enabled=false no-quorum-policy=ignore
crm_simulate --xml-file cib --save-output cib --simulate --node-up n1 --node-up n2 > /dev/null
pcs resource defaults update resource-stickiness=$STICKINESS migration-threshold=5000
pcs resource create db ocf:pacemaker:Stateful promotable
"""
"""Creates a CIB file with a promotable database. No cluster is started."""

SIMULATE_TAKEOVER = """
apply_promotion_scores() {
    pcs node attribute n1 master-db="$1"
    pcs node attribute n2 master-db="$2"
    for _ in 1 2 3; do crm_simulate -x cib --save-output cib --simulate > /dev/null; done
    crm_simulate -x cib
}
apply_promotion_scores 150 100
apply_promotion_scores -9000 150  # SAP HANA sets these scores in a takeover.
"""
"""Promotes the database on n1 and then on n2, and prints the cluster status each time."""


def test_documented_route_table_tag_is_valid() -> None:
    reference = (DOCS / "reference/configuration.md").read_text()
    ((key, value),) = re.findall(r"`(eip-arbiter:route:.+?)`.*`(web .+?)`", reference)
    ((destination, tag),) = parse_route_tags({"Tags": [{"Key": key, "Value": value}]}).items()
    assert (tag.cluster, tag.resource, tag.validate(destination)) == ("web", "vip", "")


@pytest.mark.parametrize("stickiness", ["1000", "INFINITY"])
def test_documented_constraints_keep_the_ip_with_the_promoted_instance(
    stickiness: str, tmp_path: Path
) -> None:
    path = f"{os.defpath}:/usr/sbin"
    for name in ("pcs", "crm_simulate"):
        require(name, available=shutil.which(name, path=path) is not None)
    page = (DOCS / "overlay-ip.md").read_text()
    (create_ip,) = re.findall(r"pcs resource create vip .*", page)
    colocate, order = re.findall(r"`(pcs constraint .*?)`", page)
    script = f"{CREATE_CLUSTER}\n{create_ip}\n{colocate}\n{order}\n{SIMULATE_TAKEOVER}"
    output = subprocess.check_output(
        ["bash", "-ec", script],
        cwd=tmp_path,
        env={"PATH": path, "HOME": str(tmp_path), "STICKINESS": stickiness},
        text=True,
        timeout=110,
    )
    matches = re.findall(r"Promoted: \[ (n\d) \]|vip\s.*Started (n\d)", output)
    nodes = [promoted or started for promoted, started in matches]
    assert nodes == ["n1", "n1", "n2", "n2"], output
