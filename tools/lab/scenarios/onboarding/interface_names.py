"""An overlay IP on nodes whose interfaces have the names of different EC2 instance families."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from tools.lab.cluster.network import AWS_ADDRESS, AWS_INTERFACE
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID
from tools.lab.environment import Environment
from tools.lab.production.service import Service
from tools.lab.production.web import Nginx
from tools.lab.scenarios.onboarding.context import OnboardingContext
from tools.lab.scenarios.onboarding.steps import require_success
from tools.lab.scenarios.onboarding.variant import Variant
from tools.lab.solutions import RESOURCE, AwsVpcMoveIp

_IP = "10.99.0.10"
_INTERFACES = {"n1": "ens5", "n2": "enp39s0"}
_MAX_STOCK_MOVE_SECONDS = 120.0
_MAX_RECOVERY_SECONDS = 45.0


class _DifferentNames(Variant):
    """nginx behind an overlay IP, which `aws-vpc-move-ip` must be able to move after `--leave`."""

    elastic_ips = ()
    overlay_ips: ClassVar[Mapping[str, str]] = {RESOURCE: _IP}

    def build(self, environment: Environment) -> Service:
        """Rename the interfaces, now and after each boot, and start nginx on n1."""
        environment.at_boot.insert(0, _rename_interface)
        for node in self.node_names:
            _rename_interface(environment.cluster, node)
        service = Nginx(environment)
        service.install()
        environment.cluster.wait_started(service.resource, "n1")
        return service

    def build_join_options(self, ctx: OnboardingContext, resource: str) -> list[str]:
        """Add the route tables."""
        tables = [f"--route-table={table}" for table in ctx.world.overlays[resource].tables]
        return [*super().build_join_options(ctx, resource), *tables]

    def after_leave(self, ctx: OnboardingContext) -> None:
        """Move the service with `aws-vpc-move-ip`."""
        _expect_address(ctx, _INTERFACES[ctx.active])
        with ctx.step("move_after_leave", _MAX_STOCK_MOVE_SECONDS):
            ctx.pacemaker.run(f"crm_resource --ban --resource {Nginx.top_resource}")
            ctx.wait_until_served(ctx.standby)
        _expect_address(ctx, _INTERFACES[ctx.active])


class InterfaceNames(_DifferentNames):
    """The IP was configured manually, so setup creates its resources."""

    restores_configuration = False

    def build(self, environment: Environment) -> Service:
        """Run `aws-vpc-move-ip` once, outside of Pacemaker, to give the IP to n1."""
        service = super().build(environment)
        parameters = {**AwsVpcMoveIp().prepare(environment), "interface": _INTERFACES["n1"]}
        variables = [f"OCF_RESKEY_{name}={value}" for name, value in parameters.items()]
        command = ["env", "OCF_ROOT=/usr/lib/ocf", *variables, AwsVpcMoveIp.agent_path, "start"]
        environment.cluster.run("n1", command, seconds=_MAX_STOCK_MOVE_SECONDS)
        self.leave_options = (AwsVpcMoveIp.name, f"--option=awscli={parameters['awscli']}")
        return service

    def after_switchover(self, ctx: OnboardingContext) -> None:
        """Configure one node's interface for all nodes, and then fix that."""
        _expect_address(ctx, "lo")
        nic = _INTERFACES[ctx.active]
        with ctx.step("one_name"):
            _set_interface(ctx, nic)
            ctx.wait(lambda: nic in str(ctx.call_api("status")), "the status names the interface")
            ctx.expect(ctx.call_api("status")["state"] != "ok", "the status is not OK")
            for process in (
                ctx.run_cli("doctor", CLUSTER_ID),
                ctx.run_agent_command(ctx.standby, "doctor"),
                ctx.run_cli("switchover", CLUSTER_ID, f"--to={ctx.standby}", "--yes"),
            ):
                is_explained = nic in process.stdout + process.stderr
                ctx.expect(process.returncode != 0 and is_explained, f"{process.args} fails")
        with ctx.step("loopback"):
            _set_interface(ctx, "lo")
            ctx.wait_until_status_agrees()


