"""Run `eip-agent setup`: inspect the cluster, show the planned commands, confirm, and run them.

`Setup` adds the Pacemaker resources that move floating IPs through the arbiter. With `--leave`, it
removes them. It changes resources in maintenance mode, and ends that mode only after Pacemaker's
scheduler confirms that no resource would be stopped. `QuorumDeviceSetup` enables or disables the
quorum device.

In this module, "the agent" is the eip-agent daemon. The `plan` module defines the other terms.

Checks raise `CommandError` for conditions that may clear on their own, such as an agent that is
still starting, and `_retry` waits for those. A `SetupError` ends the run immediately.
"""

from __future__ import annotations

import argparse
import contextlib
import difflib
import fcntl
import os
import re
import shlex
import shutil
import sys
import tempfile
import time
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Callable, TypeVar

from eip_contract.validation import NAME_PATTERN
from eip_contract.vote import SYNC_TIMEOUTS_MS

from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, get_fencing_option_name, parse_xml
from eip_agent.pacemaker.corosync import (
    COROSYNC_CONF,
    QDEVICE_MODEL,
    count_qdevice_nodes,
    parse_member_ids,
    read_qdevice_node_count,
)
from eip_agent.pacemaker.crm_mon import (
    INSTANCE_ATTRIBUTE,
    OUTVOTED_CONSTRAINT,
    OUTVOTED_VALUE,
    get_cluster_options,
    list_cluster_nodes,
    parse_crm_mon,
)
from eip_agent.pacemaker.forecast.takeover import Verdict, compare_takeovers
from eip_agent.system import CommandError, CommandResult, check_command, run_command
from eip_agent.tools.break_glass import ALLOCATION_ID_REGEX, IP_OR_PREFIX_LIST_REGEX
from eip_agent.tools.doctor.cluster import (
    QDEVICE_UNIT_PATH,
    TWO_NODES,
    find_nodes_without_device_vote,
)
from eip_agent.tools.doctor.node import get_output
from eip_agent.tools.setup.plan import (
    MAINTENANCE_MODE_XPATH,
    Command,
    CommandBuilder,
    OtherNodeError,
    Plan,
    Planner,
    SetupError,
    build_shell_command,
    get_parameters,
    is_in_maintenance_mode,
)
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


def run_setup(settings: Settings, arguments: argparse.Namespace) -> int:
    """Run `eip-agent setup`, and print any error to standard error.

    Args:
        settings: The agent's settings.
        arguments: The parsed options: `accept_unknown`, `dry_run`, `leave`, `option`,
            `quorum_device`, `service`, `shell` and `yes`. `leave` is None without `--leave`, and
            "" for `--leave` without a value.

    Returns:
        0 if the changes were made or none were needed, and otherwise one of the `EXIT_` codes.
    """
    setup_class = QuorumDeviceSetup if arguments.quorum_device else Setup
    try:
        with tempfile.TemporaryDirectory(prefix="eip-agent-setup-") as temp_dir:
            return setup_class(settings, arguments, temp_dir).run()
    except (SetupError, CommandError, KeyboardInterrupt) as error:
        message = str(error) or "Setup was interrupted. To continue, run this command again."
        sys.stderr.writelines(f"{sanitize(line)}\n" for line in message.splitlines())
        return EXIT_RUN_ON_OTHER_NODE if isinstance(error, OtherNodeError) else EXIT_FAILED


