"""The implementation of `make deploy` and `make remove`.

Both commands wrap the SAM CLI and CloudFormation, and end with a line that gives the next step.
They accept the options of `sam deploy`. This module runs in the SAM CLI's virtual environment, so
that it can use the SAM CLI's own parser for those options.
"""

from __future__ import annotations

import dataclasses
import importlib
import json
import logging
import shlex
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError, WaiterError

from tools.credentials import CredentialsError, Session
from tools.release.stack import FUNCTION_URL_TYPE, remove_function_url

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

Stack = dict[str, Any]
"""A stack as returned by DescribeStacks, or an empty dictionary if the stack does not exist."""

CREATION_FAILED_STATUSES = {"CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED"}
CHANGE_SET_PENDING = "REVIEW_IN_PROGRESS"
_OPERATION_START_STATUSES = {"CREATE_IN_PROGRESS", "UPDATE_IN_PROGRESS", "DELETE_IN_PROGRESS"}
_STACK_SELECTION_OPTIONS = ("stack_name", "region", "profile", "config_file", "config_env")
_IAM_ENTITY_KINDS = ("Role", "User", "Group")
_IDENTIFYING_PARAMETER = "VerifyEventSenders"
"""A parameter that identifies an EIP Arbiter stack, even after a failed deployment."""
_TABLE_TYPE = "AWS::DynamoDB::Table"
_DELETE_WAIT = {"Delay": 3, "MaxAttempts": 600}


class CommandError(Exception):
    """The command cannot continue. The message gives the cause and the next step."""


@dataclasses.dataclass(frozen=True)
class Target:
    """The stack to deploy or remove.

    Attributes:
        name: The stack name.
        region: The AWS Region.
        client: A function that returns the boto3 client for a service.
        options: The command-line options with which the user selected this stack.
        profile: The AWS profile, if the user chose one.
    """

    name: str
    region: str
    client: Callable[[str], Any]
    options: str = ""
    profile: str | None = None

    def __str__(self) -> str:
        """Return the name and Region for use in messages."""
        return f"{self.name} in {self.region}"

    def format_make_command(self, goal: str, extra_options: str = "") -> str:
        """Return the make command that applies `goal` to this stack."""
        arguments = f"{self.options} {extra_options}".strip()
        return f"make {goal} ARGS={shlex.quote(arguments)}" if arguments else f"make {goal}"

    def format_aws_command(self, command: str) -> str:
        """Return an AWS CLI command with this stack's Region and profile."""
        profile = f" --profile {self.profile}" if self.profile else ""
        return f"aws {command} --region {self.region}{profile}"

    def paginate(self, service: str, operation: str, path: str, **arguments: Any) -> Iterator[Any]:
        """Yield the values that match the JMESPath expression `path` in all response pages."""
        pages = self.client(service).get_paginator(operation).paginate(**arguments)
        return (value for value in pages.search(path) if value is not None)

    def describe_stack(self) -> Stack:
        """Return the current description of the stack."""
        try:
            (stack,) = self.client("cloudformation").describe_stacks(StackName=self.name)["Stacks"]
        except ClientError as error:
            if "does not exist" not in str(error):
                raise
            return {}
        return {} if stack["StackStatus"] == "DELETE_COMPLETE" else dict(stack)

    def describe_failure(self) -> str:
        """Describe the first failure of the latest operation, which caused any later failures."""
        first = ""
        events = self.paginate(
            "cloudformation", "describe_stack_events", "StackEvents", StackName=self.name
        )
        for event in events:  # The newest event comes first.
            name, status = event["LogicalResourceId"], event["ResourceStatus"]
            if name == self.name and status in _OPERATION_START_STATUSES:
                break
            if status.endswith("_FAILED"):
                first = f" ({name}: {event.get('ResourceStatusReason', status)})"
        return first


