"""A standalone script that observes AWS from a node.

    probe.py aws NAME ipv4|ipv6 SECONDS   Call EventBridge repeatedly, over new connections.
    probe.py metadata NAME SECONDS        Poll instance metadata for the public IP addresses.
    probe.py page NAME ADDRESS SECONDS    Connect to a web server repeatedly.
    probe.py show NAME                    Print what one of these probes has recorded, as JSON.
    probe.py send SOURCE                  Send an event with this source, and print the response.
    probe.py call                         Call the function URL, and print the outcome.

The script uses the agent's settings and request signer, so it reaches AWS exactly as the agent
does. Each probe keeps its record in a file on the node.
"""

from __future__ import annotations

import dataclasses
import json
import os
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path[:0] = os.environ.get("EIP_AGENT_LIBRARY", "/usr/lib/eip-agent").split(os.pathsep)

AWS_INTERVAL_SECONDS = 0.5
METADATA_INTERVAL_SECONDS = 0.25
PAGE_INTERVAL_SECONDS = 0.1
INVALID_REPORT = {"acceptance": "This report is intentionally invalid."}
FOLDER = Path(os.environ.get("EIP_ACCEPTANCE_DIR", "/root"))
AGENT_CONFIG = os.environ.get("EIP_AGENT_CONF", "/etc/eip-agent/eip-agent.conf")


def main(arguments: list[str]) -> None:
    """Run one subcommand."""
    match arguments:
        case ["aws", name, family, seconds]:
            watch_aws(name, family, float(seconds))
        case ["metadata", name, seconds]:
            watch_metadata(name, float(seconds))
        case ["page", name, address, seconds]:
            watch_page(name, address, float(seconds))
        case ["show", name]:
            sys.stdout.write((FOLDER / f"eip-acceptance-{name}.json").read_text())
        case ["send", source]:
            sys.stdout.write(json.dumps({"response": send_event(source)}))
        case ["call"]:
            sys.stdout.write(json.dumps({"response": call_function_url()}))
        case _:
            sys.exit(__doc__)


def load_agent_context() -> tuple[Any, Any, Any]:
    """Return the agent's settings, a metadata client and the instance's credentials."""
    from eip_agent.aws.imds import CredentialCache, ImdsClient  # noqa: PLC0415
    from eip_agent.config import load_settings  # noqa: PLC0415

    settings = load_settings(AGENT_CONFIG, {})
    imds = ImdsClient(settings.metadata_endpoint)
    credentials = CredentialCache(imds, None)
    credentials.refresh()
    identity = imds.identity()
    region, domain = settings.region or identity.region, settings.domain or identity.domain
    return dataclasses.replace(settings, region=region, domain=domain), imds, credentials


def watch_aws(name: str, family: str, seconds: float) -> None:
    """Record when EventBridge is reachable. An error response also counts as reachable."""
    from eip_agent.aws import http  # noqa: PLC0415
    from eip_agent.aws.client import AwsClock, ServiceClient  # noqa: PLC0415

    settings, _, credentials = load_agent_context()
    build_url = http.build_ipv4_url if family == "ipv4" else http.build_dualstack_url
    url = build_url("events", settings)
    restrict_address_family(socket.AF_INET if family == "ipv4" else socket.AF_INET6)
    is_private = family == "ipv4" and not settings.endpoint_url and http.is_vpc_endpoint(url)
    settings = dataclasses.replace(settings, endpoint_url=url)

    def is_reachable() -> bool:
        try:
            # EventBridge rejects an empty list, so the call has no effect.
            ServiceClient("events", "1.1", settings, credentials, AwsClock()).call(
                "AWSEvents.PutEvents", {"Entries": []}
            )
        except http.AwsError as error:
            return error.kind in {"http", "refused", "throttled", "credentials"}
        return True

    watch(name, seconds, AWS_INTERVAL_SECONDS, is_reachable, url=url, private=is_private)


