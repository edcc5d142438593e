"""`make deploy` and `make remove`: sam and CloudFormation, and a last line that says what to do.

It takes the options of `sam deploy`, and runs in sam's environment so that sam itself reads them.
"""

from __future__ import annotations

import dataclasses
import functools
import importlib
import logging
import shlex
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError, WaiterError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

Stack = dict[str, Any]
"""As DescribeStacks has it; empty if there is none."""

NEVER_RAN = {"CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED"}
UNBEGUN = "REVIEW_IN_PROGRESS"
_BEGINNINGS = {"CREATE_IN_PROGRESS", "UPDATE_IN_PROGRESS", "DELETE_IN_PROGRESS"}
_REFUSED_NOW = "RunbookUrl", "docs/runbook.md"
"""A default of version 0.2, which `sam` may have saved for a stack that is gone."""
_WHICH_STACK = ("stack_name", "region", "profile", "config_file", "config_env")
_HOLDERS = ("Role", "User", "Group")
_OURS = "DriftSeconds"
"""A parameter by which the arbiter's stack is known, in every state."""
_TABLE = "AWS::DynamoDB::Table"
_DELETE_WAIT = {"Delay": 3, "MaxAttempts": 600}


class RefusedError(Exception):
    """The fact, and the command to run."""


@dataclasses.dataclass(frozen=True)
class Target:
    """One stack. `options` are those with which the user has named it."""

    name: str
    region: str
    client: Callable[[str], Any]
    options: str = ""
    profile: str | None = None

    def __str__(self) -> str:
        """Its name in a sentence."""
        return f"{self.name} in {self.region}"

    def make(self, goal: str, more: str = "") -> str:
        """The command for this stack."""
        arguments = f"{self.options} {more}".strip()
        return f"make {goal} ARGS={shlex.quote(arguments)}" if arguments else f"make {goal}"

    def aws(self, command: str) -> str:
        """A command of the AWS CLI for this account and region."""
        profile = f" --profile {self.profile}" if self.profile else ""
        return f"aws {command} --region {self.region}{profile}"

    def all(self, service: str, operation: str, path: str, **arguments: Any) -> Iterator[Any]:
        """What all pages of an answer have at this path."""
        pages = self.client(service).get_paginator(operation).paginate(**arguments)
        return (found for found in pages.search(path) if found is not None)

    def stack(self) -> Stack:
        """The stack as it is now."""
        try:
            (found,) = self.client("cloudformation").describe_stacks(StackName=self.name)["Stacks"]
        except ClientError as error:
            if "does not exist" not in str(error):
                raise
            return {}
        return {} if found["StackStatus"] == "DELETE_COMPLETE" else dict(found)

    def failure(self) -> str:
        """The first failure of the last operation: the later ones follow from it."""
        first = ""
        events = self.all(
            "cloudformation", "describe_stack_events", "StackEvents", StackName=self.name
        )
        for event in events:  # newest first
            name, status = event["LogicalResourceId"], event["ResourceStatus"]
            if name == self.name and status in _BEGINNINGS:
                break
            if status.endswith("_FAILED"):
                first = f" ({name}: {event.get('ResourceStatusReason', status)})"
        return first


def obstacle(target: Target, stack: Stack) -> str:
    """Why the stack takes no deployment now, and the command to run; empty if it takes one."""
    status = stack.get("StackStatus", "")
    if status in NEVER_RAN:
        return (
            f"The first deployment of {target} failed{target.failure()}, and CloudFormation can "
            f"only delete such a stack. Run: {target.make('remove')}"
        )
    if status == "DELETE_FAILED":
        return (
            f"{target} is half removed{target.failure()}. "
            f"Fix that, then run: {target.make('remove')}"
        )
    if status == "UPDATE_ROLLBACK_FAILED":
        command = target.aws(f"cloudformation continue-update-rollback --stack-name {target.name}")
        return f"An update of {target} could not be rolled back. Run: {command}"
    if is_busy(stack):
        return f"{target} is busy ({status}). Repeat the command in a few minutes."
    return ""


def is_busy(stack: Stack) -> bool:
    """Whether CloudFormation works on it. A change set that nobody ran only waits."""
    status: str = stack.get("StackStatus", "")
    return status.endswith("_IN_PROGRESS") and status != UNBEGUN


