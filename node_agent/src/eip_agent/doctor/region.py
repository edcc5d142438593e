"""Judges the way to AWS: metadata service, clock, endpoints, what the role may, who knows us.

Nothing is written to AWS. Whether the role may publish cannot be tried without a report, so the
running agent's own reports are the proof.
"""

from __future__ import annotations

import calendar
import contextlib
import dataclasses
import email.utils
import os
import socket
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

from eip_contract.state import ClusterStatus

from eip_agent.calls.aws import AwsClock, CredentialProvider, Credentials, ServiceClient
from eip_agent.calls.channel import AwsError, HttpConnection
from eip_agent.calls.commands import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.calls.errors import ErrorCode
from eip_agent.calls.exchange import AwsArbiterClient
from eip_agent.calls.ways import EndpointSelector, find_source_address
from eip_agent.doctor.addresses import CLUSTER_TAG, judge_addresses
from eip_agent.doctor.finding import Finding, failure, note, ok, warning
from eip_agent.doctor.remedies import CLOCK, DYNAMODB, METADATA, remedy
from eip_agent.doctor.way import Facts, independent_of, judge_way
from eip_agent.observe.metadata import CredentialCache, Identity, ImdsClient
from eip_agent.settings import Settings

CLUSTER_CHECK = "Cluster"
SERVICES = {"events": "EventBridge", "dynamodb": "DynamoDB"}
Answer = Mapping[str, Any]
"""The running agent's status; empty without an agent."""
_SENT_MEANWHILE = 1000
"""So many reports an agent cannot send while the doctor works."""

_SKEW_SECONDS, _SIGNATURE_SECONDS = 30.0, 300.0
_NOBODY = 65534
_CONNECT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 1)"
_PROXIES = ("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")


def examine(settings: Settings, fixed: Credentials | None, answer: Answer) -> list[Finding]:
    """Asks the metadata service and AWS.

    Bounded: each question by the settings' own time-outs, and there are about ten of them.
    """
    findings = judge_proxies(os.environ, settings.proxy)
    service = ImdsClient(settings.metadata_endpoint)
    keyring = CredentialCache(service, fixed)
    identity = _ask_metadata(findings, service, keyring, settings)
    region = settings.region or (identity.region if identity else "")
    if not region and not all(map(settings.get_endpoint_url, SERVICES)):
        return findings
    domain = settings.domain or (identity.domain if identity else "")
    settings = dataclasses.replace(settings, region=region, domain=domain)
    reached = try_endpoints(findings, settings)
    if not reached:
        # The function URL has its own host name and route, so it may work all the same.
        return [*findings, try_second_way(settings, keyring, answer)]
    findings.append(judge_clock(next(iter(reached.values())).server_date, time.time()))
    status = _read_table(findings, settings, keyring)
    findings.append(try_second_way(settings, keyring, answer))
    peers = {name: channel.peer for name, channel in reached.items()}
    facts = Facts(peers, (), source=source_of(peers.values()))
    if status is not None and identity is not None:
        findings += judge_status(status, settings, identity.instance_id, answer)
        elastic = frozenset(a.metadata_ip for a in status.addresses.values() if a.metadata_ip)
        facts = dataclasses.replace(
            facts,
            elastic=elastic,
            overlay_only=bool(status.addresses) and not elastic,
            own=status.node(identity.instance_id).own_elastic_ips,
            endangered=status.node(identity.instance_id).endangered_ip,
        )
    with contextlib.suppress(AwsError):  # said already
        findings.append(judge_way(dataclasses.replace(facts, interfaces=service.interfaces())))
    return findings


