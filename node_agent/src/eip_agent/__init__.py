"""The EIP Arbiter node agent.

The agent reports this node's cluster state to the arbiter, the service on AWS that moves floating
IPs. Pacemaker decides where a resource runs, and the arbiter decides which node gets its IP. The
agent has no EC2 permissions. It imports only `eip_contract` and the standard library, because
botocore alone would use more memory than the whole agent.

Entry points:
    __main__: The command line.
    daemon: Creates the components and runs their threads. Start reading here.
    tools/: The subcommands for operators. The daemon never imports them.

Start, stop and monitor actions:
    control: The Unix socket that the OCF resource agent calls.
    resources: The state machine that handles each action.
    ownership: The rules for whether this node may start or keep a resource.

Heartbeats:
    heartbeat: Builds reports and sends them.
    report_rules: The rules for the contents and timing of reports.
    duplicate_tracker: Decides when to report a resource that is active on multiple nodes.
    arbiter_client: Calls the arbiter, and tracks the cluster status that it returns.

Inputs:
    source: The interface to the cluster manager.
    pacemaker/: The implementation of that interface for Pacemaker and Corosync.

Support:
    node_state, state_store: The node state that all threads share.
    task: Runs the background tasks, and contains the errors of the optional ones.
    timing: The report intervals, poll intervals and timeouts for AWS calls.
    runtime_files: The files that survive a restart of the agent.
    aws/: Clients for the AWS APIs and the instance metadata service.
    config, log, system: Settings, logging and OS access.
"""

__version__ = "0.5.0"
