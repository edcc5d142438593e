"""A stand-in for the cluster behind the demo's fault panel."""

from __future__ import annotations

from collections.abc import Callable


class RecordingCluster:
    """A fake cluster that records the calls to its methods."""

    nodes = ("n1", "n2")

    def __init__(self) -> None:
        self.calls: list[str] = []

    def __getattr__(self, method: str) -> Callable[..., None]:
        return lambda *arguments: self.calls.append(" ".join([method, *arguments]))
