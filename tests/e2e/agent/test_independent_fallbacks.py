"""A fallback keeps working when the path that it backs up fails."""

from __future__ import annotations

import contextlib
import json
import subprocess
import threading
from typing import Any

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import ImdsClient
from eip_agent.config import Settings
from eip_agent.tools.doctor import aws

from tests.support.agent.builders import report
from tests.support.agent.fake_node import PEER, PUBLIC_IP, FakeNode, _Handler, wait_until
from tests.support.agent.ocf_actions import start_in_background

ROLES, ROLE = "security-credentials/", "security-credentials/node"
BROKEN_ROLES: dict[str, dict[str, tuple[int, str] | None]] = {
    "untrusted": {ROLE: (200, json.dumps({"Code": "AssumeRoleUnauthorizedAccess"}))},
    "detached": {ROLES: (404, "")},
    "garbage": {ROLE: (200, "<html>")},
    "server error": {ROLE: (500, "")},
    "hanging": {ROLE: None},
}


@pytest.mark.parametrize("fault", BROKEN_ROLES)
def test_start_succeeds_after_a_manual_move_when_the_role_has_no_credentials(
    node: FakeNode, fault: str
) -> None:
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.start()
    wait_until((node.folder / "state/last-known.json").exists, "the state is on disk")
    node.stop()
    node.region.metadata_faults, node.region.behavior = BROKEN_ROLES[fault], "drop"
    node.start()
    with start_in_background(node, 60_000) as start:
        try:
            wait_until(lambda: "cause=claim" in node.log(), "the start is waiting")
            reads = node.region.metadata_reads
            wait_until(lambda: node.region.metadata_reads > reads + 2, "addresses are read", 15)
            node.region.public_ips = [PUBLIC_IP]  # The operator associates the address.
            assert start.wait(60) == 0
        finally:
            start.kill()
    status = node.status()
    assert status["credentials"] != "ok"


def test_credentials_are_refreshed_when_addresses_cannot_be_read(node: FakeNode) -> None:
    node.region.metadata_faults, node.region.behavior = {ROLES: (404, ""), "macs/": None}, "drop"
    node.start()
    node.region.metadata_faults, node.region.behavior = {"macs/": None}, "ok"
    wait_until(lambda: node.region.reports, "a signed report arrives")
    wait_until(lambda: node.status()["metadata"] != "ok", "the address read fails")
    assert node.status()["credentials"] == "ok"


def test_addresses_are_read_while_a_credentials_request_is_in_progress(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    received, release = threading.Event(), threading.Event()
    respond = _Handler.do_GET

    def block_on_credentials(handler: _Handler) -> None:
        if handler.path.endswith(ROLE):
            received.set()
            release.wait(30)
        respond(handler)

    monkeypatch.setattr(_Handler, "do_GET", block_on_credentials)
    node.region.public_ips = [PUBLIC_IP]
    imds = ImdsClient(node.url)

    def read_credentials() -> None:
        with contextlib.suppress(AwsError):
            imds.credentials()

    thread = threading.Thread(target=read_credentials)
    thread.start()
    try:
        assert received.wait(30)
        assert imds.public_ips() == (PUBLIC_IP,)
    finally:
        release.set()
        thread.join()


def test_imds_is_read_again_after_it_returned_an_invalid_token(node: FakeNode) -> None:
    imds = ImdsClient(node.url)
    node.region.token = "<html>\r\nProxy error\r\n</html>"
    with pytest.raises(AwsError):
        imds.public_ips()
    node.region.token, node.region.public_ips = "token", [PUBLIC_IP]
    assert imds.public_ips() == (PUBLIC_IP,)


def run_aws_checks(node: FakeNode, **changes: str) -> dict[str, str]:
    """Run the doctor's checks of AWS, and return each check's level."""
    values: dict[str, Any] = {"endpoint_url": node.url, "function_url": node.url, **changes}
    settings = Settings(cluster_id="web", metadata_endpoint=node.url, **values)
    findings = aws.check_aws(settings, None, {"report": report().to_detail()})
    return {finding.check: finding.level for finding in findings}


def test_doctor_checks_credentials_when_tags_cannot_be_read(node: FakeNode) -> None:
    node.region.metadata_faults = {"tags/instance/": (500, "")}
    levels = run_aws_checks(node)
    assert [levels.get(check) for check in ("Credentials", "Table", "Function URL")] == ["ok"] * 3


def test_doctor_checks_the_function_url_when_both_endpoints_are_unreachable(node: FakeNode) -> None:
    levels = run_aws_checks(node, endpoint_url="http://127.0.0.1:1")
    assert (levels["EventBridge endpoint"], levels.get("Function URL")) == ("failure", "ok")


def test_doctor_does_not_blame_the_function_url_for_missing_credentials(node: FakeNode) -> None:
    node.region.metadata_faults = BROKEN_ROLES["detached"]
    levels = run_aws_checks(node)
    assert (levels["Credentials"], levels["Function URL"]) == ("failure", "note")


@pytest.mark.parametrize("path", [ROLE, "macs/"])
def test_break_glass_prints_the_move_when_imds_and_corosync_hang(node: FakeNode, path: str) -> None:
    node.start()
    wait_until((node.folder / "state/last-known.json").exists, "the state is on disk")
    node.stop()
    node.region.metadata_faults, node.region.behavior = {path: None}, "hang"
    (node.folder / "cfgtool").write_text("#!/bin/sh\nexec sleep 600\n")
    command = [node.python, "-m", "eip_agent", "break-glass", "--config", str(node.config)]
    result = subprocess.run(
        command, env=node.environment(), capture_output=True, text=True, timeout=60, check=True
    )
    assert "aws ec2 associate-address" in result.stdout
