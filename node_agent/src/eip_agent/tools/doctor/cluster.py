"""Checks of the cluster-wide configuration of Corosync and Pacemaker.

The checks ask the cluster's own tools for the effective values, because defaults, rules and
precedence make the configuration text an unreliable source.

The arbiter is the service on AWS that moves each floating IP between the cluster's nodes. `cib` is
a copy of the live CIB: `cib.root` is its XML, and `cib.status` is the XML output of `crm_mon` for
that copy.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from eip_contract.fencing import FAILED, PENDING, REQUIRED

from eip_agent.node_state import ClusterView, FencingProgress
from eip_agent.pacemaker.cib import (
    Cib,
    ClusterTooLargeError,
    check_cib_complete,
    get_fencing_option_name,
    parse_xml,
)
from eip_agent.pacemaker.corosync import is_quorate_without, parse_member_ids
from eip_agent.pacemaker.crm_mon import (
    MERGE_BAN_PREFIX,
    find_other_ip_agents,
    find_top_level,
    get_cluster_options,
)
from eip_agent.pacemaker.fencing_progress import track_fencing
from eip_agent.pacemaker.forecast.fencing import FencingForecast
from eip_agent.pacemaker.forecast.simulation import Scenario, Simulation
from eip_agent.system import CommandError, check_command
from eip_agent.tools.doctor.findings import (
    TEST_WITH_SWITCHOVER,
    Finding,
    failure,
    note,
    ok,
    warning,
)
from eip_agent.tools.doctor.merge import check_merge
from eip_agent.tools.doctor.node import check_acls
from eip_agent.tools.doctor.resource_checks import (
    check_alerts,
    check_placement,
    check_resource,
    check_takeovers,
    try_predict_placements,
)
from eip_agent.tools.doctor.service import check_service_resources
from eip_agent.tools.setup.configuration import Configuration
from eip_agent.tools.setup.unknown_agents import find_unknown_movers

_TWO_NODES = 2
_MIN_TOKEN_MS = 500
_RECOMMENDED_TOKEN_MS = 1000
# The extra time that the remaining nodes may need after the token and consensus timeouts.
_ELECTION_MS = 1000

# A line of `corosync-cmapctl`, such as "quorum.two_node (u8) = 1".
_CMAP_ENTRY = re.compile(r"^(\S+) \(\w+\) = (.*)$", re.MULTILINE)
# An error or a warning of `crm_verify`, optionally preceded by a function name in parentheses.
_CRM_VERIFY_MESSAGE = re.compile(r"^(?:\([a-z_]+\)\s+)?(?:error|warning):\s+(.*)$", re.MULTILINE)
_CRM_EX_CONFIG = 78  # The exit status of `crm_verify` for an invalid configuration.
_FENCING_KEYWORDS = re.compile("stonith|fenc", re.IGNORECASE)
_NEW_FENCING_OPTION = "fencing-enabled"  # Recent Pacemaker versions' name for stonith-enabled.

_QUORUM_CHECK = "Corosync quorum"
SETUP_CHECK = "Setup"
_FENCING_CHECK = "Pacemaker fencing"


def check_corosync(
    cmap_output: str, quorum_output: str, no_quorum_policy: str = "", *, may_fence: bool = True
) -> Iterator[Finding]:
    """Check Corosync's token timeout and quorum.

    Args:
        cmap_output: The output of `corosync-cmapctl`.
        quorum_output: The output of `corosync-quorumtool -s`.
        no_quorum_policy: Pacemaker's `no-quorum-policy`, or "" if it is unknown.
        may_fence: False if fencing is known to be disabled.
    """
    cmap = dict(_CMAP_ENTRY.findall(cmap_output))
    token_ms = int(cmap.get("runtime.config.totem.token", "0"))
    consensus_ms = int(cmap.get("runtime.config.totem.consensus", "0"))
    if not token_ms:
        message = "corosync-cmapctl printed no settings: Corosync is stopped, or access was denied"
        yield failure("Corosync", message, "Run the doctor as root while Corosync is running.")
        return
    yield _check_token(token_ms, consensus_ms, may_fence=may_fence)

    node_count = sum(1 for key in cmap if re.fullmatch(r"nodelist\.node\.\d+\.nodeid", key))
    is_two_node_set = cmap.get("quorum.two_node") == "1"
    yield _check_quorum(node_count, is_two_node_set, quorum_output, no_quorum_policy)


def _check_token(token_ms: int, consensus_ms: int, *, may_fence: bool) -> Finding:
    """Check the token timeout, which determines how quickly Corosync detects a lost node."""
    check = "Corosync token"
    min_seconds = (token_ms + consensus_ms) / 1000
    max_seconds = min_seconds + _ELECTION_MS / 1000
    message = (
        f"token {token_ms} ms: a lost node leaves the membership after {min_seconds:.1f} to"
        f" {max_seconds:.1f} s"
    )
    remediation = f"Set `token: {_RECOMMENDED_TOKEN_MS}` in corosync.conf on all nodes"
    if token_ms < _MIN_TOKEN_MS:
        return warning(check, message, f"{remediation}, so that a brief stall causes no failover.")
    if token_ms > _RECOMMENDED_TOKEN_MS:
        if may_fence:
            advice = "Keep this value. With a shorter token, a brief stall can get a node fenced."
        else:
            advice = (
                "A shorter token detects a lost node sooner. Keep this value if you plan to enable"
                " fencing, or if your software vendor requires it."
            )
        return note(check, message, advice)
    return ok(check, message)


def _check_quorum(
    node_count: int, is_two_node_set: bool, quorum_output: str, no_quorum_policy: str
) -> Finding:
    """Check that the cluster has quorum now, and would keep quorum if a node failed.

    `node_count` is the number of configured nodes, `is_two_node_set` is Corosync's `two_node`
    option, and `quorum_output` is the output of `corosync-quorumtool -s`.
    """
    if is_two_node_set and node_count > _TWO_NODES:
        message = f"two_node is set with {node_count} nodes, so each node has quorum on its own"
        return failure(_QUORUM_CHECK, message, "Remove two_node from corosync.conf.")
    if node_count < _TWO_NODES:
        message = "corosync.conf lists no other node"
        return failure(_QUORUM_CHECK, message, "Add the other nodes to the nodelist section.")
    if not _is_quorate(quorum_output):
        return warning(_QUORUM_CHECK, "this node has no quorum", "Run: corosync-quorumtool -s")
    if "Qdevice" in quorum_output:
        method = "a quorum device"
    elif is_two_node_set:
        method = "two_node"
    else:
        method = "majority voting"
    summary = f"the cluster of {node_count} nodes uses {method} and is quorate"
    return _check_quorum_after_node_loss(summary, quorum_output, no_quorum_policy)


def _check_quorum_after_node_loss(
    summary: str, quorum_output: str, no_quorum_policy: str
) -> Finding:
    """Check that enough votes remain if any one member fails.

    `summary` describes the current quorum, and becomes the first part of the finding's message.
    """
    # For each member, predict the effect of its failure. True means that the cluster keeps quorum,
    # and False that it loses quorum. None means unknown, for example with auto_tie_breaker.
    quorate_without = {
        node_id: is_quorate_without(quorum_output, [node_id])
        for node_id in parse_member_ids(quorum_output)
    }
    if None in quorate_without.values():
        return note(_QUORUM_CHECK, f"{summary}; quorum after a node failure cannot be predicted")
    member_count = len(quorate_without)
    essential_ids = [str(node_id) for node_id, quorate in quorate_without.items() if not quorate]
    # A cluster with one running member passes, because its failure leaves no node to take over,
    # with or without quorum.
    if member_count < _TWO_NODES or not essential_ids:
        return ok(_QUORUM_CHECK, summary)

    message = f"{summary}, but would lose quorum without node {' or '.join(essential_ids)}"
    if no_quorum_policy == "ignore":
        message += "; Pacemaker would continue because no-quorum-policy is ignore"
        return note(_QUORUM_CHECK, message)
    if member_count == _TWO_NODES and "Qdevice" not in quorum_output:
        remediation = "Set `two_node: 1` in the quorum section of corosync.conf."
    else:
        remediation = "Check that all nodes and any quorum device vote. Run: corosync-quorumtool -s"
    if len(essential_ids) == member_count:  # The cluster cannot survive the loss of any member.
        return failure(_QUORUM_CHECK, message, remediation)
    return warning(_QUORUM_CHECK, message, remediation)


def _is_quorate(quorum_output: str) -> bool:
    return "Quorate:          Yes" in quorum_output


def check_pacemaker(
    cib: Cib, view: ClusterView, holders: Mapping[str, str], refused_starts: Collection[str] = ()
) -> Iterator[Finding]:
    """Check Pacemaker's cluster options, ACLs and alerts, and each resource that the agent watches.

    Args:
        cib: A copy of the live CIB, on which Pacemaker's tools can run.
        view: The parsed output of `crm_mon`.
        holders: Maps each resource to the node that has its floating IP. Empty if unknown.
        refused_starts: The resources whose failure on this node the agent will clean up.
    """
    yield from _warn_on_error("Pacemaker", _check_cluster_options(cib, view))
    yield from _warn_on_error("Pacemaker ACLs", check_acls(cib))
    yield from _check_other_ip_agents(cib)
    # A missing resource whose IP has an active node was deleted, which `check_resource` reports.
    unused = (name for name, holder in holders.items() if not holder)
    uncreated = (name for name in unused if find_top_level(cib.status, name) is None)
    not_set_up = {*find_other_ip_agents(cib.status), *uncreated} & set(cib.settings.resources)
    if not not_set_up:  # Setup creates the alert.
        yield check_alerts(cib.root.find("configuration/alerts"), cib.settings.socket)
    # A merge ban does not prevent a failover: the agents remove it if the active node fails.
    unbanned = cib.without_constraints(MERGE_BAN_PREFIX)
    for resource, placement in try_predict_placements(unbanned, holders).items():
        if resource in not_set_up:
            message = f"joined, but {resource} is not set up yet"
            yield failure(SETUP_CHECK, message, "Run: eip-agent setup")
            continue
        yield from _warn_on_error(
            f"Resource {resource}", check_resource(cib, resource, view.resources.failed_here)
        )
        yield from _warn_on_error(f"Resource {resource}", check_merge(cib, resource))
        yield from _warn_on_error(f"Service of {resource}", check_service_resources(cib, resource))
        node, cluster_nodes = cib.settings.node_name, view.membership.node_ids
        yield check_placement(resource, placement, node, cluster_nodes, refused_starts)
    yield from _warn_on_error("Takeovers", check_takeovers(unbanned))


def _warn_on_error(check: str, findings: Iterator[Finding]) -> Iterator[Finding]:
    """Yield the findings of a check, and add a warning if the check cannot finish.

    `findings` is a generator, so the check runs its Pacemaker commands inside the `try` block.
    `check` is the check name for the warning.
    """
    try:
        yield from findings
    except ClusterTooLargeError as error:
        yield warning(check, f"the check is incomplete: {error}", TEST_WITH_SWITCHOVER)
    except (CommandError, OSError) as error:
        remediation = "Run the doctor as root, with pacemaker-cli-utils installed."
        yield warning(check, f"the check is incomplete: {error}", remediation)


def _check_cluster_options(cib: Cib, view: ClusterView) -> Iterator[Finding]:
    """Check fencing and the other cluster properties that can prevent a failover."""
    yield from _check_fencing(cib, view)
    options = get_cluster_options(cib.status)
    for option, effect in (
        ("maintenance-mode", "Pacemaker does not start or stop resources"),
        ("stop-all-resources", "Pacemaker runs no resources"),
    ):
        if options.get(option) == "true":
            message = f"{option} is enabled, so {effect}"
            yield failure("Pacemaker mode", message, f"Run: pcs property set {option}=false")
    # Run a simulation to get the effective value of start-failure-is-fatal. In the transition
    # graph, failed-start-offset is the amount that a failed start adds to the fail count. The
    # amount is INFINITY if the option is true.
    graph = next(cib.simulate()).read_graph()
    if graph.get("failed-start-offset") != "INFINITY":
        message = "start-failure-is-fatal is false, so a refused start is retried indefinitely"
        yield warning("Pacemaker mode", message, "Run: pcs property unset start-failure-is-fatal")
    policy = options.get("no-quorum-policy", "not shown by crm_mon")
    yield ok("Pacemaker quorum policy", f"no-quorum-policy is {policy}")


def _check_fencing(cib: Cib, view: ClusterView) -> Iterator[Finding]:
    """Check that the configuration is valid, and that fencing would work if it is enabled.

    A cluster can fence with only a watchdog, so counting devices is not enough. `crm_verify`
    reports an error if Pacemaker has no fencing method at all.
    """
    errors = _run_crm_verify(cib)
    fencing_errors = [error for error in errors if _FENCING_KEYWORDS.search(error)]
    # The option is stonith-enabled or fencing-enabled, depending on the Pacemaker version.
    option = get_fencing_option_name(cib.status)
    enabled = get_cluster_options(cib.status).get(option)
    if enabled == "true" and fencing_errors:
        message = f"Pacemaker will not start resources: {fencing_errors[0]}"
        # The operator may have set fencing-enabled on a version that knows only stonith-enabled.
        if option != _NEW_FENCING_OPTION and cib.get_option(_NEW_FENCING_OPTION):
            message += f"; {_NEW_FENCING_OPTION} is set, but this Pacemaker version ignores it"
        remediation = f"Configure fencing, or set {option}=false if the nodes share no data."
        yield failure(_FENCING_CHECK, message, remediation)
        return
    if errors:
        message = f"crm_verify found errors, starting with: {errors[0]}"
        yield warning("Pacemaker configuration", message, "Run: crm_verify --live-check --verbose")
    if view.unclean:
        yield from check_unclean_nodes(view)
    elif enabled == "true" and len(view.membership.members) == 1:
        yield note(_FENCING_CHECK, "fencing was not checked, because no other node is online")
    elif enabled == "true":
        yield from _check_nodes_can_be_fenced(cib, view)
    elif enabled == "false":
        message = "fencing is disabled; the arbiter keeps the IP on one node but protects no data"
        yield note(_FENCING_CHECK, message, "Enable fencing if the nodes share data.")
    elif enabled is None:
        message = "crm_mon does not show whether fencing is enabled"
        yield warning(_FENCING_CHECK, message, "Run: pcs property")


def check_unclean_nodes(view: ClusterView) -> Iterator[Finding]:
    """Report each node that Pacemaker must fence before it can recover resources."""
    phrases = {FAILED: "failed to fence", PENDING: "is fencing", REQUIRED: "has yet to fence"}
    for node, state in track_fencing(FencingProgress(), view, 0.0).states.items():
        message = f"Pacemaker {phrases[state]} {node}, and recovers nothing until that succeeds"
        build = failure if state == FAILED else warning
        yield build(_FENCING_CHECK, message, f"Run: stonith_admin --history {node} --verbose")


def _run_crm_verify(cib: Cib) -> list[str]:
    """Return the messages of `crm_verify`, or an empty list if the configuration is valid."""
    result = cib.run(
        "crm_verify", "--verbose", "--xml-file", cib.path, success_statuses=(0, _CRM_EX_CONFIG)
    )
    if not result.status:  # Exit status 0 means that the configuration is valid.
        return []
    # If no line looks like an error or a warning, return the whole output as one message.
    output_on_one_line = " ".join(result.combined_output.split())
    return _CRM_VERIFY_MESSAGE.findall(result.combined_output) or [output_on_one_line]


def _check_nodes_can_be_fenced(cib: Cib, view: ClusterView) -> Iterator[Finding]:
    """Check that each member could be fenced, by simulating its failure.

    `crm_verify` is not sufficient, because it accepts a fencing device that cannot fence any node.
    """
    check_cib_complete(cib.root)  # Raises CommandError if ACLs hide part of the CIB.
    forecast = FencingForecast(Simulation(cib, cib.status, cib.settings.resources))
    members = set(view.membership.members)
    fenceable_nodes, failure_reasons, unknown_reasons = set(), set(), set()
    for node in sorted(members):
        # Simulate that only `node` fails and that the other nodes keep quorum. `can_fence` is True
        # if fencing would work, False if it would not, and None if that is unknown. In the last two
        # cases, `reason` gives the cause.
        can_fence, reason = forecast.predict(Scenario(frozenset({node}), quorate=True), node)
        if can_fence:
            fenceable_nodes.add(node)
        elif reason and can_fence is None:
            unknown_reasons.add(reason.message)
        elif reason:
            failure_reasons.add(reason.message)
    remediation = "Check that a running device can fence each node. Run: stonith_admin --list NODE"
    if failure_reasons:
        yield failure(_FENCING_CHECK, "; ".join(sorted(failure_reasons)), remediation)
    if unknown_reasons:
        yield warning(_FENCING_CHECK, "; ".join(sorted(unknown_reasons)), remediation)
    if members and fenceable_nodes == members:
        yield ok(_FENCING_CHECK, f"every node can be fenced: {', '.join(sorted(members))}")


def _check_other_ip_agents(cib: Cib) -> Iterator[Finding]:
    """Report each unwatched resource that moves an IP with a third-party resource agent."""
    for resource, agent in sorted(find_other_ip_agents(cib.status).items()):
        message = f"{resource} uses {agent}, which moves an IP independently of the arbiter"
        remediation = f"To migrate the IP, run eip-arbiter join with --resource {resource}."
        if resource not in cib.settings.resources:
            yield failure("Other agents", message, remediation)


def check_unknown_agents(addresses: Mapping[str, Mapping[str, Any]]) -> Iterator[Finding]:
    """Report each unknown resource agent that seems to move a floating IP in the agent's status."""
    if addresses:
        yield from _warn_on_error("Other agents", _check_unknown_movers(addresses))


def _check_unknown_movers(addresses: Mapping[str, Mapping[str, Any]]) -> Iterator[Finding]:
    # In a large cluster, the other checks' copy of the CIB lacks the unrelated resources.
    root = parse_xml(check_command("cibadmin", "--query").output, "cibadmin")
    for mover in find_unknown_movers(Configuration(root, list(addresses), addresses, "pcs")):
        removal = "`eip-agent setup --dry-run` shows how to delete the resource without a stop."
        yield warning("Other agents", mover.describe(), f"{removal} {mover.describe_exemption()}")
