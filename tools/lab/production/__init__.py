"""Clusters that are configured as in production, and a client whose record decides each result.

A *variant* combines a service, a type of floating IP, cluster properties and optional fencing. A
*control* is a variant in which `awseip` or `aws-vpc-move-ip` replaces EIP Arbiter.

`variants` builds the clusters, and `context` runs scenarios on them. The scenarios are in
`tools.lab.scenarios.production`.
"""
