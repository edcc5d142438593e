"""Everything that the daemon changes in Pacemaker and Corosync.

The daemon calls each `step` method periodically with a snapshot of the node's state. All changes to
the CIB go through a `CibWriter`. If it postpones a change, the next step evaluates it again.
Names that end in `_at` or `_since` are monotonic times in seconds.

The arbiter is the service on AWS that receives each node's reports and grants each floating IP to
one node, the holder. The agent reads those decisions from the arbiter's status. A start is
refused, and fails in Pacemaker, if the arbiter does not grant the IP to this node.

`is_view_current` is True if this node has joined the cluster and its last Pacemaker poll succeeded.
`NEVER` is the time of an event that has not happened. It is earlier than all other times.
"""
