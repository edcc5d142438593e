"""Inspect the cluster, show the planned commands, confirm, and run them.

`Setup` adds the Pacemaker resources that move floating IPs through the arbiter. With `--leave`, it
removes them. It changes resources in maintenance mode, and ends that mode only after Pacemaker's
scheduler confirms that no resource would be stopped.

In this module, "the agent" is the eip-agent daemon.

Checks raise `CommandError` for conditions that may clear on their own, such as an agent that is
still starting, and `retry` waits for those. A `SetupError` ends the run immediately.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import os
import re
import shlex
import shutil
import sys
import time
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from functools import partial
from typing import Any, Callable, TypeVar

from eip_contract.validation import IPV4_PATTERN, NAME_PATTERN

from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import ImdsClient, Interface
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, parse_xml
from eip_agent.pacemaker.crm_mon import list_cluster_nodes, parse_crm_mon
from eip_agent.pacemaker.forecast.takeover import (
    ImmediateDisruptionError,
    Verdict,
    compare_takeovers,
)
from eip_agent.system import CommandError, CommandResult, check_command, run_command
from eip_agent.tools.break_glass import ALLOCATION_ID_REGEX, IP_OR_PREFIX_LIST_REGEX
from eip_agent.tools.setup.configuration import (
    MAINTENANCE_MODE_XPATH,
    Configuration,
    SetupError,
    is_in_maintenance_mode,
)
from eip_agent.tools.setup.interfaces import read_interfaces
from eip_agent.tools.setup.plan import Plan, Planner
from eip_agent.tools.setup.private_ips import check_associations, list_unknown_nodes
from eip_agent.tools.setup.resource_xml import get_parameters
from eip_agent.tools.setup.shell import Command
from eip_agent.tools.status import AgentUnavailableError, query_agent, sanitize

_T = TypeVar("_T")

# The Ansible role depends on these exit codes.
EXIT_FAILED = 1
EXIT_NOT_CONFIRMED = 2
EXIT_RUN_ON_OTHER_NODE = 75

_LOCK_PATH = "/run/eip-agent-setup.lock"
_OCF_ROOT = "/usr/lib/ocf"
_CHECK_TIMEOUT_SECONDS = 60.0
_REPORT_TIMEOUT_SECONDS = 30.0
_STEP_TIMEOUT_SECONDS = 180.0
_WAIT_MESSAGE_DELAY_SECONDS = 3.0
_DISRUPTIVE_OPERATIONS = ("stop", "demote", "migrate_to")


class Setup:
    """One run of `eip-agent setup` or `eip-agent setup --leave`.

    Args:
        settings: The agent's settings.
        arguments: The parsed command line; see `run_setup`.
        temp_dir: A private directory for copies of the CIB.
    """

    def __init__(self, settings: Settings, arguments: argparse.Namespace, temp_dir: str) -> None:
        self._settings = settings
        self._arguments = arguments
        self._temp_dir = temp_dir
        self._shell = arguments.shell or ("pcs" if shutil.which("pcs") else "crm")
        self._is_leaving = arguments.leave is not None
        # One planned command records the start time in the CIB. `run` creates the plan twice and
        # compares the results, so both plans must use the same time.
        self._started_at = int(time.time())

    def run(self) -> int:
        """Print the planned commands, run them if the operator confirms, and return the exit code.

        Raises:
            SetupError: The cluster cannot be set up as requested, or a planned command failed.
            CommandError: A query or a check was still failing at its timeout.
        """
        if os.geteuid() != 0:
            raise SetupError("Only root can change the cluster.\nRun this command again with sudo.")
        lock_fd = os.open(_LOCK_PATH, os.O_CREAT | os.O_NOFOLLOW, 0o600)
        retry(lambda: _acquire_lock(lock_fd))
        plan = retry(self._create_plan)
        if not plan.commands:
            if plan.preamble:
                print_message(plan.preamble)
            print_message("Nothing to change.")
            self._wait_for_reports(plan)  # An interrupted run may have just made the last change.
            return 0
        # Before setup enables maintenance mode, wait for pending stops, moves and probes.
        if plan.maintenance_commands and not is_in_maintenance_mode(self._read_cib().root):
            retry(lambda: self._check_no_disruption(plan.running_resources))
            # The takeover check can reject the plan, so `--leave` skips it. So does a run that
            # resumes an interrupted setup, because maintenance mode is then already on.
            if not self._is_leaving:
                self._check_all_nodes(plan)
        _print_plan(plan)
        if self._arguments.dry_run:
            print_message("Nothing was changed, because this is a dry run.")
            return 0
        if not self._confirm():
            print_message(
                "Nothing was changed. To run these commands without a prompt, pass --yes."
            )
            return EXIT_NOT_CONFIRMED
        # Only `--leave` has replacements. They use stock agents, so check that those
        # resource agents work on this node.
        for primitive in plan.replacements:
            _check_replacement_agent(primitive)
        # Plan again, because the cluster may have changed while the prompt was waiting.
        if retry(self._create_plan) != plan:
            raise SetupError(
                "The cluster changed after the commands were planned.\nRun this command again."
            )
        self._apply(plan, lock_fd)
        self._wait_for_reports(plan)
        self._print_next_steps(plan)
        return 0

    def _create_plan(self) -> Plan:
        """Inspect the cluster and return the commands that remain to be run on this node."""
        return self._create_plan_for(check_command("crm_node", "--name").output.strip())

    def _create_plan_for(self, local_node: str) -> Plan:
        """Return the plan for a node. For another node, it is suitable only for a simulation."""
        cib = self._read_cib()
        status = self._query_agent_status()
        config = Configuration(
            cib=cib.root,
            resources=self._settings.resources,
            addresses=status.get("addresses", {}),
            cluster_shell=self._shell,
            default_nic=_find_default_nic(),
            options=dict(self._arguments.option),
            cluster_id=self._settings.cluster_id,
            interfaces=read_interfaces(),
        )
        planner = Planner(config, cib.status, status, local_node, self._started_at, self._arguments)
        if not self._is_leaving:
            self._check_agents_ready(cib, status)
            if unknown := list_unknown_nodes(config, list_cluster_nodes(cib.crm_mon)):
                raise CommandError(
                    f"The agent has not read the private IPs of {', '.join(unknown)} yet.\n"
                    "Run: eip-agent doctor"
                )
            check_associations(config, self._read_metadata_interfaces)
            return planner.plan_join()
        return planner.plan_leave(self._plan_node_cleanup(is_agent_running=bool(status)))

    def _read_metadata_interfaces(self) -> tuple[Interface, ...]:
        """Return this instance's network interfaces, or raise `CommandError`."""
        try:
            return ImdsClient(self._settings.metadata_endpoint).interfaces()
        except AwsError as error:
            raise CommandError(
                f"Cannot read the instance metadata: {error}.\nRun: eip-agent doctor"
            ) from error

    def _read_cib(self) -> Cib:
        """Return a complete copy of the live CIB."""
        root = parse_xml(check_command("cibadmin", "--query").output, "cibadmin")
        cib = Cib(self._settings, self._temp_dir, "cib", root)
        cib.timeout_seconds = _CHECK_TIMEOUT_SECONDS
        return cib

    def _query_agent_status(self) -> Mapping[str, Any]:
        """Return the status response of the eip-agent daemon.

        If the daemon is unavailable, return {} with `--leave`, and otherwise raise `CommandError`.
        """
        try:
            with query_agent("status", self._settings.socket) as response:
                _validate_agent_status(response)
                return response
        except AgentUnavailableError as error:
            if self._is_leaving:
                return {}  # Leaving must work without the agent and without the arbiter.
            raise CommandError(f"{error}.\nRun: systemctl enable --now eip-agent") from error

    def _check_agents_ready(self, cib: Cib, status: Mapping[str, Any]) -> None:
        """Check that the arbiter knows every floating IP and receives reports from every node.

        A node that does not report may lack the resource agent, or may be unable to reach the
        arbiter. In either case, a floating IP's resource could not start on that node.

        `status` is the eip-agent daemon's status response. A failed check raises `CommandError`.
        """
        nodes = list_cluster_nodes(cib.crm_mon)
        # `parse_crm_mon` requires the name of the local node. Any node will do here, because
        # `membership.reporting` (the nodes whose reports reach the arbiter) does not depend on it.
        view = parse_crm_mon(cib.crm_mon, nodes[0], ())
        addresses = status.get("addresses", {})
        if unknown := [name for name in self._settings.resources if name not in addresses]:
            raise CommandError(
                f"The arbiter has no floating IP for {', '.join(unknown)}.\nRun: eip-agent doctor"
            )
        if not_reporting := ", ".join(sorted(set(nodes) - view.membership.reporting)):
            raise CommandError(
                f"The arbiter is not receiving reports from {not_reporting}.\n"
                f"On {not_reporting}, make sure that eip-agent is installed and that Pacemaker is "
                "running, then run: eip-agent doctor"
            )

    def _wait_for_reports(self, plan: Plan) -> None:
        """Wait until the arbiter knows of a completed setup. A timeout does not fail the setup."""
        if not (self._is_leaving or plan.remaining_nodes):
            with contextlib.suppress(CommandError):
                retry(
                    partial(self._check_setup_reported, time.monotonic() if plan.commands else 0),
                    _REPORT_TIMEOUT_SECONDS,
                )

    def _check_setup_reported(self, changed_at: float) -> None:
        """Raise `CommandError` while `eip-arbiter doctor` would still see the old configuration.

        `changed_at` is the monotonic time of the last change. An older status proves nothing.
        """
        status = self._query_agent_status()
        read_at = time.monotonic() - (status.get("status_age_seconds") or 0)
        if read_at < changed_at or status.get("predates_setup"):
            raise CommandError("Not every node has reported the new configuration yet.")

    def _plan_node_cleanup(self, *, is_agent_running: bool) -> list[Command]:
        """Return the `--leave` commands that disable eip-agent and delete its leftover state."""
        settings = self._settings
        commands = []
        if is_agent_running or _is_agent_enabled():
            commands.append(["systemctl", "disable", "--now", "eip-agent"])
        for name in settings.resources:
            state_file = f"/run/resource-agents/eip-arbiter-{name}.state"
            if os.path.lexists(state_file):
                commands.append(["rm", state_file])
        return commands

    def _check_no_disruption(self, running_resources: list[str]) -> None:
        """Check that Pacemaker has no disruptive action pending.

        Maintenance mode suppresses such actions. The check therefore runs Pacemaker's scheduler on
        a copy of the CIB in which maintenance mode is off.

        Args:
            running_resources: The resources that setup expects to be running already.

        Raises:
            CommandError: Pacemaker would stop, demote or migrate any resource, would start one of
                `running_resources`, or has not probed a resource yet.
        """
        cib = self._read_cib().prune(self._settings.resources)
        for nvpair in cib.root.iterfind(MAINTENANCE_MODE_XPATH):
            nvpair.set("value", "false")
        # The graph of the first simulated transition lists the actions that Pacemaker would take.
        graph = cib.save_as("managed", cib.root).run_transition("next").read_graph()
        for action in graph.iterfind("synapse/action_set/rsc_op"):
            operation = action.get("operation", "")
            key = action.get("operation_key", "")  # RESOURCE_OPERATION_INTERVAL
            resource = key.rpartition(f"_{operation}_")[0]
            is_probe = key.endswith("_monitor_0")
            is_unexpected_start = operation == "start" and resource in running_resources
            if is_probe or is_unexpected_start or operation in _DISRUPTIVE_OPERATIONS:
                pending = "has not yet probed" if is_probe else f"would {operation}"
                raise CommandError(
                    f"Pacemaker {pending} {resource} on {action.get('on_node')}.\n"
                    "Setup can continue when that action is no longer due. "
                    "To find its cause, run: crm_mon -1"
                )

    def _check_all_nodes(self, plan: Plan) -> None:
        """Check the plans of the remaining nodes too, so that no refusal follows a change."""
        self._check_takeovers(plan, check_command("crm_node", "--name").output.strip())
        for node in plan.remaining_nodes:
            print_message(f"Checking the changes that setup will make later on {node}.")
            self._check_takeovers(retry(partial(self._create_plan_for, node)), node)

    def _check_takeovers(self, plan: Plan, node: str) -> None:
        """Simulate takeovers with and without a node's plan, and print each result as it arrives.

        Raises:
            SetupError: The plan is harmful, or a result is unknown, and no option accepts that.
        """
        print_message("Simulating takeovers with and without the changes, on a copy of the CIB:\n")
        verdicts = set()
        try:
            for verdict, text in compare_takeovers(
                self._read_cib(), plan.maintenance_commands, node
            ):
                verdicts.add(verdict)
                print_message(f"    {verdict.name.lower():8} {text}")
        except ImmediateDisruptionError as error:
            # With `--force`, setup would only get stuck in maintenance mode; see `_apply`.
            print_message(f"    harmful  {error}\n")
            raise SetupError(
                "Setup would stop or move a running resource, which --force does not allow. "
                "Nothing was changed.\n"
                "If the resource would move, raise its resource-stickiness. If it would stop, "
                "choose another service with --with, or pass --with none and add your own "
                "constraints afterward."
            ) from error
        except (CommandError, OSError) as error:
            verdicts.add(Verdict.UNKNOWN)
            print_message(f"    unknown  {error}")
        print_message("")
        if verdicts <= {Verdict.PASSED}:
            return
        if self._arguments.force:
            print_message("Warning: --force overrides these results. Test a switchover afterward.")
        elif Verdict.HARMFUL in verdicts:
            raise SetupError(
                "The simulation found that setup would cause harm. Nothing was changed.\n"
                "Fix the cause of the harmful results, which is often a finite colocation score "
                "that stickiness outweighs. To see the scores, run: crm_simulate -sL"
                "\nTo accept these results instead, pass --force."
            )
        elif not self._arguments.accept_unknown:
            raise SetupError(
                "It is unknown whether takeovers would still work. Nothing was changed.\n"
                "Fix the cause of the unknown results, then run this command again.\n"
                "To continue anyway, pass --accept-unknown, and test a switchover afterward."
            )

    def _confirm(self) -> bool:
        """Return True if the operator passed `--yes` or accepts the prompt."""
        if self._arguments.yes:
            return True
        if not sys.stdin.isatty():
            return False
        print_message("Run these commands? [y/N] ", end="")
        return sys.stdin.readline().strip().lower() in ("y", "yes")

    def _apply(self, plan: Plan, lock_fd: int) -> None:
        """Run the plan's commands in order.

        Before maintenance mode ends, wait until ending it would disrupt no resource.
        """
        try:
            for number, command in enumerate(plan.commands, 1):
                print_message(f"{number}/{len(plan.commands)} {shlex.join(command)[:100]}")
                # A command keeps running if setup is killed. The command inherits the lock so that
                # a second setup cannot start in the meantime.
                _check_result(run_command(command, _STEP_TIMEOUT_SECONDS, pass_fds=[lock_fd]))
                if number == len(plan.maintenance_commands):
                    # All resource changes are done, and the next command ends maintenance mode.
                    print_message("Waiting for Pacemaker to probe the resources")
                    running = plan.running_resources
                    retry(partial(self._check_no_disruption, running), _STEP_TIMEOUT_SECONDS)
        except (SetupError, CommandError, KeyboardInterrupt) as error:
            # Warn if setup leaves maintenance mode on.
            if not is_in_maintenance_mode(self._read_cib().root):
                raise
            can_roll_back = not (self._is_leaving or plan.is_adjustment)
            rollback = "\nTo roll back, run: eip-agent setup --leave" if can_roll_back else ""
            advice = "Fix the error above, then" if str(error) else "To continue,"
            raise SetupError(
                f"{str(error) or 'Setup was interrupted.'}\n"
                "The cluster is still in maintenance mode, so resources keep running but "
                f"cannot fail over.\n{advice} run this command again.{rollback}"
            ) from error

    def _print_next_steps(self, plan: Plan) -> None:
        """Print the commands that the operator must still run on other machines."""
        if nodes := ", ".join(plan.remaining_nodes):
            # `--leave` disables this node's agent only after no resource needs the arbiter.
            repeat = ", then again on this node" if self._is_leaving else ""
            print_message(
                f"Other floating IPs are active on {nodes}.\nRun this command there{repeat}."
            )
        elif self._is_leaving:
            print_message(
                "This node no longer needs the arbiter. Run this command on every other node."
            )
            print_message(
                f"Then, on your workstation, run: eip-arbiter leave {self._settings.cluster_id}"
            )


