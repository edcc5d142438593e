"""The lifecycle of a stack on MiniStack, with `make deploy`, `make remove` and the plain SAM CLI.

Deployments are slow, so the tests share one build and two stacks, and must run in file order.
"""

from __future__ import annotations

import json
import re
import shutil
import tomllib
from collections.abc import Iterator
from typing import Any

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore

from tests import ROOT
from tests.e2e.deploy.emulator import (
    SAM,
    UNSUPPORTED_ALARMS,
    Emulator,
    remove_unsupported_alarms,
    start_ministack,
)
from tests.support.builders import address, node
from tools.lab.emulator.translate import translate
from tools.release.deploy import get_parameter_values
from tools.source_tree import copy_project

pytestmark = pytest.mark.timeout(600)

NAME = "eip-arbiter"
SECOND_NAME = f"{NAME}-test"
FUNCTIONS = ("Arbitration", "ArbitrationUrgent", "Api", "Reconciler", "Dashboard", "ReadOnlyApi")
_LAYER_HASH = re.compile(r"[0-9a-f]{10}$")
STACK_LABEL = f"{NAME} in eu-central-1"
DEFAULT_RUNBOOK, CUSTOM_RUNBOOK = "https://example.org/default", "https://example.org/custom"


@pytest.fixture(scope="module")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Emulator]:
    with start_ministack(tmp_path_factory.mktemp("emulator")) as server:
        shutil.copy(ROOT / "samconfig.toml", server.home / "my.toml")
        # Each deployment uploads the functions' source folders. In the working tree, concurrent
        # tests add bytecode to those folders, which would change the code between deployments.
        template = copy_project(server.home / "source") / "template.yaml"
        result = server.sam("build", "--template-file", template, "--build-dir", server.build_dir)
        assert result.returncode == 0, result.stderr
        remove_unsupported_alarms(server.build_dir / "template.yaml")
        # A template that declares a bus with this name fails to deploy.
        server.client("events").create_event_bus(Name="taken")
        yield server


def run_make(
    aws: Emulator, goal: str, *extra: str, template: str = "template.yaml", **run_options: str
) -> tuple[int, str, str]:
    """Run the command behind a make target, and return its exit status, last line and stdout.

    The path of the temporary configuration file is removed from the last line.
    """
    config = aws.home / "my.toml"
    result = aws.run(
        SAM.with_name("python"),
        *("-m", "tools.release.deploy", goal, "--no-confirm-changeset"),
        *("--template-file", str(aws.build_dir / template), "--config-file", str(config), *extra),
        **run_options,
    )
    last = (result.stderr if result.returncode else result.stdout).splitlines()[-1]
    last = last.replace(f"--config-file {config}", "").replace(" ARGS=''", "")
    print(result.stdout, result.stderr)  # noqa: T201 - pytest shows it if the test fails
    return result.returncode, last, result.stdout


def write_template_variant(aws: Emulator, name: str, old: str, new: str) -> str:
    text = (aws.build_dir / "template.yaml").read_text()
    assert old in text
    (aws.build_dir / name).write_text(text.replace(old, new, 1))
    return name


def read_saved_options(aws: Emulator, environment: str = "default") -> Any:
    return tomllib.loads((aws.home / "my.toml").read_text())[environment]["deploy"]["parameters"]


def call_api(aws: Emulator, stack: str, **request: Any) -> dict[str, Any]:
    """Invoke the stack's API function and return its response."""
    response = aws.client("lambda").invoke(
        FunctionName=aws.get_outputs(stack)["ApiFunction"], Payload=json.dumps(request).encode()
    )
    decoded = json.loads(response["Payload"].read())
    assert "FunctionError" not in response, decoded
    assert isinstance(decoded, dict)
    return decoded


