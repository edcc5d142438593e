"""The simulation's adapter: the only module that imports `eip_agent` and `eip_arbiter`.

If a product module is moved or renamed, only this module changes. The exception is
`eip_contract`, the public interface between the agent and the arbiter.
"""

# ruff: noqa: F401 - the other modules import these names from here
# ruff: noqa: SLF001 - the invariant checks read state that the agent does not publish

from __future__ import annotations

import inspect
import logging
from functools import cache
from typing import Any, Literal

from eip_agent.aws.client import FUNCTION_TIMEOUT_SECONDS, AwsClock, CredentialProvider, Credentials
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_agent.control import Handler
from eip_agent.daemon import Agent, Environment
from eip_agent.log import PACKAGE_LOGGER, format_record
from eip_agent.node_state import (
    NEVER,
    ArbiterView,
    ClusterView,
    Grant,
    LastAction,
    MoveBan,
    NodeState,
    Placement,
    Reason,
    ResourceStatus,
    Service,
    Services,
)
from eip_agent.node_state import Membership as NodeMembership
from eip_agent.pacemaker.corosync import LinkQueryError
from eip_agent.pacemaker.crm_mon import UNREACHABLE_SUFFIX
from eip_agent.pacemaker.tasks import PacemakerEnvironment
from eip_agent.runtime_files import Files
from eip_agent.system import QUERY_TIMEOUT_SECONDS, CommandError, CommandResult, System
from eip_agent.timing import READ_TIMEOUT_SECONDS
from eip_arbiter.api.handler import ApiHandler
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.discovery import Discovery
from eip_arbiter.arbitration.handler import ArbitrationHandler
from eip_arbiter.arbitration.notifications import EVENT, Notification
from eip_arbiter.aws.clients import (
    DYNAMODB_CONFIG,
    EC2_CONFIG,
    EC2_RECONCILER_CONFIG,
    EC2_ROUTE_READ_CONFIG,
)
from eip_arbiter.aws.codec import encode_state_for_nodes, encode_state_response
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.ec2 import Ec2, Providers
from eip_arbiter.aws.routes import ROUTE_KIND, ROUTE_TAG_PREFIX, TAG_ROUTES, RouteProvider, RouteSet
from eip_arbiter.config import read_settings
from eip_arbiter.decision import decide, membership
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import (
    ELASTIC_IP,
    MAX_TOMBSTONES,
    SHUTDOWN_STATES,
    Address,
    ClusterState,
    FailoverRequest,
    HistoryEntry,
    HistoryFacts,
    InstanceStateEvent,
    LastReport,
    Membership,
    Node,
    Phase,
    Policy,
    ReportVersion,
    Tombstone,
    list_superseded_states,
)
from eip_arbiter.decision.transition import InvariantViolatedError
from eip_arbiter.health.checker import ClusterRecord
from eip_arbiter.health.models import CheckResult
from eip_arbiter.ports import (
    ALREADY_ASSOCIATED,
    Association,
    Committed,
    Conflict,
    Ec2Error,
    FailureKind,
    StaleReport,
    Store,
    StoreError,
    TaggedAddresses,
    TagScan,
    Unregistered,
)
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus
from greenlet import getcurrent


@cache
def load_policy() -> Policy:
    """Return the timeouts that a deployed function uses."""
    environment = dict.fromkeys(("STACK_NAME", "TABLE_NAME", "BUS_NAME"), "simulation") | {
        "TOPIC_ARN": "arn:aws:sns:eu-central-1:123456789012:alerts",
        "RUNBOOK_URL": "",
        "ROUTES": "false",
        "ROUTES_ROLE": "",
    }
    return read_settings(environment).policy


def is_decision_write(before: ClusterState, after: ClusterState) -> bool:
    """Return True if the `Store.write` call in progress commits a decision about an address.

    The invariants apply only to such decisions. A tag sync can make the same change to an address
    as a decision, so only the caller distinguishes the two.
    """
    if after.addresses is before.addresses or after.nodes is not before.nodes:
        return False
    frame = inspect.currentframe()
    while frame and not frame.f_globals["__name__"].startswith("eip_arbiter."):
        frame = frame.f_back
    is_tag_sync = frame is not None and frame.f_globals["__name__"] == Discovery.__module__
    return not is_tag_sync


def get_incarnation(agent: Agent) -> int:
    """Return the incarnation that the agent's next report would carry."""
    return agent._reporter._incarnation


def get_last_report(agent: Agent) -> NodeReport | None:
    """Return the newest report that the agent has built."""
    return agent._reporter.last_report


def get_status(agent: Agent) -> ClusterStatus | None:
    """Return the cluster's state as the agent knows it."""
    return agent._store.peek().arbiter.status


def get_pending_cleanups(agent: Agent) -> list[str]:
    """Return the resources whose refused start the agent still has to clean up."""
    source: Any = agent._source
    return list(source._cleanup.resources)


class _TimelineHandler(logging.Handler):
    """Passes each line to the simulated process that logged it, since all agents share loggers."""

    def emit(self, record: logging.LogRecord) -> None:
        process = getattr(getcurrent(), "process", None)
        if process is not None and record.msg == "Traceback":
            raise AssertionError("an optional task raised an unexpected exception")
        if process is not None and process.log is not None:
            process.log(format_record(record))


def configure_agent_log(*, enabled: bool) -> None:
    """Send the agents' log to the timeline, or create records only for errors."""
    PACKAGE_LOGGER.setLevel(logging.INFO if enabled else logging.ERROR)
    PACKAGE_LOGGER.handlers = [_TimelineHandler()]
