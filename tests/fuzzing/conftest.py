"""Fixtures for the agent's tests."""

from __future__ import annotations

from tests.support.agent.fixtures import commands, node

__all__ = ["commands", "node"]
