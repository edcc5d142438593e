"""Settings of the agent: read once from one INI file and the environment, all problems at once.

Only reading and checking lives here; nothing else in the package reads the environment for itself,
except for what systemd and AWS's own variables say.
"""

from __future__ import annotations

import configparser
import dataclasses
import math
import os
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from eip_contract.fields import NAME
from eip_contract.report import MAX_RESOURCES

DEFAULT_PATH = "/etc/eip-agent/eip-agent.conf"
SECTION = "agent"
ENVIRONMENT_PREFIX = "EIP_AGENT_"
REGION = re.compile(r"[a-z]+(-[a-z]+)+-[0-9]+\Z", re.ASCII)
_DOMAIN = re.compile(r"[a-z0-9-]+(\.[a-z0-9-]+)+\Z", re.ASCII)
_ENDPOINTS = ("auto", "ipv4", "dualstack")
_BUS = re.compile(r"(arn:[a-z-]+:events:[a-z0-9-]+:[0-9]{12}:event-bus/)?[A-Za-z0-9._/-]{1,256}\Z")
_TABLE = re.compile(r"[A-Za-z0-9._-]{3,255}\Z", re.ASCII)
_UNIT = re.compile(r"[A-Za-z0-9_][A-Za-z0-9:_.\\@-]*\.[a-z]+\Z", re.ASCII)
_PORT = r"([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])"
_HOST = r"([A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9A-Fa-f:]+\])"
_TCP = re.compile(rf"{_HOST}:{_PORT}\Z", re.ASCII)
_URL = re.compile(rf"https?://{_HOST}(:{_PORT})?/?\Z", re.ASCII)
_PROXY = re.compile(rf"http://{_HOST}:{_PORT}/?\Z", re.ASCII)
_HTTP = re.compile(rf"http://{_HOST}(:{_PORT})?(/[!-~]*)?\Z", re.ASCII)
_METRICS = re.compile(r"/.+\.prom\Z")  # node_exporter reads no others
_AN_URL = "an http(s) URL of a host alone"
NO_URL = "none"
"""What the stack says where it made no URL; what CloudFormation exports cannot be empty."""

_COMMANDS = (
    "crm_mon",
    "crm_resource",
    "crm_simulate",
    "cibadmin",
    "stonith_admin",
    "crm_node",
    "corosync_quorumtool",
    "corosync_cfgtool",
    "attrd_updater",
    "systemctl",
)
_OF_AWS = {
    "AWS_EC2_METADATA_SERVICE_ENDPOINT": "metadata_endpoint",
    "AWS_ENDPOINT_URL_EVENTS": "endpoint_url_events",
    "AWS_ENDPOINT_URL_DYNAMODB": "endpoint_url_dynamodb",
}
"""AWS's own variables that count where the file has no such setting."""

_MAX_CHECKS = 16
_A_NAME = "1 to 64 letters, digits, dots, dashes and underscores that begin with no dot or dash"
_MAX_SOCKET_PATH, _LEAST_CLAIM = 107, 0.1


class SettingsError(ValueError):
    """The settings cannot be used; the message holds every problem that was found."""