def list_expected_resources() -> dict[str, str]:
    """Return the type of each resource in the transformed template, by logical ID."""
    template = translate(ROOT / "template.yaml").template["Resources"]
    return {
        strip_layer_hash(name, resource["Type"]): resource["Type"]
        for name, resource in template.items()
        if name not in UNSUPPORTED_ALARMS
    }


def strip_layer_hash(name: str, kind: str) -> str:
    return _LAYER_HASH.sub("", name) if kind == "AWS::Lambda::LayerVersion" else name


def list_core_layers(aws: Emulator) -> set[str]:
    """Return the versions of the core layer that the first stack's functions use."""
    physical_ids = {
        name: physical_id for name, (_, physical_id) in aws.list_resources(NAME).items()
    }
    lambda_client = aws.client("lambda")
    return {
        layer["Arn"]
        for name in FUNCTIONS
        for layer in lambda_client.get_function_configuration(FunctionName=physical_ids[name])[
            "Layers"
        ]
        if f":{NAME}-core:" in layer["Arn"]
    }


def get_runbook_urls(aws: Emulator, stack: str) -> dict[str, str]:
    physical_ids = {
        name: physical_id for name, (_, physical_id) in aws.list_resources(stack).items()
    }
    lambda_client = aws.client("lambda")
    configured = {
        name: lambda_client.get_function_configuration(FunctionName=physical_ids[name])
        for name in FUNCTIONS
    }
    return {n: c["Environment"]["Variables"]["RUNBOOK_URL"] for n, c in configured.items()}


def test_makefile_runs_the_tested_module() -> None:
    for goal in ("deploy", "remove"):
        assert (
            f"/python -m tools.release.deploy {goal} $(ARGS)\n" in (ROOT / "Makefile").read_text()
        )


@pytest.mark.nightly
def test_deploy_reports_missing_credentials_missing_region_and_unknown_parameter(
    aws: Emulator,
) -> None:
    no_credentials = run_make(aws, "deploy", unset_prefix="AWS_ACCESS")
    assert no_credentials[0] == 1
    assert no_credentials[1].endswith("log in. Run: aws login --profile default")
    no_region = run_make(aws, "deploy", unset_prefix="AWS_DEFAULT_REGION")
    assert no_region[:2] == (1, "No region is set. Run: make deploy ARGS=' --guided'")
    mistyped = run_make(aws, "deploy", "--parameter-overrides", "EnableFunctionURL=false")
    assert mistyped[:2] == (
        1,
        "There is no parameter EnableFunctionURL. See docs/reference/configuration.md.",
    )


@pytest.mark.nightly
def test_failed_first_deployment_is_removed_with_its_table(aws: Emulator) -> None:
    conflicting_bus = (
        "\nResources:\n  Taken:\n    Type: AWS::Events::EventBus\n    DependsOn: [Table]\n"
    )
    broken = write_template_variant(
        aws, "broken.yaml", "\nResources:\n", f"{conflicting_bus}    Properties: {{Name: taken}}\n"
    )
    status, message, _ = run_make(aws, "deploy", template=broken)
    assert status == 1
    assert message.startswith(f"The first deployment of {STACK_LABEL} failed (Taken: ")
    assert message.endswith("can only delete such a stack. Run: make remove")
    assert run_make(aws, "deploy") == (1, message, ""), "sam deploy must not run"
    status, message, _ = run_make(aws, "remove", stdin=f"{NAME}\n")
    assert (status, message.partition(", then")[0]) == (
        0,
        f"{STACK_LABEL} is removed. Fix the cause of the failure",
    )
    assert aws.client("dynamodb").list_tables()["TableNames"] == []


@pytest.fixture(scope="module")
def first_deployment(aws: Emulator) -> tuple[int, str, str]:
    """Create the stack that all later tests use. CI and the nightly run each create it."""
    user_input = "\neu-central-1\nme@example.org\n"
    extra = ("--guided", "--parameter-overrides", "ReconcilerMemory=1769")
    return run_make(aws, "deploy", *extra, stdin=user_input, unset_prefix="AWS_DEFAULT_REGION")


