"""Sizes of randomized tests, which are larger with `pytest --hypothesis-profile=soak`."""

from __future__ import annotations

from hypothesis import HealthCheck, settings


def register_profiles() -> None:
    """Register the Hypothesis profiles, and select the small, repeatable profile by default."""
    # Time limits are disabled so that a busy machine cannot fail a test.
    untimed = settings(
        deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.filter_too_much]
    )
    settings.register_profile("quick", untimed, max_examples=100, derandomize=True)
    settings.register_profile("soak", untimed, max_examples=1_000, derandomize=False)
    settings.load_profile("quick")


def is_soak_run() -> bool:
    """Return True if the soak profile is selected."""
    return settings.default is settings.get_profile("soak")