@dataclass(frozen=True)
class Settings:
    """How one agent runs; durations in seconds, commands may carry arguments.

    Empty `region`, `domain`, `endpoint_url` and `node_name` mean: ask the metadata service for the
    first two, use AWS's own endpoints, use this machine's name. `endpoint_url_events` and
    `endpoint_url_dynamodb` come before `endpoint_url`. `node_name` counts until Pacemaker
    answers, and says itself what this node's name is. `endpoints` says by which of AWS's
    names, `proxy` through which proxy, never for the metadata service. An empty
    `corosync_cfgtool` means: use Corosync's library. Without a `function_url` reports go by
    EventBridge alone, and without a `metrics_file` and a `metrics_port` nobody gets metrics.
    """

    cluster_id: str = ""
    bus: str = ""
    table: str = ""
    region: str = ""
    endpoint_url: str = ""
    endpoint_url_events: str = ""
    endpoint_url_dynamodb: str = ""
    domain: str = ""
    endpoints: str = "auto"
    proxy: str = ""
    function_url: str = ""
    resources: tuple[str, ...] = ("eip",)
    node_name: str = ""
    calm_seconds: float = 10.0
    alert_seconds: float = 1.0
    claim_seconds: float = 0.25
    status_seconds: float = 5.0
    link_seconds: float = 0.25
    metadata_lag_seconds: float = 45.0
    connect_seconds: float = 0.5
    read_seconds: float = 1.5
    socket: str = "/run/eip-agent/agent.sock"
    state_dir: str = "/var/lib/eip-agent"
    metadata_endpoint: str = "http://169.254.169.254"
    crm_mon: str = "crm_mon"
    crm_resource: str = "crm_resource"
    crm_simulate: str = "crm_simulate"
    cibadmin: str = "cibadmin"
    stonith_admin: str = "stonith_admin"
    corosync_cfgtool: str = ""
    corosync_quorumtool: str = "corosync-quorumtool"
    health_units: tuple[str, ...] = ()
    health_tcp: tuple[str, ...] = ()
    health_http: tuple[str, ...] = ()
    health_seconds: float = 5.0
    health_timeout_seconds: float = 2.0
    health_failures: int = 3
    health_successes: int = 2
    attrd_updater: str = "attrd_updater"
    crm_node: str = "crm_node"
    systemctl: str = "systemctl"
    metrics_file: str = ""
    metrics_port: str = ""

    def endpoint_of(self, service: str) -> str:
        """The URL that is set for a service or for all, "" for AWS's own names."""
        own = {
            "events": self.endpoint_url_events,
            "dynamodb": self.endpoint_url_dynamodb,
            "lambda": self.function_url,
        }
        return own.get(service, "") or self.endpoint_url


def load_settings(path: str, environ: Mapping[str, str]) -> Settings:
    """Reads the file, lets `EIP_AGENT_*` override it, and checks the whole.

    Raises:
        SettingsError: with every problem in one message.
    """
    raw, problems = _read_file(path)
    fields = {field.name: field for field in dataclasses.fields(Settings)}
    raw.update(
        {
            name[len(ENVIRONMENT_PREFIX) :].lower(): value
            for name, value in environ.items()
            if name.startswith(ENVIRONMENT_PREFIX)
        }
    )
    raw = {**{name: environ[v] for v, name in _OF_AWS.items() if v in environ}, **raw}
    raw.setdefault("node_name", os.uname().nodename)
    values: dict[str, object] = {}
    for name, text in raw.items():
        if name not in fields:
            problems.append(f"{name}: there is no such setting")
        elif isinstance(fields[name].default, float):
            values[name] = _seconds(name, text, problems)
        elif isinstance(fields[name].default, int):
            values[name] = _count(name, text, problems)
        elif isinstance(fields[name].default, tuple):
            values[name] = tuple(text.replace(",", " ").split())
        else:
            values[name] = text.strip()
    if values.get("function_url") == NO_URL:
        values["function_url"] = ""
    settings = dataclasses.replace(Settings(), **values)  # type: ignore[arg-type]
    problems += _missing(settings) + _misspelt(settings) + _unfitting(settings)
    if problems:
        raise SettingsError(f"{path}: " + "; ".join(problems))
    return settings


def _read_file(path: str) -> tuple[dict[str, str], list[str]]:
    parser = configparser.ConfigParser(interpolation=None)
    try:
        with open(path, encoding="utf-8") as file:
            parser.read_file(file)
    except OSError as error:
        return {}, [f"the file cannot be read ({error.strerror})"]
    except (configparser.Error, UnicodeDecodeError) as error:
        return {}, [f"the file is not an INI file ({' '.join(str(error).split())})"]
    problems = [
        f"[{name}]: there is no such section" for name in parser.sections() if name != SECTION
    ]
    return (dict(parser[SECTION]) if SECTION in parser else {}), problems


def _seconds(name: str, text: str, problems: list[str]) -> float:
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not 0 < value <= 300:  # noqa: PLR2004 - the contract's longest promise
        problems.append(f"{name}: {text!r} is not a number of seconds above 0 and up to 300")
        return 1.0
    return value


def _count(name: str, text: str, problems: list[str]) -> int:
    if not re.match(r"[1-9][0-9]?\Z", text.strip(), re.ASCII):
        problems.append(f"{name}: {text!r} is not a whole number from 1 to 99")
        return 1
    return int(text)