class Setup:
    """One run of `eip-agent setup` or `eip-agent setup --leave`.

    Args:
        settings: The agent's settings.
        arguments: The parsed command line; see `run_setup`.
        temp_dir: A private directory for copies of the CIB and drafts of configuration files.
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
        _retry(lambda: _acquire_lock(lock_fd))
        plan = _retry(self._create_plan)
        if not plan.commands:
            if plan.preamble:
                _print(plan.preamble)
            _print("Nothing to change.")
            self._wait_for_reports(plan)  # An interrupted run may have just made the last change.
            return 0
        # Before setup enables maintenance mode, wait for pending stops, moves and probes.
        if plan.maintenance_commands and not is_in_maintenance_mode(self._read_cib().root):
            _retry(lambda: self._check_no_disruption(plan.running_resources))
            # The takeover check can reject the plan, so `--leave` skips it. So does a run that
            # resumes an interrupted setup, because maintenance mode is then already on.
            if not self._is_leaving:
                self._check_takeovers(plan)
        _print_plan(plan)
        if self._arguments.dry_run:
            _print("Nothing was changed, because this is a dry run.")
            return 0
        if not self._confirm():
            _print("Nothing was changed. To run these commands without a prompt, pass --yes.")
            return EXIT_NOT_CONFIRMED
        # Only `--leave` has replacements. They use awseip or aws-vpc-move-ip, so check that those
        # resource agents work on this node.
        for primitive in plan.replacements:
            _check_replacement_agent(primitive)
        # Plan again, because the cluster may have changed while the prompt was waiting.
        if _retry(self._create_plan) != plan:
            raise SetupError(
                "The cluster changed after the commands were planned.\nRun this command again."
            )
        self._apply(plan, lock_fd)
        self._wait_for_reports(plan)
        self._print_next_steps(plan)
        return 0

    def _create_plan(self) -> Plan:
        """Inspect the cluster and return the commands that remain to be run on this node."""
        cib = self._read_cib()
        status = self._query_agent_status()
        local_node = check_command("crm_node", "--name").output.strip()
        builder = CommandBuilder(
            cib=cib.root,
            resources=self._settings.resources,
            addresses=status.get("addresses", {}),
            cluster_shell=self._shell,
            default_nic=_find_default_nic(),
            options=dict(self._arguments.option),
            cluster_id=self._settings.cluster_id,
        )
        planner = Planner(
            builder, cib.status, status, local_node, self._started_at, self._arguments
        )
        if not self._is_leaving:
            self._check_agents_ready(cib, status)
            return planner.plan_join()
        # Look for the quorum device in corosync.conf (the count is 0 without the device) and in the
        # running Corosync.
        if read_qdevice_node_count() or _is_qdevice_loaded():
            raise SetupError(
                "Cannot leave while the quorum device is enabled.\n"
                "Run: eip-agent setup --quorum-device off"
            )
        return planner.plan_leave(self._plan_node_cleanup(is_agent_running=bool(status)))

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
        if not (self._is_leaving or self._arguments.quorum_device or plan.remaining_nodes):
            with contextlib.suppress(CommandError):
                _retry(self._check_setup_reported, _REPORT_TIMEOUT_SECONDS)

    def _check_setup_reported(self) -> None:
        """Raise `CommandError` while `eip-arbiter doctor` would still see the old configuration."""
        if self._query_agent_status().get("predates_setup"):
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
                    f"Pacemaker {pending} {resource} on {action.get('on_node')}.\nRun: crm_mon -1"
                )

    def _check_takeovers(self, plan: Plan) -> None:
        """Simulate takeovers with and without the plan, and print each result as it arrives.

        Raises:
            SetupError: The plan is harmful, or a result is unknown without `--accept-unknown`.
        """
        _print("Simulating takeovers with and without the changes, on a copy of the CIB:\n")
        node = check_command("crm_node", "--name").output.strip()
        verdicts = set()
        try:
            for verdict, text in compare_takeovers(
                self._read_cib(), plan.maintenance_commands, node
            ):
                verdicts.add(verdict)
                _print(f"    {verdict.name.lower():8} {text}")
        except (CommandError, OSError) as error:
            verdicts.add(Verdict.UNKNOWN)
            _print(f"    unknown  {error}")
        _print("")
        if Verdict.HARMFUL in verdicts:
            raise SetupError(
                "Setup would disrupt a resource now or at a takeover. Nothing was changed.\n"
                "Check the constraints and the stickiness of the resources in the harmful results, "
                "then run this command again."
            )
        if Verdict.UNKNOWN in verdicts and not self._arguments.accept_unknown:
            raise SetupError(
                "It is unknown whether takeovers would still work. Nothing was changed.\n"
                "To continue anyway, pass --accept-unknown, and test a switchover afterward."
            )

    def _confirm(self) -> bool:
        """Return True if the operator passed `--yes` or accepts the prompt."""
        if self._arguments.yes:
            return True
        if not sys.stdin.isatty():
            return False
        _print("Run these commands? [y/N] ", end="")
        return sys.stdin.readline().strip().lower() in ("y", "yes")

    def _apply(self, plan: Plan, lock_fd: int) -> None:
        """Run the plan's commands in order.

        Before maintenance mode ends, wait until ending it would disrupt no resource.
        """
        try:
            for number, command in enumerate(plan.commands, 1):
                _print(f"{number}/{len(plan.commands)} {shlex.join(command)[:100]}")
                # A command keeps running if setup is killed. The command inherits the lock so that
                # a second setup cannot start in the meantime.
                result = run_command(command, _STEP_TIMEOUT_SECONDS, pass_fds=[lock_fd])
                self._handle_result(command, result)
                if number == len(plan.maintenance_commands):
                    # All resource changes are done, and the next command ends maintenance mode.
                    _print("Waiting for Pacemaker to probe the resources")
                    running = plan.running_resources
                    _retry(partial(self._check_no_disruption, running), _STEP_TIMEOUT_SECONDS)
        except (SetupError, CommandError, KeyboardInterrupt) as error:
            # Warn if setup leaves maintenance mode on. `--quorum-device` never enables that mode.
            if self._arguments.quorum_device or not is_in_maintenance_mode(self._read_cib().root):
                raise
            rollback = "" if self._is_leaving else "\nTo roll back, run: eip-agent setup --leave"
            advice = "Fix the error above, then" if str(error) else "To continue,"
            raise SetupError(
                f"{str(error) or 'Setup was interrupted.'}\n"
                "The cluster is still in maintenance mode, so resources keep running but "
                f"cannot fail over.\n{advice} run this command again.{rollback}"
            ) from error

    def _handle_result(self, _command: Command, result: CommandResult) -> None:
        """Raise `SetupError` if a planned command failed. Only the subclass uses `_command`."""
        if result.status != 0:
            raise SetupError(result.describe_error(result.combined_output))

    def _print_next_steps(self, plan: Plan) -> None:
        """Print the commands that the operator must still run on other machines."""
        if nodes := ", ".join(plan.remaining_nodes):
            # `--leave` disables this node's agent only after no resource needs the arbiter.
            repeat = ", then again on this node" if self._is_leaving else ""
            _print(f"Other floating IPs are active on {nodes}.\nRun this command there{repeat}.")
        elif self._is_leaving:
            _print("This node no longer needs the arbiter. Run this command on every other node.")
            _print(f"Then, on your workstation, run: eip-arbiter leave {self._settings.cluster_id}")


PLACEHOLDER_UNIT = (
    "# Placeholder created by eip-agent setup. pcs starts and stops this unit whenever\n"
    "# corosync.conf has a quorum device, although eip-agent provides that device.\n"
    "[Service]\nType=oneshot\nExecStart=/bin/true\n"
)
"""A corosync-qdevice.service that does nothing.

