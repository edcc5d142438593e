"""Makes the fixtures for the deployed stack and the CLI available to the tests in this folder."""

from tests.support.cli_fixtures import run, shell  # noqa: F401
from tests.support.stack_fixtures import (  # noqa: F401
    aws,
    cluster,
    invocations,
    local,
    module_arbiter,
    module_aws,
    new_cluster,
)
