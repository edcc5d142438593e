"""docs/overlay-ip.md: the arbiter reads its tags, and Pacemaker does what its commands mean."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from eip_arbiter.aws.routes import parse_route_tags

from tests.e2e.docs.pages import ROOT, count_blocks, read_blocks
from tests.support.prerequisites import require

PAGE = "overlay.md"
TEXT = (ROOT / "docs" / PAGE).read_text()


def test_every_block_is_marked() -> None:
    assert count_blocks(PAGE) == len(read_blocks(PAGE))


def test_the_arbiter_takes_a_tables_tag_as_the_reference_shows_it() -> None:
    reference = (ROOT / "docs/reference/configuration.md").read_text()
    ((key, value),) = re.findall(r"`(eip-arbiter:route:.+?)`.*`(web .+?)`", reference)
    ((destination, said),) = parse_route_tags({"Tags": [{"Key": key, "Value": value}]}).items()
    assert (said.cluster, said.resource, said.validate(destination)) == ("web", "vip", "")
    assert said.require_address


CLUSTER = """
nodes='<node id="1" uname="n1"/><node id="2" uname="n2"/>'
cibadmin --empty | sed "s#<nodes/>#<nodes>$nodes</nodes>#" > cib
pcs() {
    [ "$1 $2" != "resource create" ] || set -- "$@" --force # our agent is not installed
    command pcs -f cib "$@"
}
pcs property set stonith-enabled=false no-quorum-policy=ignore
crm_simulate --xml-file cib --save-output cib --simulate --node-up n1 --node-up n2 > /dev/null
"""
"""One that is a file."""


PROMOTED = """
pcs resource defaults update resource-stickiness=$STICKINESS migration-threshold=5000
pcs resource create vip ocf:eip-arbiter:eip --group service
pcs resource create vip-local ocf:heartbeat:IPaddr2 ip=10.99.0.10 --group service
pcs resource create db ocf:pacemaker:Stateful promotable
scores() { pcs node attribute n1 master-db="$1" && pcs node attribute n2 master-db="$2"; }
decide() { for _ in 1 2 3; do crm_simulate -x cib --save-output cib --simulate > /dev/null; done; }
scores 150 100 && decide
crm_simulate -x cib
scores -9000 150 && decide # what a taken-over SAP HANA says of itself
crm_simulate -x cib
"""


@pytest.mark.parametrize("stickiness", ["1000", "INFINITY"])
def test_the_address_follows_the_promoted_copy(stickiness: str, tmp_path: Path) -> None:
    path = f"{os.defpath}:/usr/sbin"
    for name in ("pcs", "crm_simulate"):
        require(name, available=shutil.which(name, path=path) is not None)
    (colocated,) = re.findall(r"`(pcs constraint colocation add vip with Promoted .*?)`", TEXT)
    made, _, decided = PROMOTED.partition("scores()")
    done = subprocess.run(
        ["bash", "-ec", "\n".join([CLUSTER, made, colocated, f"scores(){decided}"])],
        cwd=tmp_path,
        env={"PATH": path, "HOME": str(tmp_path), "STICKINESS": stickiness},
        capture_output=True, text=True, check=False, timeout=60,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    shown = re.findall(r"Promoted: \[ (n\d) \]|vip(?:-local)?\s.*Started (n\d)", done.stdout)
    seen = [promoted or started for promoted, started in shown]
    assert seen == ["n1"] * 3 + ["n2"] * 3, done.stdout
