"""The fixtures and examples that the tests of the deployment share."""
