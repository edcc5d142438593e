"""`eip-arbiter` as a person and as a script meet it; docs/command.md promises the exit statuses."""

from __future__ import annotations

import threading
import time
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter_cli import output
from eip_arbiter_cli.options import Context
from integration.cli.conftest import Run
from integration.conftest import NewCluster
from support.cluster_driver import Cluster

from lab.embedded.cloud import EmbeddedAws

COLUMNS = ["STATE", "CLUSTER", "ADDRESS", "ACTIVE", "SINCE", "FAILOVER"]


def healthy(cluster: Cluster) -> Cluster:
    """n1 is active, n2 could take over, and the reconciler has seen it."""
    cluster.settle_on_n1()
    cluster.say(cluster.runs("n1"))
    cluster.say(cluster.stands_by("n2"))
    cluster.aws.invoke("Reconciler", {})
    return cluster


def split(cluster: Cluster) -> Cluster:
    """n2 claims the address of n1, which answers."""
    for report in (cluster.claims("n2"), cluster.runs("n1"), cluster.claims("n2", for_ms=500)):
        cluster.say(report)
    return cluster


@pytest.fixture
def web(cluster: Cluster) -> Cluster:
    """A healthy cluster."""
    return healthy(cluster)


class TestLooking:
    def test_the_list_answers_who_holds_it_since_when_and_what_is_wrong(
        self, run: Run, web: Cluster, new_cluster: NewCluster
    ) -> None:
        run("list")  # On a busy machine the cold start outlasts the reports of a split.
        ill = split(healthy(new_cluster()))
        ran = run("list")
        problems, _, table = ran.out.rpartition("\n\n")
        assert f"{ill.id} is at risk: split-brain" in problems
        head, *rows = table.splitlines()
        assert head.split() == COLUMNS
        named = [row for row in rows if ill.id in row or web.id in row]
        assert ill.id in named[0]
        assert named[0].startswith("at risk ")
        assert "n1" in named[1]
        assert web.public_ip in named[1]
        assert ran.status == 1

    def test_status_begins_with_what_is_wrong(self, run: Run, web: Cluster) -> None:
        assert run("status", web.id).status == 0
        ran = run("status", split(web).id)
        assert ran.out.startswith(f"{web.id} is at risk: split-brain, n2 cannot reach n1.")
        assert ran.status == 1

    @pytest.mark.parametrize(
        ("state", "verb", "section"),
        [("started", "doctor", "a-node-has-a-problem"), ("starting", "status", "down")],
    )
    def test_the_verb_that_was_just_typed_is_not_what_to_type(
        self, run: Run, web: Cluster, state: str, verb: str, section: str
    ) -> None:
        web.say(web.runs("n1", state=state))
        web.say(web.stands_by("n2", failing=("disk full",)))
        other = "status" if verb == "doctor" else "doctor"
        own = run(verb, web.id).out
        assert f"  See docs/runbook.md#{section}\n" in own
        assert "Run:" not in own
        assert f"  Run: eip-arbiter {verb} {web.id} " in run(other, web.id).out

    def test_of_a_silent_node_status_shows_its_last_word_as_such(
        self, web: Cluster, capsys: pytest.CaptureFixture[str]
    ) -> None:
        answer = web.operate("status")
        answer["nodes"][0]["silent"] = True
        output.print_view(output.render_status(answer))
        n1, n2 = capsys.readouterr().out.splitlines()[-2:]
        assert "unknown, last online" in n1
        assert "eip unknown, last started" in n1
        assert "n1, n2" not in n1, "whom it sees now is not known"
        assert "eip stopped" in n2

    def test_a_narrow_terminal_breaks_no_name_and_no_address(
        self, run: Run, web: Cluster, shell: pytest.MonkeyPatch
    ) -> None:
        shell.setattr("sys.stdout.isatty", lambda: True)
        shell.setenv("COLUMNS", "60")
        seen = run("status", web.id).out.splitlines()
        assert any(f"{web.public_ip} (eip)  n1" in line for line in seen), seen
        for node in ("n1", "n2"):
            assert any(line.startswith(f"{node}    {web.instance(node)}  ") for line in seen), seen
        assert len(run("dashboard").out.splitlines()) == 1, "a URL in two lines is none"

    def test_a_script_gets_the_arbiters_own_answer(self, run: Run, web: Cluster) -> None:
        (address,) = run("status", web.id, "--json").answer["addresses"]
        assert (address["active_node"], address["address"]) == ("n1", web.public_ip)
        assert run("--json", "history", web.id).answer["entries"][0]["rule"]

    def test_plan_takes_the_active_node_unless_one_is_named(self, run: Run, web: Cluster) -> None:
        assert run("plan", web.id, "--json").answer["node"] == "n1"
        assert run("plan", web.id, "--node", "n2", "--json").answer["node"] == "n2"

    def test_plan_says_that_the_address_of_another_node_stays(self, run: Run, web: Cluster) -> None:
        row = run("plan", web.id, "--node", "n2").out.splitlines()[1]
        assert row.startswith(f"{web.public_ip} (eip)  n1    stays  ")

    def test_plan_names_no_problem_that_is_over(self, run: Run, web: Cluster) -> None:
        web.operate("pause", minutes=5)
        web.aws.invoke("Reconciler", {})
        assert "is paused" in run("plan", web.id).out
        web.operate("resume")
        assert "is paused" not in run("plan", web.id).out

    def test_doctor_ends_with_1_where_a_check_fails(self, run: Run, web: Cluster) -> None:
        well = run("doctor", web.id)
        assert well.status == 0, well.out
        web.operate("pause", minutes=5)
        paused = run("doctor", web.id)
        assert paused.out.startswith(f"{web.id}: automatic failover is paused until ")
        assert paused.status == 1

    def test_the_history_says_when_by_this_machines_clock(self, run: Run, web: Cluster) -> None:
        ran = run("history", web.id, "--limit", "1")
        assert len(ran.out.splitlines()) == 2
        assert time.strftime("%Z") in ran.out


