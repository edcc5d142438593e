"""Generators for the documentation pages that are derived from the code.

Each generator module has the path `PAGE` and a function that returns the page's text. The prose of
the reference pages is in `templates/`.
"""

# Importing `tests` also makes the shipped packages importable.
from tests import ROOT

__all__ = ["ROOT"]
