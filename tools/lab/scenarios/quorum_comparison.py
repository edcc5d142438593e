"""The quorum device compared with corosync-qdevice and `two_node` under the same five faults.

docs/internals/quorum-device-comparison.md defines the measurements and publishes the results.
"""

from __future__ import annotations

import contextlib
import re
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from pathlib import Path
from typing import NamedTuple

from tools.lab.cluster.network import AWS_ADDRESS
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import ROOT
from tools.lab.environment import real_cluster
from tools.lab.quorum_device import DB, read_service_history
from tools.lab.random_faults.pacemaker_log import TIMESTAMP_PATTERN, parse_timestamp
from tools.lab.scenarios import quorum
from tools.lab.scenarios.context import sleep_until
from tools.lab.scenarios.quorum import QuorumContext
from tools.lab.scenarios.results import Result
from tools.lab.scenarios.runner import Options, Scenario, Suite

PACKAGE_DIR = ROOT / "build/qdevice"
"""The unpacked packages. Installing them would start qnetd on this machine, and would add a
`corosync-qdevice.service` to the nodes of every other test."""
_QDEVICE, _QNETD = "usr/sbin/corosync-qdevice", "usr/bin/corosync-qnetd"
# qnetd shares the AWS emulator's address, so a node that cannot reach AWS cannot reach qnetd.
_QDEVICE_CONFIG = (
    "device {, model: net, votes: 1, "
    f"net {{, tls: off, host: {AWS_ADDRESS}, algorithm: ffsplit, }}, }}"
)
# Like the systemd unit, this script starts the daemon after Corosync and restarts it on failure.
_RUN_QDEVICE = (
    "mkdir -p /run/corosync-qdevice; "
    "while sleep 0.1; do [ -e /run/corosync.pid ] && corosync-qdevice -f; done"
)
_QUORUM_EVENT = re.compile(
    TIMESTAMP_PATTERN + r" .*(?:within the (?P<component>\S+) component"
    r"|\[QUORUM\] Members\[(?P<members>\d)\]|Corosync Cluster Engine)",
    re.MULTILINE,
)

_PARTITION_SECONDS = 10.0
_ARBITER_OUTAGE_SECONDS = 6.0
_OBSERVATION_SECONDS = 3.0
_MAX_FREEZE_DELAY_SECONDS = 1.5
_SAFETY_MEASUREMENTS = ("both_quorate_seconds", "multiple_active_seconds", "database_stops")


class QuorumChange(NamedTuple):
    """A node's quorum and membership from the `time.monotonic()` value `at` onward."""

    at: float
    node: str
    is_quorate: bool = False
    is_alone: bool = False


def parse_quorum_changes(node: str, log: str) -> Iterator[QuorumChange]:
    """Yield the changes in a Corosync log, where a quorum change precedes its membership."""
    is_quorate, at = False, -inf
    for event in _QUORUM_EVENT.finditer(log):
        if event["members"]:
            # The conversion is not exact, and must not reorder the events of one millisecond.
            at = max(at, parse_timestamp(event["at"]))
            yield QuorumChange(at, node, is_quorate, is_alone=event["members"] == "1")
        else:
            is_quorate = event["component"] == "primary"


def measure_quorum_overlap(changes: Iterable[QuorumChange], since: float, until: float) -> float:
    """Return the seconds in which one node had quorum alone while the other had quorum too.

    The other node also counts if it only keeps its previous quorum while it waits for its device.
    """
    latest: dict[str, QuorumChange] = {}
    seconds, previous_at = 0.0, since
    for change in [*sorted(changes, key=lambda change: change.at), QuorumChange(until, "")]:
        at = min(max(change.at, since), until)
        quorate = [state for state in latest.values() if state.is_quorate]
        if len(quorate) > 1 and any(state.is_alone for state in quorate):
            seconds += at - previous_at
        latest[change.node], previous_at = change, at
    return seconds