`pcs cluster start` and `pcs cluster stop` need that unit whenever corosync.conf has a quorum device
of any model. Setup recognizes its own unit by this exact text, so the text must not change.
"""

_DAEMON_RELOAD = ["systemctl", "daemon-reload"]
_RELOAD_COMMANDS = [_DAEMON_RELOAD, ["corosync-cfgtool", "-R"]]
_SET_NO_QUORUM_POLICY = ["crm_attribute", "--name", "no-quorum-policy", "--update"]
_EDIT_CONSTRAINTS = ["cibadmin", "--scope", "constraints"]
_OUTVOTED_RULE_XPATH = f".//rsc_location[@id='{OUTVOTED_CONSTRAINT}']/rule"

_DEVICE_SECTION = "device {{\n  model: {model}\n  votes: 1\n  sync_timeout: {sync_timeout}\n}}"
_REPLACED_QUORUM_OPTIONS = re.compile(
    r"^[ \t]*(device\s*\{[^}]*\}|two_node:|expected_votes:|auto_tie_breaker|last_man_).*\n",
    re.MULTILINE,
)
"""Matches an existing device section, and the options that conflict with a quorum device."""

_UNSUPPORTED_CONFIGURATIONS = {
    rf"^\s*model:(?!\s*{QDEVICE_MODEL}\s*$)": (
        "Corosync already uses another quorum device.\nRun: pcs quorum device remove"
    ),
    r"^\s*quorum_votes:(?!\s*1\s*$)": (
        "corosync.conf has a node whose quorum_votes is not 1.\nSet it to 1 for both nodes."
    ),
    r"^\s*key:": (
        "corosync.conf contains a secret key, but setup makes the file world-readable so that the "
        "agent can read it.\nMove the key to a separate file, and set totem.keyfile to its path."
    ),
    r"^Flags:.*(AutoTieBreaker|LastManStanding)": (
        "Corosync uses auto_tie_breaker or last_man_standing, which a reload cannot disable.\n"
        "Remove the option from corosync.conf on both nodes, then restart the cluster."
    ),
}
"""Maps the pattern of each unsupported setting to its error message.