def try_endpoints(findings: list[Finding], settings: Settings) -> dict[str, HttpConnection]:
    """Tries both services by all their ways; the channel of the first that answers for each."""
    reached: dict[str, HttpConnection] = {}
    for service, name in SERVICES.items():
        failed: list[tuple[str, str]] = []
        for way in EndpointSelector(service, settings).order():
            seconds = settings.connect_seconds, settings.read_seconds
            channel = HttpConnection(way.url, *seconds, way.family, way.proxy)
            began = time.monotonic()
            try:
                channel.request("GET", "/", None, {})
            except AwsError as error:
                failed.append((str(error), remedy(error.code, service)))
                continue
            milliseconds = (time.monotonic() - began) * 1000
            text = f"{channel.host} answers in {milliseconds:.0f} ms"
            findings.append(ok(f"{name} endpoint", text))
            reached[service] = channel
            break
        judge = warning if service in reached else failure
        findings += [judge(f"{name} endpoint", text, todo) for text, todo in failed]
    return reached


def try_second_way(settings: Settings, keyring: CredentialProvider, answer: Answer) -> Finding:
    """Sends the agent's last report once more: it changes nothing, and the state comes back."""
    check, report = "Function URL", answer.get("report")
    if not settings.function_url:
        text = "there is none: while EventBridge does not deliver, no failover works"
        return note(check, text, "set `function_url` to the stack's output FunctionUrl")
    if not report:
        return note(check, "it is tried with the agent's last report, and there is none")
    try:
        ServiceClient("lambda", "", settings, keyring, AwsClock()).call("", report)
    except AwsError as error:
        if error.code is not ErrorCode.REPORT_SUPERSEDED:
            return _diagnose_function_url(check, error)
    return ok(check, "the function's URL takes reports and answers with the state")


def _diagnose_function_url(check: str, error: AwsError) -> Finding:
    """Blame the URL only if the error is evidence against the URL."""
    if error.code is ErrorCode.CREDENTIALS:
        return note(check, "not checked, because the doctor has no credentials")
    if error.code is ErrorCode.THROTTLED:
        message = f"the function URL responds, but it throttled the report: {error}"
        return warning(check, message, "run doctor again; if this persists, check Lambda's quotas")
    if error.code is ErrorCode.REPORT_REJECTED:
        message = f"the function URL responds, but the arbiter rejected the report: {error}"
        return warning(check, message, "check the arbitration function's log")
    text = f"the function's URL does not take reports: {error}"
    todo = "compare `function_url` with the stack's output FunctionUrl; the way there is"
    todo += " the internet's, and the role needs the stack's node policy"
    return warning(check, text, CLOCK if error.code is ErrorCode.CLOCK_SKEW else todo)


def judge_proxies(environ: Mapping[str, str], proxy: str) -> list[Finding]:
    """Tells which proxy counts: the settings' one, whatever the environment says."""
    if proxy:
        return [note("Proxy", f"{proxy} is asked for each way to AWS: a failover needs it as well")]
    found = [name for name in _PROXIES if environ.get(name)]
    if not found:
        return []
    text = f"{', '.join(found)} is set, and the agent does not look at it: it reaches AWS by itself"
    return [note("Proxy", text, "where that is the only way out, set `proxy`")]


def source_of(peers: Iterable[str]) -> str:
    """The private address that packets to public IPv4 addresses of AWS leave from, "" for none."""
    found = [
        find_source_address(socket.AF_INET, (ip, 443)) for ip in peers if not independent_of(ip)
    ]
    return (found and found[0]) or ""


def _ask_metadata(
    findings: list[Finding], service: ImdsClient, keyring: CredentialCache, settings: Settings
) -> Identity | None:
    """Check the identity, the tag and the credentials. One failure does not skip the others."""
    check = "Metadata service"
    try:
        identity = service.identity()
    except AwsError as error:
        findings.append(failure(check, str(error), remedy(error.code, METADATA)))
        with contextlib.suppress(AwsError):  # The checks of AWS report missing credentials.
            keyring.refresh()
        return None
    text = f"{identity.instance_id} in {identity.availability_zone}, by version 2"
    findings.append(ok(check, text))
    try:
        tag = service.tag(CLUSTER_TAG)
    except AwsError:
        tag = None  # The agent does not read tags, so a failover does not depend on them.
    findings.append(_tag(tag, settings.cluster_id))
    findings.append(_credentials(keyring))
    findings += _judge_boundary(settings.metadata_endpoint)
    return identity