def outcome(target: Target, before: Stack, after: Stack, *, failed: bool) -> tuple[bool, str]:
    """Whether all is well after sam has run, and the last line."""
    again, status = target.make("deploy"), after.get("StackStatus", UNBEGUN)
    if said := obstacle(target, after):
        return False, said
    changed = any(before.get(key) != after.get(key) for key in ("StackStatus", "LastUpdatedTime"))
    if failed and changed and status != UNBEGUN:
        ended = "was rolled back" if status == "UPDATE_ROLLBACK_COMPLETE" else f"is {status}"
        said = f"The update of {target} failed{target.failure()}, and the stack {ended}."
        return False, f"{said} Fix that, then run: {again}"
    if failed:
        return False, f"Nothing was deployed to {target}. Fix the error above, then run: {again}"
    if status == UNBEGUN:
        return True, f"{target} is not deployed yet. To deploy it, run: {again}"
    if not changed:
        return True, f"Nothing changed in {target}. There is nothing more to do."
    return True, _what_next(target, before, after)


def _what_next(target: Target, before: Stack, after: Stack) -> str:
    if before.get("StackStatus", UNBEGUN) != UNBEGUN:
        return f"{target} is updated. Next, upgrade the nodes: docs/nodes.md, 'Upgrade'."
    mail = values_of(after).get("NotifyEmail")
    confirm = f"follow the link in AWS's mail to {mail}, and " if mail else ""
    return f"{target} is deployed. Next, {confirm}prepare the nodes: docs/getting-started.md."


def values_of(stack: Stack) -> dict[str, str]:
    """The stack's parameters."""
    return {p["ParameterKey"]: p.get("ParameterValue", "") for p in stack.get("Parameters", [])}


def defaults_of(target: Target, stack: Stack) -> dict[str, str]:
    """The defaults of the version that is deployed."""
    if stack.get("StackStatus", UNBEGUN) == UNBEGUN:
        return {}
    summary = target.client("cloudformation").get_template_summary(StackName=target.name)
    return {p["ParameterKey"]: p.get("DefaultValue", "") for p in summary["Parameters"]}


def chosen(
    values: Mapping[str, str], former: Mapping[str, str], defaults: Mapping[str, str]
) -> dict[str, str]:
    """The values that still have a parameter, and that were not just its default."""
    return {k: v for k, v in values.items() if k in defaults and v != former.get(k, defaults[k])}


def remove(target: Target, ask: Callable[[str], str]) -> str:
    """Says all that the removal does, asks once, and does it.

    Raises:
        RefusedError: Something is in the way, or the answer was not the stack's name.
    """
    stack = target.stack()
    if not stack:
        return f"There is no stack {target}. For another one, add --stack-name or --region to ARGS."
    if is_busy(stack):
        raise RefusedError(obstacle(target, stack))
    made = _resources(target)
    if stack["StackStatus"] != UNBEGUN and _OURS not in values_of(stack):
        raise RefusedError(f"{target} is not the arbiter's stack. Check --stack-name in ARGS.")
    policies = made.get("AWS::IAM::ManagedPolicy", [])
    if users := list(_in_the_way(target, stack, made)):
        raise RefusedError(
            f"{target} is still in use. Remove {'; '.join(users)}. "
            f"Then run: {target.make('remove')}"
        )
    attached = [(p, *h) for p in policies for h in _holders(target, p, "PermissionsPolicy")]
    table = _table(target, made)
    clusters = _clusters(target, table)
    unused = clusters == [] and stack["StackStatus"] in NEVER_RAN
    plan = [f"This deletes the stack {target} with its logs."]
    plan += [
        f"It detaches {p.rpartition('/')[2]} from the {k.lower()} {n}." for p, k, n in attached
    ]
    if unused:
        plan.append(f"It deletes the table {table}, which no cluster has used.")
    if clusters:
        plan.append(
            f"WARNING: the stack serves these clusters: {', '.join(clusters)}. Without it, each "
            "one that still runs loses its service at the next failover or restart. "
            "To take one out first, see docs/migrate.md."
        )
    if ask("\n".join([*plan, "To go on, type the stack's name: "])) != target.name:
        raise RefusedError(f"Nothing was removed. To start again, run: {target.make('remove')}")
    for policy, kind, name in attached:
        detach = getattr(target.client("iam"), f"detach_{kind.lower()}_policy")
        detach(PolicyArn=policy, **{f"{kind}Name": name})
    _delete_stack(target, stack)
    if unused:
        _delete_table(target, table)
    return _what_is_left(target, "" if unused or clusters is None else table, stack)