def _check_result(result: CommandResult) -> None:
    """Raise `SetupError` if a planned command failed."""
    if result.status != 0:
        raise SetupError(result.describe_error(result.combined_output))


def retry(function: Callable[[], _T], timeout_seconds: float = _CHECK_TIMEOUT_SECONDS) -> _T:
    """Call `function` until it succeeds, and return its result.

    A `CommandError` causes another attempt one second later. After a few seconds, the reason for
    the wait is printed once. After the timeout, the last error is raised.
    """
    started_at = time.monotonic()
    has_printed = False
    while True:
        try:
            return function()
        except CommandError as error:
            elapsed_seconds = time.monotonic() - started_at
            if elapsed_seconds > timeout_seconds:
                raise
            if elapsed_seconds > _WAIT_MESSAGE_DELAY_SECONDS and not has_printed:
                print_message(f"Waiting up to {timeout_seconds:g} s: {str(error).splitlines()[0]}")
                has_printed = True
        time.sleep(1.0)


def _acquire_lock(lock_fd: int) -> None:
    """Lock the file until this process exits; raise `CommandError` if it is already locked."""
    try:
        fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise CommandError(
            "Another eip-agent setup is running on this node.\n"
            "Wait until it ends or answer its prompt, then run this command again."
        ) from error


