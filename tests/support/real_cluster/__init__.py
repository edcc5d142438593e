"""The fixtures and examples that the scenarios on real clusters share."""
