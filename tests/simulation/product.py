"""The simulation's adapter to the agent: the only module that imports `eip_agent`.

If an agent module is moved or renamed, only this module changes. The planted bugs (`planted_*.py`)
are the exception, because their purpose is to replace the product's internals.
"""

# ruff: noqa: SLF001 - the invariant checks read state that the agent does not publish

from __future__ import annotations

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
from eip_contract.report import NodeReport
from eip_contract.state_item import ClusterStatus

__all__ = [
    "COMMAND_SECONDS",
    "FUNCTION_SECONDS",
    "NEVER",
    "OPEN",
    "UNHEARD",
    "Agent",
    "Chance",
    "CibCopy",
    "Clock",
    "Credentials",
    "Ended",
    "Environment",
    "ExchangeError",
    "Files",
    "Handler",
    "Identity",
    "Keys",
    "Lease",
    "NoAnswerError",
    "NoReadingError",
    "PacemakerView",
    "Settings",
    "Sight",
    "System",
    "voter",
]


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