def test_guided_deployment_saves_region_but_no_parameter_defaults(
    aws: Emulator, first_deployment: tuple[int, str, str]
) -> None:
    status, message, _ = first_deployment
    assert status == 0
    assert message.startswith(f"{STACK_LABEL} is deployed. Next, confirm the subscription email")
    assert "me@example.org" in message
    assert read_saved_options(aws)["region"] == "eu-central-1"
    assert "parameter_overrides" not in read_saved_options(aws)


def test_stack_lists_every_resource_of_the_template(aws: Emulator) -> None:
    assert aws.describe_stack(NAME)["StackStatus"] == "CREATE_COMPLETE"
    created = {
        strip_layer_hash(name, kind): kind for name, (kind, _) in aws.list_resources(NAME).items()
    }
    assert created == list_expected_resources()


def test_deployed_resources_exist_with_expected_settings(aws: Emulator) -> None:
    physical_ids = {
        name: physical_id for name, (_, physical_id) in aws.list_resources(NAME).items()
    }
    ids_by_type = {
        kind: {physical_id for k, physical_id in aws.list_resources(NAME).values() if k == kind}
        for kind in list_expected_resources().values()
    }
    lambda_client, events = aws.client("lambda"), aws.client("events")
    functions = {f["FunctionName"]: f for f in lambda_client.list_functions()["Functions"]}
    assert ids_by_type["AWS::Lambda::Function"] <= functions.keys()
    for name in FUNCTIONS:
        function = functions[physical_ids[name]]
        assert function["Runtime"] == "python3.13"
        assert function["Environment"]["Variables"]["TABLE_NAME"] == physical_ids["Table"]
        assert len(function["Layers"]) == 3
    (reports,) = [
        rule
        for rule in events.list_rules(EventBusName=NAME)["Rules"]
        if "eip-arbiter.node/" in rule["EventPattern"]
    ]
    (target,) = events.list_targets_by_rule(Rule=reports["Name"], EventBusName=NAME)["Targets"]
    assert target["Arn"] == functions[physical_ids["Arbitration"]]["FunctionArn"]
    assert target["DeadLetterConfig"]["Arn"].endswith(
        physical_ids["DeadLetters"].rpartition("/")[2]
    )
    assert target["RetryPolicy"] == {"MaximumEventAgeInSeconds": 60, "MaximumRetryAttempts": 2}
    alarms = aws.client("cloudwatch").describe_alarms()["MetricAlarms"]
    assert ids_by_type["AWS::CloudWatch::Alarm"] == {alarm["AlarmName"] for alarm in alarms}
    assert {tuple(alarm["AlarmActions"]) for alarm in alarms} == {(physical_ids["AlertTopic"],)}
    table = aws.client("dynamodb").describe_table(TableName=physical_ids["Table"])["Table"]
    assert [key["AttributeName"] for key in table["KeySchema"]] == ["pk", "sk"]
    assert table["DeletionProtectionEnabled"] is True
    roles = {role["RoleName"] for role in aws.client("iam").list_roles()["Roles"]}
    assert ids_by_type["AWS::IAM::Role"] <= roles


@pytest.mark.nightly
@pytest.mark.usefixtures("first_deployment")
def test_repeated_deployment_changes_nothing(aws: Emulator) -> None:
    status, message, _ = run_make(aws, "deploy", unset_prefix="AWS_DEFAULT_REGION")
    assert (status, message) == (
        0,
        f"Nothing changed in {STACK_LABEL}. There is nothing more to do.",
    )


