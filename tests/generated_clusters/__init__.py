"""Generates ordinary clusters, and checks that Pacemaker behaves as before after `setup`.

A seed determines a list of *facts*, which describe one cluster. In every cluster, clients reach the
resource `app` via the resource `ip`. The *stock* cluster still has `awseip`, and *our* cluster is
the same cluster after `eip-agent setup`. Each expected result is what Pacemaker's scheduler does in
the stock cluster, and never what the agent's own model predicts. Read the modules in this order:

    generator: How a seed chooses the facts.
    cib_builder: What each fact means.
    oracle: Runs Pacemaker's tools on a CIB. It imports nothing from the product.
    product: Lets the shipped code change a cluster.
    properties: What is checked.
    runs: Checks all properties of a cluster, and whether a run has checked enough.
    shrinker: Removes the facts that a violation does not need.

The tests need Pacemaker's tools, but no cluster and no privileges. The scheduler runs no resource
agent and no fence device, and it counts no votes.
"""
