"""Runs when an operator moves a service: `switchover`, `failover` and `cancel`.

Start with `commands`, which has the options. `request` submits a request and follows it, and
`probe` and `interruption` check the service around it.
"""
