"""The acceptance test's deployment and cleanup, with the real SAM CLI and MiniStack."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.emulator import REGION, Emulator, remove_unsupported_alarms, start_ministack
from tools.acceptance.cleanup import delete_resources, find_resources
from tools.acceptance.deployment import deploy_arbiter
from tools.acceptance.run import Run
from tools.acceptance.sam import Sam
from tools.acceptance.timing import Timing
from tools.source_tree import copy_project

pytestmark = pytest.mark.nightly


@pytest.fixture
def aws(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Emulator]:
    with start_ministack(tmp_path) as server:
        settings = {
            "AWS_ENDPOINT_URL": server.url,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "HOME": str(server.home),
            "NO_PROXY": "127.0.0.1",
            "SAM_CLI_POLL_DELAY": "1",
        }
        for name, value in settings.items():
            monkeypatch.setenv(name, value)
        monkeypatch.delenv("AWS_PROFILE", raising=False)
        yield server


@pytest.mark.timeout(600)
def test_arbiter_is_deployed_with_sam_and_cleaned_up(aws: Emulator, tmp_path: Path) -> None:
    project = copy_project(tmp_path / "project")
    remove_unsupported_alarms(project / "template.yaml")
    with (project / "samconfig.toml").open("a") as config:
        config.write('profile = "another-account"\n')  # As `sam deploy --guided` would save it.
    sam, timing = Sam(REGION, project=project), Timing(poll_seconds=0.5)
    run = Run("eip-acceptance", "000000000000", REGION, aws.client, sam, timing=timing)

    deploy_arbiter(run)

    assert run.call_api("status")["reason_code"] == "unknown_cluster", "the function runs"
    assert len(find_resources(run)) == 3, "the bucket's stack, the arbiter's stack and its table"
    assert delete_resources(run, print) == []
    stacks = aws.client("cloudformation").describe_stacks()["Stacks"]
    assert {stack["StackStatus"] for stack in stacks} <= {"DELETE_COMPLETE"}
    assert aws.client("s3").list_buckets()["Buckets"] == []
    assert aws.client("dynamodb").list_tables()["TableNames"] == []
