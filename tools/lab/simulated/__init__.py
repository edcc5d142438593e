"""A fake Pacemaker and Corosync, so that `make demo` runs without root.

The model covers only what the demo needs, with timings that were measured on a real cluster. Each
node runs the real daemon, which `launcher` connects to the model. It proves nothing about
Pacemaker's behavior. Use `tools.lab.cluster` for that.
"""