def _validate_agent_status(status: Mapping[str, Any]) -> None:
    """Raise `SetupError` unless every value that setup takes from the agent is well formed.

    The agent is unprivileged, but these values become parameters of resource agents that run as
    root and that pass their parameters to the AWS CLI without quotes.
    """
    try:
        is_valid = all(map(NAME_PATTERN.fullmatch, status.get("node_names", {}).values())) and all(
            re.fullmatch(IP_OR_PREFIX_LIST_REGEX, address["address"])
            and re.fullmatch(ALLOCATION_ID_REGEX, address["allocation_id"])
            and (not address["active_node"] or NAME_PATTERN.fullmatch(address["active_node"]))
            and isinstance(address["private_ip_index"], int)
            and all(map(_is_valid_private_ip, address.get("private_ips", ())))
            for address in status.get("addresses", {}).values()
        )
    except (AttributeError, KeyError, TypeError):
        is_valid = False
    if not is_valid:
        raise SetupError(
            "The agent reported an invalid IP or ID.\n"
            "Restart eip-agent, then run this command again. "
            "To see the values, run: eip-agent status --json"
        )


def _is_valid_private_ip(target: Mapping[str, Any]) -> bool:
    """Return True if an entry of an address's `private_ips` is well formed."""
    return bool(
        NAME_PATTERN.fullmatch(target["node"])
        and NAME_PATTERN.fullmatch(target["instance"])
        and (target["ip"] == "" or IPV4_PATTERN.fullmatch(target["ip"]))
        and isinstance(target["is_primary"], bool)
    )


