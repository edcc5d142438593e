"""Reproducible release builds (`make release`)."""
