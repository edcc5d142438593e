"""What `test_overlay_ip.py` shares with other tests."""

from __future__ import annotations

from typing import Any

from botocore.exceptions import ClientError

from tests.support.local_arbiter import LocalArbiter


def deny_route_changes(local: LocalArbiter, table: str) -> list[str]:
    """Make EC2 deny changes to this table, and return a list that records each table called."""
    called_tables: list[str] = []

    def record_and_deny(params: dict[str, Any], **_kwargs: Any) -> None:
        called_tables.append(params["RouteTableId"])
        if params["RouteTableId"] == table:
            error = {
                "Error": {"Code": "UnauthorizedOperation", "Message": "no"},
                "ResponseMetadata": {"HTTPStatusCode": 403},
            }
            raise ClientError(error, "ReplaceRoute")  # type: ignore[arg-type]

    local.ec2.meta.events.register("provide-client-params.ec2.ReplaceRoute", record_and_deny)
    return called_tables
