"""An operator does ordinary work on a cluster that has migrated. See `harness.chores`.

CHORES_SEED and CHORES_COUNT select the random chores. CHORES replays a variant and its chores
instead, as in CHORES="redis refresh:12 move:7". With CHORES_STOCK=1, the cluster keeps its stock
agent, which shows whether a violation is the product's fault. Progress goes to build/cluster-logs/.
"""

from __future__ import annotations

import os
import re
import time
from collections import defaultdict
from math import inf

import pytest

from tests.cluster.harness import LOG_FOLDER
from tests.cluster.harness.checks import Limits, Violation
from tests.cluster.harness.chores.catalog import CHORES, draw_chores, migrate_cluster
from tests.cluster.harness.chores.invariants import do_chore
from tests.cluster.harness.chores.known_defects import KNOWN_DEFECTS, find_known_defect
from tests.cluster.harness.scenario import Case, KnownDefect, build_marks
from tests.cluster.harness.variants import VARIANTS
from tests.support.real_cluster.order import MEDIA_SERVER

SEED = int(os.environ.get("CHORES_SEED", "1"))
COUNT = int(os.environ.get("CHORES_COUNT", "5"))
REPLAY = os.environ.get("CHORES", "").strip()
KEEPS_STOCK_AGENT = os.environ.get("CHORES_STOCK") == "1"
RANDOM_VARIANTS = "unordered-defaults", "hardened-overlay", "redis"
SPEEDUPS = {
    "app": "crm_resource -r app -p delay -v 1; crm_resource --wait",
    "redis": "pcs resource update redis op monitor interval=7s role=Promoted timeout=60s",
}
"""The commands that keep the chores from waiting for a service's timers."""


def build_parameter(name, script, known_defect=None):
    variant, *words = script.split()
    assert variant in VARIANTS, f"CHORES must begin with a variant, such as redis: {variant}"
    invalid = [word for word in words if not re.fullmatch(rf"({'|'.join(CHORES)}):\d+", word)]
    assert words, "There are no chores to do"
    assert not invalid, f"These are not NAME:NUMBER: {invalid}. The names are: {', '.join(CHORES)}"
    agent = "aws-vpc-move-ip" if VARIANTS[variant].has_overlay_ip else "default-awseip"
    limits = Limits(inf, inf, inf, inf, inf)  # Each chore has its own.
    case = Case(variant, limits, migrates_from=agent, known_defect=known_defect)
    marks = [pytest.mark.timeout(600 + 120 * len(words)), *build_marks(case)]
    return pytest.param(case, words, id=name, marks=marks)


def list_runs():
    if REPLAY:
        return [build_parameter("replay", REPLAY)]
    scripts = {
        each: draw_chores(VARIANTS[each], f"{SEED} {each}", COUNT) for each in RANDOM_VARIANTS
    }
    return [build_parameter(each, " ".join([each, *words])) for each, words in scripts.items()]


def list_known_defects():
    return [
        build_parameter(
            name, each.replay, KnownDefect(each.reason, each.checks[0], each.checks[1:])
        )
        for name, each in KNOWN_DEFECTS.items()
        if each.replay
    ]


def prepare(cluster):
    cluster.world.metadata_lag_seconds = 2.0
    cluster.machines.install("/usr/lib/ocf/resource.d/lab/media", MEDIA_SERVER, 0o755)
    hosts = "".join(f"{cluster.machines.address(node)} {node}\n" for node in cluster.nodes)
    for node in cluster.nodes:  # crmsh silently skips a node that it cannot ping.
        cluster.machines.shell(node, f"echo '{hosts}' >> /etc/hosts")
    if command := SPEEDUPS.get(cluster.service.resource):
        cluster.run(command)
        cluster.wait_until_ready()
    if not KEEPS_STOCK_AGENT:
        migrate_cluster(cluster)


def do_chores(cluster, case, words, report):
    """Return the violations by the name of their known defect, which is None for a new fault."""
    cluster.log(f'To replay all chores: CHORES="{case.variant} {" ".join(words)}"')
    prepare(cluster)
    found = defaultdict(list)
    for count, word in enumerate(words, 1):
        op, cost = do_chore(cluster, word)
        report(f"{word}: {'; '.join(op.steps)}\n    {cost}")
        replay = f'\n    Replay: CHORES="{case.variant} {" ".join(words[:count])}"'
        for each in op.violations:
            defect = find_known_defect(op.steps, each)
            report(f"    {defect or 'VIOLATION'}: {each.check}: {each.text}")
            found[defect].append(Violation(each.check, each.text + replay))
        if not cost:  # No client is served.
            break
    return found


@pytest.fixture
def report(request):
    """Return a function that writes a line to the run's log immediately."""
    LOG_FOLDER.mkdir(parents=True, exist_ok=True)
    name = f"chores-{request.node.callspec.id}{'-stock' * KEEPS_STOCK_AGENT}.log"
    with (LOG_FOLDER / name).open("w", buffering=1) as log:
        yield lambda line: print(time.strftime("%T"), line, file=log)


@pytest.mark.parametrize(("case", "words"), list_runs())
def test_chores_cost_no_more_than_with_the_stock_agent(cluster, case, words, report):
    case.raise_for(do_chores(cluster, case, words, report)[None])


@pytest.mark.parametrize(("case", "words"), list_known_defects())
def test_known_defect_is_found(cluster, case, words, report, request):
    found = do_chores(cluster, case, words, report)
    assert found[None] == []
    case.raise_for(found[request.node.callspec.id])
