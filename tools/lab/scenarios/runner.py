"""The definitions of a scenario and a suite, and the functions that run them."""

from __future__ import annotations

import shutil
import subprocess
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Generic, TypeVar

from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.scenarios.context import Context
from tools.lab.scenarios.results import Result
from tools.lab.timeline import Verbosity

ContextT = TypeVar("ContextT", bound=Context)

_MAX_SCENARIOS_PER_CLUSTER = 60
"""A cluster keeps its logs in memory, and some scenarios poll them, so they must stay small."""


@dataclass(frozen=True)
class Options:
    """The settings for running a suite. `python -m tools.lab run --help` describes them."""

    runs: int = 1
    token_ms: int = 1000
    layout: str = "dual-stack"
    new_address_seconds: float = 180.0
    reconcile_seconds: float = 60.0
    verbosity: Verbosity = Verbosity.NORMAL
    log_dir: Path = Path("build/lab-logs")

    def build_layout(self) -> Layout:
        """Return the selected network layout."""
        return replace(LAYOUTS[self.layout], new_address_seconds=self.new_address_seconds)


@dataclass(frozen=True)
class Scenario(Generic[ContextT]):
    """A fault and the expected reaction to it.

    Attributes:
        name: The name on the command line and in results.
        title: A one-line description.
        run: Injects the fault, records measurements and expectations, and repairs the fault.
        needs_settled_links: True if the timing depends on how fast Corosync detects the fault.
        variants: The variants that support the scenario. Empty means all of them.
        prepare: Changes the healthy cluster before the measurements begin.
    """

    name: str
    title: str
    run: Callable[[ContextT], None]
    needs_settled_links: bool = False
    variants: Sequence[str] = ()
    prepare: Callable[[ContextT], None] = lambda _context: None

    def execute(
        self, context: ContextT, *, variant: str = "", run: int = 0, label: str = ""
    ) -> Result:
        """Run the scenario on an existing cluster. `label` is printed before its title."""
        context.result = result = Result(self.name, variant, run)
        try:
            context.prepare()
            self.prepare(context)
            if self.needs_settled_links:
                context.wait_for_links()
            context.timeline.start_section(label + self.title)
            context.started_at = time.monotonic()
            with context.observe():
                self.run(context)
        except (ClusterError, OSError, subprocess.TimeoutExpired) as error:
            result.failures.append(str(error))
        if result.failures:
            context.is_reusable = False
        for failure in result.failures:
            context.log(f"Failure: {failure}")
        context.timeline.flush()
        return result


@dataclass(frozen=True)
class Suite(Generic[ContextT]):
    """Scenarios, and the cluster configurations (variants) that they run on.

    Attributes:
        scenarios: The scenarios in their default order.
        variants: The names of the variants.
        start_cluster: Starts a real cluster for a variant and yields its context.
        compare: Checks expectations across variants, and adds any failures to the results.
    """

    scenarios: Sequence[Scenario[ContextT]]
    variants: Sequence[str]
    start_cluster: Callable[[str, Options], AbstractContextManager[ContextT]]
    compare: Callable[[Sequence[Result]], None] = lambda _results: None

    @property
    def by_name(self) -> Mapping[str, Scenario[ContextT]]:
        """The scenarios by name."""
        return {scenario.name: scenario for scenario in self.scenarios}

    def run_scenario(
        self, context: ContextT, name: str, *, variant: str = "", run: int = 0, label: str = ""
    ) -> Result:
        """Run one scenario by name. See `Scenario.execute`."""
        return self.by_name[name].execute(context, variant=variant, run=run, label=label)

    def run_variant(self, variant: str, names: Sequence[str], options: Options) -> Iterator[Result]:
        """Start a cluster and yield the result of each run of the named scenarios.

        A failed scenario can leave faults behind, so the next one gets a new cluster.
        """
        pending = deque(
            (run, name)
            for run in range(options.runs)
            for name in names
            if variant in (self.by_name[name].variants or self.variants)
        )
        while pending:
            with self.start_cluster(variant, options) as context:
                context.timeline.verbosity = options.verbosity
                for _ in range(min(len(pending), _MAX_SCENARIOS_PER_CLUSTER)):
                    run, name = pending.popleft()
                    result = self.run_scenario(
                        context, name, variant=variant, run=run, label=f"[{variant}] "
                    )
                    if not result.ok:
                        _save_logs(context, options.log_dir / variant / f"{name}-{run}")
                    yield result
                    if not context.is_reusable:
                        break


def _save_logs(context: Context, folder: Path) -> None:
    """Copy the logs of the nodes and the AWS emulator out of the sandbox."""
    if isinstance(context.cluster, RealCluster):
        context.cluster.save_logs(folder)
        for file in context.aws.work_dir.glob("*.jsonl"):
            shutil.copy(file, folder)
        print(f"The scenario failed. Its logs are in {folder}", flush=True)