def _resources(target: Target) -> dict[str, list[str]]:
    """The names of what is left of the stack, by type."""
    path = "StackResourceSummaries[?PhysicalResourceId && ResourceStatus != 'DELETE_COMPLETE']"
    made: dict[str, list[str]] = {}
    for each in target.all("cloudformation", "list_stack_resources", path, StackName=target.name):
        made.setdefault(each["ResourceType"], []).append(each["PhysicalResourceId"])
    return made


def _in_the_way(target: Target, stack: Stack, made: Mapping[str, list[str]]) -> Iterator[str]:
    """What would stop CloudFormation half way, and is not ours to remove."""
    if stack.get("EnableTerminationProtection"):
        yield "its termination protection"
    importers: set[str] = set()
    for export in filter(None, (output.get("ExportName") for output in stack.get("Outputs", []))):
        found = target.all("cloudformation", "list_imports", "Imports", ExportName=export)
        importers.update(_unless("not imported|does not exist", found) or [])
    yield from (f"the stack {name}, which imports from it" for name in sorted(importers))
    own = {rule.rpartition("|")[2] for rule in made.get("AWS::Events::Rule", [])}
    for bus in made.get("AWS::Events::EventBus", []):
        found = target.all("events", "list_rules", "Rules[].Name", EventBusName=bus)
        rules = set(_unless("ResourceNotFound", found) or []) - own
        yield from (f"the rule {name} on its bus, or that rule's stack" for name in sorted(rules))
    for policy in made.get("AWS::IAM::ManagedPolicy", []):
        for kind, name in _holders(target, policy, "PermissionsBoundary"):
            yield f"the permissions boundary of the {kind.lower()} {name}"


def _unless(absent: str, found: Iterator[Any]) -> list[Any] | None:
    """All of it, or None if AWS says one of these words. Another error is not an absence."""
    try:
        return list(found)
    except ClientError as error:
        if not any(words in str(error) for words in absent.split("|")):
            raise
        return None


def _holders(target: Target, policy: str, usage: str) -> list[tuple[str, str]]:
    asked = {"PolicyArn": policy, "PolicyUsageFilter": usage}
    pages = _unless("NoSuchEntity", target.all("iam", "list_entities_for_policy", "@", **asked))
    return [
        (kind, holder[f"{kind}Name"])
        for page in pages or []
        for kind in _HOLDERS
        for holder in page.get(f"Policy{kind}s", [])
    ]


def _table(target: Target, made: Mapping[str, list[str]]) -> str:
    """The name of the stack's table; empty if it never had one."""
    tables = made.get(_TABLE, [])
    if not tables:  # the events name it also where a rollback has taken it off the list
        path = f"StackEvents[?ResourceType == '{_TABLE}'].PhysicalResourceId"
        tables += target.all("cloudformation", "describe_stack_events", path, StackName=target.name)
    return next(filter(None, tables), "")


def _clusters(target: Target, table: str) -> list[str] | None:
    """The clusters in the table; None if there is no table."""
    asked = {"TableName": table, "ProjectionExpression": "pk, sk, a"}
    # One that has left has no addresses.
    found = target.all("dynamodb", "scan", "Items[?sk.S == 'state' && a.M != `{}`].pk.S", **asked)
    keys = _unless("ResourceNotFound", found) if table else None
    return None if keys is None else sorted(key.removeprefix("cluster#") for key in keys)


def _delete_stack(target: Target, stack: Stack) -> None:
    client, which = target.client("cloudformation"), stack["StackId"]
    client.delete_stack(StackName=which)
    print("Deleting the stack. This can take some minutes.", flush=True)
    try:
        client.get_waiter("stack_delete_complete").wait(StackName=which, WaiterConfig=_DELETE_WAIT)
    except WaiterError as error:
        if now := target.stack():
            raise RefusedError(obstacle(target, now) or str(error)) from error


