"""The third vote on real clusters, measured in one run with `two_node`: `make lab-vote`."""
