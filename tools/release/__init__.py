"""Reproducible release builds (`make release`), and `make deploy` and `make remove`."""
