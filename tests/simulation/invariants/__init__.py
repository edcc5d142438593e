"""The invariant checks, and the observer that collects their evidence.

A function named `check_NAME` returns a description of the violation, None if the invariant holds,
or `NOT_APPLICABLE`. The summary counts the runs in which each check applied. If a check is not such
a function, or is called only after a failure, its caller uses `Observer.mark_applied` instead.
"""

NOT_APPLICABLE = ""
"""The result of a check that could not have failed: its precondition or an allowance exempts it."""