def _missing(s: Settings) -> list[str]:
    needed = {
        "cluster_id": "the value of the tag eip-arbiter:cluster",
        "bus": "the name or the ARN of the event bus",
        "table": "the name of the DynamoDB table",
    }
    return [f"{name}: needed, {what}" for name, what in needed.items() if not getattr(s, name)]


def _misspelt(s: Settings) -> list[str]:
    """What single values cannot be; what is left empty has been judged or may be."""
    of_the_form: dict[str, tuple[Callable[[str], object], str]] = {
        "cluster_id": (NAME.match, _A_NAME),
        "bus": (_BUS.match, "the name or the ARN of an event bus"),
        "table": (_TABLE.match, "the name of a DynamoDB table"),
        "node_name": (NAME.match, _A_NAME),
        "region": (REGION.match, "the name of a region such as eu-central-1"),
        "domain": (_DOMAIN.match, "a domain such as amazonaws.com"),
        "endpoints": (_ENDPOINTS.__contains__, f"one of {', '.join(_ENDPOINTS)}"),
        "function_url": (_URL.match, f"{_AN_URL}, nor {NO_URL}"),
        "endpoint_url": (_URL.match, _AN_URL),
        "endpoint_url_events": (_URL.match, _AN_URL),
        "endpoint_url_dynamodb": (_URL.match, _AN_URL),
        "metadata_endpoint": (_URL.match, _AN_URL),
        "proxy": (_PROXY.match, "an http URL of a host and a port alone"),
        "resources": (NAME.match, _A_NAME),
        "socket": (os.path.isabs, "an absolute path"),
        "state_dir": (os.path.isabs, "an absolute path"),
        "health_units": (_UNIT.match, "the name of a unit such as nginx.service"),
        "health_tcp": (_TCP.match, "host:port"),
        "health_http": (_HTTP.match, "an http URL"),
        "metrics_file": (_METRICS.match, "an absolute path that ends in .prom"),
        "metrics_port": (re.compile(rf"{_PORT}\Z", re.ASCII).match, "a port"),
        **dict.fromkeys(_COMMANDS, (_is_command, "a command: its quotes do not match")),
    }
    return [
        f"{name}: {value!r} is not {what}"
        for name, (fits, what) in of_the_form.items()
        for value in _values(getattr(s, name))
        if value and not fits(value)
    ]


def _values(value: str | tuple[str, ...]) -> tuple[str, ...]:
    return (value,) if isinstance(value, str) else value


def _is_command(text: str) -> bool:
    try:
        return bool(shlex.split(text))
    except ValueError:
        return False


def _unfitting(s: Settings) -> list[str]:
    """What values cannot be together, or by their size."""
    calm, alert, claim = s.calm_seconds, s.alert_seconds, s.claim_seconds
    call, checks = s.connect_seconds + s.read_seconds, len(s.health_units + s.health_tcp)
    checks += len(s.health_http)
    watched = f"resources: it names {len(s.resources)}, and 1 to {MAX_RESOURCES} are allowed"
    health = f"health_units, health_tcp, health_http: {checks} in all, and {_MAX_CHECKS} at most"
    too_long = f"socket: {s.socket!r} is longer than {_MAX_SOCKET_PATH} bytes"
    problems = [
        (not 0 < len(s.resources) <= MAX_RESOURCES, watched),
        *((True, f"resources: {name!r} is named twice") for name in _twice(s.resources)),
        (alert >= calm, f"alert_seconds: {alert:g} is not less than calm_seconds, {calm:g}"),
        (claim > alert, f"claim_seconds: {claim:g} is more than alert_seconds, {alert:g}"),
        (claim < _LEAST_CLAIM, f"claim_seconds: {claim:g} is less than {_LEAST_CLAIM:g}"),
        (
            call >= calm,
            f"connect_seconds + read_seconds: {call:g} is not less than calm_seconds, {calm:g}",
        ),
        (len(os.fsencode(s.socket)) > _MAX_SOCKET_PATH, too_long),
        *(
            (not getattr(s, name), f"{name}: it is empty, and a command is needed")
            for name in _COMMANDS
            if name != "corosync_cfgtool"
        ),
        (checks > _MAX_CHECKS, health),
    ]
    return [problem for is_so, problem in problems if is_so]


def _twice(names: tuple[str, ...]) -> list[str]:
    return sorted({name for name in names if names.count(name) > 1})