def describe_blocker(target: Target, stack: Stack) -> str:
    """Return why the stack cannot be deployed and what to do, or "" if it can be deployed."""
    status = stack.get("StackStatus", "")
    if status in CREATION_FAILED_STATUSES:
        return (
            f"The first deployment of {target} failed{target.describe_failure()}, and "
            f"CloudFormation can only delete such a stack. "
            f"Run: {target.format_make_command('remove')}"
        )
    if status == "DELETE_FAILED":
        return (
            f"{target} was only partly removed{target.describe_failure()}. "
            f"Fix the cause, then run: {target.format_make_command('remove')}"
        )
    if status == "UPDATE_ROLLBACK_FAILED":
        command = target.format_aws_command(
            f"cloudformation continue-update-rollback --stack-name {target.name}"
        )
        return (
            f"An update of {target} could not be rolled back. "
            f"You need cloudformation:ContinueUpdateRollback. Run: {command}"
        )
    if is_busy(stack):
        return f"{target} is busy ({status}). Repeat the command in a few minutes."
    return ""


def is_busy(stack: Stack) -> bool:
    """Return True if CloudFormation is changing the stack. A pending change set does not count."""
    status: str = stack.get("StackStatus", "")
    return status.endswith("_IN_PROGRESS") and status != CHANGE_SET_PENDING


def evaluate_deployment(
    target: Target, before: Stack, after: Stack, *, failed: bool
) -> tuple[bool, str]:
    """Return whether `sam deploy` succeeded, and the final message for the user."""
    retry_command = target.format_make_command("deploy")
    status = after.get("StackStatus", CHANGE_SET_PENDING)
    if message := describe_blocker(target, after):
        return False, message
    changed = any(before.get(key) != after.get(key) for key in ("StackStatus", "LastUpdatedTime"))
    if failed and changed and status != CHANGE_SET_PENDING:
        state = "was rolled back" if status == "UPDATE_ROLLBACK_COMPLETE" else f"is {status}"
        message = (
            f"The update of {target} failed{target.describe_failure()}, and the stack {state}."
        )
        return False, f"{message} Fix the cause, then run: {retry_command}"
    if failed:
        return (
            False,
            f"Nothing was deployed to {target}. Fix the error above, then run: {retry_command}",
        )
    if status == CHANGE_SET_PENDING:
        return True, f"{target} is not deployed yet. To deploy it, run: {retry_command}"
    if not changed:
        return True, f"Nothing changed in {target}. There is nothing more to do."
    return True, _describe_next_step(target, before, after)


def _describe_next_step(target: Target, before: Stack, after: Stack) -> str:
    if before.get("StackStatus", CHANGE_SET_PENDING) != CHANGE_SET_PENDING:
        return f"{target} is updated. Next, upgrade the nodes: docs/operations.md, 'Upgrade'."
    email = get_parameter_values(after).get("NotifyEmail")
    confirm = f"confirm the subscription email that AWS sent to {email}, and " if email else ""
    return f"{target} is deployed. Next, {confirm}prepare the nodes: docs/getting-started.md."


def get_parameter_values(stack: Stack) -> dict[str, str]:
    """Return the stack's parameter values by name."""
    return {p["ParameterKey"]: p.get("ParameterValue", "") for p in stack.get("Parameters", [])}


def fetch_deployed_defaults(target: Target, stack: Stack) -> dict[str, str]:
    """Return the parameter defaults of the deployed template."""
    if stack.get("StackStatus", CHANGE_SET_PENDING) == CHANGE_SET_PENDING:
        return {}
    summary = target.client("cloudformation").get_template_summary(StackName=target.name)
    return {p["ParameterKey"]: p.get("DefaultValue", "") for p in summary["Parameters"]}


def select_custom_values(
    values: Mapping[str, str], old_defaults: Mapping[str, str], defaults: Mapping[str, str]
) -> dict[str, str]:
    """Return the values that the user customized, omitting parameters that no longer exist."""
    return {
        k: v for k, v in values.items() if k in defaults and v != old_defaults.get(k, defaults[k])
    }


def is_function_url_available(region: str, stack: Stack) -> bool:
    """Return False if cfn-lint's copy of the Region's CloudFormation schemas has no function URL.

    That copy can be outdated, so a function URL that is already deployed takes precedence.
    """
    outputs = {output["OutputKey"]: output["OutputValue"] for output in stack.get("Outputs", [])}
    if outputs.get("FunctionUrl", "none") != "none":
        return True
    schemas = importlib.import_module("cfnlint.schema").PROVIDER_SCHEMA_MANAGER
    return FUNCTION_URL_TYPE in schemas.get_resource_types(region)