Setup searches corosync.conf and the output of `corosync-quorumtool -s` for these patterns.
"""

_FENCING_ADVICE = """\
Clusters with fencing usually use no-quorum-policy=stop. To enable the quorum device with that
policy, pass --quorum-device stop. Only the partition that has the device's vote can fence, so
you can remove pcmk_delay_base, pcmk_delay_max and priority-fencing-delay.
"""
_EXPERIMENTAL_WARNING = """
WARNING: The quorum device is experimental and does not replace fencing. With
no-quorum-policy=freeze, a service can run on both nodes while one node is isolated.
See QUORUM DEVICE in: man eip-agent
"""


class QuorumDeviceSetup(Setup):
    """One run of `eip-agent setup --quorum-device`, which the operator runs on both nodes.

    The quorum device gives the arbiter a tie-breaking vote in a two-node Corosync cluster. The
    option's value is "off", or the `no-quorum-policy` to use while the device is enabled.

    The eip-agent daemon on each node passes the arbiter's vote to Corosync. The daemon starts to do
    so when the local corosync.conf has the device. Setup reloads Corosync only after both daemons
    cast the vote. Until then, Corosync keeps its previous configuration, so it is safe to enable
    the device on one node long before the other.
    """

    def _create_plan(self) -> Plan:
        """Return the plan that enables or disables the quorum device.

        Neither change needs maintenance mode.
        """
        cib = self._read_cib()
        quorum_status = _read_quorum_status()
        old_conf = Path(COROSYNC_CONF).read_text("latin-1")  # Latin-1 can decode any byte.
        if self._arguments.quorum_device == "off":
            return self._plan_disable(cib, old_conf)
        if not _is_corosync_supported():
            raise SetupError("The quorum device requires Corosync 3 or later.\nRun: corosync -v")
        if os.path.lexists(QDEVICE_UNIT_PATH) and not _has_placeholder_unit():
            raise SetupError(f"Setup would overwrite {QDEVICE_UNIT_PATH}.\nMove that file first.")
        return self._plan_enable(cib, old_conf, quorum_status)

    def _plan_enable(self, cib: Cib, old_conf: str, quorum_status: str) -> Plan:
        """Return the plan that adds the device to Corosync and then configures Pacemaker.

        Args:
            cib: A copy of the live CIB.
            old_conf: The current text of corosync.conf.
            quorum_status: The output of `corosync-quorumtool -s`.
        """
        # The value of `--quorum-device` is the requested no-quorum-policy.
        sync_timeout = str(SYNC_TIMEOUTS_MS[self._arguments.quorum_device])
        section = _DEVICE_SECTION.format(model=QDEVICE_MODEL, sync_timeout=sync_timeout)
        new_conf = _replace_quorum_options(old_conf, section.splitlines())
        node_count = count_qdevice_nodes(new_conf)
        if node_count != TWO_NODES:
            raise SetupError(
                f"The quorum device requires exactly two nodes, but the cluster has {node_count}."
            )
        for pattern, message in _UNSUPPORTED_CONFIGURATIONS.items():
            if re.search(pattern, old_conf + quorum_status, re.MULTILINE):
                raise SetupError(message)
        self._check_agents_ready(cib, self._query_agent_status())

        options = get_cluster_options(cib.status)
        cib_commands = []
        # Add the constraint that stops all resources on a node that loses the device's vote.
        if cib.root.find(_OUTVOTED_RULE_XPATH) is None:
            constraint = _build_outvoted_constraint(options["no-quorum-policy"])
            cib_commands.append([*_EDIT_CONSTRAINTS, "--create", "-X", constraint])
            # Try the command on the copy, because an old CIB schema has no `rsc-pattern`.
            if cib.run(*cib_commands[0], success_statuses=(0, os.EX_CONFIG)).status:
                raise SetupError("The CIB's schema is too old.\nRun: cibadmin --upgrade --force")
        if options["no-quorum-policy"] != self._arguments.quorum_device:
            cib_commands.append([*_SET_NO_QUORUM_POLICY, self._arguments.quorum_device])
        is_configured = new_conf == old_conf and not cib_commands and _has_placeholder_unit()
        if is_configured and _is_qdevice_loaded("sync_timeout", sync_timeout):
            return Plan()

        unit_draft = Path(self._temp_dir, "unit")
        unit_draft.write_text(PLACEHOLDER_UNIT)
        # Once corosync.conf has a device, pcs needs a corosync-qdevice.service to start the
        # cluster, so install a placeholder that does nothing. The other node may still lack that
        # unit, so this plan does not copy corosync.conf there.
        commands = [["install", "-m", "644", str(unit_draft), QDEVICE_UNIT_PATH]]
        commands += self._plan_conf_update(old_conf, new_conf) + _RELOAD_COMMANDS + cib_commands
        preamble = _format_diff(old_conf, new_conf)
        if options.get(get_fencing_option_name(cib.status)) == "true":
            preamble += _FENCING_ADVICE
        return Plan(final_commands=commands, preamble=preamble + _EXPERIMENTAL_WARNING)

    def _plan_disable(self, cib: Cib, old_conf: str) -> Plan:
        """Return the plan that restores Pacemaker's settings and then removes the device."""
        new_conf = old_conf
        if node_count := count_qdevice_nodes(old_conf):  # 0 if the device is not configured
            quorum_options = ["two_node: 1"] if node_count == TWO_NODES else []
            new_conf = _replace_quorum_options(old_conf, quorum_options)

        commands = []
        # The "outvoted" rule stops all resources on a node that loses the quorum device's vote.
        rule = cib.root.find(_OUTVOTED_RULE_XPATH)
        if rule is not None:
            current_policy = get_cluster_options(cib.status)["no-quorum-policy"]
            # Enabling the device created this rule, and saved the previous no-quorum-policy in the
            # rule's ID: "...-was-POLICY".
            original_policy = rule.get("id", "").partition("-was-")[2]
            if original_policy and original_policy != current_policy:
                commands.append([*_SET_NO_QUORUM_POLICY, original_policy])
            constraint = f'<rsc_location id="{OUTVOTED_CONSTRAINT}"/>'
            commands.append([*_EDIT_CONSTRAINTS, "--delete", "-X", constraint])
        commands += self._plan_conf_update(old_conf, new_conf)
        # The placeholder unit is a no-op corosync-qdevice.service, which pcs requires.
        if not commands and not _is_qdevice_loaded() and not _has_placeholder_unit():
            return Plan()

        commands.append(build_shell_command(self._shell, "sync_corosync_conf"))
        if _has_placeholder_unit():
            commands.append(["rm", "-f", QDEVICE_UNIT_PATH, f"{COROSYNC_CONF}.new"])
        commands += _RELOAD_COMMANDS
        return Plan(final_commands=commands, preamble=_format_diff(old_conf, new_conf))

    def _plan_conf_update(self, old_conf: str, new_conf: str) -> list[Command]:
        """Write and validate a draft of corosync.conf, and return the commands that install it."""
        if new_conf == old_conf:
            return []
        draft = Path(self._temp_dir, "corosync.conf")
        draft.write_text(new_conf, "latin-1")
        if _is_corosync_supported():  # Corosync 2 has no `-c`, but disabling must work there.
            validate = ["corosync", "-t", "-c", str(draft)]
            self._handle_result(validate, run_command(validate, _CHECK_TIMEOUT_SECONDS))
        staged_path = f"{COROSYNC_CONF}.new"
        return [
            ["install", "-m", "644", str(draft), staged_path],
            ["sync", staged_path],
            ["cp", "-p", COROSYNC_CONF, f"{COROSYNC_CONF}.old"],
            ["mv", staged_path, COROSYNC_CONF],
        ]

    def _handle_result(self, command: Command, result: CommandResult) -> None:
        """Check the result of a planned command, and wait for both nodes before Corosync reloads.

        A failed command normally raises `SetupError`. A failure to copy corosync.conf is only
        printed, because the operator also runs setup on the other node. The result of
        `systemctl daemon-reload` is ignored.
        """
        if command == build_shell_command(self._shell, "sync_corosync_conf"):
            if result.status != 0:
                _print(f"Could not copy corosync.conf to the other node: {result.describe_error()}")
        elif command == _DAEMON_RELOAD:
            # The next command reloads Corosync, which applies the new corosync.conf. If that
            # enables the device, first wait until both agents cast the device's vote.
            if self._arguments.quorum_device != "off":
                _retry(_check_both_nodes_vote)
        else:
            super()._handle_result(command, result)

    def _print_next_steps(self, _plan: Plan) -> None:
        """Remind the operator of the other node, whose corosync.conf also depends on the policy."""
        _print("Run this command on the other node now, unless you have already done so.")


