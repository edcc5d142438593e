"""Tests the check of a restored resource agent's permissions and parameters.

Instance metadata, the AWS CLI and EC2 are stubs. As on AWS, the fallback's policy allows every call
that lacks the word for leaving in its User-Agent.
"""

from __future__ import annotations

import json
import re
import xml.etree.ElementTree as ET
from types import SimpleNamespace
from urllib.parse import parse_qsl

import pytest
from eip_agent.aws.client import Credentials
from eip_agent.aws.http import HttpConnection
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_agent.pacemaker import movers, runner
from eip_agent.setup import SetupError
from eip_agent.setup.probes import callers, ec2_checks
from eip_agent.setup.swap.edits import Probe

IP = "203.0.113.10"
AWSEIP = {"elastic_ip": IP, "allocation_id": "eipalloc-1"}
OVERLAY = {"ip": "10.99.0.10", "routing_table": "rtb-1,rtb-2"}
ASSOCIATE, DISASSOCIATE = "AssociateAddress", "DisassociateAddress"


def build_table(name, interface):
    route = {"DestinationCidrBlock": "10.99.0.10/32", "NetworkInterfaceId": interface}
    return {"RouteTableId": name, "Routes": [route]}


def build_item(address):
    tags = {key[0].lower() + key[1:]: value for key, value in address.items()}
    return "<item>" + "".join(f"<{tag}>{tags[tag]}</{tag}>" for tag in tags) + "</item>"


class FakeEc2:
    def __init__(self):
        self.errors, self.is_denying_all, self.script, self.commands = {}, False, "", []
        self.address = {
            "PublicIp": IP,
            "AllocationId": "eipalloc-1",
            "AssociationId": "eipassoc-1",
            "InstanceId": "i-1",
            "PrivateIpAddress": "10.0.0.5",
        }
        self.addresses = [self.address]
        self.tables = [build_table("rtb-1", "eni-1"), build_table("rtb-2", "eni-1")]
        self.tables.append(build_table("rtb-of-another-vpc", "eni-9"))

    def get_error(self, action, user_agent, *, is_dry_run):
        assert is_dry_run or action.startswith("Describe")
        if self.is_denying_all and "eip-agent-leave" in user_agent:
            return "UnauthorizedOperation"
        return self.errors.get(action, "DryRunOperation" * is_dry_run)

    def run_cli(self, *command, environment, **_):
        self.commands.append((command, dict(environment)))
        if "assume-role" in command:
            keys = "AccessKeyId", "SecretAccessKey", "SessionToken"
            return json.dumps({"Credentials": dict.fromkeys(keys, "of-role")})
        action = command[command.index("ec2") + 1].title().replace("-", "")
        user_agent = environment.get("AWS_EXECUTION_ENV", "")
        if code := self.get_error(action, user_agent, is_dry_run="--dry-run" in command):
            return f"DeprecationWarning: {'x' * 250}\n\nAn error occurred ({code}) when calling"
        return json.dumps({"Addresses": self.addresses, "RouteTables": self.tables})

    def respond(self, _method, _path, body, headers):
        parameters = dict(parse_qsl(body.decode()))
        action, user_agent = parameters["Action"], headers.get("user-agent", "")
        if code := self.get_error(action, user_agent, is_dry_run="DryRun" in parameters):
            return 400, f"<Response><Errors><Error><Code>{code}</Code></Error></Errors></Response>"
        items = "".join(map(build_item, self.addresses))
        items = f"<addressesSet>{items}</addressesSet>"
        return 200, f"<{action}Response>{items}</{action}Response>"


@pytest.fixture
def ec2(monkeypatch):
    fake = FakeEc2()
    metadata = SimpleNamespace(
        identity=lambda: Identity("i-1", "eu-central-1", "111122223333", "aws"),
        interfaces=lambda: {"eni-1": ["10.0.0.5", "10.0.0.6"]},
        credentials=lambda: Credentials("key", "secret"),
        server_date="",
    )
    monkeypatch.setattr(callers, "ImdsClient", lambda _: metadata)
    monkeypatch.setattr("eip_agent.aws.session.ImdsClient", lambda _: metadata)
    monkeypatch.setattr(runner, "run", fake.run_cli)
    monkeypatch.setattr(HttpConnection, "request", lambda _, *request: fake.respond(*request))
    monkeypatch.setattr(movers, "read_script", lambda _: fake.script)
    return fake


def find_refusal(agent, values, *, meta="", is_running=True, allocation_id=""):
    primitive = ET.Element("primitive", id="eip", provider="heartbeat", type=agent)
    ET.SubElement(ET.SubElement(primitive, "meta_attributes"), "nvpair", name=meta, value="true")
    settings = Settings(cluster_id="web", endpoints="ipv4")
    try:
        ec2_checks.check(
            Probe(primitive, (), is_running, allocation_id=allocation_id), values, settings
        )
    except SetupError as error:
        return str(error)
    return ""


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize(
    ("agent", "values", "script", "actions"),
    [
        ("awseip", AWSEIP, "", [ASSOCIATE, "DescribeAddresses", "DescribeInstances", DISASSOCIATE]),
        ("aws-vpc-move-ip", OVERLAY, "", ["DescribeRouteTables", "ReplaceRoute"]),
        ("eip", AWSEIP, "ec2-describe-addresses", [ASSOCIATE, "DescribeAddresses"]),
        ("mine", {}, "ec2.disassociate_address()", [ASSOCIATE, DISASSOCIATE]),
    ],
)
def test_every_action_that_only_the_fallback_allows_is_named(  # noqa: PLR0917
    ec2, agent, values, script, actions, is_running
):
    ec2.script = script
    assert find_refusal(agent, values, is_running=is_running) == ""
    ec2.is_denying_all = True
    assert re.findall(r"ec2:(\w+)", find_refusal(agent, values, is_running=is_running)) == actions


