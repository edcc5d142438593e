"""Checks of the network path to AWS, the role and the addresses.

Judges whether this node's way to AWS lasts when an Elastic IP comes or leaves. Asks nobody.

EC2 releases the public IPv4 address that a subnet assigned when an Elastic IP comes to the node,
and gives another one some minutes after it has left; but none to an instance with more than one
interface, or with another Elastic IP on a secondary private address:
https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/using-instance-addressing.html

Judges the addresses: whether they can come here, and whether this machine would answer.

Judges the way to AWS: metadata service, clock, endpoints, what the role may, who knows us.

Nothing is written to AWS. Whether the role may publish cannot be tried without a report, so the
running agent's own reports are the proof.
"""

from __future__ import annotations

import calendar
import contextlib
import dataclasses
import email.utils
import os
import re
import socket
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from eip_contract.state import ClusterStatus

from eip_agent.arbiter import AwsArbiterClient
from eip_agent.aws.client import AwsClock, CredentialProvider, Credentials, ServiceClient
from eip_agent.aws.errors import ErrorCode
from eip_agent.aws.http import (
    AwsError,
    EndpointSelector,
    HttpConnection,
    find_source_address,
    is_vpc_address,
)
from eip_agent.aws.imds import CredentialCache, Identity, ImdsClient, Interface
from eip_agent.config import Settings
from eip_agent.system import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.tools.doctor.findings import (
    CLOCK,
    DYNAMODB,
    METADATA,
    Finding,
    failure,
    note,
    ok,
    remedy,
    warning,
)
from eip_agent.tools.status import describe_problems

CHECK = "Way to AWS"
_ADVICE = (
    "give the node IPv6, its subnets VPC endpoints (events, dynamodb), or a NAT gateway:"
    " docs/nodes.md"
)


@dataclass(frozen=True)
class Facts:
    """What the judgement rests on.

    `peers` are the addresses at which EventBridge and DynamoDB answered, by `events` and
    `dynamodb`; `source` is the private address that packets leave from towards those of them that
    are public; `elastic` are the cluster's Elastic IPs, `own` by private address this node's
    others, as EC2 says, and `endangered` is the one among them that a move throws off. Where the
    cluster is `overlay_only`, no move takes a public address away.
    """

    peers: Mapping[str, str]
    interfaces: tuple[Interface, ...]
    elastic: frozenset[str] = frozenset()
    source: str = ""
    own: Mapping[str, str] = field(default_factory=dict)
    endangered: str = ""
    overlay_only: bool = False


def judge_way(f: Facts) -> Finding:
    """Whether this node can still report when the Elastic IP moves."""
    independent = {service: how for service, ip in f.peers.items() if (how := independent_of(ip))}
    if len(independent) == len(f.peers):
        how = " and ".join(sorted(set(independent.values())))
        return ok(CHECK, f"{how}, whoever holds the Elastic IP")
    public = _public(f)
    if not public or f.overlay_only:
        here = f"{f.source}, which packets leave from," if f.source else "this node"
        text = f"by a NAT gateway or an endpoint: {here} has no public address"
        stays = f"by {', '.join(sorted(public))}, which stays: the cluster has no Elastic IP"
        return ok(CHECK, stays if public else text)
    if "events" in independent:
        text = f"EventBridge {independent['events']}, whoever holds the Elastic IP; DynamoDB's name"
        text += " is public, and whether its gateway endpoint is there cannot be seen from here"
        todo = "look at the subnet's route table: it needs a route to a DynamoDB gateway endpoint"
        return note(CHECK, text, todo)
    own = f.own.get(f.source, "")
    if own and own != f.endangered:
        return ok(CHECK, f"by {own}, an Elastic IP of its own that no move takes away")
    if public <= f.elastic:
        text = f"packets leave from where the Elastic IP {', '.join(sorted(public))} is; whether by"
        text += " it or by a NAT gateway cannot be told from here"
        return note(CHECK, text, "look at the standby's doctor: there no Elastic IP is in the way")
    return _taken_away(f, ", ".join(sorted(public - f.elastic)))


def _public(f: Facts) -> frozenset[str]:
    """The public addresses by which packets may leave: those of the address they leave from.

    All of this node's, where that one is not known, or is behind this node's interfaces, as a
    container's is.
    """
    is_known = any(f.source in interface.private_ips for interface in f.interfaces)
    return frozenset(
        ip
        for interface in f.interfaces
        for ip, private in interface.public.items()
        if private == f.source or not is_known
    )


def _taken_away(f: Facts, own: str) -> Finding:
    """The way is by a public IPv4 address that a move takes away."""
    if elastic := f.own.get(f.source):
        text = f"by {elastic}, an Elastic IP of its own: EC2 takes it off when the cluster's"
        text += " comes to the same private address, and does not give it back"
        return warning(CHECK, text, _ADVICE)
    text = f"by the public IPv4 address {own}, which EC2 takes away when the Elastic IP comes"
    text += " (unless its routes lead to AWS by a NAT gateway, which cannot be seen from here)"
    if why := _no_new_address(f):
        return failure(CHECK, f"{text}; AWS gives it no new one afterwards, since {why}", _ADVICE)
    text += "; another one comes only minutes after the Elastic IP has left, and until then this"
    return warning(CHECK, f"{text} node can neither report nor take over", _ADVICE)