class InterfaceRules(_DifferentNames):
    """`aws-vpc-move-ip` has a rule for each node's interface."""

    def build(self, environment: Environment) -> Service:
        """Add the IP's resource to the group of nginx."""
        service = super().build(environment)
        parameters = AwsVpcMoveIp().prepare(environment)
        del parameters["interface"]
        nvpair = '<nvpair id="{}" name="{}" value="{}"/>'
        common = "".join(nvpair.format(name, name, value) for name, value in parameters.items())
        rules = "".join(
            f'<instance_attributes id="on-{node}"><rule id="if-{node}" score="INFINITY">'
            f'<expression id="is-{node}" attribute="#uname" operation="eq" value="{node}"/></rule>'
            f"{nvpair.format(nic, 'interface', nic)}</instance_attributes>"
            for node, nic in _INTERFACES.items()
        )
        group = (
            f'<group id="{service.top_resource}">'
            f'<primitive id="{RESOURCE}" class="ocf" provider="heartbeat" type="aws-vpc-move-ip">'
            f'<instance_attributes id="common">{common}</instance_attributes>{rules}'
            "</primitive></group>"
        )
        environment.cluster.shell("n1", "pcs resource op defaults update timeout=180s")
        environment.cluster.run("n1", ["cibadmin", "--modify", "--xml-text", group])
        return service

    def after_switchover(self, ctx: OnboardingContext) -> None:
        """Check that the rules still choose the interface, and that a wrong one is not fatal."""
        _expect_address(ctx, _INTERFACES[ctx.active])
        _start_without_interface(ctx)


def _start_without_interface(ctx: OnboardingContext) -> None:
    """Make Pacemaker try the standby node while its interface has another name."""
    healthy, broken = ctx.active, ctx.standby
    with ctx.step("missing_interface", _MAX_RECOVERY_SECONDS):
        _change_name(ctx.cluster, broken, _INTERFACES[broken], "ens6")
        ctx.pacemaker.run(f"pcs constraint location add prefer {RESOURCE} {broken} INFINITY")
        # The lab's stickiness is infinite too, so only a ban starts the move.
        target = f"--resource {Nginx.top_resource} --node {healthy}"
        ctx.pacemaker.run(f"crm_resource --ban {target}")
        query = f"crm_failcount --query --resource {RESOURCE}-local --node {broken}"
        ctx.wait(lambda: "INFINITY" in ctx.pacemaker.run(query), "the start fails")
        ctx.pacemaker.run(f"crm_resource --clear {target}")
        ctx.wait(lambda: healthy in ctx.cluster.started_on(f"{RESOURCE}-local"), "the IP returns")
        ctx.wait_until_served(healthy)
        ctx.expect("INFINITY" in ctx.pacemaker.run(query), f"{broken} stays banned")
        nic = _INTERFACES[broken]
        ctx.wait(lambda: nic in str(ctx.call_api("status")), "the status names the interface")
        ctx.pacemaker.run("pcs constraint remove prefer")
        _change_name(ctx.cluster, broken, "ens6", nic)
        ctx.pacemaker.run("crm_resource --cleanup")
        ctx.wait_until_status_agrees()


def _rename_interface(cluster: RealCluster, node: str) -> None:
    _change_name(cluster, node, AWS_INTERFACE, _INTERFACES[node])


def _change_name(cluster: RealCluster, node: str, old: str, new: str) -> None:
    cluster.shell(
        node,
        f"ip link set {old} down && ip link set {old} name {new} up"
        f" && ip route replace default via {AWS_ADDRESS}",
    )


def _set_interface(ctx: OnboardingContext, nic: str) -> None:
    require_success(ctx.run_agent_command(ctx.active, "setup", "--yes", f"--option=nic={nic}"))
    _expect_address(ctx, nic)


def _expect_address(ctx: OnboardingContext, nic: str) -> None:
    """Check that the IP is on one interface of the active node, and nowhere else."""
    show = ["ip", "-oneline", "address", "show", "to", _IP]
    found = [
        (node, line.split()[1])
        for node in ctx.cluster.nodes
        for line in ctx.cluster.run(node, show).stdout.splitlines()
    ]
    ctx.expect(found == [(ctx.active, nic)], f"only {nic} on {ctx.active} has the IP: {found}")
