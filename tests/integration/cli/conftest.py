"""Makes the fixtures that run the CLI available to the tests in this folder."""

from tests.support.cli_fixtures import run, shell  # noqa: F401