# Helpers for the quorum device


def _replace_quorum_options(conf: str, lines: list[str]) -> str:
    """Return the text of corosync.conf with new options in its `quorum` section.

    Any device section is removed, as are the options that conflict with a quorum device. `lines`
    are then inserted below the `provider:` line, at the same indentation.

    `config_version` stays unchanged, because a node with a lower version could not rejoin.
    """

    def append_lines(provider: re.Match[str]) -> str:
        return provider[0] + "".join(f"{provider['indent']}{line}\n" for line in lines)

    conf = _REPLACED_QUORUM_OPTIONS.sub("", conf)
    return re.sub(r"^(?P<indent>[ \t]*)provider:.*\n", append_lines, conf, flags=re.MULTILINE)


def _build_outvoted_constraint(original_policy: str) -> str:
    """Return the XML constraint that bans all resources from a node that lost the tie-break.

    A node is "outvoted" when its partition has lost the quorum device's vote. The eip-agent daemon
    on that node then sets the node attribute that this constraint tests.

    The ID of the rule stores the original `no-quorum-policy`, which `--quorum-device off` restores.
    """
    return (
        f'<rsc_location id="{OUTVOTED_CONSTRAINT}" rsc-pattern=".*">'
        f'<rule id="{OUTVOTED_CONSTRAINT}-was-{original_policy}" score="-INFINITY">'
        f'<expression id="{OUTVOTED_CONSTRAINT}-is" attribute="{INSTANCE_ATTRIBUTE}" '
        f'operation="eq" value="{OUTVOTED_VALUE}"/></rule></rsc_location>'
    )


