"""The agent's interface to Pacemaker and Corosync. Each layer imports only the layers below it.

Wiring:
    tasks: Combines the other modules into the daemon's tasks. Start reading here.

Observing, acting and predicting, which are independent of each other:
    cluster_monitor, probe_check: Observe the membership, the resources and Corosync's links.
    service_monitor: Observes whether the service runs on the node that has its floating IP.
    actions/: Changes the CIB.
    forecast/: Predicts what Pacemaker would do after a failure.

Interpreting the configuration and the status:
    service_graph, reasons: The resources of a service, and why a resource does not run.
    promotion_order, multiple_active: The settings that a floating IP's resource needs.

Reading:
    crm_mon, cib, constraints, corosync: Query the cluster's tools, and parse their output.
"""
