"""Makes the fixtures for the deployed stack available to the tests in this folder."""

from tests.support.stack_fixtures import (  # noqa: F401
    aws,
    cluster,
    dashboard,
    invocations,
    local,
    local_reconciler,
    module_arbiter,
    module_aws,
    new_cluster,
    routing,
    shared_cluster,
)
