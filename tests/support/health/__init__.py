"""The fixtures and examples that the tests of the health checks share."""
