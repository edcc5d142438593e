"""The context in which a scenario waits, takes measurements and records failed expectations."""

from __future__ import annotations

import abc
import contextlib
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from tools.lab.cluster.protocol import AwsBlockMode, ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import Deployment
from tools.lab.environment import Environment, as_deployment
from tools.lab.scenarios.results import Result
from tools.lab.timeline import Event, Timeline

Condition = Callable[[], object]


class Context(abc.ABC):
    """A cluster on which scenarios run one after another.

    A suite's subclass defines when its cluster is ready, and adds its own observations.

    Attributes:
        active: The node that had the IP when the scenario started.
        standby: The first of the other nodes.
        result: The result of the current scenario.
        started_at: The `time.monotonic()` value from which durations are measured.
        links_up_at: When the Corosync links last came up.
        is_reusable: False if the next scenario needs a new cluster.
        timeout_seconds: The default timeout for waiting.
    """

    timeout_seconds = 90.0

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.aws, self.world, self.cluster = deployment.aws, deployment.world, deployment.cluster
        self.timeline = Timeline(self.aws, self.world)
        self.active, self.standby = self.cluster.nodes[:2]
        self.is_reusable = True
        self.result = Result("setup")
        self.started_at = self.links_up_at = time.monotonic()

    @abc.abstractmethod
    def wait_for_steady_state(self) -> str:
        """Wait until the cluster is healthy and idle, and return the active node."""

    def prepare(self) -> tuple[str, str]:
        """Wait for the steady state, then update and return the active and the standby node."""
        self.active = self.wait_for_steady_state()
        self.standby = min(set(self.cluster.nodes) - {self.active})
        return self.active, self.standby

    @contextlib.contextmanager
    def observe(self) -> Iterator[None]:
        """Wrap each scenario. A subclass adds the checks that all of its scenarios share."""
        yield

    def wait_for_links(self) -> None:
        """Wait until the Corosync links are old enough to detect a fault in the usual time."""
        sleep_until(self.links_up_at + self.deployment.link_settle_seconds)

    @property
    def elapsed_seconds(self) -> float:
        """The time since the start of the scenario or the last `announce_fault` call."""
        return time.monotonic() - self.started_at

    def announce_fault(self, text: str) -> None:
        """Log the fault that the caller injects next, and measure durations from now."""
        self.started_at = time.monotonic()
        self.timeline.add(Event(self.started_at, "fault", "", text))

    def log(self, text: str) -> None:
        """Add a message to the timeline."""
        self.timeline.add(Event(time.monotonic(), "note", "", text))

    def wait(self, condition: Condition, description: str, seconds: float | None = None) -> float:
        """Wait for a condition and return `elapsed_seconds`.

        Raises:
            ClusterError: The wait timed out. The runner records this and ends the scenario.
        """
        timeout_seconds = seconds or self.timeout_seconds
        self.cluster.wait_until(lambda: bool(condition()), description, timeout_seconds)
        return self.elapsed_seconds

    def try_wait(self, condition: Condition, seconds: float | None = None) -> float | None:
        """Wait for a condition and return `elapsed_seconds`, or None after a timeout."""
        try:
            return self.wait(condition, "an optional condition", seconds)
        except ClusterError:
            return None

    def expect(self, is_met: object, description: str) -> None:
        """Record a failure if an expectation is not met. The scenario continues."""
        if not is_met:
            self.result.failures.append(f"expected: {description}")

    def expect_eventually(
        self, condition: Condition, description: str, seconds: float | None = None
    ) -> None:
        """Wait for a condition, and record a failure after a timeout. The scenario continues."""
        try:
            self.wait(condition, description, seconds)
        except ClusterError as error:
            self.result.failures.append(str(error))

    def record(self, **values: float | str | None) -> None:
        """Record measurements by name."""
        for name, value in values.items():
            self.result.values[name] = round(value, 4) if isinstance(value, float) else value

    def record_with_limit(self, name: str, value: float, limit: float | None) -> None:
        """Record a measurement and check its upper limit, if there is one.

        A limit of 0 forbids an event, so exceeding it is a failure. Any other limit is a duration,
        so exceeding it is an overrun.
        """
        self.record(**{name: value})
        if limit is not None and value > limit:
            problems = self.result.overruns if limit else self.result.failures
            problems.append(f"{name} is {value:g}, expected at most {limit:g}")

    @contextlib.contextmanager
    def record_durations(
        self, sample: Callable[[], dict[str, bool]], interval_seconds: float = 0.5
    ) -> Iterator[None]:
        """Sample named conditions in the background, and record how long each one was true."""
        totals: dict[str, float] = defaultdict(float)
        stopped = threading.Event()

        def sample_repeatedly() -> None:
            while not stopped.is_set():
                sampled_at, conditions = time.monotonic(), sample()
                stopped.wait(interval_seconds)
                for name, is_true in conditions.items():
                    totals[name] += time.monotonic() - sampled_at if is_true else 0.0

        with ThreadPoolExecutor(1) as pool:
            sampler = pool.submit(sample_repeatedly)
            try:
                yield
            finally:
                stopped.set()
            sampler.result()
        self.record(**{name: round(total, 1) for name, total in totals.items()})

    @contextlib.contextmanager
    def stop_active_node(self) -> Iterator[None]:
        """Stop Pacemaker and Corosync on the active node while the caller watches the takeover.

        The stop runs in a thread because it returns only after the start on the other node.
        """
        errors = self.result.failures

        def stop() -> None:
            try:
                self.cluster.stop(self.active)
            except ClusterError as error:
                errors.append(str(error))

        self.announce_fault(f"Pacemaker and Corosync are stopped on {self.active}")
        thread = threading.Thread(target=stop, daemon=True)
        thread.start()
        yield
        thread.join()

    def power_off_active_node(self) -> None:
        """Power off the active node, and measure durations from now."""
        self.announce_fault(f"{self.active} loses power")
        self.cluster.power_off(self.active)

    def block_aws(self, mode: AwsBlockMode) -> None:
        """Block the traffic between all nodes and AWS."""
        for node in self.cluster.nodes:
            self.cluster.block_aws(node, mode)

    def restore_aws(self) -> None:
        """Restore the traffic between all nodes and AWS."""
        for node in self.cluster.nodes:
            self.cluster.restore_aws(node)


class RealContext(Context):
    """A context for scenarios that need a real cluster, for example to run commands on a node."""

    cluster: RealCluster

    def __init__(self, environment: Environment) -> None:
        super().__init__(as_deployment(environment))
        self.environment = environment

    def power_on_all(self) -> None:
        """Boot every node that is powered off."""
        for node in self.cluster.nodes:
            if not self.cluster.node(node).is_powered_on:
                self.cluster.power_on(node)
                self.links_up_at = time.monotonic()


def sleep_until(deadline: float) -> None:
    """Sleep until `time.monotonic()` reaches the deadline."""
    time.sleep(max(0.0, deadline - time.monotonic()))
