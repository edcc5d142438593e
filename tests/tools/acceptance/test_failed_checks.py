"""Each check fails once on the AWS emulator, and that hides no result that is independent of it.

A fault lasts only for its check. One run therefore has many faults, and the checks between them
show that the run recovers.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest

from tests.support.deploy.full_run import parse_statuses
from tests.tools.acceptance.emulated_account import TIMING, EmulatedAccount
from tools.acceptance.addresses import MAX_ASSOCIATE_SECONDS
from tools.acceptance.checks import CHECKS, Check
from tools.acceptance.deployment import AGENT_STATUS
from tools.acceptance.run import Run
from tools.acceptance.runner import ExitStatus, run_acceptance_test

Fault = Callable[[EmulatedAccount], contextlib.AbstractContextManager[object]]

IMPATIENT = replace(TIMING, wait_seconds=20, long_wait_seconds=20)


def fail_stack(suffix: str, account: EmulatedAccount) -> Any:
    return patch.object(account.cloudformation, "failing_stacks", {account.run.name + suffix})


def turn_off(attribute: str, account: EmulatedAccount) -> Any:
    return patch.object(account, attribute, new=False)


@contextlib.contextmanager
def fail_calls(
    account: EmulatedAccount, code: str = "AccessDenied", **scope: Any
) -> Iterator[None]:
    fault = account.aws.faults.set("error", code=code, status=403, **scope)
    try:
        yield
    finally:
        fault.clear()


@contextlib.contextmanager
def hide_standby_node_from_client(account: EmulatedAccount) -> Iterator[None]:
    _, standby = replace(account.run, timing=TIMING).wait_for_active_and_standby()
    with patch.object(account.run.web_client, "unreachable_node", standby.name):
        yield


@contextlib.contextmanager
def lose_events(account: EmulatedAccount) -> Iterator[None]:
    url = account.run.stacks.get_outputs(account.run.stack_names.fixtures)["QueueUrl"]
    account.client("sqs").purge_queue(QueueUrl=url)
    yield


@contextlib.contextmanager
def hide_caller_of_function_url(account: EmulatedAccount) -> Iterator[None]:
    run = account.run
    instance = run.get_instances()["n1"]
    with patch.object(account.aws.assumptions, "url_identifies_instance", new=False):
        # An agent uses the function URL for every other heartbeat, and its status shows the error
        # one heartbeat later.
        assert TIMING.poll(lambda: "function_url" in run.nodes.run(instance, AGENT_STATUS).output)
        yield


@contextlib.contextmanager
def delay_association(account: EmulatedAccount) -> Iterator[None]:
    scope: dict[str, Any] = {"principal": "operator", "operation": "AssociateAddress", "times": 1}
    account.aws.faults.set("slow", seconds=MAX_ASSOCIATE_SECONDS + 1, **scope)
    yield


def lose_metrics(account: EmulatedAccount) -> Any:
    def find_nothing(
        _metric: object, _statistic: str, periods: Sequence[object], _now: float
    ) -> Any:
        return [None] * len(periods)

    return patch.object(account.aws.metrics, "values", find_nothing)


def change_function_policy(effect: str, account: EmulatedAccount) -> Any:
    """Keep only the statements with this effect."""
    function = account.aws.functions.get("Arbitration")
    return patch.object(function, "policy", [s for s in function.policy if s["Effect"] == effect])


@contextlib.contextmanager
def block_rules(account: EmulatedAccount) -> Iterator[None]:
    # The preceding check has already sent the same event.
    with change_function_policy("Deny", account), lose_metrics(account):
        yield


def change_table_policy(account: EmulatedAccount, *statements: object) -> Any:
    policies = account.aws.context.table_policies
    return patch.dict(policies, dict.fromkeys(policies, statements))


def remove_bus_policy(account: EmulatedAccount) -> Any:
    return patch.dict(account.aws.context.bus_policies, clear=True)


DENY_WRITES = {"Effect": "Deny", "Action": "dynamodb:UpdateItem", "Resource": "*"}
RESOURCE_POLICY_FAULTS: dict[str, Fault] = {
    "function_from_rule": block_rules,
    "function_from_administrator": partial(change_function_policy, "Allow"),
    "table_from_arbiter": lambda account: change_table_policy(account, DENY_WRITES),
    "table_from_administrator": change_table_policy,
}
FAULTS: dict[str, Fault] = {
    **RESOURCE_POLICY_FAULTS,
    "arbiter_stack": partial(fail_stack, ""),
    "cluster_stack": partial(fail_stack, "-cluster"),
    "boot": partial(turn_off, "is_user_data_working"),
    "own_report": partial(fail_calls, principal="n1", operation="PutEvents"),
    "dual_stack": partial(fail_calls, principal="n1", operation="PutEvents"),
    "report_from_peer": remove_bus_policy,
    "report_from_administrator": remove_bus_policy,
    "switchover": hide_standby_node_from_client,
    "arbiter_events": lose_events,
    "join": partial(fail_calls, principal="operator", operation="PutRolePolicy"),
    "doctor": partial(fail_calls, code="UnauthorizedOperation", principal="Api", service="ec2"),
    "agents": hide_caller_of_function_url,
    "fallback_other_ip": partial(fail_calls, code="Blocked", operation="AssociateAddress"),
    "fallback_other_node": partial(fail_calls, code="Blocked", operation="AssociateAddress"),
    "fallback_route": partial(fail_calls, code="UnauthorizedOperation", operation="ReplaceRoute"),
    "fallback_leaving": partial(fail_calls, code="Blocked", operation="AssociateAddress"),
    "fallback_own_ip": hide_standby_node_from_client,
    "power_loss": hide_standby_node_from_client,
    "metrics": lose_metrics,
    "associate_address": delay_association,
    "new_public_ip": partial(turn_off, "assigns_public_ips"),
    # The alarm keeps its state, so it is either never OK or never fires.
    "arbiter_alarm": lambda account: patch.object(account.aws.alarms, "by_name", {}),
}
PREREQUISITES = [check.id for check in CHECKS if check.id in {each.needs for each in CHECKS}]
OTHERS = [check.id for check in CHECKS if check.id not in PREREQUISITES]
FAILING_CHECKS_OF_RUNS = [*([name] for name in PREREQUISITES), OTHERS[::2], OTHERS[1::2]]


def add_fault(check: Check, account: EmulatedAccount) -> Check:
    def run_with_fault(run: Run) -> str:
        with FAULTS[check.id](account), patch.object(run, "timing", IMPATIENT):
            return check.function(run)

    return replace(check, function=run_with_fault)


def write_log_line(run: Run) -> str:
    """Write what the emulator omits: it does not send the functions' output to CloudWatch Logs."""
    logs, group = run.client("logs"), run.stacks.get_physical_id(run.name, "Logs")
    logs.create_log_stream(logGroupName=group, logStreamName="local")
    event = {"timestamp": int(time.time() * 1000), "message": "A function's line"}
    logs.put_log_events(logGroupName=group, logStreamName="local", logEvents=[event])
    return ""


