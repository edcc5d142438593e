"""Code that runs on the nodes: the probe script and shell commands."""
