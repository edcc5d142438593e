"""Fakes, builders and sample data for the tests of the node agent."""
