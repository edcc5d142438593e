"""Makes the fixtures for the deployed stack available to the integration tests."""

from tests.support.stack_fixtures import (  # noqa: F401
    aws,
    cluster,
    dashboard,
    each_store,
    invocations,
    local,
    local_reconciler,
    module_arbiter,
    module_aws,
    new_cluster,
    routing,
    shared_cluster,
)