@pytest.mark.nightly
def test_upgrade_applies_new_code_and_defaults_and_keeps_data_and_custom_values(
    aws: Emulator,
) -> None:
    store = DynamoDbStore(aws.client("dynamodb"), aws.get_outputs(NAME)["TableName"])
    store.register("web", node(1, None), (address(),))
    assert call_api(aws, NAME, action="silence", cluster="web", minutes=60)["outcome"] == "ok"
    before, old_layers = aws.list_resources(NAME), list_core_layers(aws)
    with (aws.build_dir / "Core/python/eip_arbiter/__init__.py").open("a") as module:
        module.write("# A newer version.\n")
    # `sam deploy --guided` saves overrides like these, which include the old defaults.
    overrides = 'RunbookUrl="" NotifyEmail="" LogRetentionDays="7" Gone="1" RouteTablesRole=""'
    config, line = aws.home / "my.toml", "resolve_s3 = true\n"
    extra = f"{line}parameter_overrides = {json.dumps(overrides)}\n"
    config.write_text(config.read_text().replace(line, extra))
    default = "  RunbookUrl:\n    Type: String\n    Default: "
    newer = write_template_variant(aws, "newer.yaml", f"{default}''", default + DEFAULT_RUNBOOK)

    status, message, output = run_make(aws, "deploy", template=newer)

    assert (status, message.partition(" Next")[0]) == (0, f"{STACK_LABEL} is updated.")
    assert "from my.toml: Gone, RouteTablesRole, RunbookUrl\n" in output
    assert (
        read_saved_options(aws)["parameter_overrides"] == 'LogRetentionDays="7" NotifyEmail=""'
    ), "the empty NotifyEmail is kept, because it differs from the deployed value"
    values = get_parameter_values(dict(aws.describe_stack(NAME)))
    names = ("RunbookUrl", "LogRetentionDays", "ReconcilerMemory", "NotifyEmail")
    assert [values[name] for name in names] == [DEFAULT_RUNBOOK, "7", "1769", ""]
    assert aws.describe_stack(NAME)["StackStatus"] == "UPDATE_COMPLETE"
    after = aws.list_resources(NAME)
    for name in ("Table", "Bus", "DeadLetters", "AlertTopic", *FUNCTIONS):
        assert after[name] == before[name]
    assert list_core_layers(aws).isdisjoint(old_layers), "the functions must run the new code"
    assert get_runbook_urls(aws, NAME) == dict.fromkeys(FUNCTIONS, DEFAULT_RUNBOOK)
    groups = aws.client("logs").describe_log_groups(logGroupNamePrefix=f"/aws/lambda/{NAME}-")
    assert {group["retentionInDays"] for group in groups["logGroups"]} == {7}
    assert call_api(aws, NAME, action="history", cluster="web")["entries"]


@pytest.mark.nightly
def test_second_config_environment_saves_separate_settings(aws: Emulator) -> None:
    status, message, _ = run_make(aws, "deploy", "--config-env", "test")
    assert (status, message.partition(" Run:")[0]) == (1, "No stack name is set.")
    status, message, _ = run_make(aws, "deploy", "--config-env", "test", "--guided", stdin="\n\n\n")
    assert (status, message.partition(" in ")[0]) == (0, "eip-arbiter-test")
    assert (
        get_parameter_values(dict(aws.describe_stack("eip-arbiter-test")))["LogRetentionDays"]
        == "30"
    )
    assert (
        read_saved_options(aws).get("stack_name", NAME),
        read_saved_options(aws, "test")["stack_name"],
    ) == (
        NAME,
        f"{NAME}-test",
    )


@pytest.mark.nightly
def test_two_stacks_share_no_resources_or_state(aws: Emulator) -> None:
    first = {physical_id for _, physical_id in aws.list_resources(NAME).values()}
    second = {physical_id for _, physical_id in aws.list_resources(SECOND_NAME).values()}
    assert first & second == set()
    layers = {name.rpartition(":")[0] for name in first if ":layer:" in name}
    assert layers.isdisjoint({name.rpartition(":")[0] for name in second if ":layer:" in name})
    assert (
        "unknown cluster 'web'"
        in call_api(aws, SECOND_NAME, action="status", cluster="web")["message"]
    )
    assert call_api(aws, NAME, action="history", cluster="web")["entries"]


