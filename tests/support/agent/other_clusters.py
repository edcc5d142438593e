"""What `test_other_clusters.py` shares with other tests."""

from __future__ import annotations

from eip_agent.pacemaker import movers

from tests.support.agent.setup_cluster import build_primitive, build_set

STICKINESS = "resource-stickiness"
ASSOCIATE = "aws ec2 associate-address --allocation-id eipalloc-0a\n"
MARK = build_set("meta_attributes", "mark", {movers.MOVES_IP_ATTRIBUTE: "true"})
MARKED = build_primitive("eip", "acme:public", MARK)
