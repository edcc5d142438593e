"""The production suite's long outages, and its situations that must not cause a DOWN.

`tools.lab.production.alert_invariants` evaluates the status and the alerts. Each fault lasts only
slightly longer than the limit that it tests.
"""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Callable, Iterator

from tools.lab.deployment import CLUSTER_ID
from tools.lab.limits import Limit
from tools.lab.production.alert_recorder import AlertRecorder, check_alerts
from tools.lab.production.context import ProductionContext
from tools.lab.production.web import SlowService
from tools.lab.scenarios.runner import Scenario

_MARGIN_SECONDS = 10.0
# Each agent reports at least once in this time, so a wrong resolution would be sent.
_REPORT_SECONDS = Limit.HEARTBEAT.seconds + _MARGIN_SECONDS


# Steps


def _observe(ctx: ProductionContext, seconds: float) -> None:
    """Wait, and meanwhile run the reconciler often, so that a wrong alert needs no full minute."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        time.sleep(Limit.HEARTBEAT.seconds)
        ctx.wait(lambda: not ctx.aws.invoke("Reconciler", {}).error, "the reconciler has run")


def _set_standby_mode(ctx: ProductionContext, value: str, *nodes: str) -> None:
    for node in nodes:
        ctx.log(f"Standby mode is turned {value} for {node}")
        ctx.pacemaker.run(f"crm_attribute --node {node} --name standby --update {value}")


def _open_down(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    """Power off the active node while its peer is in standby mode, and wait for the alert."""
    _set_standby_mode(ctx, "on", ctx.standby)
    ctx.power_off_active_node()
    ctx.wait(recorder.has_open_down, "DOWN opens")


@contextlib.contextmanager
def _reboot_without_pacemaker(ctx: ProductionContext) -> Iterator[None]:
    ctx.announce_fault("All nodes reboot, and Pacemaker does not start")
    for node in ctx.cluster.powered_nodes:
        ctx.cluster.power_off(node)
    for node in ctx.cluster.nodes:
        ctx.cluster.boot(node)
    yield
    _start_pacemaker(ctx)


def _start_pacemaker(ctx: ProductionContext) -> None:
    ctx.log("Pacemaker starts on all nodes")
    for node in ctx.cluster.nodes:
        ctx.cluster.start(node)
    ctx.cluster.wait_online(seconds=ctx.timeout_seconds)


@contextlib.contextmanager
def _disable_service(ctx: ProductionContext, recorder: AlertRecorder) -> Iterator[None]:
    command = f"crm_resource --resource {ctx.service.top_resource} --meta"
    ctx.log(f"The administrator disables {ctx.service.top_resource}")
    since = time.monotonic()
    ctx.pacemaker.run(f"{command} --set-parameter target-role --parameter-value Stopped")
    try:
        yield
    finally:
        recorder.deliberate_stops.append((since, time.monotonic()))
    ctx.log(f"The administrator enables {ctx.service.top_resource}")
    ctx.pacemaker.run(f"{command} --delete-parameter target-role")


def _expect_no_down_status(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    _observe(ctx, _REPORT_SECONDS + Limit.DOWN_ALERT.seconds)
    states = {sample.state for sample in recorder.statuses}
    ctx.expect(states and "down" not in states, "the status is available and never DOWN")


# Outages


def _reboot(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    with _reboot_without_pacemaker(ctx):
        ctx.try_wait(recorder.has_open_down, Limit.UNCONFIRMED_DOWN_ALERT.seconds + _REPORT_SECONDS)
        ctx.expect(ctx.call_api("status").get("state") == "down", "the status is DOWN")


def _reboot_during_down(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    ctx.announce_fault("All nodes lose power")
    for node in (ctx.standby, ctx.active):
        ctx.cluster.power_off(node)
    ctx.wait(recorder.has_open_down, "DOWN opens")
    with _reboot_without_pacemaker(ctx):
        _observe(ctx, _REPORT_SECONDS)


def _hang_in_stop(ctx: ProductionContext, _recorder: AlertRecorder) -> None:
    seconds = Limit.DOWN_ALERT_IN_RECOVERY.seconds + _MARGIN_SECONDS
    ctx.get_service(SlowService).set_delay(ctx.active, "stop", seconds)
    ctx.log(f"The administrator moves {ctx.service.resource} to {ctx.standby}")
    # Unlike `move_manually`, this adds no ban, which alone would keep the status from being ok.
    ctx.pacemaker.run(f"crm_resource --move --resource {ctx.service.resource} --node {ctx.standby}")
    ctx.wait_until_served(ctx.standby, seconds=seconds + ctx.timeout_seconds)


def _hang_in_switchover(ctx: ProductionContext, _recorder: AlertRecorder) -> None:
    seconds = Limit.SWITCHOVER_WITHOUT_DOWN.seconds + Limit.DOWN_ALERT.seconds
    ctx.get_service(SlowService).set_delay(ctx.active, "stop", seconds)
    ctx.run_cli("switchover", CLUSTER_ID, "--to", ctx.standby, "--yes", "--no-wait")
    ctx.wait(ctx.measure_gaps, "the service stops")
    ctx.wait_until_served(seconds=seconds + ctx.timeout_seconds)


def _start_slowly(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    ctx.get_service(SlowService).set_delay(ctx.standby, "start", _REPORT_SECONDS)
    _open_down(ctx, recorder)
    _set_standby_mode(ctx, "off", ctx.standby)
    ctx.wait_until_served(ctx.standby)


def _disable_during_down(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    _open_down(ctx, recorder)
    with _disable_service(ctx, recorder):
        ctx.expect_eventually(lambda: not recorder.has_open_down(), "DOWN closes")
        details = recorder.alerts[-1].details
        ctx.expect("disabled" in details, f"the alert states why DOWN closes: {details}")
        _observe(ctx, _REPORT_SECONDS)
        _set_standby_mode(ctx, "off", ctx.standby)


# Situations without an outage


def _stop_agent(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    ctx.announce_fault(f"The agent stops on {ctx.active}")
    ctx.cluster.node(ctx.active).kill("eip-agent", signal.SIGTERM)
    _expect_no_down_status(ctx, recorder)
    ctx.start_agent(ctx.active)
    ctx.expect(not ctx.measure_gaps(), "the client is served without a gap")


def _stop_pacemaker_for_maintenance(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    ctx.announce_fault("Pacemaker is stopped on all nodes in maintenance mode")
    ctx.pacemaker.run("crm_attribute --name maintenance-mode --update true")
    ctx.wait_until_idle()
    for node in (ctx.standby, ctx.active):
        ctx.cluster.stop(node)
    _expect_no_down_status(ctx, recorder)
    _start_pacemaker(ctx)
    ctx.wait_until_idle()
    ctx.pacemaker.run("crm_attribute --name maintenance-mode --delete")
    ctx.wait_until_idle()
    ctx.expect(not ctx.measure_gaps(), "the client is served without a gap")


def _disable(ctx: ProductionContext, recorder: AlertRecorder) -> None:
    with _disable_service(ctx, recorder):
        _expect_no_down_status(ctx, recorder)
        ctx.expect(not ctx.list_service_nodes(), "the service stops")


def _define(
    name: str,
    title: str,
    steps: Callable[[ProductionContext, AlertRecorder], None],
    *variants: str,
    downs: int,
) -> Scenario[ProductionContext]:
    """Return a scenario in which exactly this number of DOWN alerts must open."""

    def run(ctx: ProductionContext) -> None:
        with check_alerts(ctx) as recorder:
            steps(ctx, recorder)
        ctx.expect(ctx.result.values["down_alerts"] == downs, f"the number of DOWNs is {downs}")

    return Scenario(name, title, run, variants=variants)


SCENARIOS = [
    _define("reboot", "Reboot of all nodes without Pacemaker", _reboot, "web", downs=1),
    _define(
        "reboot-in-down",
        "Boot without Pacemaker during a DOWN",
        _reboot_during_down,
        "web",
        downs=1,
    ),
    _define("hanging-stop", "Move with a hanging stop", _hang_in_stop, "overlay", downs=1),
    _define(
        "hanging-switchover",
        "Switchover with a hanging stop",
        _hang_in_switchover,
        "overlay",
        downs=1,
    ),
    _define("slow-start", "Slow start after the IP has moved", _start_slowly, "overlay", downs=1),
    _define("agent-stop", "Stop of the active node's agent", _stop_agent, "web", downs=0),
    _define(
        "maintenance",
        "Stop of Pacemaker in maintenance mode",
        _stop_pacemaker_for_maintenance,
        "web",
        downs=0,
    ),
    _define("disable", "Service that is disabled on purpose", _disable, "web", "overlay", downs=0),
    _define(
        "disable-in-down",
        "Service that is disabled during a DOWN",
        _disable_during_down,
        "web",
        downs=1,
    ),
]
