"""Tests that a stack update neither mixes versions nor replaces the table or the bus."""

from __future__ import annotations

import ast
import hashlib
import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests import ROOT
from tools.lab.emulator.translate import Translation

IRREPLACEABLE = ("Table", "Bus", "AlertTopic")
"""The table records each address's holder. Nodes and operators refer to the others by name."""


def create_only(resource_type: str) -> set[str]:
    """Return the properties whose change replaces the resource, per CloudFormation's schema."""
    # This import is slow, and every worker would repeat it during the collection.
    from cfnlint.schema import manager  # type: ignore[import-untyped]  # noqa: PLC0415

    schema = manager.PROVIDER_SCHEMA_MANAGER.get_resource_schema(
        "eu-central-1", resource_type
    ).schema
    pointers = [*schema["createOnlyProperties"], *schema.get("conditionalCreateOnlyProperties", ())]
    return {pointer.split("/")[2] for pointer in pointers}


def depends_on(value: Any, names: set[str]) -> set[str]:
    """Return the parameters and conditions that a template value refers to."""
    text = json.dumps(value)
    references = set(re.findall(r'"Ref": "([^"]+)"', text)) | set(
        re.findall(r"\$\{([^}]+)\}", text)
    )
    references |= set(re.findall(r'"(?:Fn::If|Condition)": \[?"([^"]+)"', text))
    return references & names


def variable_names(translation: Translation) -> set[str]:
    return {*translation.template["Parameters"], *translation.template.get("Conditions", {})}


@pytest.mark.parametrize("logical_id", IRREPLACEABLE)
def test_no_parameter_affects_property_that_requires_replacement(
    translation: Translation, resources: dict[str, Any], logical_id: str
) -> None:
    resource = resources[logical_id]
    immutable = create_only(resource["Type"])
    assert immutable
    names = variable_names(translation)
    for name in immutable & resource["Properties"].keys():
        assert depends_on(resource["Properties"][name], names) == set(), name
    assert "Condition" not in resource


def test_helpers_detect_parameter_references_and_create_only_properties(
    translation: Translation,
) -> None:
    names = variable_names(translation)
    assert depends_on({"Fn::Sub": "x-${KmsKeyArn}"}, names) == {"KmsKeyArn"}
    assert depends_on([{"Ref": "NotifyEmail"}], names) == {"NotifyEmail"}
    assert depends_on({"Fn::If": ["HasEmail", "a", "b"]}, names) == {"HasEmail"}
    assert create_only("AWS::DynamoDB::Table") >= {"TableName", "KeySchema"}


@pytest.mark.parametrize(
    ("logical_id", "module"),
    [
        ("Arbitration", "arbitration"),
        ("Reconciler", "reconciler"),
        ("Api", "api"),
        ("ReadOnlyApi", "read_only_api"),
    ],
)
def test_function_code_is_one_import_of_a_stable_name(
    translation: Translation, resources: dict[str, Any], logical_id: str, module: str
) -> None:
    """During an update, the previous release's handler runs with the new layers.

    Never change the names in this test, because deployed handlers import them.
    """
    folder = translation.code[logical_id].path
    assert folder is not None
    assert resources[logical_id]["Properties"]["Handler"] == "handler.lambda_handler"
    assert {path.name for path in folder.iterdir()} - {"__pycache__"} == {"handler.py"}
    _docstring, *statements = ast.parse((folder / "handler.py").read_text()).body
    assert [ast.unparse(statement) for statement in statements] == [
        f"from eip_arbiter.entry_points.{module} import lambda_handler",
        "__all__ = ['lambda_handler']",
    ]


def test_powertools_layer_is_deployed_from_a_build_of_the_current_lock_file(
    template_file: Path,
) -> None:
    """layers/powertools/Makefile derives the directory's name in the same way."""
    lock = (ROOT / "layers/powertools/requirements.txt").read_text()
    name = f"run-sam-build-first-{hashlib.sha256(lock.encode()).hexdigest()[:8]}"
    deployed = re.findall(r"ContentUri: \.aws-sam/build/(.+)", template_file.read_text())
    assert deployed == [name], f"In template.yaml, end the ContentUri of Powertools in {name}"


def test_stateful_resources_are_retained_on_deletion_and_replacement(
    resources: dict[str, Any],
) -> None:
    stateful_types = {"AWS::DynamoDB::Table", "AWS::S3::Bucket", "AWS::EFS::FileSystem"}
    stateful_resources = {name: r for name, r in resources.items() if r["Type"] in stateful_types}
    assert stateful_resources.keys() == {"Table"}
    for resource in stateful_resources.values():
        assert resource["DeletionPolicy"] == resource["UpdateReplacePolicy"] == "Retain"


def test_managed_policies_keep_their_descriptions(resources: dict[str, Any]) -> None:
    """A changed description replaces the policy, and users' roles would keep the old policy."""
    resource_type = "AWS::IAM::ManagedPolicy"
    immutable = {
        name: {
            key: r["Properties"][key] for key in create_only(resource_type) & r["Properties"].keys()
        }
        for name, r in resources.items()
        if r["Type"] == resource_type
    }
    assert immutable == {
        "NodePolicy": {
            "Description": "What a cluster node may do; attach it to the instances' role"
        },
        "OperatorPolicy": {"Description": "Full access to the EIP Arbiter CLI and dashboard"},
        "ReadOnlyPolicy": {"Description": "Read-only access to the EIP Arbiter CLI and dashboard"},
    }


def test_explicit_resource_names_include_stack_name(resources: dict[str, Any]) -> None:
    """Names must not collide between stacks in one account. Dashboard names are also global."""
    explicit_names = {
        (logical_id, name): json.dumps(value)
        for logical_id, resource in resources.items()
        for name, value in resource["Properties"].items()
        if name in create_only_names(resource["Type"])
    }
    assert {"Bus", "CloudWatchDashboard", "Logs"} <= {
        logical_id for logical_id, _ in explicit_names
    }
    for (logical_id, name), value in explicit_names.items():
        assert "AWS::StackName" in value, f"{logical_id}.{name}"
    assert "AWS::Region" in explicit_names["CloudWatchDashboard", "DashboardName"]
    layers = [name for logical_id, name in explicit_names if name == "LayerName"]
    assert len(layers) == 3


def create_only_names(resource_type: str) -> set[str]:
    names = {"LayerName", "FunctionName", "RoleName", "DashboardName", "LogGroupName", "QueueName"}
    names |= {"TopicName", "TableName", "ManagedPolicyName", "AlarmName"}
    names |= {"Name"} if resource_type in {"AWS::Events::EventBus", "AWS::Events::Rule"} else set()
    types_that_reference_function = {"AWS::Lambda::Permission", "AWS::Lambda::EventInvokeConfig"}
    return names - {"FunctionName"} if resource_type in types_that_reference_function else names
