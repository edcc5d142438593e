"""No single mistake in a tag gives the status ok while an IP of the cluster would not fail over.

Each mistake is made with and without a later run of the Ansible role, which derives the agents'
settings from the tags. CI deletes each tag, and gives it the values of other objects.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping

import pytest
from eip_contract import tags

from tests.support.stack_fixtures import NewCluster
from tests.support.tagged_cluster import Layout, TaggedCluster

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

LAYOUTS = {
    "one Elastic IP": Layout(elastic=("eip",)),
    "two Elastic IPs": Layout(elastic=("eip", "vip")),
    "second interface": Layout(elastic=("eip",), has_second_interface=True),
    "one overlay IP": Layout(overlays={"eip": "10.99.0.10"}, tables=2),
    "two overlay IPs": Layout(overlays={"eip": "10.99.0.10", "vip": "10.99.0.11"}, tables=2),
    "both kinds": Layout(elastic=("eip",), overlays={"vip": "10.99.0.11"}, tables=1),
}
IN_CI = {
    "two Elastic IPs": "address vip",
    "second interface": "interface n2",
    "one overlay IP": "table 2",
}
"""The layouts and objects that CI tests."""
Mistake = tuple[str, Mapping[str, str | None]]
"""An object's name, and the tags to set on it. None deletes a tag."""


def misspell(text: str) -> list[str]:
    """Return a text with a typo, with the other letter case, and with a trailing space."""
    return [text[:-1] + ("3" if text.endswith("2") else "2"), text.swapcase(), text + " "]


def list_other_values(site: TaggedCluster, key: str, value: str) -> list[str]:
    """Return the values of a tag that are valid for another cluster or object."""
    world, stack = site.world, site.local.settings.stack_name
    if key.startswith(tags.TAG_ROUTE_PREFIX):
        return [
            value.replace(world.cluster_id, site.neighbor.id),
            value.replace(stack, "another-stack"),
            *(re.sub(r"resource=\w+", f"resource={each}", value) for each in ("eip", "vip")),
        ]
    if key.startswith(tags.TAG_PRIVATE_IP_PREFIX):
        return [ip for node in world.nodes.values() for ip in node.private_ips]
    return {
        tags.TAG_CLUSTER: [site.neighbor.id],
        tags.TAG_STACK: ["another-stack"],
        tags.TAG_RESOURCE: ["eip", "vip"],
        tags.TAG_PRIVATE_IP_INDEX: ["0", "1"],
        tags.TAG_REPLACES: [address.public_ip for address in world.addresses.values()],
        tags.TAG_INTERFACE: [each for each in site.objects.values() if each.startswith("eni-")],
        tags.TAG_ROUTES: ["no"],
    }[key]


def list_wrong_values(site: TaggedCluster, name: str, key: str, value: str) -> Iterator[Mistake]:
    for other in (None, *list_other_values(site, key, value)):
        yield name, {key: other}


def list_typos(site: TaggedCluster, name: str, key: str, value: str) -> Iterator[Mistake]:  # noqa: ARG001
    words = value.split()
    for index, word in enumerate(words):
        for wrong in ("", *misspell(word)):
            yield name, {key: " ".join([*words[:index], wrong, *words[index + 1 :]])}
    yield name, {key: ""}
    for wrong in (*misspell(key), key.replace("0/32", "9/32"), key.removesuffix("/32")):
        if wrong != key:
            yield name, {key: None, wrong: value}


def list_copies(site: TaggedCluster, name: str, key: str, value: str) -> Iterator[Mistake]:
    """Copy the tag to each other object. The stack's tag also comes from another stack's IP."""
    for other in site.objects.keys() - {name}:
        yield other, {key: value}
        if key == tags.TAG_STACK:
            yield other, {key: "another-stack"}


def is_falsely_ok(site: TaggedCluster, mistake: Mistake, *, runs_role: bool) -> bool:
    object_id, changes = site.objects[mistake[0]], mistake[1]
    before = site.read_tags(object_id)
    with site.start():
        site.set_tags(object_id, changes)
        try:
            if runs_role:
                site.restart_agents(*site.read_role_settings())
            if all(site.check(seconds) for seconds in (60, 7200)):
                return False
            site.lose_n1()
            return not (site.has_all_ips("n2") and site.has_fallback)
        finally:
            site.set_tags(object_id, {key: before.get(key) for key in changes})


def changes_settings(site: TaggedCluster, mistake: Mistake) -> bool:
    """Return True if the role would restart the agents. Otherwise, its run has no effect."""
    object_id, changes = site.objects[mistake[0]], mistake[1]
    before = site.read_tags(object_id)
    site.set_tags(object_id, changes)
    settings = site.read_role_settings()
    site.set_tags(object_id, {key: before.get(key) for key in changes})
    return settings != (site.world.resources, True)


def find_false_oks(
    site: TaggedCluster, list_mistakes: Callable[..., Iterator[Mistake]], *names: str
) -> list[str]:
    current = {name: site.read_tags(object_id) for name, object_id in site.objects.items()}
    mistakes = {
        str(mistake): mistake
        for name in names
        for key, value in current[name].items()
        for mistake in list_mistakes(site, name, key, value)
        if not mistake[1].items() <= current[mistake[0]].items()
    }
    assert mistakes
    print(f"{len(mistakes)} mistakes")  # noqa: T201 - `pytest -s` shows the size of the search
    return [
        f"{text}{', and then the role' if runs_role else ''}"
        for text, mistake in sorted(mistakes.items())
        for runs_role in {False, changes_settings(site, mistake)}
        if is_falsely_ok(site, mistake, runs_role=runs_role)
    ]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_cluster_without_a_mistake_is_ok_and_fails_over(
    new_cluster: NewCluster, layout: str
) -> None:
    site = TaggedCluster(new_cluster, LAYOUTS[layout])
    with site.start():
        assert site.read_role_settings() == (site.world.resources, True)
        assert (site.check(7200), site.has_all_ips("n2")) == ("", False)
        site.lose_n1()
        assert site.has_all_ips("n2")


@pytest.mark.parametrize("layout", IN_CI)
def test_deleted_or_confused_tag_gives_no_false_ok(new_cluster: NewCluster, layout: str) -> None:
    site = TaggedCluster(new_cluster, LAYOUTS[layout])
    assert find_false_oks(site, list_wrong_values, IN_CI[layout]) == []


@pytest.mark.nightly
@pytest.mark.parametrize("list_mistakes", [list_wrong_values, list_typos, list_copies])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_no_mistake_on_any_object_gives_a_false_ok(
    new_cluster: NewCluster, layout: str, list_mistakes: Callable[..., Iterator[Mistake]]
) -> None:
    site = TaggedCluster(new_cluster, LAYOUTS[layout])
    assert find_false_oks(site, list_mistakes, *site.objects) == []
