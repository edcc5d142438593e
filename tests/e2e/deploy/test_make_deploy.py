"""`make deploy` and `make remove` with the real sam against an emulator, on a user's first days.

The tests go on from each other, in this order.
"""

from __future__ import annotations

import json
import shutil
import tomllib
from collections.abc import Iterator
from typing import Any

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore

from tests.e2e.deploy.emulator import ROOT, SAM, Emulator, emulator
from tests.support.builders import address, node
from tools.release.deploy import values_of

pytestmark = pytest.mark.timeout(240)

NAME = "eip-arbiter"
IT = f"{NAME} in eu-central-1"


@pytest.fixture(scope="module")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Emulator]:
    with emulator(tmp_path_factory.mktemp("emulator")) as made:
        shutil.copy(ROOT / "samconfig.toml", made.home / "my.toml")
        yield made


def make(
    aws: Emulator, goal: str, *more: str, template: str = "template.yaml", **how: str
) -> tuple[int, str, str]:
    """What the Makefile runs: its status, its last line without the file's name, all its output."""
    config = aws.home / "my.toml"
    done = aws.run(
        SAM.with_name("python"),
        *("-m", "tools.release.deploy", goal, "--no-confirm-changeset"),
        *("--template-file", str(aws.built / template), "--config-file", str(config), *more),
        **how,
    )
    last = (done.stderr if done.returncode else done.stdout).splitlines()[-1]
    last = last.replace(f"--config-file {config}", "").replace(" ARGS=''", "")
    print(done.stdout, done.stderr)  # noqa: T201 - pytest shows it if the test fails
    return done.returncode, last, done.stdout


def variant(aws: Emulator, name: str, old: str, new: str) -> str:
    text = (aws.built / "template.yaml").read_text()
    assert old in text
    (aws.built / name).write_text(text.replace(old, new, 1))
    return name


def saved(aws: Emulator, environment: str = "default") -> Any:
    return tomllib.loads((aws.home / "my.toml").read_text())[environment]["deploy"]["parameters"]


def test_the_makefile_runs_what_is_tested_here() -> None:
    for goal in ("deploy", "remove"):
        assert (
            f"/python -m tools.release.deploy {goal} $(ARGS)\n" in (ROOT / "Makefile").read_text()
        )


def test_what_is_missing_is_named(aws: Emulator) -> None:
    no_keys = make(aws, "deploy", without="AWS_ACCESS")
    assert no_keys[:2] == (1, "There are no AWS credentials. Run: aws configure")
    no_region = make(aws, "deploy", without="AWS_DEFAULT_REGION")
    assert no_region[:2] == (1, "No region is set. Run: make deploy ARGS=' --guided'")
    mistyped = make(aws, "deploy", "--parameter-overrides", "EnableFunctionURL=false")
    assert mistyped[:2] == (
        1,
        "There is no parameter EnableFunctionURL. See docs/reference/configuration.md.",
    )


def test_a_failed_first_deployment_is_removed_with_its_table(aws: Emulator) -> None:
    aws.client("events").create_event_bus(Name="taken")
    taken = "\nResources:\n  Taken:\n    Type: AWS::Events::EventBus\n    DependsOn: [Table]\n"
    broken = variant(
        aws, "broken.yaml", "\nResources:\n", f"{taken}    Properties: {{Name: taken}}\n"
    )
    status, said, _ = make(aws, "deploy", template=broken)
    assert status == 1
    assert said.startswith(f"The first deployment of {IT} failed (Taken: ")
    assert said.endswith("can only delete such a stack. Run: make remove")
    assert make(aws, "deploy") == (1, said, ""), "sam is not even started"
    status, said, _ = make(aws, "remove", typed=f"{NAME}\n")
    assert (status, said.partition(", then")[0]) == (0, f"{IT} is removed. Fix what failed")
    assert aws.client("dynamodb").list_tables()["TableNames"] == []


def test_the_questions_save_the_stacks_name_and_region_and_no_default(aws: Emulator) -> None:
    answers = "\neu-central-1\nme@example.org\n"
    more = ("--guided", "--parameter-overrides", "ReconcilerMemory=1769")
    status, said, _ = make(aws, "deploy", *more, typed=answers, without="AWS_DEFAULT_REGION")
    assert status == 0
    assert said.startswith(f"{IT} is deployed. Next, follow the link in AWS's mail to me@example")
    assert saved(aws)["region"] == "eu-central-1"
    assert "parameter_overrides" not in saved(aws)


def test_the_same_again_changes_nothing(aws: Emulator) -> None:
    status, said, _ = make(aws, "deploy", without="AWS_DEFAULT_REGION")
    assert (status, said) == (0, f"Nothing changed in {IT}. There is nothing more to do.")


