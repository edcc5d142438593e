"""What `doctor` finds: of nodes, addresses, what holds a failover back, and what EC2 says."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import boto3
import pytest
from eip_arbiter.api.queries import DRY_RUN_CUTOFF_MS
from eip_arbiter.aws.clients import EC2_CONFIG
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.config import EC2_CONNECT_SECONDS, EC2_READ_SECONDS
from support.cluster_driver import Cluster
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long


class TestDoctor:
    def ill(self, local: Local, cluster: Cluster) -> dict[str, str]:
        """The checks that do not hold, by their names."""
        answer = local.query("doctor", cluster)
        found = {c["check"]: c["message"] for c in answer["checks"] if not c["ok"]}
        assert answer["outcome"] == ("problems" if found else "ok")
        assert all(sentence in answer["message"] for sentence in found.values())
        return found

    def test_finds_a_calm_cluster_well_and_says_so_of_each_part(
        self, aws: EmbeddedAws, cluster: Cluster
    ) -> None:
        cluster.settle_on_n1()
        cluster.say(cluster.runs("n1"))
        cluster.say(cluster.stands_by("n2"))
        since = aws.journal.now()
        answer = cluster.operate("doctor")
        assert answer["outcome"] == "ok", answer
        said = [check["message"] for check in answer["checks"]]
        it = f"{cluster.public_ip} (eip)"
        assert said[:2] == [
            f"n1 has {it} and runs the service.",
            f"n2 could take over {it}: the EC2 dry run succeeded.",
        ]
        assert said[2].startswith("Membership is not verified yet")
        assert said[3].startswith("A second stack could take ")
        assert (
            answer["message"]
            == f"{cluster.id} is ok: the service is running on n1, and a failover would work."
        )
        assert cluster.moves(since) == []

    def test_says_that_ec2_would_refuse(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.hear(cluster.runs("n1"))
        local.hear(cluster.stands_by("n2"))
        aws.faults.set(
            "error",
            principal="local",
            operation="AssociateAddress",
            code="UnauthorizedOperation",
            status=403,
        )
        assert (
            "an EC2 dry run failed with UnauthorizedOperation" in self.ill(local, cluster)["node"]
        )

    def test_says_that_ec2_has_the_address_elsewhere(self, cluster: Cluster, local: Local) -> None:
        local.settle_on_n1(cluster)
        local.wait(60)
        local.hear(cluster.runs("n1"))
        local.hear(cluster.stands_by("n2"))
        cluster.world.associate("n2")
        assert (
            "away from n1 outside the arbiter: EC2 showed it on eni-"
            in self.ill(local, cluster)["down"]
        )

    def test_does_not_take_ec2s_old_word_for_drift(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        local.hear(cluster.runs("n1"))
        local.hear(cluster.stands_by("n2"))
        aws.faults.describe_lag_seconds = 600.0
        assert self.ill(local, cluster) == {}

    def test_says_why_ec2_refuses_a_move(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        refusal: dict[str, Any] = {"code": "UnauthorizedOperation", "status": 403}
        aws.faults.set("error", principal="local", operation="AssociateAddress", **refusal)
        local.hear(cluster.report("n1", cause="release"))
        local.hear(cluster.claims("n2", lost=()))
        refuses = f"EC2 refused to move {cluster.public_ip} to n2: UnauthorizedOperation."
        assert refuses in self.ill(local, cluster)["down"]

    def test_a_node_that_is_kept_out_on_purpose_is_named_and_no_problem(
        self, new_cluster: Callable[..., Cluster], local: Local
    ) -> None:
        cluster = new_cluster(3, instance_tags={"n3": {"eip-arbiter:nofailover": "true"}})
        local.settle_on_n1(cluster)
        answer = local.query("doctor", cluster)
        assert answer["outcome"] == "ok"
        assert "n3 is tagged nofailover." in [check["message"] for check in answer["checks"]]


class TestWithoutEc2:
    """A visit is for an outage too: it ends within the function's time and says what it knows."""

    def well(self, cluster: Cluster) -> None:
        cluster.local.settle_on_n1(cluster)
        for report in (cluster.runs("n1"), cluster.stands_by("n2")):
            cluster.local.hear(report)

    @pytest.mark.parametrize("operation", ["DescribeAddresses", "AssociateAddress"])
    def test_that_it_does_not_answer_is_a_failed_check_and_nothing_more_is_asked(
        self, aws: EmbeddedAws, cluster: Cluster, operation: str
    ) -> None:
        cluster.settle_on_n1()
        cluster.say(cluster.runs("n1"))
        cluster.say(cluster.stands_by("n2"))
        aws.faults.set("blackhole", principal="Api", operation=operation)
        since = aws.journal.now()
        invocation = aws.invoke("Api", {"action": "doctor", "cluster": cluster.id})
        assert aws.journal.now() - since < 9
        answer = invocation.result
        assert answer["outcome"] == "problems"
        assert answer["message"] == "Some EC2 checks did not complete: ReadTimeoutError."
        names = [check["check"] for check in answer["checks"]]
        assert names.count("ec2") == 1
        assert "standby" not in names

    def test_that_it_cannot_be_reached_is_told_too(self, cluster: Cluster, local: Local) -> None:
        self.well(cluster)
        nowhere = boto3.client(
            "ec2",
            region_name=cluster.aws.region,
            endpoint_url="http://127.0.0.1:1",
            aws_access_key_id="nobody",
            aws_secret_access_key="nothing",
            config=EC2_CONFIG,
        )
        answer = local.dispatch({"action": "doctor", "cluster": cluster.id}, ec2=Ec2(nowhere))
        assert answer["message"] == "Some EC2 checks did not complete: EndpointConnectionError."

    def test_no_call_begins_that_could_outlast_the_function(
        self, cluster: Cluster, local: Local
    ) -> None:
        call_ms = 1000 * (EC2_CONNECT_SECONDS + EC2_READ_SECONDS)
        seconds = cluster.aws.stack.resources["Api"].properties["Timeout"]
        assert 1000 * int(seconds) > DRY_RUN_CUTOFF_MS + 2 * call_ms, "a dry run by each name"
        self.well(cluster)
        times = iter((0, 0))  # The start of the invocation, and the start of the EC2 checks.

        def clock() -> int:
            return local.now_ms + next(times, DRY_RUN_CUTOFF_MS + 1)

        slow = replace(local.arbiter, clock=clock)
        answer = local.dispatch({"action": "doctor", "cluster": cluster.id}, arbiter=slow)
        assert answer["message"] == "Some EC2 checks did not complete: the dry runs took too long."