@contextlib.contextmanager
def _record_safety(ctx: QuorumContext) -> Iterator[None]:
    """Record the safety measurements of a block, which must not include the repair."""
    since = time.monotonic()
    yield
    until = time.monotonic()
    changes: list[QuorumChange] = []
    for node in map(ctx.cluster.node, ctx.cluster.nodes):
        log = (node.disk / "var/log/corosync/corosync.log").read_text(errors="replace")
        changes += parse_quorum_changes(node.name, log)
        changes += (QuorumChange(at, node.name) for at in node.power_off_times)
    history = read_service_history(ctx.cluster, DB, since, until)
    ctx.record(
        both_quorate_seconds=round(measure_quorum_overlap(changes, since, until), 1),
        multiple_active_seconds=round(history.multiple_active_seconds, 1),
        database_stops=len(history.stops),
        final_database_instances=len(history.running),
        active_node=ctx.active,
    )


def _wait_for_takeover(ctx: QuorumContext, node: str) -> None:
    ctx.record(takeover_seconds=ctx.wait(lambda: ctx.is_serving(node), f"{node} serves"))


def _stop_standby_instance(ctx: QuorumContext) -> None:
    ctx.start_phase("standby power loss")
    ctx.cluster.power_off(ctx.standby)
    ctx.aws.set_instance_state(ctx.world.nodes[ctx.standby].instance_id, "stopped")
    ctx.wait_for_winner(ctx.active)
    time.sleep(_OBSERVATION_SECONDS)


def _start_standby_instance(ctx: QuorumContext) -> None:
    ctx.aws.set_instance_state(ctx.world.nodes[ctx.standby].instance_id, "running")
    ctx.cluster.power_on(ctx.standby)


def _power_off_active_node(ctx: QuorumContext) -> None:
    with _record_safety(ctx):
        ctx.start_phase("power loss")
        ctx.cluster.power_off(ctx.active)
        _wait_for_takeover(ctx, ctx.standby)


def _power_off_winner(ctx: QuorumContext) -> None:
    with _record_safety(ctx):
        ctx.start_phase("partition")
        ctx.cluster.partition(ctx.standby)
        sleep_until(ctx.started_at + _PARTITION_SECONDS)
        ctx.wait(lambda: any(map(ctx.is_serving, ctx.cluster.nodes)), "a node serves")
        # qnetd prefers the lowest node ID, so the winner can be the standby node.
        loser, winner = sorted(ctx.cluster.nodes, key=ctx.is_serving)
        ctx.start_phase("power loss")
        ctx.cluster.power_off(winner)
        _wait_for_takeover(ctx, loser)


def _power_off_survivor(ctx: QuorumContext) -> None:
    with _record_safety(ctx):
        _stop_standby_instance(ctx)
        ctx.start_phase("power loss")
        ctx.cluster.power_off(ctx.active)
        _start_standby_instance(ctx)
        _wait_for_takeover(ctx, ctx.standby)


def _power_off_standby_in_outage(ctx: QuorumContext) -> None:
    def sample() -> dict[str, bool]:
        return {"outage_seconds": not ctx.is_serving(ctx.active)}

    with _record_safety(ctx), ctx.record_durations(sample, interval_seconds=0.1):
        ctx.start_phase("standby power loss without the arbiter")
        ctx.block_aws("blackhole")
        ctx.cluster.power_off(ctx.standby)
        sleep_until(ctx.started_at + _ARBITER_OUTAGE_SECONDS)
        ctx.restore_aws()
        ctx.wait_for_winner(ctx.active)
        time.sleep(_OBSERVATION_SECONDS)


def _isolate_survivor(ctx: QuorumContext) -> None:
    with _record_safety(ctx):
        _stop_standby_instance(ctx)
        ctx.start_phase("isolation")
        ctx.cluster.block_aws(ctx.active, "blackhole")
        ctx.cluster.partition(ctx.active)
        _start_standby_instance(ctx)
        _wait_for_takeover(ctx, ctx.standby)
        if ctx.policy == "stop":
            ctx.wait_for_winner(ctx.standby)
        else:  # The isolated node never stops its database.
            time.sleep(_OBSERVATION_SECONDS)


