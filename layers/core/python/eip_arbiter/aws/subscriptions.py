"""Checks whether the subscriptions of the alert topic receive its messages.

Publish succeeds even if SNS delivers nothing. SNS lists a subscription that it has suspended like
one that was never confirmed, and deletes both after 48 hours:
https://repost.aws/knowledge-center/sns-email-subscription-disabled
"""

from __future__ import annotations

import shlex
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from eip_contract.responses import ApiWarning

from eip_arbiter.config import Settings
from eip_arbiter.text import quote_untrusted


def check_subscriptions(sns: Any, settings: Settings) -> list[ApiWarning]:
    """Return items for the `warnings` field of `doctor`. A failed call is also a warning."""

    def warn(code: str, message: str) -> ApiWarning:
        return {"code": code, "resource": "", "message": message}

    try:
        pages = sns.get_paginator("list_subscriptions_by_topic").paginate(
            TopicArn=settings.topic_arn
        )
        subscriptions = [each for page in pages for each in page["Subscriptions"]]
    except (ClientError, BotoCoreError) as error:
        message = f"Cannot check who receives alerts: {quote_untrusted(str(error))}."
        return [warn("subscriptions_unknown", message)]
    # An inactive subscription has "PendingConfirmation" or "Deleted" instead of an ARN.
    active, expected = set[tuple[str, str]](), set[tuple[str, str]]()
    for each in subscriptions:
        is_active = each["SubscriptionArn"].startswith("arn:")
        (active if is_active else expected).add((each["Protocol"], each["Endpoint"]))
    if settings.notify_email:
        expected.add(("email", settings.notify_email))
    if not (active or expected):
        message = "The alert topic has no subscription, so no one receives its alerts and alarms."
        return [warn("no_subscription", f"{message} {_advise_subscribing('YOUR_EMAIL', settings)}")]
    warnings = []
    for protocol, endpoint in sorted(expected - active):
        cause = "receives no alerts, because its subscription is unconfirmed, suspended or deleted"
        if protocol in ("email", "email-json"):
            message = f"{endpoint} {cause}. {_advise_subscribing(endpoint, settings, protocol)}"
        else:  # The URL of a paging service contains its key, so it is not shown.
            message = f"An {protocol} endpoint {cause}. Subscribe it to {settings.topic_arn} again."
        warnings.append(warn("subscription_inactive", message))
    return warnings


def _advise_subscribing(address: str, settings: Settings, protocol: str = "email") -> str:
    return (
        "Request a confirmation email, and pass the token in its link to "
        "`aws sns confirm-subscription --authenticate-on-unsubscribe true`. "
        "You need sns:Subscribe and sns:ConfirmSubscription. "
        f"Run: aws sns subscribe --topic-arn {settings.topic_arn} --region {settings.region} "
        f"--protocol {protocol} --notification-endpoint={shlex.quote(address)}"
    )
