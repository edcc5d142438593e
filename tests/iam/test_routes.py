"""Tests that only the functions that move IPs may change routes, and only in tagged tables."""

from __future__ import annotations

from tests.support.iam.evaluator import ACCOUNT, Request, evaluate
from tests.support.iam.routes import CHANGE_ACTIONS, OWNER_ROLE, TABLE, TAGGED, policies


def test_functions_that_move_ips_may_change_only_tagged_route_tables() -> None:
    requests = [
        (policies("ArbiterRole"), Request(action, TABLE, context))
        for context in (TAGGED, {})
        for action in CHANGE_ACTIONS
    ]
    allowed = [decision == "Allowed" for decision in evaluate(requests)]
    assert allowed == [True] * 2 + [False] * 2


def test_route_changes_are_denied_to_other_principals_and_without_overlay_ips() -> None:
    policy_sets = [
        *(
            policies(who)
            for who in ("ReadOnlyApiRole", "NodePolicy", "OperatorPolicy", "ReadOnlyPolicy")
        ),
        policies("ArbiterRole", "false"),
    ]
    decisions = evaluate(
        [
            (documents, Request(a, TABLE, TAGGED))
            for documents in policy_sets
            for a in CHANGE_ACTIONS
        ]
    )
    assert "Allowed" not in decisions


def test_only_the_arbiter_may_assume_the_role_of_the_vpc_owner() -> None:
    trust = {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}
    trust_policy = {"Version": "2012-10-17", "Statement": [trust]}
    request = Request("sts:AssumeRole", OWNER_ROLE, resource_policy=trust_policy)
    owners = ("ArbiterRole", "ReadOnlyApiRole", "ReadOnlyPolicy", "OperatorPolicy", "NodePolicy")
    decisions = evaluate([(policies(owner), request) for owner in owners])
    assert decisions == ["Allowed"] + ["ImplicitlyDenied"] * 4
