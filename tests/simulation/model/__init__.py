"""Models of AWS, Pacemaker, Corosync and the nodes, on which the shipped code runs."""
