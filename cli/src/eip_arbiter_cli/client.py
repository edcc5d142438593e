"""Finds the stack and asks its API function; every way to fail becomes one sentence."""

from __future__ import annotations

import configparser
import getpass
import json
import os
import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from functools import cached_property
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectTimeoutError,
    EndpointConnectionError,
    NoCredentialsError,
    NoRegionError,
    PartialCredentialsError,
    ProfileNotFound,
    ProxyConnectionError,
    SSOError,
    TokenRetrievalError,
)

# The exit statuses, which scripts rely on.


class Exit(IntEnum):
    """A command's exit status; `MEANINGS` says what each one means."""

    OK = 0
    PROBLEMS = 1
    USAGE = 2  # click's own status for a wrong command line
    REFUSED = 3
    UNKNOWN = 4
    UNREACHABLE = 5
    TIMEOUT = 6
    DECLINED = 7
    INTERRUPTED = 130


MEANINGS = {
    Exit.OK: "done, or nothing is wrong",
    Exit.PROBLEMS: "something is wrong with a cluster, or an order ended without its goal",
    Exit.USAGE: "the command line or the configuration is wrong; nothing was asked",
    Exit.REFUSED: "the arbiter refused the request; nothing changed",
    Exit.UNKNOWN: "it may or may not have been done: see `status` and `history`",
    Exit.UNREACHABLE: "no answer: credentials, permissions or the network",
    Exit.TIMEOUT: "it is not done in time; the order or the move goes on",
    Exit.DECLINED: "you answered no; nothing was done",
    Exit.INTERRUPTED: "interrupted by Ctrl-C; an order that was sent still stands",
}


class CommandError(Exception):
    """Ends a command with one sentence for the person and a status for the script."""

    def __init__(self, sentence: str, status: Exit) -> None:
        super().__init__(sentence)
        self.status = status


DEFAULT_STACK = "eip-arbiter"
READS = frozenset({"list", "status", "history", "plan", "doctor"})
"""The verbs that change nothing: without an answer, nothing was done."""
MOST_NAMED = 10
"""So many clusters an error names."""
CONFIG_FILE = Path("~/.config/eip-arbiter/config")
SETTINGS = ("stack", "region", "profile", "cluster")
_ASKED_AGAIN, _PAUSE_SECONDS = 3, 1.0
_ANSWER_SECONDS = 28
"""A little longer than the function may take, so that its own word about a slow AWS arrives."""


def read_config() -> dict[str, str]:
    """The defaults of the configuration file; empty if there is no file.

    Raises:
        CommandError: the file cannot be read, or has a setting that does not exist.
    """
    path = Path(os.environ.get("EIP_ARBITER_CONFIG") or CONFIG_FILE).expanduser()
    parser = configparser.ConfigParser(interpolation=None)
    try:
        with path.open() as file:
            parser.read_file(file)
    except FileNotFoundError:
        return {}
    except (OSError, UnicodeDecodeError, configparser.Error) as error:
        raise CommandError(f"{path} cannot be read: {error}", Exit.USAGE) from error
    found = dict(parser["eip-arbiter"]) if parser.has_section("eip-arbiter") else {}
    unknown = sorted(set(found) - set(SETTINGS))
    if unknown or not found:
        what = f"does not know {', '.join(unknown)}" if unknown else "has no section [eip-arbiter]"
        raise CommandError(f"{path} {what}: it sets {', '.join(SETTINGS)}", Exit.USAGE)
    return found


