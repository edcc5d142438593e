"""The resource agents that move a floating IP without EIP Arbiter.

`awseip` and `aws-vpc-move-ip` run unmodified, with Debian's AWS CLI. No package provides
`ocf:heartbeat:eip`, so it is a fake with the same parameter and the same EC2 calls. The home-made
agent is a copy of that fake under a name that EIP Arbiter does not know.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from tests.cluster.harness import IP_RESOURCE
from tools.lab.cluster.network import AWS_INTERFACE
from tools.lab.cluster.node import PATH
from tools.lab.environment import Environment

POLICY_NAME = "stock-agent"
"""The inline policy of the nodes' role that allows the stock agent's EC2 calls."""
_ADDRESS_ACTIONS = ("ec2:AssociateAddress", "ec2:DescribeAddresses", "ec2:DisassociateAddress")
_FOLDER = "/etc/stock-agent"
_LONG_TIMEOUTS = "op start timeout=240s stop timeout=240s monitor interval=20s timeout=240s"
_FAKE_EIP_AGENT = r"""#!/bin/sh
ec2() {{
    curl -sf --aws-sigv4 aws:amz:{region}:ec2 -u {credentials} \
        -d "Version=2016-11-15&Action=$1" {url}
}}
describe() {{
    response=$(ec2 "DescribeAddresses&PublicIp.1=$OCF_RESKEY_elastic_ip") || return 1
    echo "$response" | sed -n "s|.*<$1>\(.*\)</$1>.*|\1|p"
}}
monitor() {{
    holder=$(describe instanceId) || exit 1
    [ "$holder" = {instance} ] || return 7
}}
start() {{
    address="AllocationId=$(describe allocationId)"
    ec2 "AssociateAddress&$address&InstanceId={instance}&AllowReassociation=true" || exit 1
    until monitor; do sleep 1; done
}}
stop() {{
    monitor || return 0
    ec2 "DisassociateAddress&AssociationId=$(describe associationId)" || exit 1
}}
case $1 in
start | stop | monitor) "$1" ;;
validate-all) ;;
meta-data) echo '<resource-agent name="eip"><version>1.0</version><parameters>
    <parameter name="elastic_ip"><content type="string"/></parameter></parameters><actions>
    <action name="start" timeout="60s"/><action name="stop" timeout="60s"/>
    <action name="monitor" timeout="60s" interval="10s"/></actions></resource-agent>' ;;
*) exit 3 ;;
esac
"""


def use_instance_role(environment: Environment) -> None:
    """Make the nodes' AWS CLI read its credentials from instance metadata instead of a file."""
    for node in environment.cluster.nodes:
        environment.cluster.shell(node, f"sed -i /^aws_/d {_FOLDER}/config")


def _prepare_awseip(environment: Environment, api_delay_seconds: int = 0) -> str:
    address = environment.world.addresses[IP_RESOURCE]
    environment.world.allow_actions(POLICY_NAME, *_ADDRESS_ACTIONS, "ec2:DescribeInstances")
    # A node that has lost its public IP needs minutes to reach EC2 again. With the default timeouts
    # of 30 s, its operations would fail, and the service would stay down until an operator acts.
    has_long_timeouts = environment.world.layout.has_only_public_ipv4
    # By default, awseip sleeps for 3 s after each change, which would make comparisons unfair.
    return (
        f"ocf:heartbeat:awseip awscli={_install_aws_cli(environment)}"
        f" api_delay={api_delay_seconds}"
        f" elastic_ip={address.public_ip} allocation_id={address.allocation_id}"
        f" {_LONG_TIMEOUTS if has_long_timeouts else ''}"
    )


def _prepare_tuned_awseip(environment: Environment) -> str:
    """Configure `awseip` so that its monitor cannot stop the service.

    This configuration needs the default delay. Otherwise, a start that follows a stop reads the old
    association from EC2, and does nothing. No failed monitor would repair that.
    """
    agent = _prepare_awseip(environment, api_delay_seconds=3)
    return f"{agent} op monitor interval=20s timeout=30s on-fail=ignore"


def _prepare_aws_vpc_move_ip(environment: Environment) -> str:
    overlay = environment.world.overlays[IP_RESOURCE]
    environment.world.allow_actions(POLICY_NAME, "ec2:DescribeRouteTables", "ec2:ReplaceRoute")
    return (
        f"ocf:heartbeat:aws-vpc-move-ip awscli={_install_aws_cli(environment)} ip={overlay.ip}"
        f" routing_table={','.join(overlay.tables)} interface={AWS_INTERFACE}"
        " op start timeout=180s stop timeout=180s monitor interval=60s timeout=60s"
    )


def _prepare_fake_eip(environment: Environment, provider: str = "heartbeat") -> str:
    aws = environment.aws
    environment.world.allow_actions(POLICY_NAME, *_ADDRESS_ACTIONS)
    for name, node in environment.world.nodes.items():
        script = _FAKE_EIP_AGENT.format(
            region=aws.region,
            credentials=":".join(aws.credentials(node.principal)),
            url=aws.endpoint_url,
            instance=node.instance_id,
        )
        environment.cluster.node(name).install(
            f"/usr/lib/ocf/resource.d/{provider}/eip", script, 0o755
        )
    return (
        f"ocf:{provider}:eip elastic_ip={environment.world.addresses[IP_RESOURCE].public_ip}"
        " op start timeout=60s interval=0s on-fail=stop"
        " op monitor timeout=60s interval=10s on-fail=restart"
        " op stop timeout=60s interval=0s on-fail=block"
    )


def _prepare_home_made_agent(environment: Environment) -> str:
    return f"{_prepare_fake_eip(environment, 'acme')} meta eip-agent-moves-ip=true"


def _install_aws_cli(environment: Environment) -> str:
    """Point the nodes' AWS CLI at the emulator, and return the path of the command.

    Debian's AWS CLI 2.9 ignores AWS_ENDPOINT_URL, so a wrapper passes the URL as an option.
    The resource agents always pass `--profile default`, which requires a configuration file.
    """
    cluster, aws = environment.cluster, environment.aws
    cluster.install(
        f"{_FOLDER}/aws",
        "#!/bin/sh\n"
        f"export AWS_CONFIG_FILE={_FOLDER}/config PATH={PATH}\n"
        f'exec aws --endpoint-url "{aws.endpoint_url}" "$@"\n',
        mode=0o755,
    )
    for name, node in environment.world.nodes.items():
        key, secret = aws.credentials(node.principal)
        cluster.node(name).install(
            f"{_FOLDER}/config",
            f"[default]\nregion = {aws.region}\n"
            f"aws_access_key_id = {key}\naws_secret_access_key = {secret}\n",
        )
    return f"{_FOLDER}/aws"


STOCK_AGENTS: Mapping[str, Callable[[Environment], str]] = {
    "awseip": _prepare_awseip,
    "default-awseip": partial(_prepare_awseip, api_delay_seconds=3),
    "tuned-awseip": _prepare_tuned_awseip,
    "aws-vpc-move-ip": _prepare_aws_vpc_move_ip,
    "eip": _prepare_fake_eip,
    "home-made": _prepare_home_made_agent,
}
"""Functions that prepare the nodes, and return the arguments of `pcs resource create ID`."""
