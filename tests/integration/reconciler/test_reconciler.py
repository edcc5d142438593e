"""The look of each minute, at the real function and at instants that the test sets."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.aws.fleet_store import CLUSTERS_PER_READ, DynamoDbFleetStore
from eip_arbiter.decision.models import Phase
from eip_arbiter.health.models import AlertState, CheckResult, Ec2Findings, Problem
from eip_arbiter.ports import Ec2Error
from support.cluster_driver import Cluster
from support.invocations import lines, metrics
from support.local_arbiter import Local
from support.local_reconciler import CALM, Forgetful, Watched

from lab.embedded.cloud import EmbeddedAws


class TestTheRealFunction:
    def test_finds_a_calm_cluster_ready_for_two_descriptions_and_a_dry_run(
        self, aws: EmbeddedAws, cluster: Cluster
    ) -> None:
        cluster.settle_on_n1()
        cluster.say(cluster.runs("n1"))
        cluster.say(cluster.stands_by("n2"))
        aws.invoke("Reconciler", {})
        since = aws.journal.now()
        looked = aws.invoke("Reconciler", {})
        assert looked.error is None
        assert looked.result["clusters"] >= 1
        clusters = looked.result["clusters"]
        made = [call.operation for call in cluster.calls(since, "Reconciler")]
        assert made.count("DescribeAddresses") == 1
        assert made.count("DescribeInstances") == 1
        assert made.count("GetItem") == made.count("PutItem") == made.count("PutEvents") == 1
        assert made.count("BatchGetItem") == -(-clusters // CLUSTERS_PER_READ)
        assert "UpdateItem" not in made
        dry_runs = [
            c for c in cluster.calls(since, "Reconciler") if c.operation == "AssociateAddress"
        ]
        assert dry_runs
        assert {call.outcome for call in dry_runs} == {"DryRunOperation"}
        assert cluster.moves(since) == []
        levels = [(name, "Stack", "eip-arbiter", 0) for name in CALM]
        assert metrics(looked) == levels
        assert lines(looked) == []

    def test_is_what_the_schedule_invokes(self, aws: EmbeddedAws) -> None:
        (rule,) = [
            rule
            for rule in aws.client("events", "looks").list_rules()["Rules"]
            if rule.get("ScheduleExpression")
        ]
        assert rule["ScheduleExpression"] == "rate(1 minute)"
        (target,) = aws.client("events", "looks").list_targets_by_rule(Rule=rule["Name"])["Targets"]
        watch = aws.functions.get("Reconciler").spec.arn
        assert target["Arn"] == watch
        assert aws.functions.refusal(watch, "events.amazonaws.com", rule["Arn"]) is None

    def test_an_aws_error_fails_the_run_and_counts(self, aws: EmbeddedAws) -> None:
        aws.faults.set("error", principal="Reconciler", operation="DescribeAddresses", status=500)
        looked = aws.invoke("Reconciler", {})
        assert looked.error is not None
        assert [value > 0 for name, *_, value in metrics(looked) if name == "Unchecked"] == [True]


@pytest.mark.long
class TestReadiness:
    def test_is_said_of_a_calm_cluster_and_nothing_is_written_but_the_cluster(
        self, watched: Watched
    ) -> None:
        watched.calm()
        before = watched.cluster.item()
        assert watched.look(1) == {"clusters": 1, "not_ready": 0}
        assert watched.gauges == [CALM]
        assert watched.seen == CheckResult()
        assert watched.cluster.item() == before
        assert watched.heard.said == []

    def test_a_problem_is_told_to_people_and_the_history_when_it_lasts_and_when_it_ends(
        self, watched: Watched
    ) -> None:
        for _ in range(4):
            watched.local.wait(60)
            watched.calm(failing=("disk full",))
            assert watched.look(0) == {"clusters": 1, "not_ready": 1}
        assert watched.gauges[-1] == {**CALM, "AtRisk": 1}
        watched.calm()
        watched.look(1)
        assert watched.heard.kinds == ["Problem Opened", "Problem Resolved"]
        began, ended = (line["message"]["S"] for line in watched.cluster.history("update"))
        fact = f"{watched.cluster.id} is at risk: n2 cannot take over."
        assert began.startswith(f"problem: {fact} n2 is unhealthy: its agent reports “disk full”.")
        assert ended.startswith(f"problem: Resolved: {fact}")
        watched.local.wait(3_600)
        watched.calm()
        watched.look(1)
        assert watched.seen == CheckResult()

    def test_what_ec2_would_refuse_is_found_before_it_is_needed(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        aws.faults.set(
            "error",
            principal="local",
            operation="AssociateAddress",
            code="UnauthorizedOperation",
            status=403,
        )
        watched.calm()
        watched.look(1)
        assert watched.problems == (
            "n2 cannot get the floating IP: an EC2 dry run failed with UnauthorizedOperation. "
            "Run eip-agent doctor on n2 to see how to fix it."
        )

    def test_ec2s_refusal_stands_until_ec2_is_asked_again(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        code, move = "UnauthorizedOperation", "AssociateAddress"
        fault = aws.faults.set("error", principal="local", operation=move, code=code, status=403)
        watched.calm()
        watched.look(1)
        asked = watched.seen.ec2["eip"]
        watched.calm(failing=("disk full",))
        watched.look(1)
        word = watched.seen.ec2["eip"]
        assert word.dry_run_errors == asked.dry_run_errors
        fault.clear()
        watched.calm()
        watched.look(1)
        assert watched.seen.ec2 == {}

    def test_an_interface_that_is_gone_is_replaced_by_the_one_that_ec2_describes(
        self, watched: Watched
    ) -> None:
        """A dry run is a check of permissions: it may not see that the interface is no more."""
        snapshot = watched.cluster.snapshot
        n2 = snapshot.nodes[watched.cluster.instance("n2")]
        gone = replace(n2, interface_id="eni-00000000000000bad")
        watched.local.arbiter.store.register(watched.cluster.id, gone, ())
        watched.calm()
        watched.look(1)
        assert watched.problems == ""
        assert watched.cluster.snapshot.nodes[n2.instance_id].interface_id == n2.interface_id

    def test_an_unfit_standby_is_not_asked_about_at_ec2(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        watched.calm(failing=("disk full",))
        since = aws.journal.now()
        watched.look(1)
        made = [call.operation for call in watched.cluster.calls(since, "local")]
        assert "AssociateAddress" not in made

    def test_what_ec2_tells_right_after_a_move_is_no_drift(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        aws.faults.describe_lag_seconds = 600.0
        for _ in range(2):
            watched.calm()
            assert watched.look(20)["not_ready"] == 0
        watched.local.wait(60)
        watched.calm()
        assert watched.look(1)["not_ready"] == 1

    def test_drift_is_found_in_ec2s_own_words(self, watched: Watched) -> None:
        watched.local.wait(60)
        watched.calm()
        watched.cluster.world.associate("n2")
        watched.look(1)
        interface = watched.cluster.world.nodes["n2"].interface_id
        assert watched.problems == (
            f"{watched.cluster.public_ip} was moved away from n1 outside the arbiter: "
            f"EC2 showed it on {interface} 0 s ago."
        )

    def test_an_address_that_lost_its_tag_is_still_looked_at(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        watched.calm()
        watched.look(1)
        allocation_id = watched.cluster.world.addresses["eip"].allocation_id
        aws.client("ec2", "looks").delete_tags(
            Resources=[allocation_id], Tags=[{"Key": "eip-arbiter:cluster"}]
        )
        watched.calm()
        watched.look(1)
        assert watched.problems.startswith(
            f"{watched.cluster.public_ip} has lost its eip-arbiter:cluster tag"
        )


@pytest.mark.long
class TestWhileAwsFails:
    def test_what_the_bus_did_not_take_is_told_by_the_next_look_even_without_its_mail(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        arbiter = replace(watched.local.arbiter, notifier=watched.local.announcer(aws))
        watched.watch = replace(watched.watch, arbiter=arbiter)
        aws.faults.set("error", principal="local", operation="PutEvents", status=400)
        watched.look()
        assert not any(each.notified_severity for each in watched.seen.alerts.values())
        aws.faults.clear()
        aws.faults.set("error", principal="local", operation="Publish", status=400)
        watched.look()
        assert watched.seen.alerts[f"{watched.cluster.id}/eip/down"].notified_severity == "critical"

    def test_people_hear_of_an_outage_while_ec2_does_not_answer(
        self, aws: EmbeddedAws, watched: Watched
    ) -> None:
        watched.calm()
        watched.look(1)
        aws.faults.set("error", principal="local", service="ec2", status=400)
        with pytest.raises(Ec2Error):
            watched.look()
        assert [each.detail["severity"] for each in watched.heard.said] == ["critical"]
        assert watched.gauges[-1] == {**CALM, "Down": 1, "Unchecked": 1}

    def test_after_an_outage_of_its_own_the_arbiter_says_so_and_blames_no_node(
        self, watched: Watched, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(Forgetful, "record_run", DynamoDbFleetStore.record_run)
        watched.watch.fleet_store.record_run(watched.local.now_ms)
        watched.look(240)
        assert watched.heard.said == []
        (line,) = watched.cluster.history("update")
        assert line["message"]["S"] == "problem: The control plane was unavailable for up to 4 min."
        watched.look()
        assert watched.heard.kinds == ["Problem Opened"]


@pytest.mark.long
class TestWithoutReports:
    def test_a_move_that_nobody_finished_is_carried_on(
        self, watched: Watched, cluster: Cluster, local: Local
    ) -> None:
        local.hear(cluster.report("n1", cause="release"))
        # The claim's own record, and the grant's commit: then the invocation dies.
        local.crashes(2, lambda: local.hear(cluster.claims("n2", lost=())))
        assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n1")
        watched.look()
        assert (cluster.address.phase, cluster.world.holder()) == (Phase.SETTLED, "n2")
        assert "Address Moved" in watched.heard.kinds

    def test_a_move_that_ec2_still_refuses_is_stuck_and_said_to_be(
        self, aws: EmbeddedAws, watched: Watched, cluster: Cluster, local: Local
    ) -> None:
        aws.faults.set("error", principal="local", operation="AssociateAddress", status=400)
        local.hear(cluster.report("n1", cause="release"))
        local.hear(cluster.claims("n2", lost=()))
        watched.look()
        watched.look()
        (told,) = watched.heard.said
        assert told.detail["severity"] == "critical"
        assert cluster.address.phase is Phase.MOVING


def test_what_is_remembered_comes_back_as_it_was(watched: Watched) -> None:
    word = Ec2Findings(3, "c", dry_run_errors={"i-0aaaaaaaaaaaaaaa1": "d"})
    problem = Problem("web", "eip", "down", "critical", "“a”", remediation={"action": "resume"})
    seen = CheckResult(
        {"eip": word}, ("b",), {problem.key: AlertState(problem, 1, "critical", 2, 3)}
    )
    memory = DynamoDbFleetStore(watched.local.dynamodb, watched.cluster.table_name)
    memory.save_check(watched.cluster.id, seen)
    assert memory.read_last_check(watched.cluster.id) == seen
    memory.save_silences(watched.cluster.id, {"a": 5, "b": 6})
    memory.save_silences(watched.cluster.id, {"a": 0})
    memory.save_check(watched.cluster.id, seen)
    assert memory.read_last_check(watched.cluster.id) == replace(seen, silences={"b": 6})
    assert memory.read_last_check("nobody") == CheckResult()
    known = memory.list_cluster_ids()
    memory.save_cluster_ids(known | {"a", "b"})
    assert memory.list_cluster_ids() == known | {"a", "b"}
    memory.save_cluster_ids(known)
