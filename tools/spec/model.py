"""The configurations in which Spin checks protocol.pml.

Each check is exhaustive within its bounds. Enabling all features together would produce hundreds of
millions of states, so each check enables only features that interact.
"""

from __future__ import annotations

import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path

from tools.spec.spin import MODEL, SearchResult, build_verifier, search

_MAX_DEPTH = 3_000_000


@dataclass(frozen=True)
class ModelCheck:
    """The bounds of one search. Each field except `name` sets the macro of the same name.

    Attributes:
        name: The label in the output.
        nodes: The number of nodes.
        invocations: The number of concurrent invocations of the arbiter.
        terms: The highest term that faults can cause.
        requests: The number of failover requests.
        moves: The number of manual moves.
        pauses: The number of pauses.
        late: Whether reports and EC2 calls can be delayed.
        stopping: Whether EC2 can report an instance as stopping.
        quorum: Whether one side alone can have quorum.
        live: Whether to check liveness: after faults end, the IP reaches the serving node.
    """

    name: str
    nodes: int = 2
    invocations: int = 1
    terms: int = 2
    requests: int = 0
    moves: int = 0
    pauses: int = 0
    late: bool = False
    stopping: bool = False
    quorum: bool = False
    live: bool = False

    def run(self, *bug_macros: str) -> SearchResult:
        """Run the search, optionally with planted bugs such as `BUG_STALE`."""
        bounds = [
            f"{key.upper()}={value:d}" for key, value in asdict(self).items() if key != "name"
        ]
        with tempfile.TemporaryDirectory(prefix="eip-spec-") as folder:
            verifier = build_verifier(
                MODEL,
                Path(folder),
                defines=(*bounds, *bug_macros),
                liveness=self.live,
                optimize=not bug_macros,
            )
            return search(verifier, f"-m{_MAX_DEPTH}", *(("-a",) if self.live else ()))


SHORT_CHECKS = (
    ModelCheck("concurrent invocations", invocations=2),
    ModelCheck("failover request", requests=1),
    ModelCheck("delays", late=True),
    ModelCheck("manual move", moves=1),
    ModelCheck("pause", pauses=1),
    ModelCheck("stopping instance and quorum", stopping=True, quorum=True),
    ModelCheck("three nodes", nodes=3),
    ModelCheck("liveness with concurrent invocations", invocations=2, terms=1, live=True),
    ModelCheck(
        "liveness with delays and a stopping instance", late=True, stopping=True, terms=1, live=True
    ),
)
"""The default checks, which take a few seconds each."""

LONG_CHECKS = (
    ModelCheck("concurrent invocations", invocations=2, terms=3),
    ModelCheck("failover request", requests=1, terms=3),
    ModelCheck("failover request and pause", requests=1, pauses=1),
    ModelCheck("delays", late=True, terms=3),
    ModelCheck("delays and a stopping instance", late=True, stopping=True),
    ModelCheck("stopping instance", stopping=True, terms=3),
    ModelCheck("quorum", quorum=True, terms=3),
    *SHORT_CHECKS[3:],
    ModelCheck("liveness with a manual move", moves=1, live=True),
    ModelCheck("liveness with a request and a pause", requests=1, pauses=1, terms=1, live=True),
    ModelCheck("liveness with a request and delays", requests=1, late=True, terms=1, live=True),
)
"""The checks for `--long`, which take a few minutes in total."""