def _no_new_address(f: Facts) -> str:
    """Why EC2 never assigns this node another public address, "" where it does."""
    if len(f.interfaces) > 1:
        return f"the node has {len(f.interfaces)} network interfaces"
    primary = {i.private_ips[0] for i in f.interfaces if i.private_ips}
    secondary = sorted(
        ip for i in f.interfaces for ip, private in i.public.items() if private not in primary
    )
    if secondary:
        return f"{secondary[0]} is on a secondary private address"
    if len(f.elastic) > 1:
        return "the cluster has several Elastic IPs, which are on secondary private addresses"
    return ""


def independent_of(peer: str) -> str:
    """How a peer is reached without a public IPv4 address of this node; "" if not."""
    if ":" in peer:
        return "by IPv6"
    return "by endpoints in the VPC" if is_vpc_address(peer) else ""


CLUSTER_TAG = "eip-arbiter:cluster"
_ANY_PORT = 9
_BY_FILE = {
    "cloud-netconfig": ("sysconfig/network/ifcfg-*", "CLOUD_NETCONFIG_MANAGE"),
    "ec2-net-utils": ("sysconfig/network-scripts/ifcfg-*", "EC2SYNC"),
}
_BY_TIMER = {
    "nm-cloud-setup": "nm-cloud-setup.timer",
    "amazon-ec2-net-utils": "refresh-policy-routes@*.timer",
}
_NO_PLACE = {
    False: "assign one: aws ec2 assign-private-ip-addresses, or correct the address's tag "
    "eip-arbiter:private-ip-index",
    True: "aws ec2 modify-network-interface-attribute --no-source-dest-check "
    "--network-interface-id ...",
}
"""What to do where an address cannot come here; by whether it is an overlay address."""


def judge_addresses(status: ClusterStatus, settings: Settings, here: str) -> Iterator[Finding]:
    """Judges each address for the instance `here`."""
    for resource in sorted(set(settings.resources) - set(status.addresses)):
        todo = f"tag the Elastic IP: {CLUSTER_TAG} = {settings.cluster_id}"
        todo += f", eip-arbiter:resource = {resource}" if resource != "eip" else ""
        todo += "; for an overlay address, tag its route tables"
        text = f"the control plane knows no address for resource {resource}"
        yield failure("Address", text, todo)
    for resource, address in status.addresses.items():
        ip, is_overlay = address.ip, not address.metadata_ip
        holder = status.node(address.holder).name or address.holder or "no node"
        text = f"{ip} ({resource}) is on {holder}"
        if resource in settings.resources and (lacks := status.interface_problem(here, resource)):
            text += f"; it cannot come to this instance, which {lacks}, says EC2"
            yield warning("Address", text, _NO_PLACE[is_overlay])
        elif resource in settings.resources:
            yield ok("Address", text)
        if is_overlay and not ip.startswith("pl-"):  # only EC2 knows what is in a prefix list
            yield _overlay(ip, resource, holder, is_holder=address.holder == here)
    if not all(address.metadata_ip for address in status.addresses.values()):
        yield from judge_network_services()
    for text in describe_problems(
        {"endangered_ip": status.node(here).endangered_ip}, "endangered_ip"
    ):
        yield failure("Own Elastic IP", text, "move it to another private address, or take it off")


def judge_network_services(etc: str = "/etc") -> Iterator[Finding]:
    """The services of cloud images that remove each address which EC2 has not assigned."""
    check, does = "Network service", "removes the overlay address from its interface"
    for name, (files, switch) in _BY_FILE.items():
        is_on = re.compile(rf"^{switch}=['\"]?yes", re.MULTILINE)
        for path in sorted(Path(etc).glob(files)):
            if os.access(path, os.R_OK) and is_on.search(path.read_text(errors="replace")):
                todo = f"sed -i 's/^{switch}=.*/{switch}=no/' {path}"
                yield warning(check, f"{name} {does}", todo)
    for name, timer in _BY_TIMER.items():
        if run_command(["systemctl", "is-active", timer], QUERY_TIMEOUT_SECONDS).status == 0:
            units = timer.replace("*", ""), timer.replace("*", "").replace(".timer", ".service")
            todo = f"systemctl stop '{timer}'; systemctl mask {' '.join(units)}"
            yield warning(check, f"{name} {does}", todo)


def _overlay(ip: str, resource: str, holder: str, *, is_holder: bool) -> Finding:
    """Only the active node has it on an interface; packets to it start from itself there."""
    check, family = "Overlay address", socket.AF_INET6 if ":" in ip else socket.AF_INET
    is_local = find_source_address(family, (ip, _ANY_PORT)) == ip
    if is_holder and not is_local:
        text = f"{ip} is routed to this node, but no interface here has it: nobody answers"
        todo = f"put an ocf:heartbeat:IPaddr2 with ip={ip} into the group of {resource}"
        todo += "; if it is there, a network service removes the address: see docs/overlay.md"
        return failure(check, text, todo)
    if is_local and not is_holder:
        todo = "look for a second copy of the service (crm_mon -1), or remove it: ip address"
        text = f"{ip} is on an interface here, but {holder} is the active node"
        return warning(check, text, todo)
    text = "on an interface here" if is_holder else "not on an interface of this standby"
    return ok(check, f"{ip} is {text}")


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
