"""Deliberate one-expression bugs that prove that the regression suite detects real faults."""
