"""Finds the databases that could lose writes after a migration. This module runs no commands."""

from __future__ import annotations

from collections.abc import Mapping

from eip_agent.cluster import Cluster, Service
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.setup import (
    SetupError,
    checks,
)
from eip_agent.pacemaker.setup.definitions import (
    find_primitives,
)
from eip_agent.pacemaker.setup.edits import Plan

_READ_ONLY_AGENTS = ("drbd", "galera", "pgsql", "pgsqlms")
"""The promotable agents whose resource accepts no write before its promotion."""
_GATE_AGENTS = ("IPaddr", "IPaddr2", "IPv6addr", "aws-vpc-move-ip")
"""The agents that remove an address when they stop. Setup replaces the last with `IPaddr2`."""


def check_databases(
    plan: Plan,
    configuration: Configuration,
    cluster: Cluster,
    ips: Mapping[str, str],
    ec2_settings: Mapping[str, Mapping[str, str]],
) -> None:
    """Raise `SetupError` if clients could write to a database before its promotion."""
    for name, service in cluster.services.items():
        settings = ec2_settings.get(name, {})
        for database in find_exposed_databases(configuration, service, ips[name], settings):
            # IPaddr2 stops exactly when aws-vpc-move-ip would, so setup adds no risk.
            if "route_tables" in settings:
                plan.notes.append(
                    f"Note: {ips[name]} stays on a node while {database} restarts there, so "
                    f"{database} must start read-only. See DATABASES in man eip-agent."
                )
                continue
            raise SetupError(
                f"{ips[name]} would stay on a node while {database} restarts there, so {database} "
                "must start read-only. Otherwise, it accepts writes before its promotion, and then "
                "loses them.\n"
                "MySQL and MariaDB need read_only=1 in their configuration, and Redis needs "
                "replicaof. See DATABASES in man eip-agent.\n"
                f"If {database} starts read-only on every node, run: eip-agent setup --allow-dummy"
            )


def find_exposed_databases(
    configuration: Configuration, service: Service, ip: str, ec2_settings: Mapping[str, str]
) -> list[str]:
    """Return the databases that clients could write to between a restart and the promotion.

    The floating IP stays on a node during a restart. Only a resource that removes the local address
    at which the clients' traffic arrives keeps them out.
    """
    # No resource can remove a node's primary private IP, which is an Elastic IP's default.
    local_ip = ec2_settings.get("secondary_private_ip", "" if "elastic_ip" in ec2_settings else ip)
    primitives = find_primitives(configuration.cib)

    def get_type(part: str) -> str:
        return configuration.get_definition(primitives[part]).get("type", "")

    def adds_local_ip(part: str) -> bool:
        ips = (
            *checks.list_own_values(primitives[part], "ip"),
            *checks.list_own_values(primitives[part], "address"),
        )
        return get_type(part) in _GATE_AGENTS and (local_ip in ips or local_ip.startswith("pl-"))

    needed = {each for part in service.parts for each in configuration.find_prerequisites(part)}
    return [
        part
        for part in sorted(needed.intersection(configuration.promotable, primitives))
        if get_type(part) not in _READ_ONLY_AGENTS
        and not any(map(adds_local_ip, primitives.keys() & configuration.find_restarted(part)))
    ]