def _delete_table(target: Target, table: str) -> None:
    client = target.client("dynamodb")
    client.update_table(TableName=table, DeletionProtectionEnabled=False)
    client.get_waiter("table_exists").wait(TableName=table)
    client.delete_table(TableName=table)


def _what_is_left(target: Target, table: str, stack: Stack) -> str:
    lines = ["Left: sam's stack aws-sam-cli-managed-default with its bucket, if sam made one."]
    bucket = f"eip-arbiter-installer-{stack['StackId'].split(':')[4]}-{target.region}"
    lines.append(f"Left: the bucket {bucket}, if `eip-arbiter join` made it. Its files expire.")
    if table:
        unprotect = f"dynamodb update-table --table-name {table} --no-deletion-protection-enabled"
        delete = f"dynamodb delete-table --table-name {table}"
        lines.append(f"Left: the table {table} with the history. To delete it, run:")
        lines += [f"  {target.aws(unprotect)}", f"  {target.aws(delete)}"]
    if stack["StackStatus"] in NEVER_RAN:
        then = f"Fix what failed, then run: {target.make('deploy', '--guided')}"
    else:
        then = "Your Elastic IPs and routes stay where they are."
    return "\n".join([*lines, f"{target} is removed. {then}"])


class Sam:
    """The options of `sam deploy` as sam reads them: the command line, then the configuration."""

    def __init__(self, arguments: list[str]) -> None:
        self.arguments = [word for word in arguments if word not in {"--guided", "-g"}]
        self.guided = self.arguments != arguments
        click = importlib.import_module("click")
        command = _of_sam("commands.deploy.command").cli
        # With --guided, sam does not insist on a stack's name.
        try:
            read = command.make_context(
                "deploy", ["--guided", *self.arguments], click.Context(command, info_name="sam")
            )
        except click.ClickException as error:
            raise RefusedError(f"{error.format_message()}\nCorrect that in ARGS.") from error
        self.options = {**read.params, "region": read.obj.region, "profile": read.obj.profile}
        source = {k: getattr(read.get_parameter_source(k), "name", "") for k in self.options}
        self.typed = {k: v for k, v in self.options.items() if source[k] == "COMMANDLINE"}
        self.unset = {name for name in source if source[name] == "DEFAULT"}
        if "stack_name" in self.unset:  # sam has made one up
            self.options["stack_name"] = ""
        self.saved_text = read.default_map.get("parameter_overrides", "")
        convert = _of_sam("cli.types").CfnParameterOverridesType().convert
        self.saved: dict[str, str] = convert(self.saved_text, None, read)
        declared = read.template_dict["Parameters"] if hasattr(read, "template_dict") else {}
        self.defaults = {name: str(each["Default"]) for name, each in declared.items()}
        self.file = Path(read.samconfig_dir, self.options["config_file"])

    def save(self, section: str, **values: str) -> None:
        """Writes into the configuration file."""
        config = _of_sam("lib.config.samconfig").SamConfig(self.file.parent, self.file.name)
        for key, value in values.items():
            config.put([section], "parameters", key, value, env=self.options["config_env"])
        config.flush()

    def target(self, ask: Callable[[str], str] | None) -> Target:
        """The stack that is meant; with `ask`, by questions whose answers are saved."""
        session = boto3.Session(profile_name=self.options["profile"])
        name, region = self.options["stack_name"], self.options["region"] or session.region_name
        if session.get_credentials() is None:
            raise RefusedError("There are no AWS credentials. Run: aws configure")
        if ask:
            name = name or f"eip-arbiter-{self.options['config_env']}"
            name = ask(f"Stack name [{name}]: ") or name
            region = ask(f"Region [{region or 'such as eu-central-1'}]: ") or region
        which = {k: v for k, v in self.typed.items() if k in _WHICH_STACK}
        if ask and region:
            self.save("deploy", stack_name=name, region=region)
            which = {k: v for k, v in which.items() if k not in {"stack_name", "region"}}
        options = " ".join(f"--{k.replace('_', '-')} {v}" for k, v in which.items())
        client: Any = functools.partial(session.client, region_name=region)
        target = Target(name, region, client, options, self.options["profile"])
        if not (name and region):
            missing = "region" if name else "stack name"
            raise RefusedError(f"No {missing} is set. Run: {target.make('deploy', '--guided')}")
        return target

    def parameters(self, target: Target, stack: Stack) -> dict[str, str]:
        """A value for each parameter: for one that is left out, sam keeps an old default."""
        typed = self.typed.get("parameter_overrides", {})
        if unknown := sorted(typed.keys() - self.defaults.keys()):
            raise RefusedError(
                f"There is no parameter {unknown[0]}. See docs/reference/configuration.md."
            )
        former, saved = defaults_of(target, stack), self.saved
        # A default that the stack does not have is a wish to go back to it.
        now = values_of(stack) if former else {}
        back = {k: v for k, v in saved.items() if k in self.defaults and now.get(k, v) != v}
        wanted = chosen(saved, former, self.defaults) | back
        kept = {k: v for k, v in wanted.items() if (k, v) != _REFUSED_NOW}
        # As `sam deploy --guided` writes it, with every default.
        if kept != saved and isinstance(self.saved_text, str) and "file://" not in self.saved_text:
            self.save("deploy", parameter_overrides=" ".join(_overrides(kept)))
            dropped, saved = ", ".join(sorted(saved.keys() - kept.keys())), kept
            print(f"Dropped from {self.file.name}, as defaults or no longer parameters: {dropped}")
        deployed = chosen(values_of(stack), former, self.defaults) if former else {}
        return {**self.defaults, **deployed, **saved, **typed}

    def run(self, target: Target, parameters: Mapping[str, str]) -> int:
        """`sam deploy`, with what another configuration environment may lack."""
        more = ["--stack-name", target.name, "--region", target.region]
        more += [] if self.options["s3_bucket"] else ["--resolve-s3"]
        more += [] if self.options["capabilities"] else ["--capabilities", "CAPABILITY_IAM"]
        more += ["--confirm-changeset"] if "confirm_changeset" in self.unset else []
        more += ["--parameter-overrides", *_overrides(parameters)]
        sam = [str(Path(sys.executable).with_name("sam")), "deploy", "--no-fail-on-empty-changeset"]
        return subprocess.run([*sam, *self.arguments, *more], check=False).returncode


