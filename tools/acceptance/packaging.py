"""What the stacks are made of: the product's template as `sam` packs it, the agent's package."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from botocore.exceptions import ClientError

from tools.acceptance.run import CLUSTER, INSTANCE_TYPE, OVERLAY_ADDRESS, Names
from tools.acceptance.stacks import MAX_BODY, STACK_TAG
from tools.acceptance.waiting import AcceptanceError

ROOT = Path(__file__).parents[2]
CLASSIC = ROOT / "examples/cluster/template.yaml"
SAM = ROOT / ".venv-sam/bin/sam"
_TOOL_SECONDS = 600
_PACKAGE_SECONDS = 3 * 3600
"""How long a node may fetch its package: its first boot is a few minutes away."""


class Packer(Protocol):
    """How the product's template and the agent's package are made."""

    def control(self, bucket: str, folder: Path) -> Path:
        """The product's template, whose code is in the bucket."""
        ...

    def agent(self, folder: Path) -> Path:
        """The agent's Debian package."""
        ...


@dataclass(frozen=True)
class Tools:
    """The commands that `make build` and `make agent-packages` run as well."""

    region: str
    profile: str | None = None

    def check(self) -> None:
        """Looks for the tools before anything is made.

        Raises:
            AcceptanceError: One is missing; the message says how to get it.
        """
        if not SAM.exists():
            raise AcceptanceError(f"{SAM} is missing: make .venv-sam/.ok")
        if shutil.which("dpkg-deb") is None:
            raise AcceptanceError("dpkg-deb is missing (on Debian: apt-get install dpkg)")

    def control(self, bucket: str, folder: Path) -> Path:
        """`sam build` and `sam package`."""
        built, packed = folder / "build", folder / "packed.yaml"
        # Not the project's samconfig.toml, which names sam's own bucket.
        config = folder / "samconfig.toml"
        config.write_text("version = 0.1\n")
        self._run(SAM, "build", "--build-dir", built, "--config-file", config)
        self._run(
            SAM, "package", "--template-file", built / "template.yaml", "--config-file", config,
            "--s3-bucket", bucket, "--output-template-file", packed, "--no-progressbar",
            "--region", self.region,
        )  # fmt: skip
        return packed

    def agent(self, folder: Path) -> Path:
        """The project's own packaging."""
        script = ROOT / "node_agent/packaging/build.py"
        self._run(sys.executable, script, folder / "dist", "--only", "deb")
        (package,) = (folder / "dist").glob("*.deb")
        return package

    def _run(self, *command: str | Path) -> None:
        environment = {**os.environ, "SAM_CLI_TELEMETRY": "0"}
        if self.profile:
            environment["AWS_PROFILE"] = self.profile
        try:
            done = subprocess.run(
                command, cwd=ROOT, env=environment, capture_output=True, text=True,
                check=False, timeout=_TOOL_SECONDS,
            )  # fmt: skip
        except subprocess.TimeoutExpired as error:
            raise AcceptanceError(f"{command[0]} did not end in {_TOOL_SECONDS} s") from error
        if done.returncode:
            shown = " ".join(Path(str(part)).name for part in command[:2])
            raise AcceptanceError(f"{shown} failed: {(done.stderr or done.stdout)[-800:]}")


def verify_bucket_ownership(s3: Any, names: Names) -> bool:
    """Return True if a run of this name created the bucket, and False if it does not exist.

    Raises:
        AcceptanceError: The bucket belongs to another account or lacks the run's tag.
    """
    try:
        found = s3.get_bucket_tagging(Bucket=names.bucket, ExpectedBucketOwner=names.account)
    except ClientError as error:
        code = error.response["Error"]["Code"]
        if code == "NoSuchBucket":
            return False
        if code not in {"NoSuchTagSet", "AccessDenied"}:
            raise
        found = {"TagSet": []}
    if {"Key": STACK_TAG, "Value": names.run} not in found["TagSet"]:
        raise AcceptanceError(
            f"The bucket {names.bucket} was left unchanged, because it does not have the tag of "
            "this run or access to it is denied. Use another --name."
        )
    return True


def make_bucket(s3: Any, names: Names) -> None:
    """Create the run's private bucket, unless an earlier attempt of the run created it."""
    if verify_bucket_ownership(s3, names):
        return
    # Tagging in the same call means that an interrupted run cannot leave an untagged bucket.
    configuration: dict[str, Any] = {"Tags": [{"Key": STACK_TAG, "Value": names.run}]}
    if names.region != "us-east-1":
        configuration["LocationConstraint"] = names.region
    try:
        s3.create_bucket(Bucket=names.bucket, CreateBucketConfiguration=configuration)
    except ClientError as error:
        # The SDK repeats a call whose response was lost.
        if error.response["Error"]["Code"] != "BucketAlreadyOwnedByYou":
            raise
        verify_bucket_ownership(s3, names)


def template_of(s3: Any, bucket: str, file: Path) -> Mapping[str, str]:
    """A template as CloudFormation takes it: as a text, or where it is long from the bucket."""
    text = file.read_text()
    if len(text.encode()) <= MAX_BODY:
        return {"TemplateBody": text}
    s3.put_object(Bucket=bucket, Key=file.name, Body=text.encode())
    # CloudFormation reads it by the rights of the caller, so that a signature is not needed.
    url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": file.name})
    return {"TemplateURL": str(url).partition("?")[0]}


def admin_cidr(client: str) -> str:
    """From where the web page may be reached: from the client, or from nowhere."""
    return f"{client or '127.0.0.1'}/32"


def classic_parameters(
    s3: Any, names: Names, package: Path, client: str, zones: tuple[str, str]
) -> dict[str, str]:
    """The parameters of the nodes' stack; the package is in the bucket afterwards."""
    content = package.read_bytes()
    s3.put_object(Bucket=names.bucket, Key=package.name, Body=content)
    url = s3.generate_presigned_url(
        "get_object", {"Bucket": names.bucket, "Key": package.name}, ExpiresIn=_PACKAGE_SECONDS
    )
    return {
        "ArbiterStack": names.control,
        "ClusterId": CLUSTER,
        "AgentPackageUrl": str(url),
        "AgentPackageSha256": hashlib.sha256(content).hexdigest(),
        "AdminCidr": admin_cidr(client),
        "InstanceType": INSTANCE_TYPE,
        "FirstZone": zones[0],
        "SecondZone": zones[1],
        "SystemsManager": "yes",
        "OverlayIp": OVERLAY_ADDRESS,
    }
