"""Validates the documented commands that tests cannot run because they need AWS or a node."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from typing import Any

import botocore.session
import pytest
from botocore import xform_name
from eip_agent import __version__
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT
from tests.docs.pages import (
    DOCS,
    ON_A_NODE,
    REAL_ACCOUNT,
    Block,
    count_blocks,
    read_blocks,
    split_commands,
)

PAGES = [
    "../README.md",
    "../CONTRIBUTING.md",
    *sorted(str(path.relative_to(DOCS)) for path in DOCS.rglob("*.md")),
]
ALL_TEXT = "\n".join((DOCS / page).read_text() for page in PAGES)
BLOCKS = [
    block
    for page in [*PAGES, "../CHANGELOG.md"]
    for block in read_blocks(page)
    if block.mark in {REAL_ACCOUNT, ON_A_NODE}
]

AWS_GLOBAL_OPTIONS = {"output", "query", "region", "cli-binary-format"}
AWS_CUSTOM_COMMANDS = {
    ("cloudformation", "deploy"): {
        "template-file", "stack-name", "capabilities", "parameter-overrides", "s3-bucket",
    },
    ("ec2", "authorize-security-group-ingress"): {
        "group-id", "protocol", "port", "source-group", "cidr",
    },
    ("dynamodb", "wait"): {"table-name"},
    ("ec2", "wait"): {"instance-ids"},
    ("s3", "cp"): {"recursive"},
    ("s3", "presign"): {"expires-in"},
}  # fmt: skip
"""The options that the AWS CLI adds to the API, and that are therefore unknown to botocore."""
BUILD_OUTPUTS = {
    "dist/eip-agent-example.sh",
    f"dist/release/eip_arbiter-{__version__}-py3-none-any.whl",
    "dist/release/stack",
    "dist/release/stack/template.yaml",
}


def find_calls(program: str) -> list[list[str]]:
    """Return the arguments of each documented call of the program, even inside `$(...)`."""
    calls = []
    for line in (line for block in BLOCKS for line in split_commands(block.text)):
        # Turn each command substitution into a separate command.
        flattened = re.sub(r'"?\$\(', " ; ", line).replace(')"', " ; ")
        lexer = shlex.shlex(flattened, posix=True, punctuation_chars=";|&")
        lexer.whitespace_split = True
        command: list[str] = []
        for token in [*lexer, ";"]:
            if set(token) <= set(";|&"):
                if command and command[0] == program:
                    calls.append(command[1:])
                command = []
            else:
                command.append(token)
    return calls


def extract_options(arguments: list[str]) -> set[str]:
    """Return the names of the long options, without the leading dashes."""
    return {argument[2:].partition("=")[0] for argument in arguments if argument.startswith("--")}


def format_test_id(arguments: list[str]) -> str:
    return " ".join(arguments[:2])


def load_template(path: str) -> Any:
    return yaml_parse((ROOT / path).read_text())


def test_commands_are_found_in_the_documentation() -> None:
    """Guard against a parser that finds nothing, which would disable the other tests."""
    assert len(BLOCKS) >= 8
    assert len(find_calls("aws")) >= 5


@pytest.mark.parametrize(
    "page", ["getting-started.md", "leave.md", "overlay-ip.md", "trial.md", "two-instances.md"]
)
def test_every_block_of_a_setup_guide_is_marked_for_testing(page: str) -> None:
    assert count_blocks(page) == len(read_blocks(page))


@pytest.mark.parametrize("block", BLOCKS, ids=str)
def test_block_has_valid_shell_syntax(block: Block) -> None:
    subprocess.run(["bash", "-n"], input=block.text, text=True, check=True, timeout=60)


@pytest.mark.parametrize("block", BLOCKS, ids=str)
def test_block_refers_only_to_existing_files(block: Block) -> None:
    relative_path = r"(?<![\w/:.-])(?:\.|dist|events|examples|node_agent|tools)/[\w./-]+"
    for path in re.findall(relative_path, block.text):
        assert path in BUILD_OUTPUTS or (ROOT / path).exists(), path


@pytest.mark.parametrize("arguments", find_calls("aws"), ids=format_test_id)
def test_aws_command_and_its_options_exist(arguments: list[str]) -> None:
    service, command = arguments[:2]
    valid_options = AWS_CUSTOM_COMMANDS.get((service, command))
    if valid_options is None:
        model = botocore.session.get_session().get_service_model(service)
        operations = {xform_name(name, "-"): name for name in model.operation_names}
        shape: Any = model.operation_model(operations[command]).input_shape
        valid_options = {xform_name(name, "-") for name in shape.members}
    options = {option.removeprefix("no-") for option in extract_options(arguments)}
    assert options <= valid_options | AWS_GLOBAL_OPTIONS


def test_documented_stack_outputs_exist() -> None:
    outputs = {
        name
        for directory in (".", "examples/cluster", "examples/shared-vpc")
        for name in load_template(f"{directory}/template.yaml")["Outputs"]
    }
    documented = set(re.findall(r"OutputKey=='(\w+)'", ALL_TEXT))
    assert documented
    assert documented <= outputs


def test_example_cluster_command_sets_all_required_parameters_and_no_unknown_ones() -> None:
    template = "examples/cluster/template.yaml"
    parameters = load_template(template)["Parameters"]
    required = {name for name, parameter in parameters.items() if "Default" not in parameter}
    (block,) = (block for block in BLOCKS if template in block.text)
    assert required <= set(re.findall(r"\b([A-Z]\w+)=", block.text)) <= set(parameters)


@pytest.mark.parametrize("page", PAGES)
def test_documented_make_targets_exist(page: str) -> None:
    targets = set(re.findall(r"(?m)^([\w-]+):", (ROOT / "Makefile").read_text()))
    for arguments in re.findall(r"(?m)(?:^|`)make((?: [a-z][\w-]*)+)", (DOCS / page).read_text()):
        assert set(arguments.split()) <= targets


def test_documented_event_files_are_api_requests() -> None:
    paths = re.findall(r"--event-file ([\w./-]+)", ALL_TEXT)
    assert paths
    for path in paths:
        assert "action" in json.loads((ROOT / path).read_text())


@pytest.mark.parametrize("page", PAGES)
def test_relative_links_point_to_existing_files(page: str) -> None:
    path = DOCS / page
    for link in re.findall(r"\]\(([^)#\s]+)(?:#[^)]*)?\)", path.read_text()):
        if not link.startswith(("http://", "https://", "mailto:")):
            assert (path.parent / link).exists(), link