def _check_goals(results: Sequence[Result]) -> None:
    """Require that `stop` is as safe as qdevice, and that `freeze` is almost as fast as `two_node`.

    A goal is checked only if both of its variants have run.
    """
    samples: dict[tuple[str, str, str], list[float]] = defaultdict(list)
    for result in results:
        for name, value in result.values.items():
            samples[result.scenario, result.variant, name].append(value)
    last_runs = {(result.scenario, result.variant): result for result in results}
    for (scenario, variant, name), values in samples.items():
        result = last_runs[scenario, variant]
        if variant == "stop" and name in _SAFETY_MEASUREMENTS:
            baseline = samples.get((scenario, "qdevice", name), values)
            if any(rate(values) > rate(baseline) for rate in (statistics.median, max)):
                result.failures.append(f"{name} is {values}, but only {baseline} with qdevice")
        if (scenario, variant, name) == ("power-loss", "freeze", "takeover_seconds"):
            baseline = samples.get((scenario, "two_node", name), values)
            delay_seconds = statistics.median(values) - statistics.median(baseline)
            if delay_seconds > _MAX_FREEZE_DELAY_SECONDS:
                result.overruns.append(
                    f"the median takeover takes {delay_seconds:.2f} s longer than with two_node, "
                    f"expected at most {_MAX_FREEZE_DELAY_SECONDS} s"
                )


def _start_qdevice(cluster: RealCluster, node: str) -> None:
    cluster.spawn(node, ["sh", "-c", _RUN_QDEVICE], log="qdevice.log")


@contextlib.contextmanager
def _start_qdevice_cluster(options: Options) -> Iterator[QuorumContext]:
    if not all((PACKAGE_DIR / program).exists() for program in (_QDEVICE, _QNETD)):
        raise ClusterError(
            f"corosync-qdevice and corosync-qnetd are not unpacked in {PACKAGE_DIR}. "
            f"Run: (mkdir -p {PACKAGE_DIR} && cd {PACKAGE_DIR} "
            "&& apt-get download corosync-qdevice corosync-qnetd "
            '&& for deb in *.deb; do dpkg --extract "$deb" .; done)'
        )
    Path("/run/corosync-qnetd").mkdir(exist_ok=True)  # The sandbox has its own /run.
    with (
        real_cluster(token_ms=options.token_ms, quorum=_QDEVICE_CONFIG) as environment,
        subprocess.Popen([PACKAGE_DIR / _QNETD, "-f", "-s", "off", "-l", AWS_ADDRESS]) as qnetd,
    ):
        try:
            environment.cluster.install(f"/{_QDEVICE}", PACKAGE_DIR / _QDEVICE)
            for node in environment.cluster.nodes:
                _start_qdevice(environment.cluster, node)
            environment.at_boot.append(_start_qdevice)
            quorum.set_up_cluster(environment, "stop")
            yield QuorumContext(environment, "stop")
        finally:
            qnetd.terminate()


def _start_cluster(
    variant: str, options: Options
) -> contextlib.AbstractContextManager[QuorumContext]:
    if variant == "qdevice":
        return _start_qdevice_cluster(options)
    return quorum.SUITE.start_cluster(variant, options)


SUITE = Suite(
    # qdevice is first, so that missing packages are reported immediately.
    variants=["qdevice", "stop", "freeze", "two_node"],
    start_cluster=_start_cluster,
    compare=_check_goals,
    scenarios=[
        Scenario(
            "power-loss",
            "The active node loses power",
            _power_off_active_node,
            needs_settled_links=True,
        ),
        Scenario("winner-loss", "The winner of a partition loses power", _power_off_winner),
        Scenario(
            "survivor-loss", "The last node loses power, and its peer boots", _power_off_survivor
        ),
        Scenario(
            "short-outage",
            "The standby node loses power while the arbiter is unreachable for 6 s",
            _power_off_standby_in_outage,
            needs_settled_links=True,
        ),
        Scenario(
            "survivor-isolation", "The last node is isolated, and its peer boots", _isolate_survivor
        ),
    ],
)
