"""Which node gets the quorum device's vote and for how long, and that only it can get an IP."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.models import (
    ClusterState,
    FailoverRequest,
    Grant,
    Membership,
    Node,
    Phase,
    ReportVersion,
)
from eip_arbiter.decision.quorum_device import decide_vote
from eip_contract.report import MissingService, ReasonCode
from eip_contract.vote import GRANTED, RECALLED, REFUSED, Ballot, Vote

from tests.support.builders import (
    N1,
    N2,
    NOW,
    POLICY,
    address,
    claiming,
    get_decision,
    holding,
    silent_node,
    snapshot,
    standing_by,
    with_ec2_state,
)

CONNECTED, ALONE = Ballot(8, 8), Ballot(12, 8)
CASTING = ALONE._replace(is_casting=True)
SERVICE_FAILED: dict[str, Any] = {
    "could_run": False,
    "reason": "db has failed",
    "reason_code": ReasonCode.RESOURCE_FAILED,
    "ballot": ALONE,
}
WITH_FORCED_REQUEST = address(request=FailoverRequest("o-1", N2, True, NOW - 1_000, NOW + 60_000))
WITH_REQUEST = address(request=FailoverRequest("o-1", N2, False, NOW - 1_000, NOW + 60_000))


def vote_requester(**changes: Any) -> Node:
    """Return n2, which lost contact with n1 3.5 s ago and starts nothing without quorum."""
    return claiming(**{"state": "stopped", "pending_claims": (), "ballot": ALONE, **changes})


def with_n1_vote(
    cluster: ClusterState, vote_state: str = GRANTED, vote_age_ms: int = 60_000
) -> ClusterState:
    """Return the cluster in which the arbiter gave n1 its vote `vote_age_ms` before `NOW`."""
    vote = Vote(vote_state, ring=12, votes_returned=0, at_ms=NOW - vote_age_ms)
    return replace(cluster, votes={N1: vote})


def build_node_with_only_the_ip(**fields: Any) -> Node:
    """Return n1, which still runs the IP after its database has failed."""
    node = holding(**fields)
    assert node.report
    resource = replace(node.report.resources["eip"], missing_service=MissingService("db", "failed"))
    return replace(node, report=replace(node.report, resources={"eip": resource}))


SILENT_HOLDER = snapshot(silent_node(ballot=CONNECTED), vote_requester())
# Each case is a cluster state, followed by the expected vote states of n1 and n2.
CASES = {
    "no partition": (
        snapshot(holding(ballot=CONNECTED), standing_by(ballot=CONNECTED)),
        None,
        None,
    ),
    "partition": (snapshot(holding(ballot=ALONE), vote_requester()), GRANTED, REFUSED),
    "holder has not requested the vote yet": (
        snapshot(holding(ballot=CONNECTED), vote_requester()),
        None,
        None,
    ),
    "holder's agent is too old to send a ballot": (
        snapshot(holding(), vote_requester()),
        None,
        None,
    ),
    "holder is silent": (SILENT_HOLDER, None, GRANTED),
    "holder is silent, but the challenge is only 2.5 s old": (
        snapshot(silent_node(ballot=CONNECTED), vote_requester(challenge_ms=2_500)),
        None,
        None,
    ),
    "holder is silent, but AWS was unreachable": (
        snapshot(silent_node(), vote_requester(ballot=ALONE._replace(reconnected=True))),
        None,
        None,
    ),
    "holder is silent, but the cluster is paused": (
        replace(SILENT_HOLDER, paused_until_ms=NOW + 1),
        None,
        None,
    ),
    "holder is silent, but n2 is tagged nofailover": (
        snapshot(silent_node(), replace(vote_requester(), nofailover=True)),
        None,
        None,
    ),
    "EC2 reports the holder as stopped": (
        snapshot(with_ec2_state("stopped", holding()), vote_requester()),
        None,
        GRANTED,
    ),
    "holder has stopped Pacemaker": (
        snapshot(standing_by(1, pacemaker_state="offline"), vote_requester()),
        None,
        GRANTED,
    ),
    "holder has been silent for 30 s": (
        snapshot(silent_node(silent_ms=30_000), vote_requester()),
        None,
        GRANTED,
    ),
    "n1's lease is still valid": (
        with_n1_vote(snapshot(silent_node(silent_ms=29_999, ballot=ALONE), vote_requester())),
        GRANTED,
        REFUSED,
    ),
    "n1's lease has expired": (
        with_n1_vote(snapshot(silent_node(silent_ms=30_000, ballot=ALONE), vote_requester())),
        None,
        GRANTED,
    ),
    "lease outlasts EC2's report that the voter has stopped": (
        with_n1_vote(
            snapshot(with_ec2_state("stopped", silent_node(ballot=CASTING)), vote_requester())
        ),
        GRANTED,
        REFUSED,
    ),
    "lease outlasts a restart of the voter's agent": (
        with_n1_vote(snapshot(standing_by(1, ballot=Ballot(is_casting=True)), vote_requester())),
        GRANTED,
        REFUSED,
    ),
    "lease ends when the voter reports that Corosync has stopped": (
        with_n1_vote(
            snapshot(standing_by(1, pacemaker_state="offline", ballot=Ballot()), vote_requester())
        ),
        None,
        GRANTED,
    ),
    "instance that only has the tag reports a later ring": (
        replace(
            snapshot(holding(ballot=ALONE), standing_by(ballot=Ballot(2**40, 2**40))),
            membership=Membership((N1,), joining=(N2,)),
        ),
        GRANTED,
        None,
    ),
    "instance that only has the tag claims to be voting": (
        replace(
            snapshot(holding(ballot=ALONE), vote_requester(ballot=CASTING)),
            membership=Membership((N1,), joining=(N2,)),
        ),
        GRANTED,
        None,
    ),
    "link has long been down, but the holder's sync_timeout has not ended": (
        snapshot(
            silent_node(silent_ms=20_000, ballot=CONNECTED._replace(sync_timeout_ms=10_000)),
            vote_requester(challenge_ms=15_000, ballot=ALONE._replace(ring_age_ms=9_499)),
        ),
        None,
        None,
    ),
    "colocated service has failed, and the IP could run without it": (
        with_n1_vote(
            snapshot(build_node_with_only_the_ip(ballot=ALONE, could_run=True), vote_requester())
        ),
        RECALLED,
        REFUSED,
    ),
    "EC2 refuses to move the IP to the voter": (
        with_n1_vote(
            snapshot(
                holding(ballot=CASTING),
                vote_requester(),
                at=address(phase=Phase.MOVING, denied_term=7, interface_id="eni-00000000000000002"),
            )
        ),
        RECALLED,
        REFUSED,
    ),
    "EC2 refuses a move, but the voter's metadata shows the IP": (
        with_n1_vote(
            snapshot(
                holding(ballot=CASTING, public_ips=(address().ip,)),
                vote_requester(),
                at=address(phase=Phase.MOVING, denied_term=7, interface_id="eni-00000000000000002"),
            )
        ),
        GRANTED,
        REFUSED,
    ),
    "service has failed behind the running IP": (
        with_n1_vote(snapshot(build_node_with_only_the_ip(**SERVICE_FAILED), vote_requester())),
        RECALLED,
        REFUSED,
    ),
    "forced request waits for the lease to expire": (
        with_n1_vote(
            snapshot(silent_node(ballot=CASTING), vote_requester(), at=WITH_FORCED_REQUEST)
        ),
        RECALLED,
        REFUSED,
    ),
    "request without force does not recall the vote": (
        with_n1_vote(snapshot(holding(ballot=CASTING), vote_requester(), at=WITH_REQUEST)),
        GRANTED,
        REFUSED,
    ),
    "lease outlasts a later ring that only n2 reports": (
        with_n1_vote(snapshot(silent_node(ballot=CASTING), vote_requester(ballot=Ballot(20, 16)))),
        GRANTED,
        REFUSED,
    ),
    "vote ends when the partition heals": (
        with_n1_vote(snapshot(holding(ballot=Ballot(16, 16)), standing_by(ballot=Ballot(16, 16)))),
        None,
        None,
    ),
    "holder's service failed": (
        with_n1_vote(snapshot(standing_by(1, **SERVICE_FAILED), vote_requester())),
        RECALLED,
        REFUSED,
    ),
    "holder's service failed, but its vote is recent": (
        with_n1_vote(
            snapshot(standing_by(1, **SERVICE_FAILED), vote_requester()), vote_age_ms=14_000
        ),
        GRANTED,
        REFUSED,
    ),
    "service failed on both nodes": (
        with_n1_vote(snapshot(standing_by(1, **SERVICE_FAILED), vote_requester(state="failed"))),
        GRANTED,
        REFUSED,
    ),
    "holder's service failed, and n2 has had the vote before": (
        with_n1_vote(
            snapshot(standing_by(1, **SERVICE_FAILED), vote_requester(ballot=Ballot(12, 8, 1)))
        ),
        RECALLED,
        REFUSED,
    ),
    "winner in standby mode yields to the holder": (
        with_n1_vote(
            snapshot(
                standing_by(1, pacemaker_state="standby", ballot=ALONE),
                vote_requester(),
                at=address(holder=N2),
            )
        ),
        RECALLED,
        REFUSED,
    ),
    "resource is disabled, and the holder has not requested the vote yet": (
        snapshot(standing_by(1, ballot=CONNECTED), vote_requester()),
        None,
        None,
    ),
    "holder's instance stopped during a pause": (
        replace(
            snapshot(with_ec2_state("stopped", holding()), vote_requester()),
            paused_until_ms=NOW + 1,
        ),
        None,
        GRANTED,
    ),
    "new table knows only the IP's interface": (
        snapshot(
            holding(ballot=ALONE),
            vote_requester(),
            at=address(holder=None, interface_id="eni-00000000000000002"),
        ),
        REFUSED,
        GRANTED,
    ),
    "EC2 is stopping a winner that still requests the vote": (
        with_n1_vote(snapshot(with_ec2_state("stopping", holding(ballot=ALONE)), vote_requester())),
        GRANTED,
        REFUSED,
    ),
    "service has moved to n2, but the IP has not": (
        snapshot(standing_by(1, ballot=ALONE), claiming(state="started", ballot=ALONE)),
        REFUSED,
        GRANTED,
    ),
    "holder is silent, but n2 is in standby mode": (
        snapshot(silent_node(ballot=CONNECTED), vote_requester(pacemaker_state="standby")),
        None,
        None,
    ),
    "banned winner yields to the holder": (
        with_n1_vote(
            snapshot(
                standing_by(
                    1,
                    could_run=False,
                    reason="banned by cli-ban-eip",
                    reason_code=ReasonCode.BANNED_BY_COMMAND,
                    ballot=ALONE,
                ),
                vote_requester(),
                at=address(holder=N2),
            )
        ),
        RECALLED,
        REFUSED,
    ),
    "holder whose resource is disabled keeps the vote": (
        with_n1_vote(
            snapshot(
                standing_by(
                    1,
                    **SERVICE_FAILED
                    | {"reason": "eip is disabled", "reason_code": ReasonCode.RESOURCE_DISABLED},
                ),
                vote_requester(),
            )
        ),
        GRANTED,
        REFUSED,
    ),
    "slow winner that can still run the service keeps the vote": (
        with_n1_vote(
            snapshot(standing_by(1, **SERVICE_FAILED | {"could_run": True}), vote_requester())
        ),
        GRANTED,
        REFUSED,
    ),
    "ring numbers restarted on a new disk": (
        replace(
            snapshot(holding(ballot=Ballot(4, 0)), vote_requester()),
            votes={N1: Vote(GRANTED, 4, 0, NOW)},
        ),
        GRANTED,
        REFUSED,
    ),
    "forced request for another IP recalls the vote": (
        replace(
            with_n1_vote(snapshot(holding(ballot=CASTING), vote_requester()), vote_age_ms=0),
            addresses={"eip": address(), "other": replace(WITH_FORCED_REQUEST, resource="other")},
        ),
        RECALLED,
        REFUSED,
    ),
    "winner is only restarting the service": (
        with_n1_vote(snapshot(standing_by(1, ballot=ALONE), vote_requester())),
        GRANTED,
        REFUSED,
    ),
    "n1 returned the recalled vote": (
        with_n1_vote(snapshot(standing_by(1, ballot=Ballot(12, 8, 1)), vote_requester()), RECALLED),
        REFUSED,
        GRANTED,
    ),
}


@pytest.mark.parametrize(("cluster", "n1", "n2"), CASES.values(), ids=CASES)
def test_each_node_gets_the_expected_vote_and_the_decision_is_stable(
    cluster: ClusterState, n1: str | None, n2: str | None
) -> None:
    decision = decide_vote(cluster, POLICY, NOW)
    votes = decision.votes if decision else cluster.votes
    assert [votes[i].state if i in votes else None for i in (N1, N2)] == [n1, n2]
    cluster = replace(cluster, votes=votes, votes_known_since_ms=NOW - 60_000)
    assert decide_vote(cluster, POLICY, NOW) is None, "a repeated decision must not write anything"


def test_vote_message_names_the_rule_that_would_move_the_ip() -> None:
    decision = decide_vote(SILENT_HOLDER, POLICY, NOW)
    assert decision is not None
    assert decision.message == ("n2 gets the quorum device's vote: n1 stopped reporting (3.4 s)")


def test_ip_is_not_granted_while_another_node_has_the_vote() -> None:
    cluster = snapshot(silent_node(ballot=ALONE), claiming(ballot=ALONE))
    assert isinstance(get_decision(cluster), Grant)
    assert not isinstance(get_decision(with_n1_vote(cluster)), Grant)


def test_winner_does_not_depend_on_request_order_when_each_node_holds_an_ip() -> None:
    addresses = {"eip": address(), "other": address(resource="other", holder=N2)}
    only_n2_asks = replace(
        snapshot(holding(ballot=CONNECTED), vote_requester()), addresses=addresses
    )
    assert decide_vote(replace(only_n2_asks, votes_known_since_ms=1), POLICY, NOW) is None
    decision = decide_vote(
        replace(snapshot(holding(ballot=ALONE), vote_requester()), addresses=addresses), POLICY, NOW
    )
    assert decision is not None
    assert decision.votes[N1].state == GRANTED


def test_reassigning_an_expired_vote_is_conditional_on_its_nodes_last_report() -> None:
    expired = snapshot(
        silent_node(silent_ms=30_000, ballot=ALONE), vote_requester(), at=address(holder=N2)
    )
    decision = decide_vote(with_n1_vote(expired), POLICY, NOW)
    assert decision is not None
    assert ReportVersion(N1, 1, 101) in decision.read_set


def get_vote_states(cluster: ClusterState) -> dict[str, str]:
    """Return the state of each node's vote after a decision."""
    votes = (decide_vote(cluster, POLICY, NOW) or cluster).votes
    return {instance_id: vote.state for instance_id, vote in votes.items()}


