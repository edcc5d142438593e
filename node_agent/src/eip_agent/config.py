"""The configuration file: parsed and validated once, with all errors in one message.

Settings of the agent: read once from one INI file and the environment, all problems at once.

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
from typing import Any

from eip_contract.report import MAX_RESOURCES
from eip_contract.validation import NAME_PATTERN

DEFAULT_PATH = "/etc/eip-agent/eip-agent.conf"
SECTION = "agent"
ENVIRONMENT_PREFIX = "EIP_AGENT_"
REGION_PATTERN = re.compile(r"[a-z]+(-[a-z]+)+-[0-9]+\Z", re.ASCII)
_DOMAIN = re.compile(r"[a-z0-9-]+(\.[a-z0-9-]+)+\Z", re.ASCII)
_ENDPOINTS = ("auto", "ipv4", "dualstack")
_LOG_LEVELS = ("debug", "info", "warning", "error")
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
_A_COMMAND = "a command: its quotes do not match"
NO_URL = "none"
"""What the stack says where it made no URL; what CloudFormation exports cannot be empty."""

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


def _checked(default: Any, fits: Callable[[str], object], what: str) -> Any:
    """A setting of which each value has to fit, unless it is empty."""
    return dataclasses.field(default=default, metadata={"fits": fits, "what": what})


def _is_command(text: str) -> bool:
    try:
        return bool(shlex.split(text))
    except ValueError:
        return False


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

    cluster_id: str = _checked("", NAME_PATTERN.match, _A_NAME)
    bus: str = _checked("", _BUS.match, "the name or the ARN of an event bus")
    table: str = _checked("", _TABLE.match, "the name of a DynamoDB table")
    region: str = _checked("", REGION_PATTERN.match, "the name of a region such as eu-central-1")
    endpoint_url: str = _checked("", _URL.match, _AN_URL)
    endpoint_url_events: str = _checked("", _URL.match, _AN_URL)
    endpoint_url_dynamodb: str = _checked("", _URL.match, _AN_URL)
    domain: str = _checked("", _DOMAIN.match, "a domain such as amazonaws.com")
    endpoints: str = _checked("auto", _ENDPOINTS.__contains__, f"one of {', '.join(_ENDPOINTS)}")
    proxy: str = _checked("", _PROXY.match, "an http URL of a host and a port alone")
    function_url: str = _checked("", _URL.match, f"{_AN_URL}, nor {NO_URL}")
    resources: tuple[str, ...] = _checked(("eip",), NAME_PATTERN.match, _A_NAME)
    node_name: str = _checked("", NAME_PATTERN.match, _A_NAME)
    report_seconds: float = 10.0
    fast_report_seconds: float = 1.0
    claim_seconds: float = 0.25
    status_seconds: float = 5.0
    link_seconds: float = 0.25
    metadata_lag_seconds: float = 45.0
    connect_seconds: float = 0.5
    read_seconds: float = 1.5
    socket: str = _checked("/run/eip-agent/agent.sock", os.path.isabs, "an absolute path")
    state_dir: str = _checked("/var/lib/eip-agent", os.path.isabs, "an absolute path")
    metadata_endpoint: str = _checked("http://169.254.169.254", _URL.match, _AN_URL)
    corosync_cfgtool: str = _checked("", _is_command, _A_COMMAND)
    health_units: tuple[str, ...] = _checked((), _UNIT.match, "the name of a unit like a.service")
    health_tcp: tuple[str, ...] = _checked((), _TCP.match, "host:port")
    health_http: tuple[str, ...] = _checked((), _HTTP.match, "an http URL")
    health_seconds: float = 5.0
    health_timeout_seconds: float = 2.0
    health_failures: int = 3
    health_successes: int = 2
    unreachable_command: str = _checked("", _is_command, _A_COMMAND)
    metrics_file: str = _checked("", _METRICS.match, "an absolute path that ends in .prom")
    metrics_port: str = _checked("", re.compile(rf"{_PORT}\Z", re.ASCII).match, "a port")
    log_level: str = _checked("info", _LOG_LEVELS.__contains__, f"one of {', '.join(_LOG_LEVELS)}")

    def get_endpoint_url(self, service: str) -> str:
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
    for name, value in environ.items():
        if name.startswith(ENVIRONMENT_PREFIX):
            raw[name.removeprefix(ENVIRONMENT_PREFIX).lower()] = value
    raw = {**{name: environ[v] for v, name in _OF_AWS.items() if v in environ}, **raw}
    raw.setdefault("node_name", os.uname().nodename)
    values: dict[str, object] = {}
    for name, text in raw.items():
        if name not in fields:
            problems.append(f"{name}: there is no such setting")
        elif (name, text.strip()) != ("function_url", NO_URL):
            values[name] = _value(fields[name], text.strip(), problems)
    settings = dataclasses.replace(Settings(), **values)  # type: ignore[arg-type]
    problems += _missing(settings) + _unfitting(settings)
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


def _value(field: dataclasses.Field[Any], text: str, problems: list[str]) -> object:
    if isinstance(field.default, float):
        return _seconds(field.name, text, problems)
    if isinstance(field.default, int):
        if re.match(r"[1-9][0-9]?\Z", text, re.ASCII):
            return int(text)
        problems.append(f"{field.name}: {text!r} is not a whole number from 1 to 99")
        return 1
    fits, what = field.metadata["fits"], field.metadata["what"]
    is_list = isinstance(field.default, tuple)
    words = tuple(text.replace(",", " ").split()) if is_list else (text,)
    problems += [f"{field.name}: {w!r} is not {what}" for w in words if w and not fits(w)]
    return words if is_list else text


def _seconds(name: str, text: str, problems: list[str]) -> float:
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not 0 < value <= 300:  # noqa: PLR2004 - the contract's longest promise
        problems.append(f"{name}: {text!r} is not a number of seconds above 0 and up to 300")
        return 1.0
    return value


def _missing(s: Settings) -> list[str]:
    needed = {
        "cluster_id": "the value of the tag eip-arbiter:cluster",
        "bus": "the name or the ARN of the event bus",
        "table": "the name of the DynamoDB table",
    }
    return [f"{name}: needed, {what}" for name, what in needed.items() if not getattr(s, name)]


def _unfitting(s: Settings) -> list[str]:
    """What values cannot be together, or by their size."""
    calm, alert, claim = s.report_seconds, s.fast_report_seconds, s.claim_seconds
    call = s.connect_seconds + s.read_seconds
    checks = len(s.health_units + s.health_tcp + s.health_http)
    watched = f"resources: it names {len(s.resources)}, and 1 to {MAX_RESOURCES} are allowed"
    health = f"health_units, health_tcp, health_http: {checks} in all, and {_MAX_CHECKS} at most"
    too_long = f"socket: {s.socket!r} is longer than {_MAX_SOCKET_PATH} bytes"
    twice = sorted({name for name in s.resources if s.resources.count(name) > 1})
    problems = [
        (not 0 < len(s.resources) <= MAX_RESOURCES, watched),
        *((True, f"resources: {name!r} is named twice") for name in twice),
        (
            alert >= calm,
            f"fast_report_seconds: {alert:g} is not less than report_seconds, {calm:g}",
        ),
        (claim > alert, f"claim_seconds: {claim:g} is more than fast_report_seconds, {alert:g}"),
        (claim < _LEAST_CLAIM, f"claim_seconds: {claim:g} is less than {_LEAST_CLAIM:g}"),
        (
            call >= calm,
            f"connect_seconds + read_seconds: {call:g} is not less than report_seconds, {calm:g}",
        ),
        (len(os.fsencode(s.socket)) > _MAX_SOCKET_PATH, too_long),
        (not s.log_level, f"log_level: must be one of {', '.join(_LOG_LEVELS)}"),
        (checks > _MAX_CHECKS, health),
    ]
    return [problem for is_so, problem in problems if is_so]