class TestMoving:
    def test_nothing_moves_unless_somebody_says_yes(self, run: Run, web: Cluster) -> None:
        ran = run("failover", web.id)
        assert (ran.status, web.holder) == (2, "n1")
        assert "from n1 to n2" in ran.err
        assert "Pass --yes --to n2." in ran.err
        assert "Pass --yes." in run("failover", web.id, "--to", "n2").err

    def test_a_person_sees_what_would_happen_above_the_question(
        self, run: Run, web: Cluster, shell: pytest.MonkeyPatch
    ) -> None:
        asked: list[str] = []

        def says_no(question: str, **_: Any) -> bool:
            asked.append(question)
            return False

        shell.setattr("sys.stdin.isatty", lambda: True, raising=False)
        shell.setattr("click.confirm", says_no)
        ran = run("switchover", web.id)
        assert asked == ["Proceed with this switchover?"]
        assert f"Now: {web.public_ip} (eip) is on n1" in ran.err
        assert f"Then: Pacemaker would move {web.public_ip} (eip) from n1 to n2." in ran.err
        assert ran.status == 7
        assert run("status", web.id, "--json").answer["addresses"][0]["request"] is None

    def test_the_same_line_typed_twice_does_not_move_it_back(self, run: Run, web: Cluster) -> None:
        unnamed = run("failover", web.id, "--yes")
        assert (unnamed.status, "--yes requires --to" in unnamed.err) == (2, True)
        web.local.switch_over(web)
        assert (run("failover", web.id, "--to", "n2", "--yes").status, web.holder) == (3, "n2")

    def test_the_question_says_what_is_wrong_now_and_what_is_forced(
        self, run: Run, web: Cluster
    ) -> None:
        web.say(web.stands_by("n2", could_run=False, next_node="", reason="a ban"))
        plain = run("failover", web.id, "--to", "n2", "--dry-run")
        assert (plain.status, "Use --force to try" in plain.err) == (3, True)
        forced = run("failover", web.id, "--to", "n2", "--force", "--dry-run").err.splitlines()
        assert forced[0].startswith(f"Cluster {web.id}, stack eip-arbiter in eu-central-1, account")
        assert forced[1].startswith(f"{web.id} is at risk: n2 cannot take over.")
        assert "Forced despite this check: n2 cannot run eip: Pacemaker reports “a ban”." in forced

    def test_move_moves_the_address_and_the_history_knows_who(self, run: Run, web: Cluster) -> None:
        web.say(web.stands_by("n1"))
        ran = run("move-ip", web.id, "--to", "n2", "--yes", "-m", "n1 is on fire", "--json")
        assert (ran.status, ran.answer["outcome"], web.holder) == (0, "moved", "n2")
        told = run("history", web.id).out
        assert "n1 is on fire" in told
        assert "@" in told

    def test_wait_follows_the_order_to_its_end(self, run: Run, web: Cluster) -> None:
        def follows() -> None:
            while web.address.request is None:
                time.sleep(0.1)
            time.sleep(3)  # so that a look sees it stand, on a busy machine as well
            web.say(web.stands_by("n1", next_node=None))
            web.say(web.keeps_claiming("n2", lost=()))
            web.say(web.runs("n2", for_ms=0))
            time.sleep(2.5)
            web.say(web.stands_by("n1"))

        nodes = threading.Thread(target=follows)
        nodes.start()
        ran = run("failover", web.id, "--to", "n2", "--yes")
        nodes.join()
        assert ran.status == 0, ran
        assert ran.out.startswith("served by n2 after ")
        assert "n2 has not seen the request yet" in ran.err
        assert run("status", web.id).status == 0, "it ends when `status` is ok again"

    def test_wait_gives_up_and_says_that_the_order_stands(self, run: Run, web: Cluster) -> None:
        ran = run("switchover", web.id, "--to", "n2", "--yes", "--timeout", "1")
        assert ran.status == 6
        assert "is still pending" in ran.out
        assert run("switchover", web.id, "--to", "n2", "--yes", "--no-wait").status == 0
        assert run("cancel", web.id, "--yes").status == 0
        again = run("cancel", web.id, "--yes")
        assert (again.status, "No failover request is pending" in again.err) == (3, True)

    def test_a_refusal_has_a_status_of_its_own(self, run: Run, web: Cluster) -> None:
        ran = run("failover", web.id, "--to", "n1", "--yes")
        assert ran.status == 3
        assert ran.err.startswith("eip-arbiter: refused: n1 holds")

    def test_pause_until_replaces_only_the_default_duration(self, run: Run, web: Cluster) -> None:
        until = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 600))
        assert run("pause", web.id, "--until", until, "--minutes", "60").status == 3
        assert run("pause", web.id, "--until", until).status == 0

    def test_pause_resume_forget(self, run: Run, web: Cluster) -> None:
        assert "paused for 60 min" in run("pause", web.id, "-m", "kernel update").out
        assert run("resume", web.id).status == 2
        assert "fails over automatically again" in run("resume", web.id, "--yes").out
        assert run("remove-node", web.id, "n2").status == 2, "it still reports"
        assert run("remove-node", web.id, "n2", "--yes", "--json").answer["outcome"] == "removed"