def _judge_boundary(endpoint: str) -> Iterator[Finding]:
    """Tries, as a user who may nothing, whether the role's keys are closed to other processes."""
    parts = urlsplit(endpoint)
    command = [sys.executable, "-IS", "-c", _CONNECT, parts.hostname or "", str(parts.port or 80)]
    done = run_command(command, QUERY_TIMEOUT_SECONDS, user=_NOBODY, group=_NOBODY, extra_groups=[])
    if done.status is None:
        return  # only root can try as somebody else
    check = "Metadata service"
    if done.status == 0:
        text = "every process on this machine reaches it, and can speak for this node with its keys"
        yield note(check, text, "systemctl enable --now eip-metadata-guard; see docs/security.md")
    else:
        yield ok(check, "closed to a user who is nobody")


def _credentials(keyring: CredentialCache) -> Finding:
    check = "Credentials"
    try:
        keyring.refresh()
        expires_at = keyring.current().expires_at
    except AwsError as error:
        return failure(check, str(error), remedy(error.code, METADATA))
    if expires_at is None:
        return note(check, "from the environment, not from the instance's role")
    left = expires_at - time.time()
    if left <= 0:
        text = "the role's keys in the metadata service have expired"
        return failure(check, text, remedy(ErrorCode.CREDENTIALS_EXPIRED, METADATA))
    return ok(check, f"the role's keys are good for {left / 3600:.1f} hours")


def _tag(value: str | None, cluster_id: str) -> Finding:
    check = f"Tag {CLUSTER_TAG}"
    if value is None:
        todo = "allow tags in instance metadata to have it checked here"
        return note(check, "cannot be seen from this node", todo)
    if value != cluster_id:
        text = f"is {value!a} on the instance, but cluster_id is {cluster_id!a}"
        return failure(check, text, "correct the instance's tag or the settings")
    return ok(check, f"the instance is tagged for {cluster_id}")


def judge_clock(server_date: str, now: float) -> Finding:
    """Compares this machine's clock with the date of an answer of AWS."""
    parsed = email.utils.parsedate(server_date)
    if parsed is None:
        return note("Clock", "AWS's answer has no date to compare with")
    skew = now - calendar.timegm(parsed)
    text = f"{abs(skew):.0f} s {'ahead of' if skew > 0 else 'behind'} AWS"
    if abs(skew) > _SIGNATURE_SECONDS:
        return failure("Clock", f"{text}: AWS refuses requests signed more than 5 min off", CLOCK)
    if abs(skew) > _SKEW_SECONDS:
        return warning("Clock", text, CLOCK)
    return ok("Clock", "agrees with AWS")


def _read_table(
    findings: list[Finding], settings: Settings, keyring: CredentialCache
) -> ClusterStatus | None:
    """Reads the state, which also proves that the role may."""
    exchange = AwsArbiterClient(settings, keyring, AwsClock())
    try:
        status = exchange.get_status(consistent=True)
    except AwsError as error:
        findings.append(failure("Table", str(error), remedy(error.code, DYNAMODB)))
        return None
    findings.append(ok("Table", f"{settings.table} can be read"))
    try:
        # Notes, whatever their severity: they are up to a minute old, and not of this node alone.
        for each in exchange.get_problems():
            text = f"{each['message']} {each['details']}".rstrip()
            findings.append(note(CLUSTER_CHECK, text, each["command"]))
    except AwsError as error:  # no failover needs the list
        findings.append(
            note(CLUSTER_CHECK, str(error), f"eip-arbiter status {settings.cluster_id}")
        )
    if status is None:
        text = f"no cluster {settings.cluster_id} is known; it becomes known with its first report"
        todo = f"start the agents; tag the address and the instances with {CLUSTER_TAG}"
        findings.append(failure("Control plane", text, todo))
    return status


