"""The agent's report intervals, poll intervals and timeouts for AWS calls."""

# The report interval in steady state. Changes are reported immediately, so these reports only show
# that the node is alive. They are the main cost of a cluster.
REPORT_INTERVAL_SECONDS = 10.0

# The report interval while a failover may be needed, for example because a peer is unreachable. The
# arbiter then fails over after 3 s of silence, so a live node has at least two chances to respond.
FAST_REPORT_INTERVAL_SECONDS = 1.0

# The report interval while this node is waiting for a floating IP. The arbiter has no timer and
# decides only when a report arrives, so this interval adds to the failover time.
CLAIM_INTERVAL_SECONDS = 0.25

# The interval between reads of the arbiter's DynamoDB table in steady state. An operator's failover
# request waits for the next read.
STATUS_POLL_SECONDS = 5.0

# The interval between polls of Corosync's network links to the other nodes.
LINK_POLL_SECONDS = 0.25

# The longest time that the instance metadata service may take to show that an IP has moved. AWS
# publishes no limit, so the acceptance test measures this time.
METADATA_LAG_SECONDS = 45.0

# The timeouts for connecting to AWS and for a complete response. Their sum must be well below
# `REPORT_INTERVAL_SECONDS`, so that a call that hangs does not delay the next regular report.
CONNECT_TIMEOUT_SECONDS = 0.5
READ_TIMEOUT_SECONDS = 1.5