def who() -> str:
    """Who asks, for the history: the user and the machine, as far as they are known."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):  # a container's user may have no name
        user = f"uid {os.getuid()}"
    said = f"{user}@{socket.gethostname()}"
    return said.encode("ascii", "replace").decode()[:120]


@dataclass
class ControlPlane:
    """One stack, by its name or by its being the only one.

    `stack`, `region` and `profile` are empty where the caller named none: then the AWS
    configuration decides, as for every other AWS command.
    """

    stack: str = ""
    region: str = ""
    profile: str = ""
    found_name: str = ""
    parameters: Mapping[str, str] = field(default_factory=dict)
    """Like `found_name`, known once `outputs` was read."""

    @cached_property
    def _session(self) -> boto3.Session:
        # boto3 reads AWS_DEFAULT_REGION only; the AWS CLI and Terraform read AWS_REGION first.
        region = self.region or os.environ.get("AWS_REGION")
        return boto3.Session(region_name=region, profile_name=self.profile or None)

    def client(self, service: str, **more: Any) -> Any:
        """A client whose calls end in time; `more` is for botocore's Config."""
        config = Config(
            connect_timeout=5,
            read_timeout=_ANSWER_SECONDS,
            retries={"mode": "standard", "total_max_attempts": 2},
            **more,
        )
        return self._session.client(service, config=config)  # type: ignore[call-overload]

    @cached_property
    def outputs(self) -> Mapping[str, str]:
        """The stack's outputs.

        Raises:
            CommandError: there is no such stack, or it is not said which one.
        """
        name = self.stack or DEFAULT_STACK
        client = told(lambda: self.client("cloudformation"))
        try:
            found = told(lambda: client.describe_stacks(StackName=name)["Stacks"])
        except NoStackError as error:
            if self.stack:
                where = client.meta.region_name
                raise CommandError(f"there is no stack {name} in {where}", Exit.USAGE) from error
            found = self._search(client)
        outputs, self.found_name = _outputs_of(found[0]), str(found[0]["StackName"])
        given = found[0].get("Parameters", [])
        self.parameters = {each["ParameterKey"]: each["ParameterValue"] for each in given}
        if "ApiFunction" not in outputs:
            raise CommandError(
                f"stack {name} has no output ApiFunction: it is not EIP Arbiter's, or still "
                "being created",
                Exit.USAGE,
            )
        return outputs

    @property
    def where(self) -> str:
        """The stack, its region and its account, for a question."""
        policy = self.outputs.get("OperatorPolicyArn", "").split(":")
        account = f", account {policy[4]}" if len(policy) > 4 else ""  # noqa: PLR2004 - an ARN's part
        return f"{self.found_name} in {self.region_name}{account}"

    @property
    def region_name(self) -> str:
        """The region that is asked, wherever it was chosen."""
        return str(self._session.region_name)

    def _search(self, client: Any) -> list[Any]:
        """The only stack that looks like ours, whatever its name."""
        pages = client.get_paginator("describe_stacks").paginate()
        stacks = told(lambda: [stack for page in pages for stack in page["Stacks"]])
        ours = [s for s in stacks if {"ApiFunction", "NodePolicyArn"} <= set(_outputs_of(s))]
        if len(ours) == 1:
            return ours
        where = client.meta.region_name
        names = ", ".join(sorted(stack["StackName"] for stack in ours))
        raise CommandError(
            f"{where} has several stacks of EIP Arbiter: name one with --stack ({names})"
            if ours
            else f"{where} has no stack of EIP Arbiter: is it the right --region and --profile?",
            Exit.USAGE,
        )

    def ask(self, verb: str, **fields: Any) -> dict[str, Any]:
        """The answer to one verb; a field that is None is left out.

        An order whose fate is unknown is asked again by its `request_id`, which does it once at the
        most.

        Raises:
            CommandError: refused, unanswered, or its fate is unknown.
        """
        payload = {"action": verb, **{name: v for name, v in fields.items() if v is not None}}
        tries = _ASKED_AGAIN if "request_id" in payload else 1
        for left in reversed(range(tries)):
            answer = self._invoke(verb, payload)
            if answer.get("outcome") != "unknown" or not left:
                break
            time.sleep(_PAUSE_SECONDS)
        sentence = str(answer.get("message", answer))
        if answer.get("outcome") == "refused":
            code = answer.get("reason_code")
            if code == "force_required":
                effect = "moves it all the same" if verb == "move-ip" else "tries to overcome that"
                raise ForceRequiredError(answer["reason"], f"`--force` {effect}")
            if code == "dry_run_inconclusive":
                hint = "nothing was done. Try again, or use `--force`"
                raise ForceRequiredError(answer["reason"], hint)
            if code == "unknown_cluster":
                sentence = self._suggest_clusters(fields["cluster"]) or sentence
            raise CommandError(sentence, Exit.REFUSED)
        if answer.get("outcome") == "unknown":
            raise CommandError(sentence, Exit.UNKNOWN)
        return answer

    def _suggest_clusters(self, unknown: str) -> str | None:
        """Return an error message that lists the known clusters, or None if there are none."""
        try:
            known = self.ask("list", limit=MOST_NAMED)
        except CommandError:
            return None
        are = "is" if len(known["clusters"]) == 1 else "are"
        return f"no cluster {unknown!r}; there {are}: {named(known)}" if known["clusters"] else None

    def _invoke(self, verb: str, payload: Mapping[str, Any]) -> dict[str, Any]:
        function = self.outputs["ApiFunction"]
        client = self.client("lambda")
        lost = Exit.UNREACHABLE if verb in READS else Exit.UNKNOWN
        response = told(
            lambda: client.invoke(FunctionName=function, Payload=json.dumps(payload).encode()),
            without_answer=lost,
        )
        body = json.loads(response["Payload"].read() or b"null")
        if response.get("FunctionError") or not isinstance(body, dict):
            why = body.get("errorMessage", body) if isinstance(body, dict) else body
            log = f"aws logs tail /aws/lambda/{self.found_name}-api --since 15m"
            raise CommandError(f"the function {function} failed: {why}; see `{log}`", lost)
        return body


