"""Real Corosync and Pacemaker clusters that run in Linux namespaces on one machine.

Start with `real.RealCluster`, which runs inside a `sandbox`. This package provides only nodes,
networks and faults. `tools.lab.environment` adds the agent and the AWS emulator.
"""
