"""The operator API: one request in, one response out. `handler` is the entry point."""