def test_a_new_default_arrives_and_choices_stay_also_after_sams_own_questions(
    aws: Emulator,
) -> None:
    frozen = 'DriftSeconds="15" NotifyEmail="" LogRetentionDays="7" Gone="1" RouteTablesRole=""'
    config, line = aws.home / "my.toml", "resolve_s3 = true\n"
    more = f"{line}parameter_overrides = {json.dumps(frozen)}\n"
    config.write_text(config.read_text().replace(line, more))
    newer = variant(aws, "newer.yaml", "    Default: 15\n", "    Default: 20\n")
    status, said, output = make(aws, "deploy", template=newer)
    assert (status, said.partition(" Next")[0]) == (0, f"{IT} is updated.")
    assert "parameters: DriftSeconds, Gone, RouteTablesRole\n" in output
    assert saved(aws)["parameter_overrides"] == 'LogRetentionDays="7" NotifyEmail=""', (
        "it had another"
    )
    values = values_of(dict(aws.stack(NAME)))
    names = ("DriftSeconds", "LogRetentionDays", "ReconcilerMemory", "NotifyEmail")
    assert [values[name] for name in names] == ["20", "7", "1769", ""]


def test_a_second_stack_has_its_own_answers(aws: Emulator) -> None:
    status, said, _ = make(aws, "deploy", "--config-env", "test")
    assert (status, said.partition(" Run:")[0]) == (1, "No stack name is set.")
    status, said, _ = make(aws, "deploy", "--config-env", "test", "--guided", typed="\n\n\n")
    assert (status, said.partition(" in ")[0]) == (0, "eip-arbiter-test")
    assert values_of(dict(aws.stack("eip-arbiter-test")))["LogRetentionDays"] == "30"
    assert (saved(aws).get("stack_name", NAME), saved(aws, "test")["stack_name"]) == (
        NAME,
        f"{NAME}-test",
    )


def test_a_stack_that_imports_and_a_foreign_rule_are_named(aws: Emulator) -> None:
    name = {"Fn::ImportValue": f"{NAME}-BusName"}
    topic = {"Type": "AWS::SNS::Topic", "Properties": {"DisplayName": name}}
    stacks, events = aws.client("cloudformation"), aws.client("events")
    stacks.create_stack(StackName="classic", TemplateBody=json.dumps({"Resources": {"T": topic}}))
    stacks.get_waiter("stack_create_complete").wait(StackName="classic", WaiterConfig={"Delay": 1})
    events.put_rule(Name="pager", EventBusName=NAME, EventPattern='{"source": ["eip-arbiter"]}')
    assert make(aws, "remove", typed=f"{NAME}\n")[:2] == (
        1,
        (
            f"{IT} is still in use. Remove the stack classic, which imports from it; "
            "the rule pager on its bus, or that rule's stack. Then run: make remove"
        ),
    )
    foreign = make(aws, "remove", "--stack-name", "classic", typed="classic\n")
    assert foreign[1].startswith("classic in eu-central-1 is not the arbiter's stack.")
    events.delete_rule(Name="pager", EventBusName=NAME)
    stacks.delete_stack(StackName="classic")
    stacks.get_waiter("stack_delete_complete").wait(StackName="classic", WaiterConfig={"Delay": 1})


def test_removal_names_clusters_and_holders_and_touches_nothing_before_the_answer(
    aws: Emulator,
) -> None:
    iam, outputs = aws.client("iam"), aws.outputs(NAME)
    table = outputs["TableName"]
    DynamoDbStore(aws.client("dynamodb"), table).register("web", node(1, None), (address(),))
    iam.create_role(RoleName="nodes", AssumeRolePolicyDocument="{}")
    iam.create_user(UserName="alice")
    iam.create_group(GroupName="ops")
    iam.attach_role_policy(RoleName="nodes", PolicyArn=outputs["NodePolicyArn"])
    iam.attach_user_policy(UserName="alice", PolicyArn=outputs["OperatorPolicyArn"])
    iam.attach_group_policy(GroupName="ops", PolicyArn=outputs["OperatorPolicyArn"])

    def attached() -> int:
        answers = (
            iam.list_attached_role_policies(RoleName="nodes"),
            iam.list_attached_user_policies(UserName="alice"),
            iam.list_attached_group_policies(GroupName="ops"),
        )
        return sum(len(answer["AttachedPolicies"]) for answer in answers)

    status, said, output = make(aws, "remove", typed="y\n")
    assert (status, said) == (1, "Nothing was removed. To start again, run: make remove")
    for named in ("the role nodes", "the user alice", "the group ops", "these clusters: web."):
        assert named in output
    assert (attached(), aws.stack(NAME)["StackStatus"]) == (3, "UPDATE_COMPLETE")
    status, said, output = make(aws, "remove", typed=f"{NAME}\n")
    assert (status, attached()) == (0, 0)
    assert said.startswith(f"{IT} is removed.")
    assert f"delete-table --table-name {table} " in output
    assert "aws-sam-cli-managed-default" in output
    assert table in aws.client("dynamodb").list_tables()["TableNames"]
    assert aws.stack(f"{NAME}-test")["StackStatus"] == "CREATE_COMPLETE"
    assert make(aws, "remove")[1].startswith(f"There is no stack {IT}.")
