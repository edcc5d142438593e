"""Runs once for each change of a cluster: `join`.

Start with `command`, which has the options. `plan` collects the changes and the findings of the
other modules, so that the command names all obstacles before its first change.
"""
