"""Stacks of earlier releases are updated and rolled back, and the arbiter works at every step.

`tests/cluster/test_upgrade*.py` repeat these updates with real clusters and the old agents.
"""

from functools import partial

import pytest
from eip_arbiter import __version__

from tests.deploy.releases import OLDEST_VERSION, PREVIOUS_VERSION, export_previous_release
from tests.support.arbiter.function_url import send_report
from tests.support.arbiter.resource_policies import OFF, is_denied, list_forgeries, list_writes
from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_updates import delete_function_policy, prepare_rollback, update_stack
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.policy_validation import list_policy_errors
from tools.lab.emulator.world import World

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(300)]  # They need the Git history.

RULES = ("ArbitrationNodeReport", "ArbitrationInstanceState")


def start_emulator(source, folder, **options):
    template = source / "template.yaml"
    return AwsEmulator(template, work_dir=folder, latencies=INSTANT, minute_seconds=0, **options)


def start_cluster(aws, folder):
    cluster = Cluster(aws, World(aws, folder), Invocations(aws), LocalArbiter(aws))
    cluster.settle_on_n1()
    return cluster


def fail_over(cluster, send):
    old = cluster.world.holder()
    (new,) = cluster.world.nodes.keys() - {old}
    send(cluster.report(old, state="stopped", public_ips=(cluster.public_ip,)))
    send(cluster.keeps_claiming(new, lost=()))
    assert cluster.world.holder() == new
    send(cluster.runs(new))


def check_access(aws, step, *, rules=RULES):
    """Require that the rules may invoke the function, and that it may write its table."""
    function = aws.functions.get("Arbitration")
    for rule in rules:
        arn = aws.stack.resources[rule].attributes["Arn"]
        error = aws.functions.check_invoke_permission(
            function.spec.arn, "events.amazonaws.com", arn
        )
        assert error is None, step
    client = aws.client("dynamodb", "Arbitration", max_pool_connections=1)
    client.meta.events.register(
        "before-sign",
        lambda request, **_: request.headers.add_header("X-Amz-Security-Token", function.spec.name),
    )
    item = {"pk": {"S": "step"}, "sk": {"S": "step"}}
    client.put_item(TableName=aws.outputs["TableName"], Item=item)


def assert_version(cluster, version):
    assert f"The stack has version {version}" in str(cluster.call_api("doctor"))


def assert_protected(cluster, *, expected=True):
    assert set(map(is_denied, [*list_forgeries(cluster), *list_writes(cluster)])) == {expected}


def test_emulator_rejects_the_policies_of_the_previous_release(tmp_path):
    previous = export_previous_release(tmp_path / "previous")
    with pytest.raises(TemplateError, match=r"Bus: .*ec2:SourceInstanceARN belongs to another"):
        start_emulator(previous, tmp_path).__enter__()
    with start_emulator(previous, tmp_path, validates_policies=False) as aws:
        policy = aws.stack.resources["ArbitrationPolicy"]
    assert list_policy_errors(policy.type, policy.properties) == [
        f"the resource {policy.ref}:* is not the policy's own ARN",
        "the condition key ec2:SourceInstanceARN belongs to another service",
    ]


@pytest.mark.parametrize("new", [{}, OFF], ids=["to-on", "to-off"])
@pytest.mark.parametrize("old", [{}, OFF], ids=["from-on", "from-off"])
def test_previous_stack_is_updated_and_rolled_back(tmp_path, old, new):
    previous = export_previous_release(tmp_path / "previous")
    with start_emulator(previous, tmp_path, parameters=old, validates_policies=False) as aws:
        cluster, check = start_cluster(aws, tmp_path), partial(check_access, aws)
        update_stack(aws, new, on_step=check)
        assert_version(cluster, __version__)
        fail_over(cluster, cluster.send)
        assert_protected(cluster, expected=not new)

        with pytest.raises(TemplateError, match="the policy is invalid"):
            update_stack(aws, new, previous, check)
        assert_version(cluster, __version__)
        fail_over(cluster, cluster.send)

        update_stack(aws, new, prepare_rollback(tmp_path / "rollback"), check)
        assert_version(cluster, PREVIOUS_VERSION)
        fail_over(cluster, cluster.send)
        assert_protected(cluster, expected=not new)
        assert cluster.granted_terms() == [1, 2, 3, 4]


@pytest.mark.parametrize("parameters", [{}, OFF], ids=["on", "off"])
def test_oldest_stack_is_updated_after_the_manual_step(tmp_path, parameters):
    oldest = export_previous_release(tmp_path / "oldest", OLDEST_VERSION)
    with start_emulator(oldest, tmp_path, validates_policies=False) as aws:
        cluster = start_cluster(aws, tmp_path)
        with pytest.raises(TemplateError, match=r"ArbitrationPolicy: .* already exists"):
            update_stack(aws, parameters, on_step=partial(check_access, aws))
        assert_version(cluster, OLDEST_VERSION)
        fail_over(cluster, cluster.send)

        delete_function_policy(aws, tmp_path)
        fail_over(cluster, partial(send_report, cluster))

        update_stack(aws, parameters, on_step=partial(check_access, aws, rules=()))
        assert_version(cluster, __version__)
        check_access(aws, "after the update")
        fail_over(cluster, cluster.send)
        assert_protected(cluster, expected=not parameters)
        assert cluster.granted_terms() == [1, 2, 3, 4]

        delete_function_policy(aws, tmp_path)
        check_access(aws, "after a needless repetition of the step")
