"""The acceptance test's build, deployment and cleanup, with the real SAM CLI and MiniStack."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.deploy.emulator import REGION, Emulator, remove_unsupported_alarms, start_ministack
from tools.acceptance.cleanup import Cleanup
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.packaging import SamBuilder, create_bucket, prepare_template
from tools.acceptance.run import Account, Names, Run
from tools.acceptance.timing import Timing

pytestmark = pytest.mark.nightly

NAMES = Names("eip-acceptance", "000000000000", REGION)
TIMING = Timing(poll_interval=0.5, stack_timeout=100)


@pytest.fixture
def aws(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Emulator]:
    with start_ministack(tmp_path) as server:
        settings = {
            "AWS_ENDPOINT_URL": server.url,
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_DEFAULT_REGION": REGION,
            "HOME": str(server.home),
            "NO_PROXY": "127.0.0.1",
        }
        for name, value in settings.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.mark.timeout(300)
def test_template_packaged_by_sam_is_deployed_and_cleaned_up(aws: Emulator, tmp_path: Path) -> None:
    account = Account(aws.client, NAMES)
    run = Run(account, TIMING, lambda _: None)
    s3 = aws.client("s3")
    create_bucket(s3, NAMES)
    template = SamBuilder(REGION).build_template(NAMES.bucket, tmp_path)
    assert f"s3://{NAMES.bucket}/" in template.read_text(), "the code is in the run's own bucket"
    remove_unsupported_alarms(template)
    run.stacks.create(NAMES.arbiter_stack, prepare_template(s3, NAMES.bucket, template), {})
    assert run.stacks.get_outputs(NAMES.arbiter_stack)["BusName"] == NAMES.arbiter_stack
    with pytest.raises(AcceptanceError, match="unknown cluster 'acceptance'"):
        run.call_api("status")  # This error proves that the packaged function runs.
    cleanup = Cleanup(account, TIMING, lambda _: None)
    assert cleanup.delete() == []
    assert cleanup.find() == []
    assert run.stacks.find(NAMES.arbiter_stack) is None
    assert aws.client("dynamodb").list_tables()["TableNames"] == []