def _format_diff(old_conf: str, new_conf: str) -> str:
    """Return the change to corosync.conf as a unified diff, or "" if there is none."""
    diff = difflib.unified_diff(old_conf.split("\n"), new_conf.split("\n"), COROSYNC_CONF, "new")
    return "".join(f"{line.rstrip().expandtabs(4)}\n" for line in diff)


def _check_both_nodes_vote() -> None:
    """Check that the agents on both nodes cast the quorum device's vote.

    Raises:
        OtherNodeError: This node's agent casts the vote, but the other node's agent does not.
        CommandError: This node's agent does not cast the vote, or the other node is unreachable.
    """
    nodes = find_nodes_without_device_vote(_read_quorum_status())
    if not nodes:
        return
    names = " and ".join(nodes)
    # corosync-quorumtool appends "(local)" to the name of this node.
    if not any(node.endswith("(local)") for node in nodes):
        raise OtherNodeError(f"This node is ready.\nRun this command on {names}.")
    raise CommandError(
        f"The quorum device is not voting on {names}.\n"
        "Make sure that the agent and the arbiter are up to date and that the agent can reach the "
        "arbiter, then run this command again.\n"
        "To roll back, run: eip-agent setup --quorum-device off"
    )


def _read_quorum_status() -> str:
    """Return the output of `corosync-quorumtool -s`; raise `CommandError` if a node is missing."""
    # The tool also uses its exit status to report quorum, so nonzero need not mean an error.
    output = check_command("corosync-quorumtool", "-s", success_statuses=(0, 1, 2)).output
    if len(parse_member_ids(output)) < TWO_NODES:
        raise CommandError(
            "Corosync has fewer than two members.\n"
            "Start or reconnect the other node, then run this command again."
        )
    return output


