"""A fixture that makes EC2 reject an association, delay it, or drop its response."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.support.moves import ASSOCIATE
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault, Mode


@pytest.fixture
def inject_associate_fault(aws: AwsEmulator) -> Callable[..., Fault]:
    """Return a function that injects a fault into AssociateAddress calls.

    By default, the fault affects the in-process arbiter. Pass `principal` to affect a Lambda
    function instead.
    """

    def inject(mode: Mode, principal: str = "local", **options: Any) -> Fault:
        return aws.faults.set(
            mode, principal=principal, service="ec2", operation=ASSOCIATE, **options
        )

    return inject