def remove(target: Target, ask: Callable[[str], str]) -> str:
    """Show the removal plan, ask for confirmation, remove the stack, and return a summary.

    Raises:
        CommandError: The stack cannot be removed, or the user did not confirm.
    """
    stack = target.describe_stack()
    if not stack:
        return f"There is no stack {target}. Check --stack-name and --region in ARGS."
    if is_busy(stack):
        raise CommandError(describe_blocker(target, stack))
    resources = _list_resources(target)
    is_arbiter_stack = _IDENTIFYING_PARAMETER in get_parameter_values(stack)
    if stack["StackStatus"] != CHANGE_SET_PENDING and not is_arbiter_stack:
        raise CommandError(f"{target} is not an EIP Arbiter stack. Check --stack-name in ARGS.")
    policies = resources.get("AWS::IAM::ManagedPolicy", [])
    if blockers := list(_find_removal_blockers(target, stack, resources)):
        raise CommandError(
            f"{target} is still in use. Remove {'; '.join(blockers)}. "
            f"Then run: {target.format_make_command('remove')}"
        )
    attached = [
        (policy, *entity)
        for policy in policies
        for entity in _list_policy_entities(target, policy, "PermissionsPolicy")
    ]
    table = _find_table(target, resources)
    clusters = _list_clusters(target, table)
    unused = clusters == [] and stack["StackStatus"] in CREATION_FAILED_STATUSES
    plan = [f"This deletes the stack {target} and its logs."]
    plan += [
        f"It detaches {policy.rpartition('/')[2]} from the {kind.lower()} {name}."
        for policy, kind, name in attached
    ]
    if unused:
        plan.append(f"It deletes the table {table}, which no cluster has used.")
    if clusters:
        plan.append(
            f"WARNING: the stack serves these clusters: {', '.join(clusters)}. Without the "
            "stack, a running cluster loses its service at the next failover or restart. "
            "To migrate a cluster first, see docs/migrate.md."
        )
    if ask("\n".join([*plan, "To continue, enter the stack name: "])) != target.name:
        raise CommandError(
            f"Nothing was removed. To start again, run: {target.format_make_command('remove')}"
        )
    for policy, kind, name in attached:
        detach = getattr(target.client("iam"), f"detach_{kind.lower()}_policy")
        detach(PolicyArn=policy, **{f"{kind}Name": name})
    _delete_stack(target, stack)
    if unused:
        _delete_table(target, table)
    return _summarize_removal(target, "" if unused or clusters is None else table, stack)


def _list_resources(target: Target) -> dict[str, list[str]]:
    """Return the physical IDs of the stack's remaining resources, by resource type."""
    path = "StackResourceSummaries[?PhysicalResourceId && ResourceStatus != 'DELETE_COMPLETE']"
    resources: dict[str, list[str]] = {}
    for entry in target.paginate(
        "cloudformation", "list_stack_resources", path, StackName=target.name
    ):
        resources.setdefault(entry["ResourceType"], []).append(entry["PhysicalResourceId"])
    return resources


def _find_removal_blockers(
    target: Target, stack: Stack, resources: Mapping[str, list[str]]
) -> Iterator[str]:
    """Yield the dependencies that would make the deletion fail, which the user must remove."""
    if stack.get("EnableTerminationProtection"):
        yield "its termination protection"
    importers: set[str] = set()
    for export in filter(None, (output.get("ExportName") for output in stack.get("Outputs", []))):
        items = target.paginate("cloudformation", "list_imports", "Imports", ExportName=export)
        importers.update(_list_if_exists("not imported|does not exist", items) or [])
    yield from (f"the stack {name}, which imports from it" for name in sorted(importers))
    own_rules = {rule.rpartition("|")[2] for rule in resources.get("AWS::Events::Rule", [])}
    for bus in resources.get("AWS::Events::EventBus", []):
        items = target.paginate("events", "list_rules", "Rules[].Name", EventBusName=bus)
        rules = set(_list_if_exists("ResourceNotFound", items) or []) - own_rules
        yield from (f"the rule {name} on its bus, or that rule's stack" for name in sorted(rules))
    for policy in resources.get("AWS::IAM::ManagedPolicy", []):
        for kind, name in _list_policy_entities(target, policy, "PermissionsBoundary"):
            yield f"the permissions boundary of the {kind.lower()} {name}"


