"""What the CIB shows about the fence devices for the peer n1."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.fence_devices import check_devices
from eip_contract.report import CheckCode

from tests.support.agent.cibs import cib

OWN, OTHER = "i-0123456789abcdef0", "i-0fedcba9876543210"
PASSED, WRONG = CheckCode.PASSED, CheckCode.WRONG_INSTANCE
MISSING, FAILED = CheckCode.NO_FENCE_DEVICE, CheckCode.FENCE_DEVICE_FAILED


def build_device(name: str, agent: str = "fence_aws", **parameters: str) -> str:
    pairs = "".join(f"<nvpair name='{key}' value='{value}'/>" for key, value in parameters.items())
    attributes = f"<instance_attributes>{pairs}</instance_attributes>"
    return f"<primitive id='{name}' class='stonith' type='{agent}'>{attributes}</primitive>"


def check(
    resources: str,
    registered: str = "a",
    failed: str = "",
    levels: tuple[str, ...] = (),
    published: str = f"eip-arbiter-instance={OWN}@1",
) -> CheckCode:
    """Return the result for n1. The name of each device is one letter."""
    root = ET.fromstring(cib(resources, transient={"n1": published}))  # noqa: S314
    topology = ET.SubElement(root.findall("configuration")[0], "fencing-topology")
    for devices in levels:
        ET.SubElement(topology, "fencing-level", target="n1", devices=devices)
    return check_devices(Configuration(root, ()), "n1", list(registered), list(failed))


@pytest.mark.parametrize(
    ("host_map", "code"),
    [
        (f"n1:{OWN};n2:{OTHER}", PASSED),
        (f"n1={OWN} n2={OTHER};", PASSED),
        (f"n11:{OTHER};db-n1:{OTHER};n1.internal:{OTHER};n1:{OWN}", PASSED),
        (f"n1:{OTHER},{OWN}", PASSED),
        ("n1:3;n2:4", PASSED),
        ("n1:i-db-primary", PASSED),
        ("", PASSED),
        (f"n2:{OTHER}", MISSING),
        (f"n1:{OTHER};n2:{OWN}", WRONG),
        (f"n2={OWN}\tn1={OTHER}", WRONG),
        (f"N1:{OTHER}", WRONG),
        (f"n1:{OTHER},i-0fedcba9", WRONG),
        (f"n1:{OWN[:-1]}", WRONG),
        (f"n1:{OWN}0", WRONG),
    ],
)
def test_host_map_is_compared_with_the_published_id(host_map: str, code: CheckCode) -> None:
    device = build_device("a", pcmk_host_map=host_map)
    assert check(device) == code
    assert check(device, published="") == (PASSED if code == WRONG else code)


def test_wrong_device_is_found_next_to_a_right_one_unless_it_is_unused() -> None:
    devices = build_device("a", pcmk_host_map=f"n1:{OWN}")
    devices += build_device("b", pcmk_host_map=f"n1:{OTHER}")
    assert (check(devices, "ab"), check(devices, "a")) == (WRONG, PASSED)
    assert check(devices, "ab", levels=("a",)) == PASSED
    assert check(devices, "ab", levels=("a", "b")) == WRONG


def test_host_map_of_a_template_counts() -> None:
    template = build_device("t", pcmk_host_map=f"n1:{OTHER}").replace("primitive", "template")
    assert check(f"{template}<primitive id='a' template='t'/>") == WRONG


@pytest.mark.parametrize(
    ("parameters", "code"),
    [
        ({"pcmk_host_list": "n2,N1"}, PASSED),
        ({"pcmk_host_list": "n2 n11"}, MISSING),
        ({"pcmk_host_list": "n1", "pcmk_host_map": "n2:4"}, PASSED),
        ({"pcmk_host_list": "n2", "pcmk_host_check": "none"}, PASSED),
        ({"pcmk_host_map": "n2:4", "pcmk_host_check": "dynamic-list"}, PASSED),
    ],
)
def test_device_counts_unless_its_static_list_omits_the_peer(
    parameters: dict[str, str], code: CheckCode
) -> None:
    assert check(build_device("a", **parameters)) == code


@pytest.mark.parametrize(
    ("registered", "failed", "levels", "code"),
    [
        ("", "", (), MISSING),
        ("ab", "a", (), PASSED),
        ("ab", "ab", (), FAILED),
        ("b", "", ("a",), MISSING),
        ("b", "", ("a,b",), MISSING),
        ("b", "", ("a", "b"), PASSED),
        ("ab", "a", ("a,b",), FAILED),
        ("ab", "a", ("a", "b"), PASSED),
        ("k", "", ("k", "a"), MISSING),
        ("ka", "", ("k", "a"), PASSED),
    ],
)
def test_every_device_of_one_level_must_be_usable(
    registered: str, failed: str, levels: tuple[str, ...], code: CheckCode
) -> None:
    devices = build_device("a") + build_device("b") + build_device("k", "fence_kdump")
    assert check(devices, registered, failed, levels) == code
