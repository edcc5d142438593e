"""The table of limits in the requirements, and the Terraform module, match the constants."""

from __future__ import annotations

import re

from eip_arbiter_cli.provision.fallback_plan import _MAX_INLINE_CHARACTERS
from eip_contract import report, tags
from eip_contract.service import MAX_SERVICE_ENTRIES
from eip_contract.validation import NAME_PATTERN

from tests import ROOT


def read_module(name: str) -> str:
    return "".join(file.read_text() for file in sorted((ROOT / "terraform" / name).glob("*.tf")))


def test_table_has_the_value_of_each_constant() -> None:
    section = (ROOT / "docs/requirements.md").read_text().split("## Limits")[1].split("\n## ")[0]
    rows = re.findall(r"^\| (.+?) \| ([\d,]+) \|", section, re.MULTILINE)
    stack_name = re.search(r'\{0,(\d+)\}\$", var\.name', read_module("control-plane"))
    assert stack_name
    assert {item: int(limit.replace(",", "")) for item, limit in rows} == {
        "Nodes in a cluster": report.MAX_NODES,
        "Floating IPs in a cluster": report.MAX_RESOURCES,
        "Characters in the name of a cluster, node or followed resource": report.MAX_NAME_LENGTH,
        "Characters in a stack's name": int(stack_name[1]) + 1,
        "Tags on an instance, interface, Elastic IP or route table": tags.MAX_TAGS,
        "Overlay IPs in a route table": tags.MAX_TAGS - len([tags.TAG_ROUTES]),
        "Characters in a tag's value": tags.MAX_TAG_VALUE_LENGTH,
        "Network interfaces for floating IPs on a node": 1,
        "Index of an Elastic IP's [private IP](network.md#private-ips)": tags.MAX_PRIVATE_IP_INDEX,
        "Characters in the inline policies of a node's role": _MAX_INLINE_CHARACTERS,
        "KB in the last reports of all nodes": report.MAX_STORED_REPORTS_KB,
    }
    assert f"names up to {MAX_SERVICE_ENTRIES}." in section


def test_constants_agree_with_the_format_of_a_report() -> None:
    assert NAME_PATTERN.match("n" * report.MAX_NAME_LENGTH)
    assert not NAME_PATTERN.match("n" * (report.MAX_NAME_LENGTH + 1))
    assert MAX_SERVICE_ENTRIES >= report.MAX_NODES


def test_terraform_module_checks_the_same_limits() -> None:
    module = read_module("cluster")
    assert sorted(map(int, re.findall(r"<= (\d+)", module))) == [
        report.MAX_RESOURCES,
        report.MAX_NODES,
        tags.MAX_PRIVATE_IP_INDEX,
        tags.MAX_TAG_VALUE_LENGTH,
        _MAX_INLINE_CHARACTERS,
    ]
    pattern = "^" + NAME_PATTERN.pattern.replace(r"\Z", "$")
    assert re.findall(r'regex\("(.+?)"', module) == [pattern] * 3
