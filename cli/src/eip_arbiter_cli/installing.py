"""Brings the agent's installer to the nodes: by Systems Manager, by a pasted line, or as a file."""

from __future__ import annotations

import hashlib
import shlex
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import click

from eip_arbiter_cli import __version__
from eip_arbiter_cli.account import Account, DeniedError, Described, named
from eip_arbiter_cli.exits import CommandError, Exit
from eip_arbiter_cli.installer_bucket import InstallerBucket
from eip_arbiter_cli.remote import told

LINK_SECONDS, NODE_SECONDS, POLL_SECONDS = 3600, 300, 1.0
_UNDER_WAY = ("Pending", "InProgress", "Delayed", "Cancelling")


def line_for(url: str, sha256: str) -> str:
    """Root downloads it into a folder of its own, so nobody changes it after the check."""
    steps = (
        'set -e; d=$(mktemp -d); trap "rm -rf $d" EXIT',
        f'curl -fsS --connect-timeout 10 -m 120 -o $d/agent "{url}"',
        f'echo "{sha256}  $d/agent" | sha256sum -c --quiet',
        "sh $d/agent",
    )
    return f"$([ $(id -u) = 0 ] || echo sudo) sh -c {shlex.quote('; '.join(steps))}"


@dataclass
class Delivery:
    """`save`: the file that the operator copies to the nodes, in place of S3."""

    account: Account
    nodes: Sequence[Described]
    save: Path | None
    _managed: list[Described] = field(default_factory=list)

    @property
    def _bucket(self) -> InstallerBucket:
        return InstallerBucket(self.account)

    def plan(self, *, paste: bool) -> list[str]:
        """Finds the nodes that Systems Manager reaches; returns what `deliver` will do."""
        agent = f"eip-agent {__version__}"
        if self.save:
            return [f"  write the installer of {agent} to {self.save}"]
        self._bucket.verify_ownership()
        lines = [f"  keep {agent} for a day in your private bucket {self._bucket.name}"]
        ids = [{"Key": "InstanceIds", "Values": [node["InstanceId"] for node in self.nodes]}]
        call, found = self.account.call, {}
        try:
            if not paste:
                found = call("ssm", "describe_instance_information", Filters=ids)
        except DeniedError as error:
            lines.append(f"  do without Systems Manager: {error}")
        known = found.get("InstanceInformationList", [])
        online = {each["InstanceId"] for each in known if each["PingStatus"] == "Online"}
        self._managed = [node for node in self.nodes if node["InstanceId"] in online]
        return lines + [
            f"  install it on {named(node)} by Systems Manager"
            if node in self._managed
            else f"  print a line that installs it on {named(node)}"
            for node in self.nodes
        ]

    def deliver(self, file: bytes) -> tuple[str, dict[str, Any]]:
        """Returns a sentence on what is left to do, and the same for a program."""
        sha256, line, done = hashlib.sha256(file).hexdigest(), "", []
        if self.save:
            try:
                self.save.write_bytes(file)
            except OSError as error:
                raise CommandError(f"cannot write {self.save}: {error}", Exit.USAGE) from error
        else:
            line = line_for(self._upload(file, sha256), sha256)
        try:
            # One after the other: an update that fails on one node spares the others.
            for node in self._managed:
                self._install(node, line)
                done.append(node["InstanceId"])
        except DeniedError as error:
            click.echo(f"Systems Manager is left out: {error}.", err=True)
        left = [node for node in self.nodes if node["InstanceId"] not in done]
        where = " and ".join(named(node) for node in left)
        sentence = "The agent is installed on each node."
        if self.save:
            sentence = f"Copy {self.save} to {where}, and type there: sudo sh {self.save.name}."
        elif left:
            sentence = f"Within an hour, paste the line above on {where}."
        by_hand = [node["InstanceId"] for node in left]
        answer = {"installed": done, "by_hand": by_hand, "line": line if left else ""}
        return sentence, {**answer, "sha256": sha256}

    def _upload(self, file: bytes, sha256: str) -> str:
        """Upload the installer and return a presigned link to it."""
        plane = self.account.context.plane
        key = self._bucket.upload(f"eip-agent-{__version__}-{sha256[:16]}.sh", file)
        # The dual-stack name serves nodes that have only IPv6, and a gateway endpoint too.
        style = {"addressing_style": "virtual", "us_east_1_regional_endpoint": "regional"}
        signer = plane.client("s3", signature_version="s3v4", use_dualstack_endpoint=True, s3=style)
        asked = {"Bucket": self._bucket.name, "Key": key}
        return str(told(lambda: signer.generate_presigned_url("get_object", asked, LINK_SECONDS)))

    def _install(self, node: Described, line: str) -> None:
        call, instance, began = self.account.call, node["InstanceId"], time.monotonic()
        click.echo(f"Installing the agent on {named(node)} ...", err=True)
        sent = call(
            "ssm",
            "send_command",
            InstanceIds=[instance],
            DocumentName="AWS-RunShellScript",
            Comment=f"eip-arbiter join {self.account.cluster}",
            TimeoutSeconds=60,
            Parameters={"commands": [line], "executionTimeout": ["240"]},
        )
        which = {"CommandId": sent["Command"]["CommandId"], "InstanceId": instance}
        again = "Repeat this command; with --paste or --save FILE, you run the installer yourself."
        found: Any = None
        while not found or found["Status"] in _UNDER_WAY:
            if time.monotonic() - began > NODE_SECONDS:
                said = f"{named(node)} has not finished after {NODE_SECONDS} s. {again}"
                raise CommandError(said, Exit.TIMEOUT)
            time.sleep(POLL_SECONDS)
            found = call("ssm", "get_command_invocation", unless="InvocationDoesNotExist", **which)
        if found["Status"] != "Success":
            output = found.get("StandardOutputContent", "") + found.get("StandardErrorContent", "")
            for text in output.splitlines():
                click.echo(f"  | {''.join(filter(str.isprintable, text))}", err=True)
            said = (
                f"the agent is not installed on {named(node)} ({found['StatusDetails']}). {again}"
            )
            raise CommandError(said, Exit.PROBLEMS)
        click.echo(f"  done after {time.monotonic() - began:.0f} s", err=True)