def named(known: Mapping[str, Any]) -> str:
    """The clusters that `list` answered, by name, and how many it left out."""
    names = ", ".join(cluster["cluster"] for cluster in known["clusters"])
    return f"{names} and {known['omitted']} more" if known["omitted"] else names


class ForceRequiredError(CommandError):
    """The arbiter refused a request, and `--force` would override the refusal.

    Attributes:
        reason: The arbiter's explanation, for display.
    """

    def __init__(self, reason: str, hint: str) -> None:
        super().__init__(f"{reason}; {hint}", Exit.REFUSED)
        self.reason = reason


class NoStackError(CommandError):
    """CloudFormation has no stack of that name."""


def _outputs_of(stack: Mapping[str, Any]) -> dict[str, str]:
    return {o["OutputKey"]: o["OutputValue"] for o in stack.get("Outputs", [])}


def told(call: Any, without_answer: Exit = Exit.UNREACHABLE) -> Any:
    """The call's result, or the sentence for what went wrong.

    `without_answer` is the status where the call was sent and no answer came.
    """
    try:
        return call()
    except (NoCredentialsError, PartialCredentialsError, SSOError, TokenRetrievalError) as error:
        said = f"no AWS credentials ({error}): set AWS_PROFILE or --profile, or `aws sso login`"
        raise CommandError(said, Exit.UNREACHABLE) from error
    except NoRegionError as error:
        raise CommandError("no region: set AWS_REGION or --region", Exit.USAGE) from error
    except ProfileNotFound as error:
        raise CommandError(f"{error}", Exit.USAGE) from error
    except ClientError as error:
        raise _of_aws(error) from error
    except (ConnectTimeoutError, EndpointConnectionError, ProxyConnectionError) as error:
        # Nothing was sent.
        raise CommandError(f"AWS cannot be reached: {error}", Exit.UNREACHABLE) from error
    except BotoCoreError as error:
        raise CommandError(f"AWS did not answer: {error}", without_answer) from error


def _of_aws(error: ClientError) -> CommandError:
    code, said = error.response["Error"]["Code"], error.response["Error"].get("Message", "")
    # CloudFormation has no error code for a missing stack, so only its message identifies the case.
    if code == "ValidationError" and "does not exist" in said:
        return NoStackError(said, Exit.USAGE)
    if code in {"AccessDenied", "AccessDeniedException"}:
        needs = "you need the managed policy of the stack's output OperatorPolicyArn"
        return CommandError(f"not permitted: {said}; {needs}", Exit.UNREACHABLE)
    if code.startswith(("Expired", "InvalidClientTokenId", "UnrecognizedClientException")):
        said = f"AWS does not take your credentials ({code}): log in again, or change --profile"
        return CommandError(said, Exit.UNREACHABLE)
    return CommandError(f"AWS refused the call ({code}): {said}", Exit.UNREACHABLE)
