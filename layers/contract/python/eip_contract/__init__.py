"""The data formats that cluster nodes and the control plane exchange.

An agent on each Pacemaker node sends reports to the arbiter, a Lambda function that decides which
node gets each floating IP. The arbiter stores its decisions in DynamoDB, where the agents read
them. Both sides import this package:

- `report`: the report that a node sends, and its parser.
- `envelope`: the AWS events that carry a report and prove which instance sent it.
- `state`: the part of a cluster's DynamoDB item that nodes read.
- `service`, `fencing`: the parts of a report that describe the service and fencing.
- `validation`: helpers that read untrusted JSON.

The package is installed on cluster nodes, so it supports Python 3.9 and uses only the standard
library. It does not call AWS, read a clock or make decisions.
"""
