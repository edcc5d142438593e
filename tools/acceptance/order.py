"""The steps of a run, in their order; each one answers the rows that it names."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tools.acceptance.measures import (
    addresses,
    failovers,
    notices,
    policy,
    rights,
    routes,
    setting_up,
    watching,
    ways,
)
from tools.acceptance.rows import Row, failed, not_measured, not_seen
from tools.acceptance.run import Run
from tools.acceptance.waiting import NeedsError, SilentError, reason


@dataclass(frozen=True, slots=True)
class Step:
    """A measurement: the rows it answers, how many minutes it may take, what it does.

    `needs`: the rows that have to be answered first.
    """

    rows: tuple[str, ...]
    measure: Callable[[Run], list[Row]]
    minutes: float
    does: str
    needs: tuple[str, ...] = ()


def _step(
    rows: str, needs: str, measure: Callable[[Run], list[Row]], minutes: float, does: str
) -> Step:
    return Step(tuple(rows.split()), measure, minutes, does, tuple(needs.split()))


# fmt: off
FIRST = (
    _step("control_stack", "", setting_up.control_stack, 3, "deploys the arbiter"),
    _step("nodes_stack", "control_stack", setting_up.nodes_stack, 3, "deploys two nodes"),
    _step("tags", "nodes_stack", setting_up.tags, 0.1, "reads their tags"),
    _step("commands", "nodes_stack", setting_up.reachable, 1, "waits for the Systems Manager"),
    _step("boot", "commands", setting_up.boot, 3, "waits for both first boots"),
    _step("doctor", "nodes_stack", setting_up.doctor, 0.5, "asks the arbiter's doctor"),
)
"""What the others stand on. A run that is resumed does them again."""

STEPS = (
    _step("node_doctor", "boot", setting_up.node_doctor, 0.3, "asks the doctor on each node"),
    _step("dry_run dry_run_time", "", addresses.dry_run, 0.3,
          "dry-runs towards an interface, before and after it deletes it"),
    _step("unknown_instance", "", addresses.unknown_instance, 0.1, "asks for an instance"),
    _step("associate describe", "", addresses.moves, 1,
          "moves an Elastic IP of its own between two interfaces, 20 times"),
    _step("replace_route describe_routes dry_run_route", "", routes.changes, 1,
          "changes a route of its own between two interfaces, 20 times"),
    _step("forged_report forged_notice", "control_stack", rights.forged, 0.1,
          "puts two forged events"),
    _step("alarm", "control_stack", notices.alarm, 0.2, "sets an alarm of the stack off"),
    _step("own_report", "boot", rights.own_report, 0.1, "has a node put an event in its own name"),
    _step("identity", "own_report", rights.identity, 0.2, "and one in the other node's name"),
    _step("function_url", "boot", setting_up.function_url, 0.2, "has a node call the function URL"),
    _step("order order_client", "doctor", failovers.order, 2,
          "orders a failover, while this machine asks for the page ten times a second"),
    _step("own_notice", "order", notices.own_notice, 0.1, "waits for the notice of that move"),
    _step("switchover switchover_client", "doctor commands", failovers.switchover, 2,
          "has Pacemaker move the resource back"),
    _step("power_loss power_loss_client", "doctor commands", failovers.power_loss, 4,
          "restarts the active node's kernel at once"),
    _step("packets", "boot", routes.packets, 2,
          "has the standby ask the active node's page by a route that changes"),
    _step("way_ipv4 way_ipv6 metadata_lag metadata_alone", "boot", ways.without_endpoints, 7,
          "puts an Elastic IP of its own on the standby and takes it away"),
    _step("way_endpoint", "boot", ways.with_endpoints, 5.5,
          "the same again, once the stack has been given VPC endpoints"),
    _step("widget", "nodes_stack", watching.widget, 0.1, "invokes the dashboard function"),
    _step("search", "doctor", watching.search, 1, "reads the metrics as the dashboard does"),
    _step("logs", "nodes_stack", watching.logs, 0.2, "looks for a decision in the log"),
    _step("event_latency", "nodes_stack", watching.event_latency, 0.1,
          "reads EventBridge's own times"),
    _step("associate_node reach", "nodes_stack", addresses.to_a_node, 2,
          "moves its own Elastic IP to the standby and asks for the page there, 5 times"),
    _step("untagged by_instance by_interface other_stack", "nodes_stack", policy.tags, 2,
          "moves it there under a copy of the functions' policy, with and without tags"),
    _step("terminated", "nodes_stack", addresses.terminated, 2, "terminates the standby"),
)
# fmt: on


def measure(run: Run, steps: tuple[Step, ...] = STEPS) -> None:
    """Carries the steps out; one that fails is a row, and the next ones are tried.

    A row that is answered stays, unless it is one of `FIRST` and fails now.
    """
    for step in steps:
        blind = run.account.blind
        run.rows.update({row: not_seen(row, blind[row]) for row in step.rows if row in blind})
        seen = [row for row in step.rows if row not in blind]
        if step not in FIRST and all(run.has(row) for row in seen):
            continue
        for row in _answers(run, step, seen):
            is_news = not run.has(row.id) or (step in FIRST and not row.is_answered)
            if row.id in seen and is_news:
                run.rows[row.id] = row
                run.say(f"  {row.id}: {row.verdict}: {row.measured}")
        run.save()


def _answers(run: Run, step: Step, rows: list[str]) -> list[Row]:
    try:
        run.need(*step.needs)
        run.say(f"measuring {', '.join(rows)}")
        return step.measure(run)
    except NeedsError as error:
        return [not_measured(row, str(error)) for row in rows]
    except Exception as error:  # noqa: BLE001 - what AWS and nodes answer may be anything
        if isinstance(error, SilentError) and run.ill_since:
            return [not_measured(row, str(NeedsError(run.ill_since))) for row in rows]
        return [failed(row, reason(error)) for row in rows]
