"""The fixtures and examples that the tests of the CLI share."""