@pytest.mark.nightly
def test_failed_sam_deploy_rolls_back_and_can_be_retried(aws: Emulator) -> None:
    """The update adds a bus whose name is in use, after it has changed the functions."""
    before = aws.list_resources(NAME)
    text = (aws.build_dir / "template.yaml").read_text()
    conflicting_bus = (
        "  Taken:\n    Type: AWS::Events::EventBus\n    DependsOn: [Arbitration, Api]\n"
    )
    conflicting_bus += "    Properties: {Name: taken}\n"
    broken = text.replace("\nResources:\n", f"\nResources:\n{conflicting_bus}", 1)
    assert broken != text
    (aws.build_dir / "broken.yaml").write_text(broken)
    result = aws.deploy(NAME, "broken.yaml", RunbookUrl="https://example.org/broken")
    assert result.returncode != 0
    pages = aws.client("cloudformation").get_paginator("describe_stack_events")
    events = [
        (event["LogicalResourceId"], event["ResourceStatus"], event.get("ResourceStatusReason", ""))
        for event in pages.paginate(StackName=NAME).search("StackEvents")
    ][::-1]
    (failed,) = [event for event in events if event[0] == "Taken" and "FAILED" in event[1]]
    assert "already exists" in failed[2]
    start = max(i for i, e in enumerate(events) if e[:2] == (NAME, "UPDATE_IN_PROGRESS"))
    before_failure = events[start : events.index(failed)]
    assert ("Arbitration", "UPDATE_COMPLETE") in {event[:2] for event in before_failure}
    assert aws.describe_stack(NAME)["StackStatus"] == "UPDATE_ROLLBACK_COMPLETE"
    assert aws.list_resources(NAME) == before
    assert get_runbook_urls(aws, NAME) == dict.fromkeys(FUNCTIONS, DEFAULT_RUNBOOK)
    assert call_api(aws, NAME, action="silence", cluster="web", end=True)["outcome"] == "ok"
    assert aws.deploy(NAME, RunbookUrl=CUSTOM_RUNBOOK).returncode == 0
    assert get_runbook_urls(aws, NAME) == dict.fromkeys(FUNCTIONS, CUSTOM_RUNBOOK)
    assert get_runbook_urls(aws, SECOND_NAME) == dict.fromkeys(FUNCTIONS, "")


@pytest.mark.nightly
def test_removal_is_refused_if_stack_is_in_use_or_unrelated(aws: Emulator) -> None:
    name = {"Fn::ImportValue": f"{NAME}-BusName"}
    topic = {"Type": "AWS::SNS::Topic", "Properties": {"DisplayName": name}}
    stacks, events = aws.client("cloudformation"), aws.client("events")
    stacks.create_stack(StackName="example", TemplateBody=json.dumps({"Resources": {"T": topic}}))
    stacks.get_waiter("stack_create_complete").wait(StackName="example", WaiterConfig={"Delay": 1})
    events.put_rule(Name="pager", EventBusName=NAME, EventPattern='{"source": ["eip-arbiter"]}')
    assert run_make(aws, "remove", stdin=f"{NAME}\n")[:2] == (
        1,
        (
            f"{STACK_LABEL} is still in use. Remove the stack example, which imports from it; "
            "the rule pager on its bus, or that rule's stack. Then run: make remove"
        ),
    )
    unrelated = run_make(aws, "remove", "--stack-name", "example", stdin="example\n")
    assert unrelated[1].startswith("example in eu-central-1 is not an EIP Arbiter stack.")
    events.delete_rule(Name="pager", EventBusName=NAME)
    stacks.delete_stack(StackName="example")
    stacks.get_waiter("stack_delete_complete").wait(StackName="example", WaiterConfig={"Delay": 1})


