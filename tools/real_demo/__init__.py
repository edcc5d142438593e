"""`sudo make demo ARGS=--real`: a real Pacemaker cluster that a person can operate.

The cluster is the one that the scenarios in `tests/cluster/` start before a migration.

    launcher    Checks the requirements, and starts and removes the sandbox.
    __main__    Runs the cluster in the sandbox.
    shells      Installs the shells and the commands that the person uses.
    commands    Implements the commands that control the power and the nodes' services.
"""