def _list_if_exists(not_found_errors: str, items: Iterator[Any]) -> list[Any] | None:
    """Return all items, or None if AWS reports that the resource does not exist.

    `not_found_errors` lists the error texts that mean this, separated by "|". Other errors are
    raised, because they do not prove that the resource is absent.
    """
    try:
        return list(items)
    except ClientError as error:
        if not any(text in str(error) for text in not_found_errors.split("|")):
            raise
        return None


def _list_policy_entities(target: Target, policy: str, usage: str) -> list[tuple[str, str]]:
    """Return the kind and name of each IAM role, user and group that uses a policy."""
    request = {"PolicyArn": policy, "PolicyUsageFilter": usage}
    pages = _list_if_exists(
        "NoSuchEntity", target.paginate("iam", "list_entities_for_policy", "@", **request)
    )
    return [
        (kind, entity[f"{kind}Name"])
        for page in pages or []
        for kind in _IAM_ENTITY_KINDS
        for entity in page.get(f"Policy{kind}s", [])
    ]


def _find_table(target: Target, resources: Mapping[str, list[str]]) -> str:
    """Return the name of the stack's table, or "" if the table was never created."""
    tables = resources.get(_TABLE_TYPE, [])
    if not tables:  # After a rollback, only the stack events may still name the table.
        path = f"StackEvents[?ResourceType == '{_TABLE_TYPE}'].PhysicalResourceId"
        tables += target.paginate(
            "cloudformation", "describe_stack_events", path, StackName=target.name
        )
    return next(filter(None, tables), "")


def _list_clusters(target: Target, table: str) -> list[str] | None:
    """Return the IDs of the clusters in the table, or None if the table does not exist."""
    request = {"TableName": table, "ProjectionExpression": "pk, sk, a"}
    # A cluster that has left the arbiter has no addresses (attribute `a`).
    items = target.paginate(
        "dynamodb", "scan", "Items[?sk.S == 'state' && a.M != `{}`].pk.S", **request
    )
    keys = _list_if_exists("ResourceNotFound", items) if table else None
    return None if keys is None else sorted(key.removeprefix("cluster#") for key in keys)


def _delete_stack(target: Target, stack: Stack) -> None:
    client, stack_id = target.client("cloudformation"), stack["StackId"]
    client.delete_stack(StackName=stack_id)
    print("Deleting the stack. This can take a few minutes.", flush=True)
    try:
        client.get_waiter("stack_delete_complete").wait(
            StackName=stack_id, WaiterConfig=_DELETE_WAIT
        )
    except WaiterError as error:
        if remaining := target.describe_stack():
            raise CommandError(describe_blocker(target, remaining) or str(error)) from error


def _delete_table(target: Target, table: str) -> None:
    client = target.client("dynamodb")
    client.update_table(TableName=table, DeletionProtectionEnabled=False)
    client.get_waiter("table_exists").wait(TableName=table)
    client.delete_table(TableName=table)


def _summarize_removal(target: Target, table: str, stack: Stack) -> str:
    lines = [
        "Not deleted: the stack aws-sam-cli-managed-default and its bucket, if SAM created them."
    ]
    bucket = f"eip-arbiter-installer-{stack['StackId'].split(':')[4]}-{target.region}"
    lines.append(
        f"Not deleted: the bucket {bucket}, if `eip-arbiter join` created it. Its files expire."
    )
    if table:
        unprotect = f"dynamodb update-table --table-name {table} --no-deletion-protection-enabled"
        delete = f"dynamodb delete-table --table-name {table}"
        lines.append(
            f"Not deleted: the table {table}, which contains the history. "
            "To delete it, you need dynamodb:UpdateTable and dynamodb:DeleteTable. Run:"
        )
        lines += [
            f"  {target.format_aws_command(unprotect)}",
            f"  {target.format_aws_command(delete)}",
        ]
    if stack["StackStatus"] in CREATION_FAILED_STATUSES:
        retry_command = target.format_make_command("deploy", "--guided")
        next_step = f"Fix the cause of the failure, then run: {retry_command}"
    else:
        next_step = "Your Elastic IPs and routes are unchanged."
    return "\n".join([*lines, f"{target} is removed. {next_step}"])


