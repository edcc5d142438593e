"""The update from 0.2 as docs/deploying.md has it: the operator's commands are typed from the page.

Reports stand in for the nodes, and the stack is the new one all along.
"""

from __future__ import annotations

import json
import shlex

from docs.pages import blocks
from integration.cli.conftest import Run
from support.cluster_driver import Cluster
from support.invocations import messages
from support.local_arbiter import Local

UNHEARD = "n1 stopped reporting"


def old_holder_is_refused(cluster: Cluster) -> None:
    before, report = cluster.item(), cluster.runs("n1")
    for version in (1, 2):
        detail = json.dumps(report.to_detail() | {"schema_version": version})
        rejected = cluster.say(report, Detail=detail)
        assert "pause the cluster, then upgrade eip-agent" in messages(rejected)
    assert cluster.item() == before


def test_the_window_keeps_the_address_on_an_active_node_that_is_not_heard(
    cluster: Cluster, local: Local, run: Run
) -> None:
    def typed(command: str) -> str:
        ran = run(*shlex.split(command.replace(" web", f" {cluster.id}"))[1:])
        return " ".join(ran.out.split())

    steps = [block.text for block in blocks("deploying.md") if block.mark == "update"]
    pause, deploy, install, check, resume = steps
    local.wait(-120)  # so that n1's last report is old by the time of the check
    local.settle_on_n1(cluster)
    assert "is paused" in typed(pause)

    assert deploy.startswith("make deploy")
    old_holder_is_refused(cluster)

    # Against the page's advice the standby comes first, and it even claims the address.
    assert "eip-agent" in install
    local.hear(local.n1_dies(cluster))
    assert "otherwise R070 would apply" in str(local.told), "only the pause keeps it"
    assert UNHEARD in typed(check)

    cluster.say(cluster.stands_by("n2"))
    cluster.say(cluster.runs("n1", next_report_within_ms=60_000))
    assert UNHEARD not in typed(check)
    typed(resume)
    assert (cluster.world.holder(), cluster.address.term) == ("n1", 1)

    local.wait(600)
    local.hear(local.n1_dies(cluster))
    assert cluster.world.holder() == "n2"
