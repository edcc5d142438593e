"""The fixtures and examples that the tests of the control plane share."""
