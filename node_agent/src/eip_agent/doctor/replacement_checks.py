"""The checks of `eip-agent doctor` for what a migration can have lost."""

from __future__ import annotations

from collections.abc import Iterator

from eip_agent.cluster import Cluster, ClusterError
from eip_agent.config import Settings
from eip_agent.finding import Finding, Level
from eip_agent.ipc.status_reader import read_resources
from eip_agent.pacemaker.services import ClusterView
from eip_agent.setup import SetupError
from eip_agent.setup.swap import matching, parameters


def run_checks(view: ClusterView, cluster: Cluster, settings: Settings) -> Iterator[Finding]:
    """Yield the findings about the replacements."""
    cib, resources = view.configuration.cib, read_resources(settings)
    try:
        followed = matching.assign_replacements(view.configuration, cluster, resources, ())
        yield from parameters.compare(cib, followed, resources, cluster.node_name)
    except (SetupError, ClusterError) as error:
        message = f"cannot check the resources that setup has replaced: {error}"
        yield Finding(Level.WARNING, "Setup", message, "Run: eip-agent setup --dry-run")
