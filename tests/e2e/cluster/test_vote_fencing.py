"""The third vote with fencing, and the command for a survivor that cannot get it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.quorum_device import CLONE, DB, SERVICE_LOG
from tools.lab.vote.stage import Stage, stage_of

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

SHOTS, DONE = SERVICE_LOG.with_name("shots"), SERVICE_LOG.with_name("shot")
FAKE_FENCE_AGENT = f"""#!/bin/sh
case $(cat) in
*action=metadata*) echo '<resource-agent name="fake"><parameters/><actions/></resource-agent>' ;;
*action=reboot* | *action=off*) hostname >> {SHOTS}; until [ -e {DONE} ]; do sleep 0.1; done ;;
esac
"""
"""Writes down who fences, and succeeds once the test has cut the other node's power."""


@pytest.fixture(scope="module")
def stage() -> Iterator[Stage]:
    with stage_of("freeze") as made:
        yield made


def test_a_refused_node_that_is_left_without_aws_can_go_on_by_hand(stage: Stage) -> None:
    stage.calm()
    stage.begin("by hand")
    stage.cluster.partition(stage.standby)
    stage.wait(lambda: stage.has_all(stage.active), "the refused node stops everything")
    stage.arbiter(away=True)
    stage.cluster.power_off(stage.active)
    stage.cluster.pcs(stage.standby, "property", "set", "no-quorum-policy=ignore")
    stage.wait(lambda: stage.runs(DB) == {stage.standby}, "the database starts")
    stage.cluster.pcs(stage.standby, "property", "set", "no-quorum-policy=freeze")


def test_only_the_half_with_the_vote_fences(stage: Stage) -> None:
    cluster = stage.cluster
    stage.calm()
    cluster.install("/usr/sbin/fence_fake", FAKE_FENCE_AGENT, 0o755)
    cluster.pcs("n1", "stonith", "create", "fake", "fence_fake", "pcmk_host_list=n1,n2", "--force")
    cluster.pcs("n1", "property", "set", "stonith-enabled=true", "no-quorum-policy=stop")
    stage.wait(lambda: cluster.started_on("fake"), "the device starts", 0.5)
    stage.begin("fencing")
    cluster.partition(stage.standby)
    stage.wait(SHOTS.exists, "somebody fences")
    # The loser has planned by now, and would have fenced too.
    stage.wait(lambda: stage.standby not in stage.runs(CLONE), "the loser stops its clone")
    cluster.power_off(stage.standby)
    DONE.touch()
    stage.wait(lambda: stage.has_all(stage.active), "the winner takes the rest over")
    assert set(SHOTS.read_text().split()) == {stage.active}
    assert stage.stops(stage.active, DB) == 0
