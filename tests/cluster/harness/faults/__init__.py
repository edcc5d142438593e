"""The faults of the generated scenarios.

An injector is a context manager. The fault is in effect inside the `with` block, and the injector
clears it when the block ends normally. The injector yields a verifier, which guards against tests
that pass only because the fault had no effect:

    with INJECTORS["partition"](environment, "n1") as verify:
        time.sleep(5)
        assert verify() == ""
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from tests.cluster.harness.faults import aws, network, node, pacemaker, routes
from tests.cluster.harness.faults.base import Injector

INJECTORS: Mapping[str, Injector] = {
    "stop": node.stop_cluster_stack,
    "power_loss": node.power_off,
    "reboot": node.reboot,
    "freeze": node.freeze,
    "kill_corosync": node.kill_corosync,
    "kill_pacemaker": node.kill_pacemaker,
    "kill_agent": node.kill_agent,
    "freeze_agent": node.freeze_agent,
    "partition": network.partition,
    "loss_in": partial(network.drop_ring_packets, direction="in"),
    "loss_out": partial(network.drop_ring_packets, direction="out"),
    "aws_refused": partial(network.block_aws, mode="refuse"),
    "aws_blackhole": partial(network.block_aws, mode="blackhole"),
    "aws_blackhole_all": partial(network.block_aws, mode="blackhole", all_nodes=True),
    "metadata_refused": partial(network.block_metadata, action="REJECT"),
    "metadata_hangs": partial(network.block_metadata, action="DROP"),
    "aws_errors": partial(aws.fail_services, mode="error"),
    "aws_throttles": partial(aws.fail_services, mode="throttle"),
    "ec2_errors": partial(aws.fail_services, mode="error", services=["ec2"]),
    "dynamodb_errors": partial(aws.fail_services, mode="error", services=["dynamodb"]),
    "lambda_errors": aws.fail_lambda,
    "events_lost": partial(aws.disrupt_events, drop=0.5),
    "events_late": partial(aws.disrupt_events, duplicate=0.3, max_delay_seconds=5.0),
    "crm_mon_hangs": partial(pacemaker.break_crm_mon, behavior="hangs"),
    "crm_mon_fails": partial(pacemaker.break_crm_mon, behavior="fails"),
    "crm_mon_not_connected": partial(pacemaker.break_crm_mon, behavior="not_connected"),
    "acl_on": pacemaker.enable_acls,
    "table_refused": partial(routes.fail_one_table, mode="error"),
    "table_throttled": partial(routes.fail_one_table, mode="throttle"),
    "tables_unreadable": routes.fail_describe_route_tables,
    "routes_late": routes.delay_route_changes,
}
