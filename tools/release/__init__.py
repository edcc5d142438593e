"""`make release`: one commit becomes the files of a version, the same bytes each time.

Also `make deploy` and `make remove`, which bring a version into an account and out of it.
"""
