"""AWS accepts each resource policy that the project ships, as far as recordings show its rules."""

import json
import re

import botocore.session
import pytest
from samtranslator.yaml_helper import yaml_parse

from tests import ROOT
from tools.lab.emulator.policy_validation import list_policy_errors, list_resource_statements

TEMPLATES = [
    ROOT / "template.yaml",
    *sorted(ROOT.glob("examples/*/*.yaml")),
    *sorted(ROOT.glob("tools/acceptance/*.yaml")),
]
ARN = "arn:aws:lambda:eu-central-1:123456789012:function:f"


@pytest.mark.slow_after_first
@pytest.mark.parametrize("path", TEMPLATES, ids=lambda path: str(path.relative_to(ROOT)))
def test_template_has_no_invalid_resource_policy(path):
    for name, resource in yaml_parse(path.read_text())["Resources"].items():
        assert list_policy_errors(resource["Type"], resource.get("Properties", {})) == [], name


def test_only_templates_and_one_trust_policy_name_a_principal():
    """A policy that a command prints or creates would need its own validation."""
    patterns = "cli/src/**/*.py", "node_agent/src/**/*.py", "layers/**/*.py", "docs/**/*.md"
    patterns += "terraform/*/*.tf", "examples/**/*.tf", "examples/*.json"
    paths = [path for pattern in patterns for path in ROOT.glob(pattern)]
    (path,) = (each for each in paths if re.search(r'\bPrincipal"? *[:=]', each.read_text()))
    (document,) = re.findall(r"'(\{.*Principal.*\})'", path.read_text())
    assert list(list_resource_statements(json.loads(document)))
    assert list_policy_errors("AWS::IAM::Role", json.loads(document)) == []


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"Condition": {"Null": {"ec2:SourceInstanceARN": "true"}}}, "condition key ec2:"),
        ({"Action": ["lambda:InvokeFunction", "s3:GetObject"]}, "action s3:"),
        ({"Resource": [ARN, f"{ARN}:*"]}, "own ARN"),
        ({"Resource": f"{ARN}:1"}, "own ARN"),
        ({"Resource": "*"}, "own ARN"),
    ],
)
def test_function_policy_is_rejected_as_recorded(change, error):
    def validate(statement):
        properties = {"ResourceArn": ARN, "PolicyDocument": {"Statement": [statement]}}
        return list_policy_errors("AWS::Lambda::ResourcePolicy", properties)

    valid = {"Effect": "Deny", "Principal": "*", "Action": "lambda:Invoke*", "Resource": ARN}
    assert validate(valid) == []
    (message,) = validate(valid | change)
    assert error in message


def test_table_policy_denies_bulk_loads(resources):
    model = botocore.session.get_session().get_service_model("dynamodb")
    assert "StartBulkPutItems" in model.operation_names
    (statement,) = list_resource_statements(resources["Table"])
    assert "dynamodb:BulkPutItems" in statement["Action"]
