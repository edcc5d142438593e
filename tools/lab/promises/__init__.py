"""Promise rounds: what readiness, `plan` and the doctor promise, held against the fault itself.

A real cluster is configured as people configure theirs, with what they forget in it. Who is asked
says whether a failover would work; then the holder loses its power, and it works or it does not.
"""