class SamDeploy:
    """The `sam deploy` command, with its options from the command line and samconfig.toml."""

    def __init__(self, arguments: list[str]) -> None:
        self.arguments = [argument for argument in arguments if argument not in {"--guided", "-g"}]
        self.guided = self.arguments != arguments
        click = importlib.import_module("click")
        command = _import_sam_module("commands.deploy.command").cli
        # With --guided, the parser does not require a stack name.
        try:
            context = command.make_context(
                "deploy", ["--guided", *self.arguments], click.Context(command, info_name="sam")
            )
        except click.exceptions.Exit as error:  # The parser has printed the output of --help.
            sys.exit(error.exit_code)
        except click.ClickException as error:
            raise CommandError(f"{error.format_message()}\nCorrect the option in ARGS.") from error
        self.options = {
            **context.params,
            "region": context.obj.region,
            "profile": context.obj.profile,
        }
        source = {k: getattr(context.get_parameter_source(k), "name", "") for k in self.options}
        self.explicit = {k: v for k, v in self.options.items() if source[k] == "COMMANDLINE"}
        self.unset = {name for name in source if source[name] == "DEFAULT"}
        if "stack_name" in self.unset:  # Discard the placeholder name that the parser supplied.
            self.options["stack_name"] = ""
        self.saved_text = context.default_map.get("parameter_overrides", "")
        convert = _import_sam_module("cli.types").CfnParameterOverridesType().convert
        self.saved: dict[str, str] = convert(self.saved_text, None, context)
        self.template = getattr(context, "template_dict", {})
        declared = self.template.get("Parameters", {})
        self.defaults = {name: str(entry["Default"]) for name, entry in declared.items()}
        self.file = Path(context.samconfig_dir, self.options["config_file"])

    def save(self, section: str, **values: str) -> None:
        """Write values to a section of the configuration file."""
        config = _import_sam_module("lib.config.samconfig").SamConfig(
            self.file.parent, self.file.name
        )
        for key, value in values.items():
            config.put([section], "parameters", key, value, env=self.options["config_env"])
        config.flush()

    def select_target(self, ask: Callable[[str], str] | None) -> Target:
        """Return the selected stack. With `ask`, prompt for its name and Region and save them."""
        name, profile = self.options["stack_name"], self.options["profile"]
        region = Session(profile, self.options["region"]).region_name
        if ask:
            name = name or f"eip-arbiter-{self.options['config_env']}"
            name = ask(f"Stack name [{name}]: ") or name
            region = ask(f"Region [{region or 'such as eu-central-1'}]: ") or region
        selection = {k: v for k, v in self.explicit.items() if k in _STACK_SELECTION_OPTIONS}
        if ask and region:
            self.save("deploy", stack_name=name, region=region)
            selection = {k: v for k, v in selection.items() if k not in {"stack_name", "region"}}
        options = " ".join(f"--{k.replace('_', '-')} {v}" for k, v in selection.items())
        target = Target(name, region, Session(profile, region).client, options, profile)
        if not (name and region):
            missing = "region" if name else "stack name"
            raise CommandError(
                f"No {missing} is set. Run: {target.format_make_command('deploy', '--guided')}"
            )
        return target

    def resolve_parameters(self, target: Target, stack: Stack) -> dict[str, str]:
        """Return a value for every parameter, and remove obsolete overrides from samconfig.toml.

        SAM keeps the deployed value of an omitted parameter, so a new default would never apply.
        """
        explicit = self.explicit.get("parameter_overrides", {})
        if unknown := sorted(explicit.keys() - self.defaults.keys()):
            raise CommandError(
                f"There is no parameter {unknown[0]}. See docs/reference/configuration.md."
            )
        old_defaults, saved = fetch_deployed_defaults(target, stack), self.saved
        # Keep a saved default if the deployed value differs: the user wants to restore the default.
        current = get_parameter_values(stack) if old_defaults else {}
        changed = {k: v for k, v in saved.items() if k in self.defaults and current.get(k, v) != v}
        kept = select_custom_values(saved, old_defaults, self.defaults) | changed
        # `sam deploy --guided` saves all parameters, including the defaults, in a single string.
        if kept != saved and isinstance(self.saved_text, str) and "file://" not in self.saved_text:
            self.save("deploy", parameter_overrides=" ".join(_format_overrides(kept)))
            dropped, saved = ", ".join(sorted(saved.keys() - kept.keys())), kept
            print(f"Removed default and obsolete parameters from {self.file.name}: {dropped}")
        deployed = select_custom_values(current, old_defaults, self.defaults)
        return {**self.defaults, **deployed, **saved, **explicit}

    def omit_function_url(self, target: Target) -> None:
        """Make `run` deploy a copy of the template that has no function URL.

        CloudFormation can reject an unknown resource type even if its condition is false:
        https://github.com/aws/serverless-application-model/issues/1167

        Raises:
            CommandError: The command line asks for a function URL.
        """
        problem = f"CloudFormation does not support Lambda function URLs in {target.region}"
        if self.explicit.get("parameter_overrides", {}).get("EnableFunctionUrl") == "true":
            raise CommandError(
                f"{problem}. Remove EnableFunctionUrl=true from ARGS. "
                "If AWS has added support recently, run: .venv-sam/bin/cfn-lint --update-specs"
            )
        print(f"{problem}, so the stack is deployed with EnableFunctionUrl=false.", flush=True)
        # The copy must be in the same folder, because the paths of the code are relative.
        copy = Path(self.options["template_file"]).with_name("without-function-url.json")
        copy.write_text(json.dumps(remove_function_url(self.template)))
        self.arguments += ["--template-file", str(copy)]
        if self.file.exists():  # SAM would otherwise search for this file next to the copy.
            self.arguments += ["--config-file", str(self.file.resolve())]

    def run(self, target: Target, parameters: Mapping[str, str]) -> int:
        """Run `sam deploy`, adding the options that a non-default --config-env may lack."""
        extra_options = ["--stack-name", target.name, "--region", target.region]
        if not self.options["s3_bucket"]:
            extra_options += ["--resolve-s3"]
        if not self.options["capabilities"]:
            extra_options += ["--capabilities", "CAPABILITY_IAM"]
        if "confirm_changeset" in self.unset:
            extra_options += ["--confirm-changeset"]
        extra_options += ["--parameter-overrides", *_format_overrides(parameters)]
        sam = [str(Path(sys.executable).with_name("sam")), "deploy", "--no-fail-on-empty-changeset"]
        return subprocess.run([*sam, *self.arguments, *extra_options], check=False).returncode