class TestErrors:
    def test_unreachable_is_not_refused(self, run: Run, aws: EmbeddedAws, web: Cluster) -> None:
        aws.faults.set("error", service="lambda")
        ran = run("status", web.id)
        assert (ran.status, len(ran.err.splitlines())) == (5, 1)

    def test_an_order_without_an_answer_may_have_been_carried_out(
        self, run: Run, aws: EmbeddedAws, web: Cluster
    ) -> None:
        aws.faults.set("error", service="dynamodb", operation="UpdateItem")
        ran = run("pause", web.id)
        assert ran.status == 4, ran

    def test_without_credentials_it_says_how_to_get_some(
        self, run: Run, shell: pytest.MonkeyPatch
    ) -> None:
        shell.delenv("AWS_ACCESS_KEY_ID")
        shell.setenv("AWS_EC2_METADATA_DISABLED", "true")
        ran = run("list")
        assert (ran.status, "AWS_PROFILE" in ran.err) == (5, True)

    def test_the_stack_may_have_any_name(self, run: Run, shell: pytest.MonkeyPatch) -> None:
        assert run("dashboard", "--stack", "eip-arbiter").status == 0
        wrong = run("--stack", "other", "dashboard")
        assert (wrong.status, "Stack other does not exist in eu-central-1" in wrong.err) == (
            2,
            True,
        )
        shell.setattr("eip_arbiter_cli.client.DEFAULT_STACK", "renamed")
        assert run("dashboard").status == 0

    def test_a_name_is_asked_for_where_several_clusters_are_known(
        self, run: Run, new_cluster: NewCluster
    ) -> None:
        for _ in range(2):
            healthy(new_cluster())
        ran = run("status")
        assert (ran.status, "Specify a cluster: web-" in ran.err) == (2, True)

    @pytest.mark.usefixtures("web")
    def test_of_a_mistyped_cluster_it_says_which_there_are(self, run: Run) -> None:
        ran = run("status", "wbe")
        assert ran.err.startswith("eip-arbiter: refused: Unknown cluster 'wbe'. Known clusters: ")
        assert "web-" in ran.err
        assert ran.status == 3

    def test_what_is_typed_wins_then_the_environment_then_the_file(
        self, shell: pytest.MonkeyPatch, tmp_path: Path
    ) -> None:
        file = tmp_path / "config"
        file.write_text("[eip-arbiter]\nstack = filed\nregion = eu-west-1\nprofile = filed\n")
        shell.setenv("EIP_ARBITER_CONFIG", str(file))
        named = ("stack", "region", "profile")
        assert [Context().get_setting(name) for name in named] == ["filed", "", ""]
        for variable in ("AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ACCESS_KEY_ID"):
            shell.delenv(variable)
        shell.setenv("EIP_ARBITER_STACK", "exported")
        assert [Context().get_setting(name) for name in named] == ["exported", "eu-west-1", "filed"]
        assert Context({"stack": "typed"}).get_setting("stack") == "typed"

    def test_the_configuration_gives_defaults_and_refuses_what_it_does_not_know(
        self, run: Run, web: Cluster, tmp_path: Path, shell: pytest.MonkeyPatch
    ) -> None:
        file = tmp_path / "config"
        shell.setenv("EIP_ARBITER_CONFIG", str(file))
        file.write_text(f"[eip-arbiter]\ncluster = {web.id}\n")
        assert run("status", "--json").answer["cluster"] == web.id
        file.write_text("[eip-arbiter]\nclutser = web\n")
        ran = run("status")
        assert (ran.status, "unknown settings: clutser" in ran.err) == (2, True)


@pytest.mark.parametrize("shell_name", ["bash", "zsh", "fish"])
def test_completion_for(run: Run, shell_name: str) -> None:
    assert "_EIP_ARBITER_COMPLETE" in run("completion", shell_name).out
