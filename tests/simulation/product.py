"""The simulation's adapter: the only module that imports `eip_agent` and `eip_arbiter`.

If a product module is moved or renamed, only this module changes. There are two exceptions. The
planted bugs (`planted_*.py`) exist to replace the product's internals, and `eip_contract` is the
public interface between the agent and the arbiter.
"""

# ruff: noqa: F401 - the other modules import these names from here
# ruff: noqa: SLF001 - the invariant checks read state that the agent does not publish

from __future__ import annotations

from functools import cache
from pathlib import Path

import yaml
from eip_agent.agent import Agent
from eip_agent.answer.server import Handler
from eip_agent.calls.aws import FUNCTION_SECONDS, Clock, Credentials, Keys
from eip_agent.calls.channel import ExchangeError
from eip_agent.calls.commands import COMMAND_SECONDS, Ended, NoAnswerError
from eip_agent.calls.system import System
from eip_agent.environment import Environment
from eip_agent.observe.corosync import NoReadingError
from eip_agent.observe.metadata import Identity
from eip_agent.observe.outlook import CibCopy
from eip_agent.observe.pacemaker import UNHEARD
from eip_agent.remember.memory import Files
from eip_agent.remember.sight import NEVER, OPEN, Chance, PacemakerView, Sight
from eip_agent.report import voter
from eip_agent.report.voter import Lease
from eip_agent.settings import Settings
from eip_arbiter.arbitrate.announcing import (
    ADDRESS_MOVED,
    HEARTBEAT,
    PROBLEM_BEGAN,
    PROBLEM_ENDED,
    Announcement,
)
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EC2_GLANCE_CONFIG, EC2_WATCH_CONFIG
from eip_arbiter.aws.dynamodb_store import DynamoDbStore
from eip_arbiter.aws.ec2_kinds import Kinds
from eip_arbiter.aws.ec2_routes import Ec2Routes
from eip_arbiter.aws.route_tables import KIND, Place
from eip_arbiter.aws.route_tags import DECLARED, TAG_ROUTES
from eip_arbiter.aws.state_item import from_snapshot
from eip_arbiter.decision import decide, members, votes
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.forgetting import MOST_FORMER, former_with, unheld
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.last_report import LastReport
from eip_arbiter.decision.membership import Membership
from eip_arbiter.decision.outcome import ReportSeen, reports_of
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import (
    ELASTIC_IP,
    GOING_INSTANCE,
    Address,
    Ec2Evidence,
    FormerReport,
    HistoryEntry,
    Node,
    Order,
    Phase,
    Snapshot,
    Taken,
    overtaken_by,
)
from eip_arbiter.decision.transition import InvariantViolatedError
from eip_arbiter.decision.votes import Count
from eip_arbiter.fleet.clusters import Read
from eip_arbiter.handlers.api import ApiHandler
from eip_arbiter.handlers.arbitration import ArbitrationHandler
from eip_arbiter.handlers.reconciler import ReconcilerHandler
from eip_arbiter.looks import Outside, Seen
from eip_arbiter.operate.inspecting import Inspection
from eip_arbiter.ports import (
    NOT_FREE,
    NOTHING_SAID,
    Association,
    Committed,
    FailureKind,
    LostRace,
    MoveFailedError,
    PauseSaid,
    StaleReport,
    Store,
    StoreUnansweredError,
    Surveyed,
    Tagged,
    Unregistered,
)
from eip_arbiter.problem import RUNBOOK, SEVERITIES
from eip_arbiter.settings import read_settings
from eip_arbiter.watch.watching import Watch
from eip_contract.report import NodeReport
from eip_contract.state_item import ClusterStatus

_EVENT_TYPES = {
    ADDRESS_MOVED: "moved",
    HEARTBEAT: "heartbeat",
    PROBLEM_BEGAN: "opened",
    PROBLEM_ENDED: "resolved",
}


@cache
def load_policy() -> Policy:
    """Return the times that a function gets when the stack is deployed with its defaults."""
    text = (Path(__file__).parents[2] / "template.yaml").read_text()
    template = yaml.load(text, Loader=yaml.BaseLoader)  # noqa: S506 - it builds only strings
    environment = dict.fromkeys(("STACK_NAME", "TABLE_NAME", "BUS_NAME"), "simulation") | {
        "TOPIC_ARN": "arn:aws:sns:eu-central-1:123456789012:alerts",
        "RUNBOOK_URL": "",
        "DRIFT_SECONDS": template["Parameters"]["DriftSeconds"]["Default"],
        "ROUTES": "no",
        "ROUTES_ROLE": "",
    }
    return read_settings(environment).policy


def describe_notification(notification: Announcement) -> dict[str, str | int]:
    """Return a notification's fields for the digest.

    The kind and severity of a problem are given by their rank, so that they can be renamed.
    """
    detail = notification.detail
    fields: dict[str, str | int] = {"type": _EVENT_TYPES[notification.kind]}
    if notification.kind in (PROBLEM_BEGAN, PROBLEM_ENDED):
        fields["problem"] = list(RUNBOOK).index(detail["kind"])
        fields["severity"] = SEVERITIES.index(detail["severity"])
    return fields


def get_incarnation(agent: Agent) -> int:
    """Return the incarnation that the agent's next report would carry."""
    return agent._reporter._incarnation


def get_last_report(agent: Agent) -> NodeReport | None:
    """Return the newest report that the agent has built."""
    return agent._reporter.last


def get_status(agent: Agent) -> ClusterStatus | None:
    """Return the cluster's state as the agent knows it."""
    return agent._board.glance().status


def get_pending_cleanups(agent: Agent) -> list[str]:
    """Return the resources whose refused start the agent still has to clean up."""
    return agent._clean_up.resources