def watch_metadata(name: str, seconds: float) -> None:
    """Record the public IP addresses in instance metadata, or None while requests fail."""
    from eip_agent.aws.http import AwsError  # noqa: PLC0415

    _, imds, _ = load_agent_context()

    def fetch_addresses() -> list[str] | None:
        try:
            return sorted(imds.public_ips())
        except AwsError:
            return None

    watch(name, seconds, METADATA_INTERVAL_SECONDS, fetch_addresses, key="addresses")


def watch_page(name: str, address: str, seconds: float, port: int = 80) -> None:
    """Record when a web server accepts new connections."""

    def is_reachable() -> bool:
        try:
            socket.create_connection((address, port), 2 * PAGE_INTERVAL_SECONDS).close()
        except OSError:
            return False
        return True

    watch(name, seconds, PAGE_INTERVAL_SECONDS, is_reachable)


def watch(
    name: str,
    seconds: float,
    interval: float,
    sample: Callable[[], Any],
    key: str = "ok",
    **details: Any,
) -> None:
    """Call `sample` repeatedly, and record each change of its value under `key`."""
    deadline = time.monotonic() + seconds
    record = {**details, "changes": [], "requests": 0, "failures": 0}
    previous = object()
    while time.monotonic() < deadline:
        sent_at, started = time.time(), time.monotonic()
        value = sample()
        record["requests"] += 1
        record["failures"] += value in (False, None)
        if value != previous:
            # A failure gets the time of the request, and a success the time of the response.
            record["changes"].append({"at": time.time() if value else sent_at, key: value})
            previous = value
        record["until"] = time.time()
        save_record(name, record)
        time.sleep(max(0.0, interval - (time.monotonic() - started)))


def save_record(name: str, record: dict[str, Any]) -> None:
    """Replace the probe's file atomically."""
    path = FOLDER / f"eip-acceptance-{name}.json"
    temporary = path.with_suffix(".new")
    temporary.write_text(json.dumps(record))
    temporary.replace(path)


def restrict_address_family(family: int) -> None:
    """Make all later DNS lookups in this process return only addresses of one family."""
    module: Any = socket
    original: Callable[..., Any] = module.getaddrinfo

    def getaddrinfo(host: Any, port: Any, _family: int = 0, *args: Any, **kwargs: Any) -> Any:
        kwargs.pop("family", None)
        return original(host, port, family, *args, **kwargs)

    module.getaddrinfo = getaddrinfo


def send_event(source: str) -> str:
    """Send an event that the arbiter will discard, and return "accepted" or EventBridge's error."""
    from eip_agent.aws.client import AwsClock, ServiceClient  # noqa: PLC0415
    from eip_agent.aws.http import AwsError  # noqa: PLC0415

    settings, _, credentials = load_agent_context()
    entry = {
        "EventBusName": settings.bus,
        "Source": source,
        "DetailType": "Node Report",
        "Detail": json.dumps(INVALID_REPORT),
    }
    client = ServiceClient("events", "1.1", settings, credentials, AwsClock(), read_seconds=10.0)
    try:
        response = client.call("AWSEvents.PutEvents", {"Entries": [entry]})
    except AwsError as error:
        return str(error)
    (result,) = response["Entries"]
    if "EventId" in result:
        return "accepted"
    return f"{result['ErrorCode']}: {result.get('ErrorMessage')}"


def call_function_url() -> str:
    """Send an invalid report. Return "reached" if the arbiter rejects it, or else the error."""
    from eip_agent.aws.client import AwsClock, ServiceClient  # noqa: PLC0415
    from eip_agent.aws.http import AwsError  # noqa: PLC0415

    settings, _, credentials = load_agent_context()
    try:
        ServiceClient("lambda", "", settings, credentials, AwsClock()).call("", INVALID_REPORT)
    except AwsError as error:
        return "reached" if error.code in ("malformed", "schema_version") else str(error)
    return "the invalid report was accepted"


if __name__ == "__main__":
    main(sys.argv[1:])
