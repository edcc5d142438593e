"""No logic in the agent, the doctor or the resource agent reads the text of a message.

Each test runs the real programs with every error message and reason replaced, and expects the
same levels, remediations, exit codes and decisions as with the original text.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator

import pytest
from eip_agent.tools import status as client

from tests.support.agent.fake_node import PEER, FakeNode, wait_until
from tests.support.agent.hostile import build_response
from tests.support.agent.ocf_actions import start_agent_and_resource

pytestmark = pytest.mark.nightly

TEXTS = {
    "noise": "zq7 xv",
    "success": "ok",
    "misleading": 'stale: tls: AccessDenied 403 signature expired ","outcome":"granted","term":9',
}
REPLACE_TEXT = """
import os
from eip_agent.aws.http import AwsError
from eip_agent.log import CallStatus
from eip_agent.ownership import Decision
from eip_agent.system import CommandError, CommandResult

if text := os.environ.get("REPLACEMENT_TEXT"):
    record_failure, init = CallStatus.record_failure, Decision.__init__
    AwsError.__str__ = CommandError.__str__ = lambda self: text
    assert hasattr(CommandResult, "describe_error")
    CommandResult.describe_error = lambda self, *_: text
    CallStatus.record_failure = lambda self, code, _message: record_failure(self, code, text)
    Decision.__init__ = lambda self, outcome, reason, *args, **kwargs: init(
        self, outcome, text, *args, **kwargs
    )
"""
OCF_SUCCESS, OCF_ERR_GENERIC, OCF_NOT_RUNNING = 0, 1, 7
CALL_CHECKS = ("Publishing", "State reads", "Credentials", "Table", "Function URL")


def replace_text(node: FakeNode, text: str) -> None:
    """Make each Python program that the node starts from now on use `text` for all messages."""
    node.patch_agent(REPLACE_TEXT)
    node.extra_environment["REPLACEMENT_TEXT"] = text


def run_doctor(node: FakeNode) -> tuple[int, dict[str, tuple[str, str]]]:
    """Return the exit code, and the level and the remediation of each check of a call."""
    command = [node.python, "-m", "eip_agent", "doctor", "--json", "--config", str(node.config)]
    result = subprocess.run(
        command, env=node.environment(), capture_output=True, timeout=100, check=False
    )
    findings = json.loads(result.stdout)["findings"]
    return result.returncode, {
        finding["check"]: (finding["level"], finding["remediation"])
        for finding in findings
        if finding["check"] in CALL_CHECKS
    }


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("fault", "remediations"),
    [
        ("ResourceNotFoundException", {"Publishing": "Set `bus`", "Table": "Set `table`"}),
        ("no role", {"Credentials": "Attach an instance profile", "Table": "metadata service"}),
    ],
)
def test_doctor_gives_the_same_findings_for_any_message_text(
    node: FakeNode, fault: str, remediations: dict[str, str]
) -> None:
    def reject_aws_calls(status: int, body: bytes) -> Iterator[bytes]:
        is_aws_call = b"ThrottlingException" in body
        yield build_response(
            status, json.dumps({"__type": fault}).encode() if is_aws_call else body
        )

    node.region.behavior, node.region.rewrite_response = "throttle", reject_aws_calls
    if fault == "no role":
        node.region.metadata_faults = {"security-credentials/": (404, "")}
    node.write_config(function_url=node.url)
    # Generous limits keep a busy machine from turning the fault into a timeout.
    node.patch_timing(
        CONNECT_TIMEOUT_SECONDS=5, READ_TIMEOUT_SECONDS=10, REPORT_INTERVAL_SECONDS=20
    )
    results = {}
    for name, text in {"original": "", **TEXTS}.items():
        replace_text(node, text)
        node.start()
        wait_until(
            lambda: "Operation failed  operation=publish_report" in node.log(),
            "a report is rejected",
        )
        assert not text or node.status()["state_reads"] == text, "the text was not replaced"
        results[name] = run_doctor(node)
        node.stop()
    exit_code, findings = original = results.pop("original")
    assert exit_code == 1
    for check, remediation in remediations.items():
        assert findings[check][0] == "failure"
        assert remediation in findings[check][1]
    assert results == dict.fromkeys(TEXTS, original)


@pytest.mark.parametrize("name", TEXTS)
def test_resource_agent_exit_codes_do_not_depend_on_message_text(node: FakeNode, name: str) -> None:
    replace_text(node, TEXTS[name])
    start_agent_and_resource(node)
    assert node.run_action("monitor").returncode == OCF_SUCCESS

    node.region.behavior = "drop"
    wait_until(
        lambda: "Operation failed  operation=read_arbiter_state" in node.log(), "AWS is unreachable"
    )
    assert node.run_action("monitor").returncode == OCF_SUCCESS

    node.region.behavior, node.region.grants_claims = "ok", False
    node.region.grant(PEER)
    wait_until(
        lambda: node.run_action("monitor").returncode == OCF_NOT_RUNNING, "the loss is detected"
    )
    assert node.run_action("stop").returncode == OCF_SUCCESS

    refused = node.run_action("start", OCF_RESKEY_CRM_meta_timeout="4000")
    assert refused.returncode == OCF_ERR_GENERIC
    assert TEXTS[name] in refused.stderr, "the text was not replaced"


@pytest.mark.parametrize(
    ("code", "message", "is_refused"),
    [("permission_denied", "zq7", True), ("internal_error", "only root may ask", False)],
)
def test_client_detects_missing_permissions_by_the_error_code(
    monkeypatch: pytest.MonkeyPatch, code: str, message: str, is_refused: bool
) -> None:
    response = json.dumps({"outcome": "error", "error_code": code, "reason": message}).encode()
    monkeypatch.setattr(client, "_send_request", lambda *_: response)
    with (
        pytest.raises(client.AgentUnavailableError) as caught,
        client.query_agent("status", "agent.sock"),
    ):
        pass
    assert caught.value.is_permission_denied is is_refused
