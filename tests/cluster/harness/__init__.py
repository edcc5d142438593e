"""The harness that runs a scenario on a real Pacemaker cluster, and checks what its client saw.

A *variant* is a kind of cluster, such as nginx without fencing. Its *control* is the same cluster
with `awseip` or `aws-vpc-move-ip` instead of EIP Arbiter. A *scenario* is a pytest function that
injects faults and runs commands. A *case* is one scenario on one variant, with its limits.

Each case gets a new cluster, so no case depends on another. Start with these modules:

    scenario    The `scenario` decorator, which declares a case and its limits.
    variants    The variants, and how each one is started.
    cluster     The commands, faults and waits that a scenario may use.
    observer    Records each case, and applies `checks` and `alert_checks` to the record.
    chores      Random everyday work of an operator.
"""

from tests import ROOT

LOG_FOLDER = ROOT / "build/cluster-logs"
"""Receives the logs of the nodes and of the AWS emulator after a case has failed."""
IP_RESOURCE = "eip"
"""The ID of a stock agent's resource, or of the resource that takes its place."""
CONTROLS_VARIABLE = "CLUSTER_CONTROLS"
"""The controls check no limit, so they are collected only if this environment variable is 1."""
MEASUREMENTS_PROPERTY = "measurements"
"""The property of a test report that has the fields of `Measurements`, and `has_finished`."""