def _of_sam(module: str) -> Any:
    return importlib.import_module(f"samcli.{module}")


def _overrides(values: Mapping[str, str]) -> list[str]:
    return ['{}="{}"'.format(name, value.replace('"', r"\"")) for name, value in values.items()]


def _ask(question: str) -> str:
    try:
        return input(question).strip()
    except EOFError:
        return ""
    finally:
        print(end="" if sys.stdin.isatty() else "\n")


def deploy(sam: Sam, target: Target) -> str:
    """Deploys or updates.

    Raises:
        RefusedError: It did not work.
    """
    before = target.stack()
    if said := obstacle(target, before):
        raise RefusedError(said)
    parameters = sam.parameters(target, before)
    if sam.guided:
        mail = parameters["NotifyEmail"]
        parameters["NotifyEmail"] = _ask(f"Email address for alerts [{mail or 'none'}]: ") or mail
    failed = sam.run(target, parameters) != 0
    is_well, said = outcome(target, before, target.stack(), failed=failed)
    if not is_well:
        raise RefusedError(said)
    return said


def main(goal: str, *arguments: str) -> int:
    """The goal is `deploy` or `remove`."""
    logging.disable(logging.INFO)  # importing sam turns botocore's on
    try:
        sam = Sam(list(arguments))
        target = sam.target(_ask if sam.guided else None)
        print(deploy(sam, target) if goal == "deploy" else remove(target, _ask))
    except RefusedError as error:
        print(error, file=sys.stderr)
    except (BotoCoreError, ClientError) as error:
        check = "To check your credentials, run: aws sts get-caller-identity"
        print(f"A call to AWS failed: {str(error).rstrip('.')}. {check}", file=sys.stderr)
    else:
        return 0
    return 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
