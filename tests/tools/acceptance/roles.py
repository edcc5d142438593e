"""Fakes of IAM and STS for the run's one role, whose policy the embedded AWS then judges."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote

import boto3
from botocore.config import Config

from tests.tools.acceptance.answered import RefusedError
from tools.lab.emulator.cloud import AwsEmulator

PRINCIPAL = "copy-of-the-policy"


class FakeRoles:
    """`made`: by name, what `CreateRole` was given."""

    def __init__(self, aws: AwsEmulator) -> None:
        self._aws = aws
        self.made: dict[str, dict[str, Any]] = {}
        self._is_known = False

    def iam(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        """One call of IAM."""
        name, policies = asked["RoleName"], self._aws.context.policies
        arn = f"arn:aws:iam::{self._aws.account_id}:role/{name}"
        if operation == "CreateRole":
            if name in self.made:
                raise RefusedError("EntityAlreadyExists", f"{name} exists", 409)
            self.made[name], policies[arn], self._is_known = asked, [], False
        if arn not in policies or (operation.endswith("etRolePolicy") and not policies[arn]):
            raise RefusedError("NoSuchEntity", f"{name} cannot be found", 404)
        match operation:
            case "CreateRole" | "GetRole":
                role = {"Path": "/", "RoleName": name, "RoleId": "AROA" + "0" * 17, "Arn": arn}
                more = {"CreateDate": datetime.now(UTC), "Tags": self.made[name]["Tags"]}
                return {"Role": {**role, **more}}
            case "GetRolePolicy":
                (found,) = [p for p in policies[arn] if p["PolicyName"] == asked["PolicyName"]]
                return {**asked, "PolicyDocument": quote(json.dumps(found["PolicyDocument"]))}
            case "PutRolePolicy":
                policies[arn] = [{**asked, "PolicyDocument": json.loads(asked["PolicyDocument"])}]
            case "DeleteRolePolicy":
                policies[arn] = []
            case _:
                assert operation == "DeleteRole"
                if policies[arn]:
                    raise RefusedError("DeleteConflict", "It must have no policies", 409)
                del policies[arn], self.made[name]
        return {}

    def sts(self, operation: str, asked: dict[str, Any]) -> dict[str, Any]:
        """One call of STS."""
        account = self._aws.account_id
        if operation == "GetCallerIdentity":
            arn = f"arn:aws:iam::{account}:user/operator"
            return {"Account": account, "Arn": arn, "UserId": "operator"}
        assert operation == "AssumeRole"
        was_known, self._is_known = self._is_known, True
        if not was_known:
            raise RefusedError("AccessDenied", "As at AWS, a new role is not known at once", 403)
        self._aws.context.function_roles[PRINCIPAL] = asked["RoleArn"]
        key, secret = self._aws.credentials(PRINCIPAL)
        keys = {"AccessKeyId": key, "SecretAccessKey": secret, "SessionToken": PRINCIPAL}
        return {"Credentials": {**keys, "Expiration": datetime.now(UTC)}}

    def ec2_as(self, keys: Mapping[str, Any]) -> Any:
        """A client of the embedded EC2 with these credentials."""
        return boto3.client(
            "ec2",
            region_name=self._aws.region,
            endpoint_url=self._aws.endpoint_url,
            aws_access_key_id=keys["AccessKeyId"],
            aws_secret_access_key=keys["SecretAccessKey"],
            aws_session_token=keys["SessionToken"],
            config=Config(retries={"total_max_attempts": 1}),
        )
