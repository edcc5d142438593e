"""Runs for every command: finds the stack, calls its API function, and explains errors.

Start with `control_plane`. `errors` has the exit codes.
"""