def judge_status(
    status: ClusterStatus, settings: Settings, instance_id: str, answer: Answer
) -> Iterator[Finding]:
    """Judges what the control plane knows of this node, of the others, and of its addresses."""
    yield from judge_addresses(status, settings, instance_id)
    if status.paused_until_ms > time.time() * 1000:
        until = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(status.paused_until_ms / 1000))
        text = f"{settings.cluster_id} is paused until {until}: no address moves by itself"
        yield warning("Pause", text, f"eip-arbiter resume {settings.cluster_id}")
    node = status.node(instance_id)
    if node.nofailover:
        text = f"{instance_id} is tagged eip-arbiter:nofailover: no address comes here by itself"
        yield warning("Tag nofailover", text, "take the tag off if that is not wanted any more")
    if node.tag_errors:
        yield warning("Tags", f"{instance_id}: {node.tag_errors}", "correct the instance's tags")
    if node.last_report is None:
        yield _unregistered(settings, instance_id, answer)
        return
    if node.name != settings.node_name:
        text = f"it knows this node as {node.name}, but its name is {settings.node_name}"
        yield warning("Control plane", text, "restart the agent")
    others = sorted(n.name for i, n in status.nodes.items() if n.name and i != instance_id)
    if not others:
        text = "it knows no other node: nobody could take over"
        yield failure("Control plane", text, "install the agent on the other nodes")
    yield _taken_in(node.last_report, answer, others)


def _unregistered(settings: Settings, instance_id: str, answer: Answer) -> Finding:
    tagged = f"{CLUSTER_TAG} = {settings.cluster_id}"
    if not answer.get("reports_sent"):
        text = f"the control plane has taken in no report of {instance_id}"
        return failure("Control plane", text, f"tag the instance: {tagged}, start its agent")
    text = f"EventBridge takes the reports of {instance_id}, but the control plane does not take"
    text += f" them in: EC2 does not have the instance tagged {tagged}, or had not a minute ago"
    tag = f"Key={CLUSTER_TAG},Value={settings.cluster_id}"
    todo = f"tag the instance: aws ec2 create-tags --resources {instance_id} --tags {tag}"
    todo += "; else read the arbitration function's log"
    return failure("Control plane", text, todo)


def _taken_in(last: tuple[int, int], answer: Answer, others: list[str]) -> Finding:
    """Whether reports arrive: what the control plane has last seen, against what was last sent."""
    report = answer.get("report")
    seen = f"report {last[0]}.{last[1]} of this node"
    if not report:
        text = f"it has {seen}; whether the role may publish is not proven without an agent"
        return warning("Control plane", text, "systemctl enable --now eip-agent")
    newest = (report["incarnation"], report["seq"])
    age = max(0.0, time.time() - report["observed_at_ms"] / 1000)
    if last[0] > newest[0] or (last[0] == newest[0] and last[1] > newest[1] + _SENT_MEANWHILE):
        text = f"it has {seen}, ahead of {newest[0]}.{newest[1]}, which the agent sent last: what"
        text += " the agent says is not taken in"
        todo = "look at the clock, and whether another agent reports as this instance; have the"
        return failure("Control plane", text, f"{todo} control plane forget this node")
    if last < (newest[0], newest[1] - 1):
        text = f"it has {seen}, but the agent sent {newest[0]}.{newest[1]} {age:.0f} s ago"
        todo = "look at the rule and the arbitration function: its log, its dead letters"
        return failure("Control plane", text, todo)
    peers = f"; also knows {', '.join(others)}" if others else ""
    return ok("Control plane", f"has taken in {seen}, {age:.0f} s old{peers}")
