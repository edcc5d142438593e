"""Associations that EC2 refuses, delays or answers with nothing."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from support.moves import ASSOCIATE

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.faults import Fault, Mode


@pytest.fixture
def at_ec2(aws: EmbeddedAws) -> Callable[..., Fault]:
    """Hurts associations: of this process's arbiter, or of the function."""

    def hurt(mode: Mode, principal: str = "local", **more: Any) -> Fault:
        return aws.faults.set(mode, principal=principal, service="ec2", operation=ASSOCIATE, **more)

    return hurt
