"""How each kind of fault is put on a real cluster, proved to be there, and lifted."""

from __future__ import annotations

from collections.abc import Mapping

from tools.lab.faults import routes
from tools.lab.faults.aws import service_fault, tampering
from tools.lab.faults.base import Injector
from tools.lab.faults.network import aws_cut, loss, metadata, partition
from tools.lab.faults.node import (
    freeze,
    freeze_agent,
    kill_agent,
    kill_corosync,
    kill_pacemaker,
    leaves_and_joins,
    permanent_power_loss,
    power_loss,
    reboot,
    stop,
)
from tools.lab.faults.pacemaker import acl_on, crm_mon
from tools.lab.limits import Allowance

_TIMED_OUT, _DISCONNECTED = 124, 102
_NOT_CONNECTED = """#!/bin/sh
echo '<pacemaker-result><status code="102" message="Not connected"/></pacemaker-result>'
exit 102
"""


INJECTORS: Mapping[str, Injector] = {
    "stop": stop,
    "power_loss": power_loss,
    "reboot": reboot,
    "leaves_and_joins": leaves_and_joins,
    "permanent_power_loss": permanent_power_loss,
    "freeze": freeze,
    "kill_corosync": kill_corosync,
    "kill_pacemaker": kill_pacemaker,
    "partition": partition,
    "loss_in": loss("in"),
    "loss_out": loss("out"),
    "kill_agent": kill_agent,
    "freeze_agent": freeze_agent,
    "aws_unreachable": aws_cut("unreachable"),
    "aws_refused": aws_cut("refuse"),
    "aws_blackhole": aws_cut("blackhole"),
    "aws_blackhole_all": aws_cut("blackhole", everywhere=True),
    "aws_errors": service_fault("error", "dynamodb", "ec2", "events"),
    "aws_throttles": service_fault("throttle", "dynamodb", "ec2", "events"),
    "ec2_errors": service_fault("error", "ec2"),
    "events_lost": tampering(drop=0.5),
    "events_late": tampering(duplicate=0.3, delay_seconds=Allowance.INJECTED_DELAY.seconds),
    "crm_mon_hangs": crm_mon("#!/bin/sh\nexec sleep 3600\n", _TIMED_OUT),
    "crm_mon_fails": crm_mon("#!/bin/sh\nexit 1\n", 1),
    "crm_mon_not_connected": crm_mon(_NOT_CONNECTED, _DISCONNECTED),
    "acl_on": acl_on,
    "metadata_refused": metadata("REJECT"),
    "metadata_hangs": metadata("DROP"),
    "table_refused": routes.one_table("error", "UnauthorizedOperation"),
    "table_throttled": routes.one_table("throttle", "RequestLimitExceeded"),
    "tables_unreadable": routes.unseen,
    "routes_late": routes.late,
}
"""One for each kind of `tools.lab.random_faults.plan`."""
