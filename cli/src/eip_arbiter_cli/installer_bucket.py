"""The S3 bucket from which the nodes download the agent's installer.

`join` changes only a bucket that it created. The proof is a tag that `CreateBucket` sets in the
same call, so an interrupted run cannot leave an untagged bucket behind.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from eip_arbiter_cli.account import PREFIX, Account, DeniedError, refused
from eip_arbiter_cli.exits import CommandError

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
