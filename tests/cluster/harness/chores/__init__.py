"""Random everyday work on a cluster that has migrated, with checks after each piece of work.

A *chore* is a few ordinary commands that end with a healthy cluster, such as a ban and its removal.
A word such as `move:7` names a chore and its *form*: the number determines all of its choices.

    operator       What a chore can do, and how its number becomes choices.
    catalog        The chores, and the most that each may cost.
    invariants     Does one chore, and checks the result.
    known_defects  The violations that do not fail a random run.
"""