def test_lease_expires_even_if_the_last_report_announced_a_long_interval() -> None:
    voter = silent_node(silent_ms=30_000, ballot=CASTING)
    assert voter.report
    voter = replace(voter, report=replace(voter.report, next_report_within_ms=60_000))
    assert N1 not in get_vote_states(with_n1_vote(snapshot(voter, vote_requester())))


@pytest.mark.parametrize("is_reported", [True, False], ids=["disabled", "not in Pacemaker"])
def test_unused_ip_does_not_prevent_a_recall_for_another_ip(is_reported: bool) -> None:
    voter = standing_by(1, **SERVICE_FAILED)
    assert voter.report
    resources = dict(voter.report.resources)
    if is_reported:
        resources["admin"] = replace(resources["eip"], reason_code=ReasonCode.RESOURCE_DISABLED)
    voter = replace(voter, report=replace(voter.report, resources=resources))
    cluster = snapshot(voter, vote_requester()).with_addresses(address(resource="admin"))
    assert get_vote_states(with_n1_vote(cluster))[N1] == RECALLED


@pytest.mark.parametrize(
    ("could_run", "state"), [(True, RECALLED), (False, GRANTED), (None, GRANTED)]
)
def test_vote_is_recalled_for_a_red_node_only_if_pacemaker_tolerates_it(
    could_run: bool | None, state: str
) -> None:
    red = vote_requester(health_failures=("red",), could_run=could_run)
    failed = snapshot(standing_by(1, **SERVICE_FAILED), red)
    forced = snapshot(holding(ballot=CASTING), red, at=WITH_FORCED_REQUEST)
    for cluster in (failed, forced):
        assert get_vote_states(with_n1_vote(cluster))[N1] == state


