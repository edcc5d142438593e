"""A fake S3 with the operations that `eip-arbiter join` needs. It uses path-style URLs."""

from __future__ import annotations

import dataclasses
import time
from datetime import datetime
from urllib.parse import parse_qsl, urlsplit
from xml.etree import ElementTree as ET
from xml.sax.saxutils import escape

from tools.lab.emulator.wire import Reply, Request, WireError

_MAX_EXPIRY_SECONDS = 7 * 86_400
_LAGGING_OPERATIONS = (
    "GetBucketLifecycleConfiguration",
    "PutBucketLifecycleConfiguration",
    "PutObject",
)
"""The first call of each of these operations for a new bucket fails with `NoSuchBucket`."""


@dataclasses.dataclass
class Bucket:
    """An S3 bucket. If another account owns it, it is publicly writable, like a squatted bucket."""

    owner: str
    lifecycle: bytes = b""
    objects: dict[str, bytes] = dataclasses.field(default_factory=dict)
    tags: dict[str, str] = dataclasses.field(default_factory=dict)


class FakeS3:
    """In-memory S3. Tests can increase `clock_offset_seconds` to make presigned URLs expire."""

    def __init__(self, account_id: str) -> None:
        self._account_id = account_id
        self.buckets: dict[str, Bucket] = {}
        self.clock_offset_seconds = 0.0
        self.new_buckets_lag = True
        self._lagging: dict[str, set[str]] = {}
        """The operations that do not know each new bucket yet. S3 is eventually consistent."""

    def handle_request(self, request: Request) -> Reply:
        """Handle an S3 request.

        Raises:
            WireError: S3 would reject the request, or the operation is not supported.
        """
        url = urlsplit(request.path)
        name, _, key = url.path.removeprefix("/").partition("/")
        bucket = self.buckets.get(name)
        if request.operation == "CreateBucket":
            return self._create(name, request)
        is_lagging = request.operation in self._lagging.get(name, ())
        self._lagging.get(name, set()).discard(request.operation)
        if bucket is None or is_lagging:
            raise WireError("NoSuchBucket", "The specified bucket does not exist", 404)
        if request.headers.get("x-amz-expected-bucket-owner", bucket.owner) != bucket.owner:
            raise WireError("AccessDenied", "Access Denied", 403)
        if not key:
            return Reply(200, {}, _handle_configuration_call(bucket, request))
        if request.operation == "PutObject":
            bucket.objects[key] = request.body
        elif request.operation != "GetObject":
            raise WireError("NotImplemented", f"s3:{request.operation} is not supported", 501)
        elif self._has_expired(dict(parse_qsl(url.query))):
            raise WireError("AccessDenied", "Request has expired", 403)
        elif key not in bucket.objects:
            raise WireError("NoSuchKey", "The specified key does not exist.", 404)
        return Reply(200, {}, bucket.objects[key] if request.operation == "GetObject" else b"")

    def _create(self, name: str, request: Request) -> Reply:
        configuration = ET.fromstring(request.body or b"<none/>")  # noqa: S314 - from our own tests
        is_default_region = request.region == "us-east-1"
        expected_location = None if is_default_region else request.region
        if configuration.findtext("{*}LocationConstraint") != expected_location:
            raise WireError("IllegalLocationConstraintException", "The region does not match.")
        if existing := self.buckets.get(name):
            is_own = existing.owner == self._account_id
            if is_own and is_default_region:
                return Reply(200, {}, b"")  # S3 reports success there, and resets the bucket's ACL.
            raise WireError("BucketAlreadyOwnedByYou" if is_own else "BucketAlreadyExists", "", 409)
        tags = {
            tag.findtext("{*}Key", ""): tag.findtext("{*}Value", "")
            for tag in configuration.iterfind("{*}Tags/{*}Tag")
        }
        self.buckets[name] = Bucket(self._account_id, tags=tags)
        self._lagging[name] = set(_LAGGING_OPERATIONS if self.new_buckets_lag else ())
        return Reply(200, {}, b"")

    def _has_expired(self, query: dict[str, str]) -> bool:
        if "X-Amz-Date" not in query:
            return False
        age = time.time() - datetime.fromisoformat(query["X-Amz-Date"]).timestamp()
        return age + self.clock_offset_seconds > min(
            int(query["X-Amz-Expires"]), _MAX_EXPIRY_SECONDS
        )


def _handle_configuration_call(bucket: Bucket, request: Request) -> bytes:
    """Read or write a bucket's configuration, and return the response body."""
    if request.operation == "PutBucketLifecycleConfiguration":
        bucket.lifecycle = request.body  # As on S3, this replaces all existing rules.
        return b""
    if request.operation == "GetBucketLifecycleConfiguration":
        if not bucket.lifecycle:
            raise WireError("NoSuchLifecycleConfiguration", "The bucket has no lifecycle", 404)
        return bucket.lifecycle
    if request.operation == "GetBucketTagging":
        if not bucket.tags:
            raise WireError("NoSuchTagSet", "The TagSet does not exist", 404)
        tags = "".join(
            f"<Tag><Key>{escape(key)}</Key><Value>{escape(value)}</Value></Tag>"
            for key, value in bucket.tags.items()
        )
        return f"<Tagging><TagSet>{tags}</TagSet></Tagging>".encode()
    raise WireError("NotImplemented", f"s3:{request.operation} is not supported", 501)
