"""A deterministic simulation of the shipped arbiter and agent in virtual time.

A seed determines a *plan*: a cluster and a few *episodes*. Each episode injects faults into the
healthy cluster, ends them, and waits for the recovery. Read the modules in this order:

    checks: What is checked.
    faults: What can go wrong.
    plans: How a seed chooses a cluster and its faults.
    world: The cluster, its AWS region, and what a client sees.
    safety, fallback_safety, start_order: The checks that apply at all times.
    comparison: The checks for moves that `awseip` would not make.
    episodes: Runs a plan, and checks the recovery and the deadlines.
    model: The fakes of AWS, Pacemaker and Corosync.

The arbiter runs from its Lambda handlers down to its ports. The agent runs its tasks, schedules and
decisions. It also runs its storage and its client for EC2, but not its `daemon` module, its HTTP
client, or its clients for Pacemaker and the arbiter.
"""