def _check_replacement_agent(primitive: ET.Element) -> None:
    """Check that the resource agent that `--leave` switches to can find the floating IP.

    `primitive` uses a stock agent. These agents need EC2 permissions, which the node may have
    lost while it used the arbiter. Pacemaker would then consider the resource stopped. This
    function runs the same probe as Pacemaker, and raises `SetupError` if the probe fails.
    """
    agent, parameters = primitive.get("type", ""), get_parameters(primitive)
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    environment.update(
        OCF_ROOT=_OCF_ROOT, OCF_RESOURCE_INSTANCE=agent, OCF_RESKEY_CRM_meta_interval="0"
    )
    print_message(f"Checking that {agent} finds the floating IP on this node")
    command = [f"{_OCF_ROOT}/resource.d/{primitive.get('provider')}/{agent}", "monitor"]
    result = run_command(command, _STEP_TIMEOUT_SECONDS, environment)
    if result.status != 0:
        raise SetupError(
            f"{agent} did not find the floating IP on this node: {result.describe_error()}\n"
            "Nothing was changed. Make sure that every node has the AWS CLI and the EC2 "
            f"permissions that {agent} needs. To set a parameter, pass --option NAME=VALUE."
        )


def _is_agent_enabled() -> bool:
    """Return True if systemd starts the agent at boot."""
    return run_command(["systemctl", "is-enabled", "eip-agent"], _CHECK_TIMEOUT_SECONDS).status == 0


def _find_default_nic() -> str:
    """Return the network interface of the default route, or "" if there is none."""
    match = re.search(r" dev (\S+)", run_command(["ip", "route", "show", "default"], 5).output)
    return match[1] if match else ""


def _print_plan(plan: Plan) -> None:
    if plan.preamble:
        print_message(plan.preamble)
    if plan.differences:
        print_message("After setup, the cluster differs from your current settings as follows:\n")
        print_message("".join(f"    - {difference}\n" for difference in plan.differences))
    print_message("The following commands do not stop or move any running resource:\n")
    print_message("".join(f"    {shlex.join(command)}\n" for command in plan.commands))


def print_message(text: str, end: str = "\n") -> None:
    """Write text to standard output immediately. Unprintable characters become question marks."""
    sys.stdout.write("\n".join(map(sanitize, text.split("\n"))) + end)
    sys.stdout.flush()
