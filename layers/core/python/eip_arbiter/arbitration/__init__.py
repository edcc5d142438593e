"""The arbitration function, which receives node reports and moves floating IPs.

This is the only package that grants a floating IP to a node and calls EC2 to move it. The API and
the reconciler also move floating IPs through this package. Start reading at `arbiter`.
"""
