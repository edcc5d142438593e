"""The data formats that the agent, the control plane and the CLI exchange.

An agent on each Pacemaker node sends reports to the arbiter, a Lambda function that decides which
node gets each floating IP. The arbiter stores its decisions in DynamoDB, where the agents read
them. Each format is declared once, as an annotated dataclass or a `TypedDict`.

Modules (each one imports only from those listed after it):
    envelope: The AWS events that carry a report and prove which instance sent it.
    state_item: The layout of a cluster's state in DynamoDB.
    state: A cluster's state: its nodes, their last reports, and its floating IPs.
    takeovers: The record of when each node last took over.
    history: The entries of a cluster's history.
    address: A floating IP: its definition, the arbiter's decision, and its location in EC2.
    report: The report that a node sends.
    responses: The responses of the API function.
    tags: The EC2 tags that configure a cluster.
    ec2: Reads EC2's descriptions of instances, Elastic IPs and route tables.
    service: The part of a report that shows where a service runs.
    ini: The syntax of the agent's and the CLI's configuration files.
    records: Converts any of the dataclasses to JSON values and back. Read it before adding a field.
    pasted: Converts the names, IDs and IPs that operators paste to their plain form.
    validation: The patterns of names and other values, and helpers for untrusted text.

The package is installed on cluster nodes, so it supports Python 3.9 and uses only the standard
library. It does not call AWS, read a clock or make decisions. Times whose names end in `_at_ms`,
`_since_ms` or `until_ms` are milliseconds since the epoch, according to AWS's clock.

Terms, which the other packages use too:
    floating IP, address: An Elastic IP or an overlay IP.
    overlay IP: A private IP that is moved by changing routes in VPC route tables.
    followed resource: The Pacemaker resource whose node gets a floating IP. Its name is the IP's
        key, and the code calls it the IP's `resource`.
    service: The followed resource, and all resources that Pacemaker keeps on the same node.
    report: A node's complete view of its cluster. A heartbeat is a report that is sent on a timer.
    incarnation: The number of one run of an agent, which begins as its start time in seconds.
        Reports are ordered by (incarnation, seq), where `seq` counts the reports of that run.
    claim: A node's report that Pacemaker is starting or running the followed resource there. A
        claim is *pending* while the node is not the holder.
    suspect: A node that the reporting node cannot reach via Corosync.
    grant: A committed decision that assigns a floating IP to a node. A grant does not expire.
    holder: The node that has the grant. Messages for users call it the active node.
    term: A counter of a floating IP that increases with each grant.
    challenge: A period in which a node has a pending claim or a suspect. The holder must report
        during a challenge in order to keep the IP.
    lease: The exclusive right of one invocation to call EC2 for a floating IP, for up to 10 s.
    failover request: An operator's request to move the service to a certain node.
    fallback: A node moves a floating IP to itself, because the arbiter is down.
    member: An instance that has shared a Corosync membership with another member.
    outbox: History entries that are stored in the state until they are copied to the history.
    tombstone: The number of a removed node's last report. Older reports are still rejected.
"""
