"""Everything outside the agent's process, and the real implementation of each part.

`Agent` reaches the machine, the cluster stack and AWS only through an `Environment`. The
simulation passes one that consists of fakes.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from functools import partial
from typing import Callable, Protocol

from eip_agent.answer.server import ControlServer, Handler
from eip_agent.calls.aws import AwsClock, CredentialProvider, Credentials
from eip_agent.calls.commands import Say
from eip_agent.calls.exchange import AwsArbiterClient
from eip_agent.calls.system import REAL_SYSTEM, System
from eip_agent.observe.controller import Controller
from eip_agent.observe.corosync import CommandLinks, LibraryLinks
from eip_agent.observe.looking import CrmMonCommand
from eip_agent.observe.metadata import InstanceMetadata
from eip_agent.observe.outlook import CibCopy, copy_cib
from eip_agent.observe.quorum import read_qdevice_node_count
from eip_agent.observe.sources import ArbiterClient, ControllerProcess, CrmMon, Links
from eip_agent.remember.memory import REAL_FILES, Files
from eip_agent.settings import Settings


class Server(Protocol):
    """The agent's Unix socket."""

    def start(self) -> None:
        """Start to answer requests."""


@dataclass(frozen=True)
class Environment:
    """The agent's dependencies.

    Attributes:
        system: Clocks, threads and commands.
        files: The files in the runtime and state directories.
        listen: Opens the Unix socket for a request handler.
        metadata: The instance metadata service.
        credentials: Fixed credentials, or None to use the instance's role.
        connect: Creates the client for the arbiter.
        crm_mon: Polls Pacemaker.
        controller: Detects a crash of Pacemaker.
        copy_cib: Copies the CIB, so that Pacemaker's scheduler can be queried.
        links: Polls Corosync's links.
        quorum_device_nodes: Returns the number of nodes in corosync.conf if the arbiter is its
            quorum device, and 0 otherwise.
    """

    system: System
    files: Files
    listen: Callable[[Handler], Server]
    metadata: InstanceMetadata
    credentials: Credentials | None
    connect: Callable[[Settings, CredentialProvider, AwsClock], ArbiterClient]
    crm_mon: CrmMon
    controller: ControllerProcess
    copy_cib: Callable[[Settings], CibCopy]
    links: Links
    quorum_device_nodes: Callable[[], int]


def build_environment(
    settings: Settings, metadata: InstanceMetadata, credentials: Credentials | None, say: Say
) -> Environment:
    """Return the environment of an agent on a real node."""
    return Environment(
        system=REAL_SYSTEM,
        files=REAL_FILES,
        listen=partial(ControlServer, settings.socket, say=say),
        metadata=metadata,
        credentials=credentials,
        connect=AwsArbiterClient,
        crm_mon=CrmMonCommand(settings, say),
        controller=Controller(),
        copy_cib=copy_cib,
        links=_links(settings, say),
        quorum_device_nodes=read_qdevice_node_count,
    )


def _links(settings: Settings, say: Callable[..., None]) -> CommandLinks | LibraryLinks:
    if not settings.corosync_cfgtool:
        try:
            return LibraryLinks()
        except (OSError, AttributeError):  # Corosync's before 3.1.1 does not have the function
            say("Corosync's library does not tell: corosync-cfgtool is asked instead")
    return CommandLinks(shlex.split(settings.corosync_cfgtool or "corosync-cfgtool"))
