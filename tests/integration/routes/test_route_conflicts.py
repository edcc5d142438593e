"""Which routes take an address away from a prefix list, on stubbed EC2 responses."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError
from eip_arbiter.aws.routes import RouteProvider

HOST = "10.99.0.10/32"


def route(destination, target="eni-1", **fields):
    key = "DestinationIpv6CidrBlock" if ":" in destination else "DestinationCidrBlock"
    key = "DestinationPrefixListId" if destination.startswith("pl-") else key
    return {key: destination, "NetworkInterfaceId": target, **fields}


def table(table_id, *routes, declares=()):
    tags = [{"Key": f"eip-arbiter:route:{each}", "Value": cluster} for each, cluster in declares]
    return {"RouteTableId": table_id, "VpcId": "vpc-1", "Routes": list(routes), "Tags": tags}


def scan(*routes, lists=None, other_tables=(), declares=(), cluster_id=None, reads=None):
    """Return pl-1 as the arbiter finds it. Each page of a list has one entry."""
    lists = {"pl-1": [HOST]} | (lists or {})
    tables = [table("rtb-1", route("pl-1"), *routes, declares=[("pl-1", "web"), *declares])]

    def get_entries(**params):
        prefix_list, index = params["PrefixListId"], int(params.get("NextToken", 0))
        if reads is not None:
            reads.append(prefix_list)
        if prefix_list not in lists:
            error = {"Error": {"Code": "InvalidPrefixListID.NotFound"}}
            raise ClientError(error | {"ResponseMetadata": {"HTTPStatusCode": 400}}, "Get")
        token = str(index + 1) if index + 1 < len(lists[prefix_list]) else None
        return {"Entries": [{"Cidr": lists[prefix_list][index]}], "NextToken": token}

    client = SimpleNamespace(
        meta=SimpleNamespace(region_name="eu-central-1"),
        get_managed_prefix_list_entries=get_entries,
        describe_route_tables=lambda **_: {"RouteTables": [*tables, *other_tables]},
    )
    (address,) = RouteProvider(client, client).describe_tagged(cluster_id)["web"].addresses
    return address


def test_wide_entry_on_a_later_page_is_a_tag_error():
    assert "10.0.0.0/8" in scan(lists={"pl-1": [HOST, "10.0.0.0/8"]}).tag_errors


def test_route_to_an_entry_on_a_later_page_is_a_conflict_but_no_tag_error():
    address = scan(route(HOST), lists={"pl-1": ["10.99.0.9/32", HOST]})
    assert ([each.destination for each in address.route_conflicts], address.tag_errors) == (
        [HOST],
        "",
    )


def test_ipv6_route_is_deleted_with_the_option_for_ipv6():
    (conflict,) = scan(route("fd00::a/128"), lists={"pl-1": ["FD00:0::A/128"]}).route_conflicts
    assert conflict.advise()[1] == (
        "aws ec2 delete-route --route-table-id rtb-1 --destination-ipv6-cidr-block fd00::a/128 "
        "--region eu-central-1"
    )


@pytest.mark.parametrize(
    ("leftover", "has_condition"),
    [
        (route(HOST), False),
        (route(HOST, "eni-2", State="blackhole"), False),
        (route(HOST, "eni-2"), True),
        ({"DestinationCidrBlock": HOST, "TransitGatewayId": "tgw-1"}, True),
    ],
)
def test_deletion_that_redirects_traffic_has_a_condition(leftover, has_condition):
    (conflict,) = scan(leftover).route_conflicts
    assert ("If eni-1 " in conflict.advise()[0]) == has_condition


def test_missing_route_of_the_list_gets_the_target_of_its_other_routes():
    (conflict,) = scan(other_tables=[table("rtb-2", route(HOST, "eni-old"))]).route_conflicts
    create, delete = conflict.advise()[1].split(" && ")
    assert "create-route --route-table-id rtb-2" in create
    assert "--network-interface-id eni-1" in create
    assert "delete-route --route-table-id rtb-2" in delete


@pytest.mark.parametrize(
    "harmless",
    [
        route("10.99.0.0/24", "eni-2"),
        route(HOST, "", Origin="EnableVgwRoutePropagation"),
        route("pl-2", "eni-2"),
        route("pl-3", "eni-2"),
    ],
    ids=["wider", "propagated", "list with a wider entry", "unreadable list"],
)
def test_route_with_a_lower_priority_is_no_conflict(harmless):
    address = scan(harmless, lists={"pl-2": ["10.99.0.0/24"]})
    assert (address.route_conflicts, address.tag_errors) == ((), "")


def test_other_overlay_ip_is_a_conflict_only_in_a_table_of_the_list():
    (conflict,) = scan(declares=[(HOST, "db")]).route_conflicts
    assert not conflict.is_deletable
    separate = table("rtb-2", route(HOST, "eni-2"), declares=[(HOST, "db")])
    assert scan(other_tables=[separate]).route_conflicts == ()


def test_number_of_stored_conflicts_is_limited():
    tables = [table(f"rtb-2{number}", route(HOST)) for number in range(50)]
    assert 0 < len(scan(other_tables=tables).route_conflicts) < 10


@pytest.mark.parametrize(("cluster_id", "expected"), [("web", ["pl-1"]), (None, ["pl-1", "pl-2"])])
def test_each_list_is_read_once_and_a_registration_reads_only_its_own(cluster_id, expected):
    reads, others = [], [table("rtb-2", route("pl-2"))]
    scan(
        route("pl-2"),
        lists={"pl-2": [HOST]},
        other_tables=others,
        cluster_id=cluster_id,
        reads=reads,
    )
    assert reads == expected
