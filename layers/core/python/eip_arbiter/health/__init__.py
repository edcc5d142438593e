"""Health checks that turn a cluster's state into a list of problems.

Alerts, the API and the dashboard all present that list, so that they agree with each other. This
package never makes a failover decision and never moves a floating IP. It performs no I/O except
through the reader that a caller passes in.

- `problems` is the table of problems. Start reading there.
- `remediations` is the table of the commands that operators should run next.
- `addresses` summarizes one floating IP, from `availability` and `readiness`.
- `availability` determines whether the service is served. It uses `serving`, which shows where the
  service runs, and `outages`, which finds the interruptions.
- `readiness` determines whether a standby node could take over.
- `findings` turns the risks that the nodes have found into facts.
- `membership` compares the members in Corosync with the nodes that the arbiter knows.
- `survivors` combines the nodes' checks of quorum and fencing for `readiness`.
- `fallback_status` determines whether the nodes could move the IP without the arbiter.
- `checker` applies the table to one cluster or to all clusters.
"""