def test_vote_stays_if_forced_requests_for_two_ips_name_both_nodes() -> None:
    request = FailoverRequest("o-2", N1, True, NOW - 1_000, NOW + 60_000)
    cluster = snapshot(holding(ballot=CASTING), vote_requester(), at=WITH_FORCED_REQUEST)
    cluster = cluster.with_addresses(address(resource="other", request=request))
    assert get_vote_states(with_n1_vote(cluster))[N1] == GRANTED


def test_serving_voter_is_not_recalled_after_it_is_registered_again() -> None:
    cluster = with_n1_vote(snapshot(holding(ballot=CASTING, could_run=None), vote_requester()))
    decision = decide_vote(cluster.without_nodes([N1]), POLICY, NOW)
    assert decision is not None
    assert not decision.votes[N1].is_for_ballot(CASTING)
    assert get_vote_states(replace(cluster, votes=decision.votes))[N1] == GRANTED


@pytest.mark.parametrize(
    ("group", "code", "expected"),
    [
        ("web", ReasonCode.BANNED_BY_COMMAND, RECALLED),
        ("web", ReasonCode.RESOURCE_DISABLED, GRANTED),
        ("", ReasonCode.BANNED_BY_COMMAND, GRANTED),
    ],
)
def test_fault_of_a_second_ip_recalls_the_vote_only_if_it_is_part_of_the_running_service(
    group: str, code: ReasonCode, expected: str
) -> None:
    voter = holding(ballot=CASTING)
    assert voter.report
    running = replace(voter.report.resources["eip"], group=group)
    stopped = replace(running, state="stopped", could_run=False, reason_code=code)
    voter = replace(voter, report=replace(voter.report, resources={"eip": running, "vip": stopped}))
    cluster = snapshot(voter, vote_requester()).with_addresses(address(resource="vip"))
    decision = decide_vote(with_n1_vote(cluster), POLICY, NOW)
    assert decision is not None
    assert decision.votes[N1].state == expected