@pytest.mark.nightly
def test_removal_lists_clusters_and_policy_users_and_waits_for_confirmation(
    aws: Emulator,
) -> None:
    iam, outputs = aws.client("iam"), aws.get_outputs(NAME)
    table = outputs["TableName"]
    iam.create_role(RoleName="nodes", AssumeRolePolicyDocument="{}")
    iam.create_user(UserName="alice")
    iam.create_group(GroupName="ops")
    iam.attach_role_policy(RoleName="nodes", PolicyArn=outputs["NodePolicyArn"])
    iam.attach_user_policy(UserName="alice", PolicyArn=outputs["OperatorPolicyArn"])
    iam.attach_group_policy(GroupName="ops", PolicyArn=outputs["OperatorPolicyArn"])

    def count_attachments() -> int:
        responses = (
            iam.list_attached_role_policies(RoleName="nodes"),
            iam.list_attached_user_policies(UserName="alice"),
            iam.list_attached_group_policies(GroupName="ops"),
        )
        return sum(len(response["AttachedPolicies"]) for response in responses)

    status, message, output = run_make(aws, "remove", stdin="y\n")
    assert (status, message) == (1, "Nothing was removed. To start again, run: make remove")
    for expected in ("the role nodes", "the user alice", "the group ops", "these clusters: web."):
        assert expected in output
    assert (count_attachments(), aws.describe_stack(NAME)["StackStatus"]) == (3, "UPDATE_COMPLETE")
    status, message, output = run_make(aws, "remove", stdin=f"{NAME}\n")
    assert (status, count_attachments()) == (0, 0)
    assert message.startswith(f"{STACK_LABEL} is removed.")
    assert f"delete-table --table-name {table} " in output
    assert "aws-sam-cli-managed-default" in output
    assert table in aws.client("dynamodb").list_tables()["TableNames"]
    assert aws.describe_stack(SECOND_NAME)["StackStatus"] == "CREATE_COMPLETE"
    assert aws.client("events").describe_event_bus(Name=SECOND_NAME)["Name"] == SECOND_NAME
    assert run_make(aws, "remove")[1].startswith(f"There is no stack {STACK_LABEL}.")


@pytest.mark.nightly
def test_sam_delete_keeps_the_table(aws: Emulator) -> None:
    table = aws.get_outputs(SECOND_NAME)["TableName"]
    item = {"pk": {"S": "cluster#web"}, "sk": {"S": "state"}}
    aws.client("dynamodb").put_item(TableName=table, Item=item)
    result = aws.sam(
        "delete", "--stack-name", SECOND_NAME, "--region", "eu-central-1", "--no-prompts"
    )
    assert result.returncode == 0, result.stdout + result.stderr
    # On a slow machine, the reconciler has run by now and added an item of its own.
    assert item in aws.client("dynamodb").scan(TableName=table)["Items"]
    buses = {bus["Name"] for bus in aws.client("events").list_event_buses()["EventBuses"]}
    assert "taken" in buses
    assert SECOND_NAME not in buses


@pytest.mark.nightly
def test_function_url_is_omitted_in_region_without_support(aws: Emulator) -> None:
    region, saved = "eu-central-2", read_saved_options(aws)
    options = ("--region", region, "--stack-name", "zurich", "--parameter-overrides")
    status, message, output = run_make(aws, "deploy", *options, "EnableFunctionUrl=true")
    assert (status, output) == (1, ""), "sam deploy must not run"
    assert f"function URLs in {region}" in message

    assert run_make(aws, "deploy", *options, "ReconcilerMemory=3008")[0] == 0

    stacks = aws.client("cloudformation", region)
    assert "Lambda::Url" not in str(stacks.get_template(StackName="zurich")["TemplateBody"])
    values = get_parameter_values(stacks.describe_stacks(StackName="zurich")["Stacks"][0])
    names = ("EnableFunctionUrl", "ReconcilerMemory", "LogRetentionDays")
    assert [values[name] for name in names] == ["false", "3008", "7"]
    assert read_saved_options(aws) == {**saved, "parameter_overrides": 'LogRetentionDays="7"'}