def _is_corosync_supported() -> bool:
    """Return True if Corosync's version is known to be 3 or later."""
    return bool(re.search(r"version '([3-9]|[1-9][0-9])\.", get_output("corosync", "-v")))


def _is_qdevice_loaded(option: str = "model", value: str = QDEVICE_MODEL) -> bool:
    """Return True if the running Corosync has this device option, regardless of corosync.conf."""
    command = ["corosync-cmapctl", "-g", f"quorum.device.{option}"]
    return value in run_command(command, _CHECK_TIMEOUT_SECONDS).output.split()


def _has_placeholder_unit() -> bool:
    """Return True if corosync-qdevice.service is the no-op unit that setup installs for pcs."""
    path = Path(QDEVICE_UNIT_PATH)
    return path.is_file() and path.read_text("latin-1") == PLACEHOLDER_UNIT


# General helpers


def _retry(function: Callable[[], _T], timeout_seconds: float = _CHECK_TIMEOUT_SECONDS) -> _T:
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
                _print(f"Waiting up to {timeout_seconds:g} s: {str(error).splitlines()[0]}")
                has_printed = True
        time.sleep(1.0)


def _acquire_lock(lock_fd: int) -> None:
    """Lock the file until this process exits; raise `CommandError` if it is already locked."""
    try:
        fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise CommandError("Another eip-agent setup is running on this node.") from error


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
            for address in status.get("addresses", {}).values()
        )
    except (AttributeError, KeyError, TypeError):
        is_valid = False
    if not is_valid:
        raise SetupError("The agent reported an invalid IP or ID.\nRun: eip-agent status --json")


def _check_replacement_agent(primitive: ET.Element) -> None:
    """Check that the resource agent that `--leave` switches to can find the floating IP.

    `primitive` uses awseip or aws-vpc-move-ip. Both need EC2 permissions, which the node may have
    lost while it used the arbiter. Pacemaker would then consider the resource stopped. This
    function runs the same probe as Pacemaker, and raises `SetupError` if the probe fails.
    """
    agent, parameters = primitive.get("type", ""), get_parameters(primitive)
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    environment.update(
        OCF_ROOT=_OCF_ROOT, OCF_RESOURCE_INSTANCE=agent, OCF_RESKEY_CRM_meta_interval="0"
    )
    _print(f"Checking that {agent} finds the floating IP on this node")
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
        _print(plan.preamble)
    _print("The following commands do not stop or move any running resource:\n")
    _print("".join(f"    {shlex.join(command)}\n" for command in plan.commands))


def _print(text: str, end: str = "\n") -> None:
    """Write text to standard output immediately. Unprintable characters become question marks."""
    sys.stdout.write("\n".join(map(sanitize, text.split("\n"))) + end)
    sys.stdout.flush()
