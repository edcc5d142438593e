"""What `test_resource_policies.py` shares with other tests."""

from __future__ import annotations

import json
from functools import partial

from botocore.exceptions import ClientError
from eip_agent.aws.http import AwsError

OFF = {"EnableResourcePolicies": "false"}


def is_denied(call):
    try:
        call()
    except (ClientError, AwsError) as error:
        assert "AccessDeniedException" in str(error)  # noqa: PT017 - the call may also succeed
        return True
    return False


def list_forgeries(cluster):
    """Return calls that forge an event of EC2, or a report of n2 about its steady state."""
    aws, instance = cluster.aws, cluster.instance("n2")
    client, name = aws.client("lambda", "intruder"), aws.outputs["ArbitrationFunction"]
    detail = {"instance-id": "i-0123456789abcdef0", "state": "stopped"}
    event = json.dumps({"source": "aws.ec2", "detail": detail})
    invoke = partial(client.invoke, FunctionName=name, Payload=event)
    aws.sessions["compromised"] = f"broad-role/{instance}"
    on_instance = aws.client("lambda", "compromised")
    return [
        invoke,
        partial(invoke, InvocationType="Event"),
        partial(client.invoke_async, FunctionName=name, InvokeArgs=event.encode()),
        partial(on_instance.invoke, FunctionName=name, Payload=event),
    ]


def list_writes(cluster):
    client, table = cluster.aws.client("dynamodb", "intruder"), cluster.table_name
    key = {"pk": {"S": "forged"}, "sk": {"S": "state"}}
    put = {"TableName": table, "Item": key}
    return [
        partial(client.put_item, **put),
        partial(client.update_item, TableName=table, Key=key, UpdateExpression="REMOVE a"),
        partial(client.batch_write_item, RequestItems={table: [{"PutRequest": {"Item": key}}]}),
        partial(client.transact_write_items, TransactItems=[{"Put": put}]),
    ]
