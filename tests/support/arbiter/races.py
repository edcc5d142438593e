"""What `test_races.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_contract.address import ElasticIp

from tests.support.local_arbiter import LocalArbiter


class InterceptingProvider:
    """An Elastic IP provider that runs a callback during the first association.

    The callback runs immediately after the EC2 call or, if `slow` is set, before the call.
    """

    def __init__(
        self, local: LocalArbiter, callback: Callable[[], object], *, slow: bool = False
    ) -> None:
        self._local, self._callbacks, self._slow = local, [callback], slow

    def associate(self, *arguments: Any, trust_describe: bool = False) -> str:
        callback = self._callbacks.pop() if self._callbacks else lambda: None
        if self._slow:
            callback()
        association_id = self._local.arbiter.providers[ElasticIp.kind].associate(
            *arguments, trust_describe=trust_describe
        )
        if not self._slow:
            callback()
        return association_id

    def __getattr__(self, name: str) -> Any:
        return getattr(self._local.arbiter.providers[ElasticIp.kind], name)


def long_running(local: LocalArbiter) -> Arbiter:
    """Return an arbiter that, like that of the per-minute check, can outlast a move's deadline."""
    return local.arbiter.for_invocation(local.timeouts_ms["Reconciler"])
