"""The third-party resource agents that are known to move, add or use an IP address.

The daemon, setup and the doctor all use these tables. Their keys come from `identify_agent`.
"""

from __future__ import annotations

AWSEIP = "awseip"
AWS_VPC_MOVE_IP = "aws-vpc-move-ip"

STOCK_AGENTS = {
    AWSEIP: ("elastic_ip",),
    AWS_VPC_MOVE_IP: ("ip", "address"),
    "heartbeat:eip": ("elastic_ip",),
}
"""The agents that move a floating IP and that setup converts, with the parameters for that IP."""

ADDRESS_AGENTS = ("IPaddr", "IPaddr2", "IPv6addr", "awsvip")
"""The agents that only add an address to a node's network interface."""

IP_USING_AGENTS = (
    *ADDRESS_AGENTS,
    *("IPsrcaddr", "Route", "SendArp", "VIPArip", "ifspeed", "ipsec", "ping", "pingd", "portblock"),
    *("aws-vpc-route53", "dnsupdate", "named"),
    *("Filesystem", "exportfs", "iSCSITarget", "iscsi", "nfsnotify", "nfsserver", "nvmet-port"),
    *("mariadb", "mysql", "pgsql", "pgsqlms"),
    *("Dummy", "MailTo"),
    *("apache", "asterisk", "docker", "kamailio", "nginx", "podman", "remote"),
    *("corosync-qnetd", "jboss", "ovndb-servers", "rabbitmq-server", "tomcat"),
)
"""The agents that can have a floating IP in a parameter, but that never move it in EC2."""

CREATED_ATTRIBUTE = "eip-agent-created"
"""The meta attribute that marks a local resource as setup's own, which `--leave` may delete."""

ORIGINAL_ATTRIBUTE = "eip-agent-replaced"
"""The meta attribute in which an arbiter resource stores the definition that it replaced.

The value is Base64-encoded XML. It is stored in the CIB so that any node can restore it.
"""


def identify_agent(specification: str) -> str:
    """Return the name under which the tables would list an agent, given `CLASS[:PROVIDER]:TYPE`.

    That is usually the type, because vendors ship the same agents under their own providers. A
    generic type such as `eip` identifies an agent only together with its provider.
    """
    if not specification.startswith("ocf:"):
        return specification
    name = specification.removeprefix("ocf:").lstrip(":")  # Older versions print `ocf::PROVIDER`.
    return name if name in STOCK_AGENTS else name.rpartition(":")[2]


def get_local_id(name: str) -> str:
    """Return the ID that setup gives the `IPaddr2` resource for the overlay IP resource `name`."""
    return f"{name}-local"
