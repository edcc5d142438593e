"""Health checks that turn a cluster's state into a list of problems.

Alerts, the API and the dashboard all present that list, so that they agree with each other. This
package never makes a failover decision and never moves a floating IP. It performs no I/O except
through the reader that a caller passes in.
"""
