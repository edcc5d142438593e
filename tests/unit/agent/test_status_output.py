"""`eip-agent status` for people: what is wrong, seen, said and answered."""

from __future__ import annotations

from typing import Any

from eip_agent.tools.status import list_problems, status_page

NOW = 1_795_352_400_000


def answer(**changes: Any) -> dict[str, Any]:
    pacemaker: dict[str, Any] = {"state": "online", "quorate": True, "members": ["n1"]}
    pacemaker["quorum_mode"] = "two_node"
    report = {
        "pacemaker": pacemaker,
        "resources": {"eip": {"state": "starting"}},
        "suspects": [{"node_name": "n2"}],
        "health": {"failing": []},
        "public_ips": [],
        "observed_at_ms": NOW - 1_500,
        "incarnation": 4,
        "seq": 9,
        "cause": "claim",
    }
    address = {"address": "203.0.113.7", "active_node": "i-2", "term": 3, "phase": "settled"}
    said = {
        "schema_version": 1,
        "version": "1.0",
        "report": report,
        "publishing": "ok",
        "last_sent": {"incarnation": 4, "seq": 9, "cause": "claim", "age_seconds": 1.4},
        "reports_sent": 9,
        "duration_seconds": {"peer n2": 4.2},
        "status_age_seconds": 0.2,
        "state_reads": "ok",
        "addresses": {"eip": address},
        "node_names": {"i-2": "n2"},
        "refused_starts": ["eip"],
        "failing_checks": ["unit web.service"],
    }
    calls = changes.keys() & {"publishing", "state_reads", "cluster_polls", "metadata"}
    return said | {"error_codes": dict.fromkeys(calls, "timeout")} | changes


def test_the_page_says_what_is_wrong_before_all_else() -> None:
    assert status_page(answer(), NOW).splitlines() == [
        "agent        version 1.0",
        "problems     this node cannot reach n2 (for 4 s)",
        "             failing check: unit web.service",
        "             a refused start of eip will be cleaned up",
        "sees         Pacemaker online, quorate (two_node), members: n1",
        "             eip: starting",
        "             public addresses here: none",
        "last sent    report 4.9, claim, 1.4 s ago, 9 sent",
        "state read   0.2 s ago",
        "             eip: 203.0.113.7 is on n2",
    ]


def test_without_trouble_it_says_no_more_than_it_knows() -> None:
    calm = answer(refused_starts=[], failing_checks=[])
    calm["report"] |= {"suspects": []}
    assert "problems     none that this agent can see" in status_page(calm, NOW)


def test_an_agent_that_knows_nothing_yet_says_so_and_nothing_reaches_the_terminal() -> None:
    page = status_page(answer(report=None, status_age_seconds=None, state_reads="x\x1b[2J"), NOW)
    assert "the state cannot be read: x?[2J" in page
    assert "the agent has composed no report so far" in page
    assert "state read   never" in page
    assert "last sent" not in page


def test_what_eventbridge_did_not_take_was_not_said() -> None:
    taken = {"incarnation": 4, "seq": 7, "cause": "heartbeat", "age_seconds": 85.0}
    refused = answer(publishing="dns: x", duration_seconds={"publishing": 85.0}, last_sent=taken)
    lines = status_page(refused, NOW).splitlines()
    assert lines[1] == "problems     EventBridge accepts no reports (for 85 s): dns: x"
    assert "last sent    report 4.7, heartbeat, 85.0 s ago, 9 sent" in lines
    assert "             not sent yet: report 4.9, claim, 1.5 s old" in lines
    assert not [line for line in lines if "ok" in line.split()], "no green beside the red"
    never = status_page(answer(publishing="dns: x", last_sent=None), NOW)
    assert "last sent    nothing: EventBridge has taken no report of this agent so far" in never


def test_an_instance_that_the_control_plane_does_not_have_is_told_first() -> None:
    lasts = {"unregistered": 600.0, "publishing": 3.0}
    page = status_page(answer(duration_seconds=lasts, publishing="timeout: x"), NOW)
    first = page.splitlines()[1]
    assert first.startswith("problems     the control plane does not have this instance")
    assert first.endswith("tag eip-arbiter:cluster (for 10 min)")
    assert "does not have" not in status_page(answer(duration_seconds={"unregistered": 2.0}), NOW)


def test_each_trouble_has_its_sentence_the_worst_first() -> None:
    wrong = answer(
        cluster_polls="crm_mon: no answer within 5 s",
        state_reads="timeout: x",
        metadata="connect: y",
        interface_problems={"eip": "has no private address number 1"},
        endangered_ip="198.51.100.7",
        conflicting_report="9.1",
        duration_seconds={
            "pacemaker": 7.0,
            "resource eip": 8.0,
            "quorum": 200.0,
            "cluster_polls": 6.0,
        },
    )
    wrong["report"] |= {
        "pacemaker": {"state": "standby", "quorate": False, "members": ["n1"]},
        "resources": {"eip": {"state": "failed"}},
        "health": {"failing": ["unit web.service"]},
    }
    assert list_problems(wrong) == [
        "the state cannot be read: timeout: x",
        "Pacemaker cannot be read (for 6 s): crm_mon: no answer within 5 s",
        "this node is standby in Pacemaker (for 7 s): it takes nothing over",
        "eip has failed on this node (for 8 s)",
        "this node is unhealthy: unit web.service",
        "this node cannot reach n2",
        (
            "the address of eip cannot come here: this instance has no private address number 1,"
            " says EC2"
        ),
        "a move to this node would throw off 198.51.100.7, an Elastic IP of its own",
        "the metadata service does not answer: connect: y",
        "a refused start of eip will be cleaned up",
        (
            "the control plane had report 9.1 of this node, ahead of the agent's own; it goes on"
            " above that"
        ),
    ]
    wrong["report"]["pacemaker"]["state"] = "online"
    assert "this node's side has no quorum (for 3 min)" in list_problems(wrong)