def test_only_the_missing_action_is_named(ec2):
    ec2.errors[ASSOCIATE] = "UnauthorizedOperation"
    assert re.findall(r"ec2:(\w+)", find_refusal("awseip", AWSEIP)) == [ASSOCIATE]


def test_advised_mark_lets_an_agent_with_its_own_credentials_pass(ec2):
    ec2.is_denying_all = True
    (meta,) = re.findall(r"--set-parameter (\S+)", find_refusal("mine", {}))
    assert find_refusal("mine", {}, meta=meta) == ""
    assert "lacks" in find_refusal("awseip", AWSEIP, meta=meta)


def test_other_error_is_no_success(ec2):
    ec2.errors[DISASSOCIATE] = "RequestLimitExceeded"
    assert "RequestLimitExceeded" in find_refusal("awseip", AWSEIP)


@pytest.mark.parametrize("agent", ["awseip", "mine"])
def test_released_ip_is_refused_for_a_stopped_resource(ec2, agent):
    ec2.addresses.clear()
    assert "has no Elastic IP" in find_refusal(agent, AWSEIP, is_running=False)


@pytest.mark.parametrize(
    ("changes", "fault"),
    [
        ({"allocation_id": "eipalloc-0"}, "allocation_id must be eipalloc-1"),
        ({"private_ip_address": "10.0.0.6"}, "private_ip_address must be 10.0.0.5"),
        ({"private_ip_address": "10.0.1.6"}, "does not have the private_ip_address 10.0.1.6"),
    ],
)
@pytest.mark.usefixtures("ec2")
def test_outdated_parameter_is_named(changes, fault):
    assert fault in find_refusal("awseip", AWSEIP | changes)


@pytest.mark.parametrize("old", ["eipalloc-0", "203.0.113.9"])
def test_home_made_agent_that_names_an_earlier_ip_is_refused(ec2, old):
    ec2.addresses.append({"PublicIp": "203.0.113.9", "AllocationId": "eipalloc-0"})
    assert find_refusal("mine", {"address": IP}, allocation_id="eipalloc-1") == ""
    assert f"and not {old}" in find_refusal("mine", {"address": old}, allocation_id="eipalloc-1")


def test_standby_node_must_not_lose_its_own_elastic_ip(ec2):
    ec2.addresses.append(ec2.address | {"PublicIp": "203.0.113.99"})
    ec2.address["InstanceId"] = "i-2"
    assert "displace 203.0.113.99" in find_refusal("awseip", AWSEIP, is_running=False)
    secondary = AWSEIP | {"private_ip_address": "10.0.0.6"}
    assert find_refusal("awseip", secondary, is_running=False) == ""


@pytest.mark.parametrize(("cluster", "is_refused"), [("other", False), ("web", True)])
def test_ip_that_this_cluster_is_replacing_is_refused(ec2, cluster, is_refused):
    tags = {"eip-arbiter:replaces": IP, "eip-arbiter:cluster": cluster}
    pairs = [{"Key": key, "Value": value} for key, value in tags.items()]
    ec2.addresses.append({"PublicIp": "203.0.113.20", "Tags": pairs})
    refusal = find_refusal("awseip", AWSEIP)
    assert (bool(refusal), "is replacing" in refusal) == (is_refused, is_refused)
    ec2.addresses[-1]["AssociationId"] = "eipassoc-2"
    assert ("has replaced" in find_refusal("awseip", AWSEIP)) == is_refused


@pytest.mark.usefixtures("ec2")
def test_exactly_the_tables_that_route_to_this_cluster_must_be_listed():
    def check(tables):
        return find_refusal("aws-vpc-move-ip", OVERLAY | {"routing_table": tables})

    assert check("rtb-1, rtb-2") == ""
    assert "routing_table must include rtb-2" in check("rtb-1")
    assert "no route to 10.99.0.10/32 in rtb-3" in check("rtb-1,rtb-2,rtb-3")


def test_stock_agent_is_checked_with_its_own_cli_and_profile(ec2):
    assert find_refusal("awseip", AWSEIP | {"awscli": "aws --no-paginate", "profile": "ha"}) == ""
    assert {" ".join(command[:6]) for command, _ in ec2.commands} == {
        "aws --no-paginate --output json --profile ha"
    }


def test_route_tables_of_another_account_are_checked_with_the_agents_role(ec2):
    assert find_refusal("aws-vpc-move-ip", OVERLAY | {"routing_table_role": "arn"}) == ""
    calls = {
        ("--profile" in command, env["AWS_SESSION_TOKEN"]) for command, env in ec2.commands[1:]
    }
    assert calls == {(False, "of-role")}