def list_expected_statuses(checks: Sequence[Check], failing: Sequence[str]) -> dict[str, str]:
    statuses = {"": "passed"}
    for check in checks:
        status = "failed" if check.id in failing else "passed"
        statuses[check.id] = status if statuses[check.needs] == "passed" else "skipped"
    del statuses[""]
    return statuses


def test_each_check_has_a_fault() -> None:
    assert FAULTS.keys() == {check.id for check in CHECKS}


@pytest.mark.slow
@pytest.mark.parametrize("is_faulty", [False, True], ids=["enforced", "faulty"])
def test_failed_check_of_a_resource_policy_names_the_parameter(account, capsys, is_faulty):
    tested = [c for c in CHECKS if c.id in RESOURCE_POLICY_FAULTS and c.needs == "arbiter_stack"]
    checks = [CHECKS[0], *(add_fault(check, account) if is_faulty else check for check in tested)]
    run_acceptance_test(account.run, checks)
    output = capsys.readouterr().out
    failing = [check.id for check in tested if is_faulty]
    assert parse_statuses(output) == list_expected_statuses(checks, failing), output
    sections = re.findall(r"(?m)^failed .*\n(?: .*\n)+", output)
    assert ["EnableResourcePolicies" in section for section in sections] == [True] * len(failing)


@pytest.mark.nightly
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("failing", FAILING_CHECKS_OF_RUNS, ids=lambda names: names[0])
def test_failed_checks_hide_no_other_result_and_the_evidence_is_saved(
    account: EmulatedAccount, capsys: pytest.CaptureFixture[str], failing: list[str]
) -> None:
    account.will_join = "join" not in failing
    checks = [add_fault(check, account) if check.id in failing else check for check in CHECKS]
    checks.append(Check("log", "", write_log_line))

    exit_status = run_acceptance_test(account.run, checks)

    output = capsys.readouterr().out
    print(output)  # noqa: T201 - for pytest -rP
    assert parse_statuses(output) == list_expected_statuses(checks, failing)
    assert exit_status == ExitStatus.NOT_PASSED
    for section in re.findall(r"(?m)^failed .*\n(?: .*\n)+", output):
        assert "Assumption: " in section
        assert "Workaround: " in section
    assert (account.list_resources(), account.throttled_functions) == ([], set())
    assert all(name.startswith("eip-arbiter-installer-") for name in account.aws.s3.buckets)

    files = {path.stem: path.read_text() for path in account.run.output_folder.glob("*/*")}
    assert not [text for text in files.values() if "X-Amz" in text]
    assert files["report"] in output
    assert "CREATE_" in files["events-eip-acceptance"]
    assert files["functions"] == "A function's line\n"
    if "arbiter_stack" not in failing:
        assert "CREATE_" in files["events-eip-acceptance-cluster"]
        assert not [name for name in ("n1", "n2") if "Not available" in files[f"console-{name}"]]
    if not {"arbiter_stack", "cluster_stack"} & set(failing):
        assert files["agent-n2"] == "The journal of n2\n"
