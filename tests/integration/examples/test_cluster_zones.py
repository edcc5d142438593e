"""The classic environment comes up in a region where a zone lacks its instance type."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.examples.example_cluster import PARAMETERS, ROOT, TEMPLATE
from tools.lab.emulator import custom_resources
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.offerings import not_offered
from tools.lab.emulator.stack import Stack, deploy_stack

TYPE = "t4g.micro"
A, B, C = (f"eu-central-1{letter}" for letter in "abc")


@pytest.fixture(scope="module")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    folder = tmp_path_factory.mktemp("zones")
    with AwsEmulator(ROOT / "template.yaml", work_dir=folder, minute_seconds=0) as made:
        yield made


@pytest.fixture(scope="module")
def usual(aws: AwsEmulator) -> Stack:
    return deploy(aws, "usual")


def deploy(aws: AwsEmulator, name: str, **parameters: str) -> Stack:
    return deploy_stack(aws.context, TEMPLATE, name, {**PARAMETERS, **parameters})


def zones(stack: Stack, kind: str = "") -> list[str]:
    subnets = (stack.resources[f"{which}{kind}Subnet"] for which in ("First", "Second"))
    return [subnet.properties["AvailabilityZone"] for subnet in subnets]


def ask(aws: AwsEmulator, stack: Stack, kind: str, **more: Any) -> dict[str, Any]:
    return custom_resources.send_request(
        aws.context, "Zones", kind, stack.resources["Zones"].properties, **more
    )


@pytest.mark.parametrize(("lacking", "taken"), [(A, [B, C]), (B, [A, C])])
def test_the_defaults_leave_out_a_zone_without_the_type(
    aws: AwsEmulator, lacking: str, taken: list[str]
) -> None:
    with not_offered(TYPE, lacking):
        stack = deploy(aws, f"without-{lacking}", OverlayIp="10.99.0.10")
    assert zones(stack) == zones(stack, "Client") == taken


def test_zones_that_are_set_are_taken_and_need_no_function(aws: AwsEmulator) -> None:
    stack = deploy(aws, "chosen", FirstZone=C, SecondZone=A)
    assert zones(stack) == [C, A]
    assert not any("Zone" in name for name in stack.resources)


def test_ec2_refuses_a_chosen_zone_without_the_type(aws: AwsEmulator) -> None:
    with not_offered(TYPE, B), pytest.raises(TemplateError, match=r"SecondNode.*\(Unsupported\)"):
        deploy(aws, "refused", FirstZone=A, SecondZone=B)


@pytest.mark.parametrize("name", ["FirstZone", "SecondZone"])
def test_one_zone_alone_is_refused(aws: AwsEmulator, name: str) -> None:
    with pytest.raises(TemplateError, match="Set both FirstZone and SecondZone"):
        deploy(aws, "half", **{name: C})


def test_an_update_keeps_the_zones_whatever_ec2_offers_now(aws: AwsEmulator, usual: Stack) -> None:
    was = usual.resources["Zones"]
    with not_offered(TYPE, A):
        answer = ask(aws, usual, "Update", PhysicalResourceId=was.ref)
    assert (answer["PhysicalResourceId"], answer["Data"]) == (was.ref, {"First": A, "Second": B})


def test_too_few_zones_are_an_answer_that_says_what_to_set(aws: AwsEmulator, usual: Stack) -> None:
    with not_offered(TYPE, A, B):
        answer = ask(aws, usual, "Create")
    assert (answer["Status"], answer["Reason"]) == (
        "FAILED",
        "Fewer than two zones offer t4g.micro. Set InstanceType, or FirstZone and SecondZone.",
    )


def test_it_answers_and_can_be_deleted_while_ec2_refuses(aws: AwsEmulator, usual: Stack) -> None:
    refusal = aws.faults.set("error", service="ec2", code="UnauthorizedOperation", status=403)
    try:
        failed = ask(aws, usual, "Create")
        assert failed["Status"] == "FAILED"
        assert "UnauthorizedOperation" in failed["Reason"]
        for made in (failed["PhysicalResourceId"], usual.resources["Zones"].ref):
            answer = ask(aws, usual, "Delete", PhysicalResourceId=made)
            assert (answer["Status"], answer["PhysicalResourceId"]) == ("SUCCESS", made)
    finally:
        refusal.clear()
