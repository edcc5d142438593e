"""Settings: read once, checked as a whole, every problem in one message."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from eip_agent.config import Settings, SettingsError, load_settings
from support.agent.fake_node import ROOT, SOURCE_DIRS

NEEDED = "[agent]\ncluster_id = c\nbus = b\ntable = tab\n"


def load(tmp_path: Path, text: str, **environ: str) -> Settings:
    path = tmp_path / "agent.conf"
    path.write_text(text)
    return load_settings(str(path), environ)


def test_the_shipped_sample_is_valid_once_the_three_settings_that_it_asks_for_are_there() -> None:
    path = ROOT / "node_agent/etc/eip-agent.conf"
    with pytest.raises(SettingsError, match=r"cluster_id: needed.*bus: needed.*table: needed"):
        load_settings(str(path), {"EIP_AGENT_NODE_NAME": "n1"})
    own = {"NODE_NAME": "n1", "CLUSTER_ID": "web", "BUS": "eip-arbiter", "TABLE": "state"}
    settings = load_settings(str(path), {f"EIP_AGENT_{k}": v for k, v in own.items()})
    assert settings.cluster_id == "web"
    shown = {line.lstrip("#").split(" =")[0] for line in path.read_text().splitlines()}
    assert set(Settings.__dataclass_fields__) <= shown


def test_every_problem_is_in_one_message(tmp_path: Path) -> None:
    text = (
        "[agent]\nreport_seconds = 1\nfast_report_seconds = 2\nclaim_seconds = x\nfoo = 1\n[bar]\n"
    )
    with pytest.raises(SettingsError) as caught:
        load(tmp_path, text, EIP_AGENT_SOCKET="relative")
    for word in (
        "cluster_id",
        "bus",
        "table",
        "fast_report_seconds",
        "claim_seconds",
        "foo",
        "bar",
    ):
        assert word in str(caught.value)
    assert "socket: 'relative' is not an absolute path" in str(caught.value)


def test_the_environment_overrides_the_file(tmp_path: Path) -> None:
    settings = load(
        tmp_path,
        NEEDED + "report_seconds = 20\n",
        EIP_AGENT_REPORT_SECONDS="30",
        EIP_AGENT_RESOURCES="eip, web",
        AWS_EC2_METADATA_SERVICE_ENDPOINT="http://127.0.0.1:9",
    )
    assert (settings.report_seconds, settings.resources) == (30.0, ("eip", "web"))
    assert settings.metadata_endpoint == "http://127.0.0.1:9"


def test_each_service_may_have_an_endpoint_of_its_own(tmp_path: Path) -> None:
    events = "https://vpce-0a.events.eu-central-1.vpce.amazonaws.com"
    dynamodb = "https://vpce-0b.dynamodb.eu-central-1.vpce.amazonaws.com"
    lines = f"endpoint_url_events = {events}\nendpoint_url_dynamodb = {dynamodb}\n"
    settings = load(tmp_path, NEEDED + lines)
    assert (settings.endpoint_url_events, settings.endpoint_url_dynamodb) == (events, dynamodb)
    settings = load(
        tmp_path,
        NEEDED + "endpoint_url_dynamodb = https://file.example\n",
        AWS_ENDPOINT_URL_EVENTS=events,
        AWS_ENDPOINT_URL_DYNAMODB=dynamodb,
    )
    assert settings.endpoint_url_events == events, "as AWS's own tools have it"
    assert settings.endpoint_url_dynamodb == "https://file.example", "the file comes first"


@pytest.mark.parametrize(
    ("line", "says"),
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
        ("resources = a b a", "resources: 'a' is named twice"),
        ("resources =", "resources: it names 0, and 1 to "),
        ("fast_report_seconds = 10", "fast_report_seconds: 10 is not less than report_seconds, 10"),
        ("claim_seconds = 2", "claim_seconds: 2 is more than fast_report_seconds, 1"),
        ("claim_seconds = 0.01", "claim_seconds: 0.01 is less than 0.1"),
        ("read_seconds = 9.9", "connect_seconds + read_seconds: 10.4 is not less than"),
        ("socket = run/x", "socket: 'run/x' is not an absolute path"),
        (f"socket = /{'x' * 120}", "xx' is longer than 107 bytes"),
        ("state_dir = var", "state_dir: 'var' is not an absolute path"),
        ("unreachable_command = mail 'x", 'unreachable_command: "mail \'x" is not a command'),
        ("health_units = web.service web", "health_units: 'web' is not the name of a unit"),
        ("health_tcp = a:1 a", "health_tcp: 'a' is not host:port"),
        ("health_http = https://x", "health_http: 'https://x' is not an http URL"),
        (f"health_units = {' '.join(f'u{n}.service' for n in range(17))}", "17 in all, and 16 at"),
        ("metrics_file = /run/eip-agent/metrics", "/metrics' is not an absolute path that ends in"),
        ("metrics_port = 0.0.0.0:80", "metrics_port: '0.0.0.0:80' is not a port"),
    ],
)
def test_each_problem_names_the_setting_and_its_value(tmp_path: Path, line: str, says: str) -> None:
    name = line.partition(" =")[0]
    lines = [given for given in NEEDED.splitlines() if given.partition(" =")[0] != name]
    with pytest.raises(SettingsError) as caught:
        load(tmp_path, "\n".join([*lines, line]))
    assert says in str(caught.value)
    assert "needed, " not in str(caught.value), "it is there"


def test_health_checks_are_read(tmp_path: Path) -> None:
    settings = load(
        tmp_path,
        NEEDED + "health_units = postgresql@15-main.service, dev-disk-by\\x2did.mount\n"
        "health_tcp = [::1]:5432 db.local:65535\n"
        "health_http = http://127.0.0.1:8080/healthz?full=1 http://localhost\n"
        "health_failures = 5\n",
    )
    assert settings.health_units == ("postgresql@15-main.service", "dev-disk-by\\x2did.mount")
    assert settings.health_tcp == ("[::1]:5432", "db.local:65535")
    assert len(settings.health_http) == 2
    assert (settings.health_failures, settings.health_successes) == (5, 2)


@pytest.mark.parametrize(
    "line",
    [
        "endpoint_url = ftp://x",
        "endpoints = ipv6",
        "domain = nowhere",
        "resources =",
        "resources = a a",
        "resources = a/b",
        "node_name = ../x",
        "report_seconds = 301",
        "claim_seconds = 0.01",
        "read_seconds = 9.9",
        f"socket = /{'x' * 120}",
        "health_units = --user.service",
        "health_units = nginx",
        "health_tcp = 127.0.0.1",
        "health_tcp = 127.0.0.1:65536",
        "health_http = https://127.0.0.1/",
        "health_http = http://127.0.0.1:0/",
        "health_failures = 0",
        "health_successes = 1.5",
        f"health_units = {' '.join(f'u{n}.service' for n in range(17))}",
    ],
)
def test_contradictions_and_nonsense_are_refused(tmp_path: Path, line: str) -> None:
    with pytest.raises(SettingsError):
        load(tmp_path, f"{NEEDED}{line}\n")


def test_wrong_settings_end_the_service_for_good(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "eip_agent", "run", "--config", str(tmp_path / "none")],
        env={"PYTHONPATH": ":".join(str(ROOT / part) for part in SOURCE_DIRS)},
        capture_output=True,
        check=False,
        text=True,
    )
    assert done.returncode == 78
    assert "cannot be read" in done.stderr
    assert (
        "RestartPreventExitStatus=78" in (ROOT / "node_agent/systemd/eip-agent.service").read_text()
    )
