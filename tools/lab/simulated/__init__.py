"""A fake Pacemaker and Corosync, so that `make demo` runs without root.

The model covers only what the demo needs, with timings that were measured on a real cluster. It has
the same interfaces as the real software: the XML of `crm_mon`, Corosync's tools, and calls to the
resource agent. It proves nothing about Pacemaker's behavior. Use `tools.lab.cluster` for that.
"""
