"""Chooses the facts of a cluster. `cib_builder` defines their syntax.

A change to this module changes the cluster of every seed. Afterward, check that the seeds in CI
still find the defects that `test_known_defects.py` plants.
"""

from __future__ import annotations

import random

Facts = tuple[str, ...]
"""A cluster, as lines in the style of crmsh. Separate lines make a cluster easy to shrink."""

SERVERS: tuple[Facts, ...] = (
    ("primitive app", "group web ip app"),
    ("primitive app", "group web app ip"),
    ("primitive app", "primitive stats", "group web ip app stats", "meta stats critical=false"),
    ("primitive app", "colocate app ip INFINITY", "order ip app"),
    ("primitive app", "colocate ip app INFINITY"),
    ("primitive app", "set ip app"),
    ("primitive app", "primitive data", "colocate app ip INFINITY", "colocate app data INFINITY"),
    ("clone app", "colocate ip app-clone INFINITY"),
    ("clone app", "meta app-clone clone-max=1", "colocate ip app-clone INFINITY"),
    ("promotable app", "colocate ip app-clone:Promoted INFINITY", "order app-clone:promote ip"),
    ("promotable app", "colocate ip app-clone:Promoted 2000"),
)
"""The ways to keep the application and the IP together. Each cluster has one of them."""

_EXTRAS: tuple[Facts, ...] = (
    ("primitive volume", "colocate APP volume INFINITY", "order volume APP"),
    ("primitive mount", "colocate mount APP INFINITY"),
    (
        "promotable disk",
        "primitive files",
        "colocate files disk-clone:Promoted INFINITY",
        "order disk-clone:promote files",
        "colocate APP files INFINITY",
        "order files APP",
    ),
    ("clone locks", "colocate APP locks-clone INFINITY", "order locks-clone APP"),
    ("clone license", "meta license-clone clone-max=1", "colocate APP license-clone INFINITY"),
    ("primitive exporter", "colocate exporter APP INFINITY", "meta exporter critical=false"),
    ("primitive exporter", "colocate exporter IP INFINITY influence=false"),
    (
        "primitive exporter",
        "primitive shipper",
        "group monitoring exporter shipper",
        "meta monitoring critical=false",
        "colocate monitoring APP INFINITY",
    ),
    ("clone proxy", "colocate IP proxy-clone:Promoted 2000"),
    ("primitive backup", "colocate backup IP 100"),
    ("primitive batch", "colocate batch IP -INFINITY"),
    ("primitive cache", "order cache APP"),
    ("primitive broker", "primitive queue", "set broker queue IP"),
    ("primitive ip2", "colocate ip2 IP INFINITY"),
    ("primitive ip2", "colocate ip2 APP INFINITY"),
    ("primitive ip2", "colocate ip2 IP -5000"),
)

OPTIONAL_RESOURCES = frozenset({"backup", "batch", "exporter", "proxy", "shipper", "stats"})
"""The resources that the clients are known not to need."""

# An explicit stickiness of 0 is absent, because setup only warns that manual moves can then fail.
_DEFAULTS: tuple[Facts, ...] = (
    (),
    ("defaults",),
    ("defaults", "default migration-threshold=3"),
    ("defaults", "default resource-stickiness=1"),
    ("defaults", "default resource-stickiness=100"),
)

_PATCHING = (
    "maintenance standby-node",
    "maintenance standby-node",
    "maintenance standby-node",
    "maintenance active-node",
    "maintenance cluster",
    "standby standby-node",
    "unmanage app",
    "unmanage ip",
)

ORDERS: tuple[Facts, ...] = (
    ("primitive late", "order ip late"),
    ("primitive late", "order IP late kind=Optional"),
    ("primitive late", "order IP late score=0"),
    ("primitive late", "order IP late kind=Serialize"),
    ("primitive late", "order late IP kind=Serialize"),
    ("primitive late", "order IP late symmetrical=false"),
    ("primitive late", "order late:stop IP:stop"),
    ("primitive late", "order late:stop IP:stop symmetrical=false"),
    ("primitive late", "order IP:stop late:stop"),
    ("primitive late", "order IP:stop late:start"),
    ("primitive late", "order late:stop IP:start"),
    ("primitive late", "order APP late"),
    ("primitive late", "sequence IP late"),
    ("primitive late", "sequence late IP"),
    ("primitive late", "sequence IP late sequential=false"),
    ("primitive late", "sequence late IP action=stop"),
    ("primitive late", "sequence IP late require-all=false"),
    ("clone late", "order IP late-clone"),
    ("promotable late", "order IP late-clone:promote"),
    ("promotable late", "order late-clone:demote IP:stop"),
    ("primitive late", "order IP late", "meta ip allow-migrate=true"),
    ("meta ip allow-migrate=true",),
)
"""Unusual orders. Some of them make a start depend on the IP's start, and some only seem to."""

_OPTIONS = {
    "node n3": 0.3,
    "fencing": 0.3,
    "property maintenance-mode=false": 0.3,
    "built on n1": 0.5,
    "comments in resources": 0.3,
    "comments in group": 0.5,
    "comments in primitive": 0.3,
    "comments in cluster_property_set": 0.3,
    "comments in meta_attributes": 0.3,
}
"""Independent facts, each with its probability."""


def generate(seed: int) -> Facts:
    """Return the facts of one cluster."""
    rng = random.Random(seed)  # noqa: S311 - not a secret
    facts = ["primitive ip", *rng.choice(SERVERS)]
    for extra in rng.sample(_EXTRAS, rng.randint(0, 3)):
        if extra[0] not in facts:
            facts += extra
    # The scheduler breaks ties by the order of the resources and the constraints.
    rng.shuffle(facts)
    facts += [fact for fact, probability in _OPTIONS.items() if rng.random() < probability]
    facts += rng.choice(_DEFAULTS)
    nodes = ["n1", "n2", "n3"] if "node n3" in facts else ["n1", "n2"]
    names = ["APP", "IP", *(name for (name,) in select(tuple(facts), "primitive"))]
    for _ in range(rng.choice((0, 0, 1, 2))):
        score = rng.choice(("50", "50", "INFINITY", "-INFINITY"))
        facts.append(f"locate {rng.choice(names)} {rng.choice(nodes)} {score}")
    # Each cluster gets only one manual move, because more clusters find more than more moves do.
    facts.append("then " + rng.choice(("move APP", "move IP", "ban APP", "ban IP", "standby")))
    facts.append("patching " + rng.choice(_PATCHING))
    facts += [f"also {fact}" for fact in rng.choice(ORDERS)]
    return tuple(facts)


def select(facts: Facts, *kinds: str) -> list[list[str]]:
    """Return the arguments of each fact whose first word is one of `kinds`."""
    return [arguments for kind, *arguments in map(str.split, facts) if kind in kinds]
