"""The safety and liveness checks, and the observers that collect their evidence."""
