"""What is ordered after an Elastic IP restarts once if it has started without that IP."""

from __future__ import annotations

from tests.cluster.harness.procedures import allocate_ip, expect_starts, follow_new_ip, migrate
from tests.cluster.harness.scenario import scenario
from tests.support.real_cluster.change_ip import run_replace
from tests.support.real_cluster.late_ip import add_media_server, wait_until_ip_is_advertised
from tests.support.real_cluster.order import move_with_pacemaker


def start_second_copy(cluster):
    cluster.partition(cluster.standby)
    cluster.wait(lambda: cluster.service.is_active(cluster.standby), "both nodes serve")


def move_without_ec2(cluster):
    target = cluster.standby
    cluster.fail_aws_service("ec2")
    cluster.ban(cluster.active)
    cluster.wait(lambda: cluster.list_service_nodes() == [target], "the service has moved")
    cluster.wait_until_idle()
    cluster.run("crm_resource --clear --resource website")


@scenario(
    "web", migrates_from="default-awseip", in_ci=True, downtime_seconds=110, moves=1, restarts=4
)
def test_new_or_late_ip_restarts_the_service_once(cluster):
    add_media_server(cluster)
    migrate(cluster)
    with expect_starts(cluster, 1, gap_seconds=40):
        output = run_replace(cluster, new := allocate_ip(cluster))
        assert "will restart what starts after the IP: media, nginx." in output
        assert cluster.run("cat /run/media.advertised", cluster.active).strip() == new.public_ip
        follow_new_ip(cluster, new)

    cluster.wait_until_ready()
    with expect_starts(cluster, 2, gap_seconds=70):
        move_without_ec2(cluster)
        cluster.run("pcs property set maintenance-mode=true")  # This only postpones the restart.
        cluster.restore_aws()
        cluster.wait_until_served()
        cluster.observe(4)
        cluster.run("pcs resource refresh --force; crm_resource --wait")
        cluster.run("pcs property set maintenance-mode=false")
        wait_until_ip_is_advertised(cluster)


@scenario("web", migrates_from="default-awseip", downtime_seconds=130, moves=4, restarts=5)
def test_service_that_has_started_with_its_ip_is_not_restarted(cluster):
    add_media_server(cluster)
    migrate(cluster)
    with expect_starts(cluster, 0, gap_seconds=45):
        cluster.world.associate(cluster.standby, "eip")
        cluster.observe(2)
        cluster.wait_until_served(cluster.active)

    cluster.wait_until_ready()
    with expect_starts(cluster, 1, gap_seconds=35):
        denial = {"operation": "AssociateAddress", "code": "UnauthorizedOperation", "status": 403}
        for principal in ("Arbitration", "Reconciler"):
            cluster.aws.faults.set("error", principal=principal, **denial)
        move_with_pacemaker(cluster)
        cluster.restore_aws()
    wait_until_ip_is_advertised(cluster)

    cluster.wait_until_ready()
    with expect_starts(cluster, 1, gap_seconds=0):  # The start is that of the second copy.
        start_second_copy(cluster)
        cluster.observe(5)
        cluster.rejoin()

    cluster.wait_until_ready()
    with expect_starts(cluster, 2, gap_seconds=50):  # That copy has started without the IP.
        start_second_copy(cluster)
        cluster.power_off(cluster.active)
        wait_until_ip_is_advertised(cluster)


@scenario("redis", migrates_from="awseip", downtime_seconds=40)
def test_new_ip_does_not_restart_a_primary_that_is_promoted_after_the_ip(cluster):
    cluster.run("cibadmin --delete-all --force --xpath //rsc_order")
    cluster.run("pcs constraint order start eip then promote redis-clone")
    cluster.wait_until_idle()
    migrate(cluster, setup_options="--allow-dummy")
    with expect_starts(cluster, 0, gap_seconds=40):
        output = run_replace(cluster, new := allocate_ip(cluster))
        assert "will restart" not in output
        follow_new_ip(cluster, new)
        cluster.observe(6)
        cluster.run("crm_resource --refresh --force --resource eip")
