"""The steps of a run, in order, and the loop that runs them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tools.acceptance.checks import Result
from tools.acceptance.errors import NodeUnreachableError, PrerequisiteError, describe_error
from tools.acceptance.measurements import (
    addresses,
    alerts,
    connectivity,
    deployment,
    event_bus,
    failovers,
    monitoring,
    policy,
    routes,
)
from tools.acceptance.run import Run


@dataclass(frozen=True, slots=True)
class Step:
    """One measurement.

    Attributes:
        description: The step's line in the plan and in the progress output.
        measure: Performs the step and returns a result for each of `check_ids`.
        check_ids: The checks that the step covers.
        requires: The checks that must have been measured before.
        minutes: The estimated duration on AWS.
    """

    description: str
    measure: Callable[[Run], list[Result]]
    check_ids: Sequence[str]
    requires: Sequence[str] = ()
    minutes: float = 0.1


# fmt: off
SETUP_STEPS = (
    Step("Deploy the arbiter", deployment.deploy_arbiter, ["arbiter_stack"], minutes=3),
    Step("Deploy the example cluster", deployment.deploy_cluster,
         ["cluster_stack"], requires=["arbiter_stack"], minutes=3),
    Step("Check the nodes' tags", deployment.check_tags, ["tags"], requires=["cluster_stack"]),
    Step("Wait for the nodes to register with Systems Manager", deployment.wait_for_systems_manager,
         ["systems_manager"], requires=["cluster_stack"], minutes=1),
    Step("Wait for the nodes to finish their first boot", deployment.wait_for_boot,
         ["boot"], requires=["systems_manager"], minutes=3),
    Step("Wait until the arbiter reports a healthy cluster", deployment.wait_for_health,
         ["doctor"], requires=["cluster_stack"], minutes=0.5),
)
"""The steps that the measurements depend on. A resumed run always repeats them."""

MEASUREMENT_STEPS = (
    Step("Run eip-agent doctor on both nodes", deployment.check_node_doctor,
         ["node_doctor"], requires=["boot"], minutes=0.3),
    Step("Time dry runs of AssociateAddress, and try one with a deleted network interface",
         addresses.measure_dry_runs, ["dry_run", "dry_run_time"], minutes=0.3),
    Step("Look up an instance that does not exist", addresses.check_unknown_instance,
         ["unknown_instance"]),
    Step("Move the test Elastic IP between two network interfaces 20 times",
         addresses.measure_moves, ["associate", "describe_addresses"], minutes=1),
    Step("Move the test route between two network interfaces 20 times", routes.measure_moves,
         ["replace_route", "describe_routes", "dry_run_route"], minutes=1),
    Step("Try to forge a node report and an alert", event_bus.check_forged_events,
         ["forged_report", "forged_alert"], requires=["arbiter_stack"]),
    Step("Trigger one of the arbiter's CloudWatch alarms", alerts.check_alarm,
         ["alarm"], requires=["arbiter_stack"], minutes=0.2),
    Step("Send an event from a node", event_bus.check_node_report,
         ["node_report"], requires=["boot"]),
    Step("Try to impersonate one node from the other", event_bus.check_impersonation,
         ["impersonation"], requires=["node_report"], minutes=0.2),
    Step("Call the function URL from a node", deployment.check_function_url,
         ["function_url"], requires=["boot"], minutes=0.2),
    Step("Request a failover, and measure the downtime of the cluster's web page",
         failovers.measure_manual_failover,
         ["failover", "failover_client"], requires=["doctor"], minutes=2),
    Step("Wait for the notification about the failover", alerts.check_notification,
         ["notification"], requires=["failover"], minutes=0.5),
    Step("Move the service back with Pacemaker, and measure the downtime",
         failovers.measure_switchover,
         ["switchover", "switchover_client"], requires=["doctor", "systems_manager"], minutes=2),
    Step("Hard-reset the active node, and measure the downtime", failovers.measure_power_loss,
         ["power_loss", "power_loss_client"], requires=["doctor", "systems_manager"], minutes=4),
    Step("Measure how fast traffic between the nodes follows the test route",
         routes.measure_traffic, ["route_traffic"], requires=["boot"], minutes=2),
    Step("Watch the standby node's access to AWS while it gains and loses the test Elastic IP",
         connectivity.measure_without_endpoints,
         ["ipv4_outage", "ipv6_outage", "metadata_lag", "metadata_availability"],
         requires=["boot"], minutes=7),
    Step("Add VPC endpoints, and watch the standby node's access to AWS again",
         connectivity.measure_with_endpoints, ["endpoint_outage"], requires=["boot"], minutes=5.5),
    Step("Invoke the dashboard function", monitoring.check_dashboard,
         ["dashboard"], requires=["cluster_stack"]),
    Step("Query the metrics that the dashboard shows", monitoring.check_metrics,
         ["metrics"], requires=["doctor"], minutes=1),
    Step("Search the arbiter's log for a decision", monitoring.check_logs,
         ["logs"], requires=["cluster_stack"], minutes=0.2),
    Step("Search the arbiter's logs for denied events", event_bus.check_arbiter_events,
         ["arbiter_events"], requires=["logs"]),
    Step("Read EventBridge's latency metric", monitoring.measure_event_latency,
         ["event_latency"], requires=["cluster_stack"]),
    Step("Move the test Elastic IP to the standby node 5 times, and time the first response",
         addresses.measure_moves_to_node,
         ["associate_node", "address_traffic"], requires=["cluster_stack"], minutes=2),
    Step("Test the arbiter's IAM policy with different tags", policy.check_tag_conditions,
         ["policy_untagged", "policy_instance", "policy_interface", "policy_other_stack"],
         requires=["cluster_stack"], minutes=2),
    Step("Terminate the standby node while it has the test Elastic IP", addresses.check_termination,
         ["terminated"], requires=["cluster_stack"], minutes=2),
)
# fmt: on


def run_steps(run: Run, steps: Sequence[Step]) -> None:
    """Run the steps and record their results. An error in one step does not stop the others.

    A resumed run keeps its earlier measurements, except those of a setup step that now fails.
    """
    unsupported = run.account.unsupported
    for step in steps:
        for check_id in unsupported.keys() & step.check_ids:
            run.results[check_id] = Result(check_id, unsupported[check_id], "unsupported")
        check_ids = [check_id for check_id in step.check_ids if check_id not in unsupported]
        is_setup = step in SETUP_STEPS
        if not is_setup and all(run.has_measured(check_id) for check_id in check_ids):
            continue
        for result in _run_step(run, step, check_ids):
            is_new = not run.has_measured(result.id) or (is_setup and not result.is_measured)
            if result.id in check_ids and is_new:
                run.results[result.id] = result
                run.log(f"  [{result.status}] {result.id}: {result.message}")
        run.save()


def _run_step(run: Run, step: Step, check_ids: list[str]) -> list[Result]:
    run.log(f"Step: {step.description}")
    try:
        run.require(*step.requires)
        return step.measure(run)
    except PrerequisiteError as error:
        return [Result(check_id, str(error), "skipped") for check_id in check_ids]
    except Exception as error:  # noqa: BLE001 - AWS and the nodes may return anything
        if isinstance(error, NodeUnreachableError) and run.unhealthy_since:
            message = str(PrerequisiteError(run.unhealthy_since))
            return [Result(check_id, message, "skipped") for check_id in check_ids]
        return [Result(check_id, describe_error(error), "error") for check_id in check_ids]
