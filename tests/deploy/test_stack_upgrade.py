"""The documented upgrade and rollback, and the way out of a failed deployment, on MiniStack."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter import __version__
from eip_arbiter.aws.dynamodb import DynamoDbStore

from tests.deploy.emulator import Emulator, remove_unsupported_alarms, start_ministack
from tests.deploy.releases import PREVIOUS_VERSION, export_previous_release
from tests.docs.pages import read_blocks, split_commands
from tests.support.aws_cli import SYSTEM_PATH, install_current_model
from tests.support.builders import address, node
from tests.support.deploy.stack import NAME, call_api, check, edit_temporarily
from tests.support.stack_updates import prepare_rollback
from tools.source_tree import copy_project

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]


def deploy(aws: Emulator, checkout: Path) -> None:
    """Run the documented command in a checkout, and confirm the change set."""
    (block,) = read_blocks("upgrade.md", "Install a new release")
    check(aws.run(split_commands(block.text)[0], checkout, "y\n"))


def list_lasting_resources(aws: Emulator) -> dict[str, Any]:
    """Return the resources that an update must not replace, which are all but the layers."""
    resources = aws.list_resources(NAME).items()
    return {name: each for name, each in resources if each[0] != "AWS::Lambda::LayerVersion"}


def test_stack_is_upgraded_and_rolled_back_without_replacing_a_resource(tmp_path: Path) -> None:
    previous = export_previous_release(tmp_path / "previous")
    current, rollback = copy_project(tmp_path / "current"), prepare_rollback(tmp_path / "rollback")
    for checkout in (previous, current, rollback):
        remove_unsupported_alarms(checkout / "template.yaml")
    with start_ministack(tmp_path) as aws:
        check(aws.run("sam build && sam deploy --guided", previous, "\n" * 17 + "y\n"))
        for checkout in (current, rollback):
            shutil.copy(previous / "samconfig.toml", checkout)  # The user's clone keeps this file.
        store = DynamoDbStore(aws.client("dynamodb"), aws.get_outputs(NAME)["TableName"])
        store.register("web", node(1, None), (address(),))
        assert call_api(aws, NAME, action="silence", cluster="web", minutes=60)["outcome"] == "ok"
        resources, outputs = list_lasting_resources(aws), aws.get_outputs(NAME)
        history = call_api(aws, NAME, action="history", cluster="web")["entries"]
        assert history
        assert {"Table", "Bus"} <= resources.keys()

        for checkout, version in ((current, __version__), (rollback, PREVIOUS_VERSION)):
            deploy(aws, checkout)
            assert aws.describe_stack(NAME)["StackStatus"] == "UPDATE_COMPLETE"
            assert (list_lasting_resources(aws), aws.get_outputs(NAME)) == (resources, outputs)
            entries = call_api(aws, NAME, action="history", cluster="web")["entries"]
            for old in history:  # A release may add keys to an entry.
                assert any(old.items() <= entry.items() for entry in entries), old
            doctor = call_api(aws, NAME, action="doctor", cluster="web")
            assert f"The stack has version {version}" in str(doctor), doctor


def test_failed_first_deployment_is_deleted_and_repeated(tmp_path):
    project = copy_project(tmp_path / "project")
    template = project / "template.yaml"
    remove_unsupported_alarms(template)
    blocks = [block.text for block in read_blocks("getting-started.md", "2. Deploy the arbiter")]
    guided, delete_stack, delete_table = (
        next(block for block in blocks if text in block)
        for text in ("sam deploy", "sam delete", "delete-table")
    )
    bus = "  Taken:\n    Type: AWS::Events::EventBus\n    DependsOn: [Table, Arbitration]\n"
    bus += "    Properties: {Name: taken}\n"
    with start_ministack(tmp_path) as aws:
        aws.client("events").create_event_bus(Name="taken")
        with edit_temporarily(template, "\nResources:\n", f"\nResources:\n{bus}"):
            failure = aws.run(guided, project, "\n" * 17 + "y\n")
        assert failure.returncode != 0
        assert aws.describe_stack(NAME)["StackStatus"] == "ROLLBACK_COMPLETE"

        check(aws.run(delete_stack, project, "y\ny\n"))
        dynamodb = aws.client("dynamodb")
        (table,) = dynamodb.list_tables()["TableNames"]
        install_current_model(aws.home, "dynamodb")
        check(aws.run(delete_table.replace("TABLE", table), project, path=SYSTEM_PATH))
        assert dynamodb.list_tables()["TableNames"] == []

        check(aws.run(guided, project, "\n" * 17 + "y\n"))
        assert call_api(aws, NAME, action="list")["outcome"] == "ok"
