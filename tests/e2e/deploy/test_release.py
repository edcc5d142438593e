"""`make release`: one commit gives the same bytes, and a bucket with them is all a stack needs."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from eip_agent import __version__

from tests.e2e.deploy.checkout import checkout, git
from tests.e2e.deploy.emulator import REGION, ROOT, Emulator, emulator, leave_out
from tests.e2e.deploy.releases import dated, files, release
from tests.e2e.deploy.terraform import Terraform

pytestmark = pytest.mark.timeout(240)

BUCKET = "releases"
PREFIX = f"eip-arbiter/{__version__}/"
PUBLISHED = {
    "AWS::CloudWatch::Alarm",
    "AWS::CloudWatch::Dashboard",
    "AWS::DynamoDB::Table",
    "AWS::Events::EventBus",
    "AWS::Events::Rule",
    "AWS::IAM::ManagedPolicy",
    "AWS::IAM::Role",
    "AWS::Logs::LogGroup",
    "AWS::SNS::Subscription",
    "AWS::SNS::Topic",
    "AWS::SNS::TopicPolicy",
    "AWS::SQS::Queue",
    "AWS::SQS::QueuePolicy",
    "AWS::Serverless::Function",
    "AWS::Serverless::LayerVersion",
}
"""What we use of the list of types that the Serverless Application Repository takes.
https://docs.aws.amazon.com/serverlessrepo/latest/devguide/list-supported-resources.html
"""


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return dated(checkout(tmp_path_factory.mktemp("source") / "clone"), "2026-12-22")


@pytest.fixture(scope="module")
def made(source: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("made") / "release"
    done = release(source, folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return folder


def test_one_commit_gives_the_same_bytes_in_another_clone_and_folder(
    source: Path, made: Path, tmp_path: Path
) -> None:
    git("clone", "--quiet", str(source), str(tmp_path / "clone"), at=source)
    before = os.umask(0o077)
    try:
        done = release(tmp_path / "clone", tmp_path / "clone/dist/release")
    finally:
        os.umask(before)
    assert done.returncode == 0, done.stdout + done.stderr
    one, other = files(made), files(tmp_path / "clone/dist/release")
    assert one.keys() == other.keys()
    assert [name for name in one if one[name] != other[name]] == []


def test_it_has_all_that_a_version_consists_of(made: Path) -> None:
    subprocess.run(["sha256sum", "--check", "--quiet", "SHA256SUMS"], cwd=made, check=True)
    listed = {line.split("  ")[1] for line in (made / "SHA256SUMS").read_text().splitlines()}
    assert listed == files(made).keys() - {"SHA256SUMS"}
    assert {
        "CHANGES.md",
        f"eip-agent_{__version__}_all.deb",
        f"eip-agent-{__version__}-1.noarch.rpm",
        "eip-agent.sh",
        f"eip-agent-{__version__}.cdx.json",
        f"eip-arbiter-{__version__}.cdx.json",
        f"eip_arbiter-{__version__}-py3-none-any.whl",
        "stack/template.yaml",
    } <= listed
    assert (made / "CHANGES.md").read_text().startswith(f"## {__version__}")


def test_the_command_carries_the_releases_own_packages(made: Path) -> None:
    (wheel,) = made.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert archive.read("eip_arbiter_cli/eip-agent.sh") == (made / "eip-agent.sh").read_bytes()
    with zipfile.ZipFile(made / "eip-agent.sh") as archive:
        for kind in ("deb", "rpm"):
            (package,) = made.glob(f"*.{kind}")
            assert archive.read(f"agent.{kind}") == package.read_bytes()


def test_the_list_of_parts_names_whatever_is_somebody_elses(made: Path) -> None:
    (vendor,) = (made / "stack").glob("vendor-*.zip")
    with zipfile.ZipFile(vendor) as archive:
        contained = {
            (found[1].replace("_", "-"), found[2])
            for name in archive.namelist()
            if (found := re.match(r"python/([^/]+)-([^/-]+)\.dist-info/METADATA$", name))
        }
    document = json.loads((made / f"eip-arbiter-{__version__}.cdx.json").read_text())
    libraries = [part for part in document["components"] if part["type"] == "library"]
    assert contained
    assert {(p["name"], p["version"]) for p in libraries if "version" in p} == contained
    assert all(p["licenses"][0]["expression"] for p in libraries if "version" in p)
    project = tomllib.loads((ROOT / "cli/pyproject.toml").read_text())["project"]
    installed = {p["description"].split()[-1] for p in libraries if "version" not in p}
    assert installed == set(project["dependencies"])
    listed = {part["name"] for part in document["components"] if part["type"] == "file"}
    assert listed == {path.name for path in [*made.glob("*.whl"), *(made / "stack").iterdir()]}


def test_what_is_not_committed_is_not_released_and_the_previous_release_stays(
    source: Path, tmp_path: Path
) -> None:
    git("clone", "--quiet", str(source), str(tmp_path / "clone"), at=source)
    (tmp_path / "clone/README.md").write_text("another one\n")
    previous = tmp_path / "dist/release"
    previous.mkdir(parents=True)
    (previous / "SHA256SUMS").touch()
    done = release(tmp_path / "clone", previous)
    assert done.returncode == 1
    assert "commit these first" in done.stderr
    assert "README.md" in done.stderr
    assert files(tmp_path / "dist") == {"release/SHA256SUMS": b""}


def test_both_templates_hold_for_cloudformations_own_linter(made: Path) -> None:
    lint = Path(sys.executable).with_name("cfn-lint")
    templates = [made / "stack/template.yaml", made / "stack/serverless-repository.yaml"]
    done = subprocess.run([lint, *templates], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout


def test_the_template_to_publish_has_only_what_the_repository_takes(made: Path) -> None:
    template = yaml.safe_load((made / "stack/serverless-repository.yaml").read_text())
    assert {part["Type"] for part in template["Resources"].values()} <= PUBLISHED
    assert template["Outputs"]["FunctionUrl"]["Value"] == "none"
    about = template["Metadata"]["AWS::ServerlessRepo::Application"]
    assert about["SemanticVersion"] == __version__
    # The bounds of the repository's own API.
    assert re.fullmatch(r"[a-zA-Z0-9-]{1,140}", about["Name"])
    assert re.fullmatch(r"[a-z0-9](([a-z0-9]|-(?!-))*[a-z0-9])?", about["Author"])
    assert len(about["Description"]) <= 256
    assert len(about["Labels"]) <= 10
    assert f"`serverlessrepo-{about['Name']}`" in (ROOT / "docs/deploy.md").read_text()


@pytest.fixture(scope="module")
def aws(made: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Emulator]:
    """An account whose bucket has the release, less what the emulator cannot make."""
    with emulator(tmp_path_factory.mktemp("emulator")) as started:
        stack = started.home / "stack"
        shutil.copytree(made / "stack", stack)
        leave_out(stack / "template.yaml")
        s3 = started.client("s3")
        where = {"LocationConstraint": REGION}
        s3.create_bucket(Bucket=BUCKET, CreateBucketConfiguration=where)
        for file in stack.iterdir():
            s3.upload_file(str(file), BUCKET, PREFIX + file.name)
        yield started


def status(aws: Emulator, function: str) -> str:
    """What the deployed function says of a cluster that it does not know."""
    payload = json.dumps({"action": "status", "cluster": "web"}).encode()
    answer = aws.client("lambda").invoke(FunctionName=function, Payload=payload)
    return str(json.loads(answer["Payload"].read())["message"])


@pytest.fixture(scope="module")
def plain(aws: Emulator) -> str:
    """The name of a stack from the template in the bucket."""
    cloudformation = aws.client("cloudformation")
    cloudformation.create_stack(
        StackName="plain",
        TemplateURL=f"https://s3.{REGION}.amazonaws.com/{BUCKET}/{PREFIX}template.yaml",
        Parameters=[{"ParameterKey": "CodeBucket", "ParameterValue": BUCKET}],
        Capabilities=["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"],
    )
    cloudformation.get_waiter("stack_create_complete").wait(
        StackName="plain", WaiterConfig={"Delay": 1, "MaxAttempts": 100}
    )
    return "plain"


def test_the_template_deploys_from_a_bucket_without_sam(aws: Emulator, plain: str) -> None:
    assert "unknown cluster 'web'" in status(aws, aws.outputs(plain)["ApiFunction"])


def test_an_update_takes_its_own_code_though_all_parameters_keep_their_values(
    aws: Emulator, plain: str
) -> None:
    (old,) = (aws.home / "stack").glob("api-*.zip")
    new = aws.home / "api-new.zip"
    shutil.copy(old, new)
    with zipfile.ZipFile(new, "a") as archive:
        archive.writestr("new", "")
    aws.client("s3").upload_file(str(new), BUCKET, "eip-arbiter/9.9.9/api-new.zip")
    text = (aws.home / "stack/template.yaml").read_text()
    text = text.replace(f"{PREFIX}{old.name}", "eip-arbiter/9.9.9/api-new.zip")
    cloudformation = aws.client("cloudformation")
    cloudformation.update_stack(
        StackName=plain,
        TemplateBody=text.replace(old.name, "api-new.zip"),
        Parameters=[
            {"ParameterKey": given["ParameterKey"], "UsePreviousValue": True}
            for given in aws.stack(plain)["Parameters"]
        ],
        Capabilities=["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"],
    )
    cloudformation.get_waiter("stack_update_complete").wait(
        StackName=plain, WaiterConfig={"Delay": 1, "MaxAttempts": 100}
    )
    name = aws.outputs(plain)["ApiFunction"]
    about = aws.client("lambda").get_function_configuration(FunctionName=name)
    assert base64.b64decode(about["CodeSha256"]) == hashlib.sha256(new.read_bytes()).digest()


def test_sam_packs_the_template_to_publish(aws: Emulator) -> None:
    packed = aws.home / "packed.yaml"
    done = aws.sam(
        "package",
        *("--template-file", aws.home / "stack/serverless-repository.yaml"),
        *("--s3-bucket", BUCKET, "--output-template-file", packed, "--region", REGION),
    )
    assert done.returncode == 0, done.stdout + done.stderr
    template = yaml.safe_load(packed.read_text())
    about = template["Metadata"]["AWS::ServerlessRepo::Application"]
    of_code = [
        part["Properties"].get("CodeUri", part["Properties"].get("ContentUri"))
        for part in template["Resources"].values()
        if part["Type"].startswith("AWS::Serverless::")
    ]
    assert len(of_code) == 8
    for place in [*of_code, about["LicenseUrl"], about["ReadmeUrl"]]:
        assert place.startswith(f"s3://{BUCKET}/")


def test_terraform_deploys_it_and_connects_a_cluster(aws: Emulator, tmp_path: Path) -> None:
    ec2, iam = aws.client("ec2"), aws.client("iam")
    iam.create_role(RoleName="my-node-role", AssumeRolePolicyDocument="{}")
    instances = ec2.run_instances(ImageId="ami-1", MinCount=2, MaxCount=2)["Instances"]
    network = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=network, CidrBlock="10.0.0.0/24")["Subnet"]["SubnetId"]
    interface = ec2.create_network_interface(SubnetId=subnet)["NetworkInterface"]
    ids = [instance["InstanceId"] for instance in instances]
    ids.append(interface["NetworkInterfaceId"])
    address = ec2.allocate_address(Domain="vpc")["AllocationId"]
    terraform = Terraform(tmp_path / "terraform")
    terraform.use(aws.url, REGION, BUCKET, ids, address)
    terraform.run("apply", "-auto-approve")
    made = terraform.outputs()
    assert f"bus = {aws.outputs('eip-arbiter')['BusName']}" in made["agent_conf"]
    tags = {
        (tag["ResourceId"], tag["Key"], tag["Value"])
        for tag in ec2.describe_tags()["Tags"]
        if tag["Key"].startswith("eip-arbiter:")
    }
    assert tags == {
        *((what, "eip-arbiter:cluster", "web") for what in [*ids, address]),
        (ids[1], "eip-arbiter:interface", ids[2]),
        (address, "eip-arbiter:resource", "eip"),
        (address, "eip-arbiter:stack", "eip-arbiter"),
    }
    (attached,) = iam.list_attached_role_policies(RoleName="my-node-role")["AttachedPolicies"]
    assert attached["PolicyArn"] == aws.outputs("eip-arbiter")["NodePolicyArn"]
    assert "No changes" in terraform.run("plan"), "a second run changes nothing"
    terraform.run("destroy", "-auto-approve")
