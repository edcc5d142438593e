"""Injects random faults into real Pacemaker clusters and checks invariants.

A run is one experiment on a healthy cluster. It passes through these modules:

1. `plan` draws one or two faults from the seed and the run number.
2. `execution` injects the faults with `tools.lab.faults` and waits for the cluster to recover.
3. `recorder` collects what EC2, Pacemaker and the arbiter did. `record` defines that data.
4. `invariants` checks the record, with the help of `analysis`.
5. `report` prints the result.

With `--production`, the modules `production_plan`, `production` and `service_invariants` replace
steps 1 to 4. In both modes, `__main__` distributes the runs among `worker` processes, each of which
has its own cluster.
"""
