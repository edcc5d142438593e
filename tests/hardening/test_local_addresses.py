"""The agent finds its node's addresses without Netlink, which its systemd unit forbids."""

import os
import shutil
import subprocess
import sys

from tests.support.prerequisites import require

NETWORK = """
echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind
ip link set lo up
ip link add first type veth peer name second
ip link set first up
ip link set second up
ip address add 10.0.0.5/24 dev first
ip address add 10.0.0.6/24 dev first
ip address add 10.99.0.10/32 dev lo
ip address add 2001:db8::5/64 dev first nodad
ip address add 2001:db8::a/64 dev first nodad
exec "$@"
"""
PRINT_ABSENT = """
import sys
from eip_agent.pacemaker.risks import lacks_ip
print(*filter(lacks_ip, sys.argv[1:]))
"""


def test_secondary_addresses_are_found_and_their_neighbors_are_not():
    require("root and ip", available=os.geteuid() == 0 and shutil.which("ip") is not None)
    present = ["10.0.0.5", "10.0.0.6", "10.99.0.10", "2001:db8::5", "2001:DB8:0::A"]
    absent = ["10.0.0.7", "10.99.0.11", "2001:db8::7", "2001:db8:1::5"]
    in_network = ["unshare", "--net", "sh", "-ec", NETWORK, "sh"]
    output = subprocess.check_output(
        [*in_network, sys.executable, "-c", PRINT_ABSENT, *present, *absent],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        text=True,
        timeout=60,
    )
    assert output.split() == absent