def _import_sam_module(module: str) -> Any:
    return importlib.import_module(f"samcli.{module}")


def _format_overrides(values: Mapping[str, str]) -> list[str]:
    return ['{}="{}"'.format(name, value.replace('"', r"\"")) for name, value in values.items()]


def _ask(question: str) -> str:
    try:
        return input(question).strip()
    except EOFError:
        return ""
    finally:
        print(end="" if sys.stdin.isatty() else "\n")


def deploy(sam: SamDeploy, target: Target) -> str:
    """Create or update the stack, and return the final message.

    Raises:
        CommandError: The deployment is blocked or failed.
    """
    before = target.describe_stack()
    if message := describe_blocker(target, before):
        raise CommandError(message)
    regional_overrides = {}
    if not is_function_url_available(target.region, before):
        sam.omit_function_url(target)
        regional_overrides["EnableFunctionUrl"] = "false"
    parameters = sam.resolve_parameters(target, before) | regional_overrides
    if sam.guided:
        email = parameters["NotifyEmail"]
        parameters["NotifyEmail"] = _ask(f"Email address for alerts [{email or 'none'}]: ") or email
    failed = sam.run(target, parameters) != 0
    succeeded, message = evaluate_deployment(target, before, target.describe_stack(), failed=failed)
    if not succeeded:
        raise CommandError(message)
    return message


def main(goal: str, *arguments: str) -> int:
    """Run `goal`, which is "deploy" or "remove", and return the exit status."""
    logging.disable(logging.INFO)  # Importing the SAM CLI enables botocore's logging.
    # botocore logs expired credentials as warnings with long tracebacks.
    logging.getLogger("botocore").setLevel(logging.ERROR)
    try:
        sam = SamDeploy(list(arguments))
        target = sam.select_target(_ask if sam.guided else None)
        print(deploy(sam, target) if goal == "deploy" else remove(target, _ask))
    except (CommandError, CredentialsError) as error:
        print(error, file=sys.stderr)
    except (BotoCoreError, ClientError) as error:
        check = "To check your credentials, run: aws sts get-caller-identity"
        print(f"A call to AWS failed: {str(error).rstrip('.')}. {check}", file=sys.stderr)
    else:
        return 0
    return 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
