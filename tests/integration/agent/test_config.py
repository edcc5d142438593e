"""Loading and validation of the agent's settings."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from eip_agent.config import Settings, SettingsError, load_settings

from tests.support.agent.fake_node import ROOT, SOURCE_DIRS

MINIMAL_CONFIG = "[agent]\ncluster_id = c\nbus = b\ntable = tab\n"


def load(tmp_path: Path, text: str, **environ: str) -> Settings:
    path = tmp_path / "agent.conf"
    path.write_text(text)
    return load_settings(str(path), environ)


def test_sample_configuration_is_valid_with_the_three_required_settings() -> None:
    path = ROOT / "node_agent/etc/eip-agent.conf"
    with pytest.raises(
        SettingsError, match=r"cluster_id: required.*bus: required.*table: required"
    ):
        load_settings(str(path), {"EIP_AGENT_NODE_NAME": "n1"})
    overrides = {"NODE_NAME": "n1", "CLUSTER_ID": "web", "BUS": "eip-arbiter", "TABLE": "state"}
    settings = load_settings(str(path), {f"EIP_AGENT_{k}": v for k, v in overrides.items()})
    assert settings.cluster_id == "web"
    documented = {line.lstrip("#").split(" =")[0] for line in path.read_text().splitlines()}
    assert set(Settings.__dataclass_fields__) <= documented


def test_all_errors_are_reported_in_one_message(tmp_path: Path) -> None:
    text = "[agent]\nendpoints = x\ndomain = x\nfoo = 1\n[bar]\n"
    with pytest.raises(SettingsError) as caught:
        load(tmp_path, text, EIP_AGENT_RUN_DIR="relative")
    for name in ("cluster_id", "bus", "table", "endpoints", "domain", "foo", "bar"):
        assert name in str(caught.value)
    assert "run_dir: 'relative' is not an absolute path" in str(caught.value)


def test_environment_overrides_the_file(tmp_path: Path) -> None:
    settings = load(
        tmp_path,
        MINIMAL_CONFIG + "endpoints = ipv4\n",
        EIP_AGENT_ENDPOINTS="dualstack",
        EIP_AGENT_RESOURCES="eip, web",
        AWS_EC2_METADATA_SERVICE_ENDPOINT="http://127.0.0.1:9",
    )
    assert (settings.endpoints, settings.resources) == ("dualstack", ("eip", "web"))
    assert settings.metadata_endpoint == "http://127.0.0.1:9"


def test_service_endpoints_come_from_the_file_or_from_aws_variables(tmp_path: Path) -> None:
    events = "https://vpce-0a.events.eu-central-1.vpce.amazonaws.com"
    dynamodb = "https://vpce-0b.dynamodb.eu-central-1.vpce.amazonaws.com"
    lines = f"endpoint_url_events = {events}\nendpoint_url_dynamodb = {dynamodb}\n"
    settings = load(tmp_path, MINIMAL_CONFIG + lines)
    assert (settings.endpoint_url_events, settings.endpoint_url_dynamodb) == (events, dynamodb)
    settings = load(
        tmp_path,
        MINIMAL_CONFIG + "endpoint_url_dynamodb = https://file.example\n",
        AWS_ENDPOINT_URL_EVENTS=events,
        AWS_ENDPOINT_URL_DYNAMODB=dynamodb,
    )
    assert settings.endpoint_url_events == events, "the AWS variable provides the default"
    assert settings.endpoint_url_dynamodb == "https://file.example", "the file overrides it"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("cluster_id = my cluster", "cluster_id: 'my cluster' is not 1 to 64 letters"),
        ("bus = arn:aws:events:eu-central-1:1234:event-bus/x y", "event-bus/x y' is not the name"),
        ("table = a", "table: 'a' is not the name of a DynamoDB table"),
        ("endpoint_url = ftp://x", "endpoint_url: 'ftp://x' is not an http(s) URL"),
        ("endpoint_url_events = vpce-0a", "endpoint_url_events: 'vpce-0a' is not an http(s) URL"),
        ("endpoint_url_dynamodb = https://a/b", "endpoint_url_dynamodb: 'https://a/b' is not"),
        ("domain = nowhere", "domain: 'nowhere' is not a domain"),
        ("region = Frankfurt", "region: 'Frankfurt' is not the name of a region"),
        ("endpoints = ipv6", "endpoints: 'ipv6' is not one of auto, ipv4, dualstack"),
        ("metadata_endpoint = 169.254.169.254", "metadata_endpoint: '169.254.169.254' is not"),
        ("resources = a b a", "resources: 'a' is listed more than once"),
        ("resources =", "resources: found 0 names, expected 1 to "),
        ("resources = a/b", "resources: 'a/b' is not 1 to 64 letters"),
        ("node_name = ../x", "node_name: '../x' is not 1 to 64 letters"),
        ("run_dir = run/x", "run_dir: 'run/x' is not an absolute path"),
        ("run_dir =", "run_dir: must not be empty"),
    ],
)
def test_error_names_the_setting_and_its_value(tmp_path: Path, line: str, message: str) -> None:
    name = line.partition(" =")[0]
    lines = [given for given in MINIMAL_CONFIG.splitlines() if given.partition(" =")[0] != name]
    with pytest.raises(SettingsError) as caught:
        load(tmp_path, "\n".join([*lines, line]))
    assert message in str(caught.value)
    assert ": required" not in str(caught.value), "an invalid setting is not also missing"


def test_invalid_configuration_exits_with_a_status_that_prevents_a_restart(tmp_path: Path) -> None:
    result = subprocess.run(
        [sys.executable, "-m", "eip_agent", "run", "--config", str(tmp_path / "none")],
        env={"PYTHONPATH": ":".join(str(ROOT / part) for part in SOURCE_DIRS)},
        capture_output=True,
        check=False,
        text=True,
    )
    assert result.returncode == 78
    assert "cannot be read" in result.stderr
    assert (
        "RestartPreventExitStatus=78" in (ROOT / "node_agent/systemd/eip-agent.service").read_text()
    )
