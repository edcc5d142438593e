"""The Terraform modules name what the template, the release and the tags are really called.

`test_release.py` applies them. This reads them, by a parser of Terraform's language, so that it
also holds where Terraform is missing.
"""

from __future__ import annotations

import json
import re
from typing import Any

import hcl2
import pytest
from eip_agent import __version__
from eip_arbiter.aws import routes, tags
from eip_arbiter_cli import account
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests.e2e.deploy.emulator import REGION, ROOT
from tests.e2e.deploy.terraform import Terraform

EXAMPLES = ROOT / "examples/terraform"
TEMPLATE: dict[str, Any] = yaml_parse((ROOT / "template.yaml").read_text())
STAND_IN = """
provider "aws" {
  region                      = "eu-central-1"
  access_key                  = "test"
  secret_key                  = "test"
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}

variable "release" {}

variable "policy" {}

resource "terraform_data" "stack" {
  input = { release = var.release, policy = var.policy }
}

module "web" {
  source     = "../cluster"
  cluster_id = "web"
  node_role  = "nodes"
  arbiter = {
    bus_name        = "bus"
    table_name      = "table"
    function_url    = "none"
    node_policy_arn = terraform_data.stack.output.policy
  }
  nodes = {
    n1 = { instance_id = "i-1" }
    n2 = { instance_id = "i-2", options = { interface = terraform_data.stack.id } } # not known yet
  }
  addresses = { eip = { allocation_id = "eipalloc-1" } }
  overlay_ips = {
    vip = {
      destination  = "10.99.0.10/32"
      route_tables = { a = "rtb-1", b = "rtb-2" }
      options      = { require-address = "true" }
    }
    db = { destination = "10.99.0.11/32", route_tables = { a = "rtb-1" } }
  }
}
"""
"""A stack whose outputs are unknown while it changes: so it is with AWS providers from 5.13 on."""
TABLES_1, TABLES_2 = (
    f'{{ destination = "10.99.0.1{n}/32", route_tables = {{ a = "rtb-{n}" }} }}' for n in (1, 2)
)
OF_AN_INSTANCE = {tags.TAG_INTERFACE, tags.TAG_NOFAILOVER, tags.TAG_PRIORITY}
OF_A_ROUTE = {tags.TAG_REQUIRE_ADDRESS}
OF_AN_ADDRESS = {tags.TAG_PRIVATE_IP_INDEX, tags.TAG_REQUIRE_ADDRESS}


def text(folder: str) -> str:
    """All files of a module, each of which the parser takes."""
    files = sorted((EXAMPLES / folder).glob("*.tf"))
    assert files
    for file in files:
        hcl2.loads(file.read_text())
    return "\n".join(file.read_text() for file in files)


def options(variable: str) -> set[str]:
    """The tags that the module lets a user set by a variable's `options`."""
    declared = text("cluster").partition(f'variable "{variable}"')[2].partition("\nvariable ")[0]
    (listed,) = re.findall(r"\.options\),\s*\[(.*?)\]", declared, re.DOTALL)
    return {f"eip-arbiter:{name}" for name in re.findall(r'"(.+?)"', listed)}


def test_the_outputs_that_are_read_are_the_templates() -> None:
    read = re.findall(r'\.outputs\["(\w+)"\]', text("control-plane"))
    assert len(read) >= 6
    assert set(read) <= TEMPLATE["Outputs"].keys()


def test_join_terraform_and_the_reference_have_the_tags_that_the_arbiter_reads() -> None:
    assert options("nodes") == OF_AN_INSTANCE
    assert options("addresses") == OF_AN_ADDRESS
    assert options("overlay_ips") == OF_A_ROUTE
    read = {v for m in (tags, routes) for name, v in vars(m).items() if name.startswith("TAG_")}
    read.add(routes.ROUTE_TAG_PREFIX)
    key = "(eip-arbiter:[a-z-]+:?)"
    said = set(re.findall(f'"{key}', text("cluster")))
    assert said | OF_AN_INSTANCE | OF_AN_ADDRESS == read
    reference = (ROOT / "docs/reference/configuration.md").read_text()
    assert set(re.findall(rf"^\| `{key}", reference, re.MULTILINE)) == read
    joined = {v for v in vars(account).values() if isinstance(v, str) and re.fullmatch(key, v)}
    assert said <= joined <= read


