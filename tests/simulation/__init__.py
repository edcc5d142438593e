"""Deterministic simulation of the shipped arbiter, agent and resource agent in virtual time.

Shipped code:
    The arbiter: decision, commit, move, reconciliation and the operator's commands.
    The agent: `Agent` with its own wiring, threads and intervals, from `start` to `shut_down`.
    The resource agent `ocf/eip`, except for its files, its socket and its metadata request.

Fakes:
    AWS: EC2, DynamoDB's conditional writes (`memory_store`), EventBridge and Lambda.
    Pacemaker and Corosync.
    The agent's `Environment`: clocks, threads, files and socket (`fake_machine`), the cluster's
    tools (`fake_tools`), and the clients for AWS and the metadata service (`fake_aws`).

Agent code that does not run here: the command line and signal handling, HTTP and request signing,
the socket server, the parser of `crm_mon`'s XML and the lookup of the node's name, the forecast
with `crm_simulate`, and the calls to Corosync's libraries. The simulated agents are configured
without `unreachable_command`. The service graph does not run either, so no part of a service is
ever reported as missing.
"""
