"""Runs once: `eip-agent setup`, which prepares a Pacemaker cluster for the agent, and undoes that.

    command: Reads the cluster, asks the operator, and runs a plan. Start reading here.
    migrate: The checks and the plan of `setup`.
    leave: The checks and the plan of `setup --leave`.
    probes: Tests a resource agent before a swap.
    swap: What both directions share.

A check yields findings. The command prints all of them, and stops once if any is a failure.

Terms:
    stock agent: A published resource agent that moves a floating IP itself, such as `awseip`.
    mover: A resource with a stock agent, or with a home-made agent that an operator has marked.
    replacement: The resource that setup has made of a mover.
    swap: The change of a resource's agent, under the same ID and without a restart.
"""


class SetupError(Exception):
    """Setup cannot continue. The message says why, and what the operator can do."""


class NotReadyError(SetupError):
    """Setup cannot continue yet, but the cause may clear without the operator's help."""


class OtherNodeError(SetupError):
    """Setup must run on another node first."""

    def __init__(self, node: str) -> None:
        super().__init__(f"Run this command on the active node, {node}, first.")


class NoFailoverError(SetupError):
    """Nothing would move a floating IP after leaving."""
