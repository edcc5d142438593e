"""Brings the agent's installer to the nodes: by Systems Manager, by a pasted line, or as a file."""

from __future__ import annotations

import hashlib
import runpy
import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import click

from eip_arbiter_cli import __version__
from eip_arbiter_cli.account import PREFIX, Account, DeniedError, Described, named, refused
from eip_arbiter_cli.client import CommandError, Exit, told

# The agent of this command's own version, as one file that installs it on a node.

_HERE = Path(__file__).resolve().parent


def installer(settings: Mapping[str, str]) -> bytes:
    """A file for root to run with `sh FILE`: it installs the agent, with these settings.

    The file is binary, and cannot be piped into a shell. It checks the settings on the node,
    before it changes anything. Equal settings give equal bytes.
    """
    words = shlex.join(f"{name}={value}" for name, value in sorted(settings.items()))
    first, _, rest = _single_file().partition(b"\n")
    return b"\n".join([first, f'set -- {words} "$@"'.encode(), rest])


def _single_file() -> bytes:
    """A wheel has it (see setup.py); a checkout makes it."""
    if (_HERE / "eip-agent.sh").exists():
        return (_HERE / "eip-agent.sh").read_bytes()
    build = runpy.run_path(str(_HERE.parents[2] / "node_agent/packaging/layout.py"))
    return bytes(build["single_file"](__version__))


# The S3 bucket from which the nodes download the agent's installer.
#
# `join` changes only a bucket that it created. The proof is a tag that `CreateBucket` sets in the
# same call, so an interrupted run cannot leave an untagged bucket behind.

_OWNER_TAG = {"Key": f"{PREFIX}created-by", "Value": "join"}
_KEY_PREFIX = "eip-agent-installers/"
_EXPIRY_RULE = {
    "ID": "expire-eip-agent-installers",
    "Status": "Enabled",
    "Filter": {"Prefix": _KEY_PREFIX},
    "Expiration": {"Days": 1},
    # Some organizations enable versioning on every bucket.
    "NoncurrentVersionExpiration": {"NoncurrentDays": 1},
}
_ALTERNATIVE = "To install without S3, add: --save FILE"


@dataclass(frozen=True)
class InstallerBucket:
    """The installer bucket of one account and region.

    Attributes:
        account: The account that must own the bucket.
    """

    account: Account

    @property
    def name(self) -> str:
        """The bucket's name."""
        return f"eip-arbiter-installer-{self._account_id}-{self._region}"

    def verify_ownership(self) -> bool:
        """Return True if `join` created the bucket, and False if the bucket does not exist.

        Raises:
            CommandError: The bucket exists but `join` did not create it, or access is denied.
        """
        found = self._call("get_bucket_tagging", unless="NoSuchBucket", empty_if="NoSuchTagSet")
        if found is not None and _OWNER_TAG not in found.get("TagSet", []):
            raise refused(
                f"The bucket {self.name} already exists, and `join` does not change a bucket that "
                f"it did not create. {_ALTERNATIVE}"
            )
        return found is not None

    def upload(self, file_name: str, content: bytes) -> str:
        """Upload a file that expires after one day, and return its key."""
        # Check again, because the confirmation prompt may have been open for a long time. In
        # us-east-1, CreateBucket succeeds for an existing bucket and resets its ACL.
        if not self.verify_ownership():
            self._create()
        self._ensure_expiry_rule()
        key = _KEY_PREFIX + file_name
        # Upload every time, because an older copy may be about to expire.
        self._call("put_object", Key=key, Body=content)
        # The link has the operator's permissions. Failing here is better than failing on a node.
        self._call("get_object", Key=key, Range="bytes=0-0")["Body"].close()
        return key

    @property
    def _account_id(self) -> str:
        return str(self.account.policy.split(":")[4])

    @property
    def _region(self) -> str:
        return str(self.account.context.plane.region_name)

    def _create(self) -> None:
        configuration: dict[str, Any] = {"Tags": [_OWNER_TAG]}
        if self._region != "us-east-1":
            configuration["LocationConstraint"] = self._region
        try:
            created = self.account.call(
                "s3",
                "create_bucket",
                unless="BucketAlreadyOwnedByYou",
                Bucket=self.name,
                CreateBucketConfiguration=configuration,
            )
        except DeniedError as error:
            message = f"{error} or s3:TagResource. {_ALTERNATIVE}"
            raise CommandError(message, error.status) from error
        if created is None:
            self.verify_ownership()

    def _ensure_expiry_rule(self) -> None:
        """Add the expiry rule. S3 replaces the whole configuration, so resend the other rules."""
        found = self._call(
            "get_bucket_lifecycle_configuration", empty_if="NoSuchLifecycleConfiguration"
        )
        rules = found.get("Rules", [])
        if _EXPIRY_RULE not in rules:
            others = [rule for rule in rules if rule.get("ID") != _EXPIRY_RULE["ID"]]
            configuration = {"Rules": [*others, _EXPIRY_RULE]}
            self._call("put_bucket_lifecycle_configuration", LifecycleConfiguration=configuration)

    def _call(self, operation: str, **parameters: Any) -> Any:
        """Call S3. Any account can take a bucket name, so each call names the expected owner."""
        parameters.update(Bucket=self.name, ExpectedBucketOwner=self._account_id)
        try:
            return self.account.call("s3", operation, **parameters)
        except DeniedError as error:
            message = f"{error}, or another account owns the bucket {self.name}. {_ALTERNATIVE}"
            raise CommandError(message, error.status) from error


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