def test_the_example_deploys_this_version_with_parameters_that_there_are() -> None:
    example = text("example")
    assert re.findall(r'release\s*= "(.+)"', example) == [__version__]
    (given,) = re.findall(r"parameters = \{(.*?)\}", example)
    assert set(re.findall(r"(\w+) =", given)) <= TEMPLATE["Parameters"].keys()


@pytest.fixture(scope="module")
def terraform(tmp_path_factory: pytest.TempPathFactory) -> Terraform:
    made = Terraform(tmp_path_factory.mktemp("terraform"))
    made.use("http://127.0.0.1:9", REGION, "releases", ["i-1", "i-2", "eni-2"], "e-1")
    return made


def test_a_route_table_has_a_tag_for_each_address_and_one_for_all(terraform: Terraform) -> None:
    here = terraform.examples / "tagged"
    here.mkdir()
    (here / "main.tf").write_text(STAND_IN)
    terraform.run("get", at="tagged")
    given = ("-var=release=1", "-var=policy=arn:aws:iam::123456789012:policy/p", "-refresh=false")
    planned = terraform.run("plan", *given, at="tagged")
    made = r'\+ key +=\s"(.+)"\n.*\+ resource_id = "(rtb-.+)"\n.*\+ value +=\s"(.+)"'
    tagged = re.findall(made, planned)
    assert sorted(tagged) == [
        (
            "eip-arbiter:route:10.99.0.10/32",
            "rtb-1",
            "web resource=vip stack=bus require-address=true",
        ),
        (
            "eip-arbiter:route:10.99.0.10/32",
            "rtb-2",
            "web resource=vip stack=bus require-address=true",
        ),
        ("eip-arbiter:route:10.99.0.11/32", "rtb-1", "web resource=db stack=bus"),
        ("eip-arbiter:routes", "rtb-1", "yes"),
        ("eip-arbiter:routes", "rtb-2", "yes"),
    ]


def deployed(stack: dict[str, str], attached: str) -> str:
    """Terraform's state: a stack with these outputs, and the policy that the nodes' role has."""
    known = {"value": stack, "type": ["object", dict.fromkeys(stack, "string")]}
    attachment = {"id": "nodes-1", "role": "nodes", "policy_arn": attached}
    resources: list[dict[str, Any]] = [
        {
            "type": "terraform_data", "name": "stack",
            "provider": 'provider["terraform.io/builtin/terraform"]',
            "instances": [{"attributes": {"id": "1", "input": known, "output": known}}],
        },
        {
            "module": "module.web", "type": "aws_iam_role_policy_attachment", "name": "nodes",
            "provider": 'provider["registry.terraform.io/hashicorp/aws"]',
            "instances": [{"attributes": attachment}],
        },
    ]  # fmt: skip
    return json.dumps({"version": 4, "resources": [{"mode": "managed", **r} for r in resources]})


def test_the_nodes_keep_their_rights_while_the_stack_updates(terraform: Terraform) -> None:
    here = terraform.examples / "stand-in"
    here.mkdir()
    (here / "main.tf").write_text(STAND_IN)
    terraform.run("get", at="stand-in")

    def plan(release: str, policy: str, *options: str, status: int = 0) -> str:
        given = (f"-var=release={release}", f"-var=policy={policy}", "-refresh=false", *options)
        return terraform.run("plan", *given, status=status, at="stand-in")

    attachment = "module.web.aws_iam_role_policy_attachment.nodes"
    old, new = "arn:aws:iam::123456789012:policy/old", "arn:aws:iam::123456789012:policy/new"
    (here / "terraform.tfstate").write_text(deployed({"release": "1", "policy": old}, old))
    updated = plan("2", old)
    assert "terraform_data.stack will be updated" in updated
    assert attachment not in updated

    # Another control plane has another policy. That is said, and what is said helps.
    (here / "terraform.tfstate").write_text(deployed({"release": "1", "policy": new}, old))
    assert f"-replace={attachment}".replace("web", "NAME") in plan("1", new, status=1)
    assert f'"{old}" -> "{new}"' in plan("1", new, f"-replace={attachment}")
