"""The verb `break-glass`: commands that work at EC2, and a line about who asked."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from typing import Any

import pytest
from eip_contract.report import ResourceState
from needs import needed
from support.cluster_driver import Cluster
from support.local_arbiter import Local

pytestmark = pytest.mark.long


def ask(cluster: Cluster, **more: Any) -> dict[str, Any]:
    return cluster.operate("break-glass", **{"target": "n2", **more})


def test_its_command_moves_the_address_and_the_history_names_who_asked(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.say(cluster.stands_by("n2"))
    answer = ask(cluster, by="alice", reason="EC2 refuses")
    assert (answer["outcome"], answer["noted"]) == ("ok", True)
    assert cluster.world.holder() == "n1", "it runs nothing itself"
    (line,) = cluster.history("note")
    assert line["sentence"]["S"].endswith(" (by alice: “EC2 refuses”)")
    assert line["sentence"]["S"].startswith("break-glass: ")
    typed(cluster, answer["ec2"])
    assert cluster.world.holder() == "n2"


def test_what_a_person_moved_stays_there_and_the_history_says_so(
    cluster: Cluster, local: Local
) -> None:
    """n1 died while nobody could decide; the arbiter's first word on it is that of n2."""
    local.settle_on_n1(cluster)
    typed(cluster, ask(cluster)["ec2"])
    moved = len(cluster.moves())
    for for_ms in (0, 4_000):
        local.hear(
            cluster.claims("n2", state="started", for_ms=for_ms, public_ips=(cluster.public_ip,))
        )
        local.now_ms += 4_000
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
    assert {move.to_instance for move in cluster.moves()[moved:]} <= {cluster.instance("n2")}
    assert "it is there already, says its metadata service" in str(cluster.history("grant"))


def typed(cluster: Cluster, command: str) -> None:
    """Runs a command of the AWS CLI as a person with rights at EC2 would."""
    needed("awscli", there=shutil.which("aws") is not None)
    key, secret = cluster.aws.credentials("lab")[:2]
    keys = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
    subprocess.run(
        [*shlex.split(command), "--endpoint-url", cluster.aws.endpoint_url],
        env={"PATH": os.environ["PATH"], "HOME": "/", **keys},
        check=True,
        timeout=60,
    )


@pytest.mark.parametrize("sees", [True, False])
def test_pacemaker_moves_what_it_still_sees_and_else_forgets_a_failure(
    cluster: Cluster, *, sees: bool
) -> None:
    cluster.settle_on_n1()
    cluster.say(cluster.report("n1", resources={"eip": ResourceState("started", 9_000)}))
    cluster.say(cluster.stands_by("n2") if sees else cluster.claims("n2"))
    verb = "--move" if sees else "--cleanup"
    assert ask(cluster)["pacemaker"].startswith(f"crm_resource {verb} --resource eip --node n2")


def test_a_node_without_the_place_is_refused(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    answer = ask(cluster, target="n9")
    assert (answer["outcome"], "has no node 'n9'" in answer["sentence"]) == ("refused", True)
