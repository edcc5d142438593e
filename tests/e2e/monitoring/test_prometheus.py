"""The alert rules, the dashboard and the docs, held against what an agent exports."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from eip_agent.metrics import METRICS, PREFIX

from tests.support.agent.fake_node import wait_until
from tests.support.agent.metrics import export_metrics, free_port, scrape
from tests.support.prerequisites import require

ROOT = Path(__file__).parents[3]
RULES, TESTS = (ROOT / "examples/prometheus" / name for name in ("rules.yml", "rules.test.yml"))
DASHBOARD = json.loads((ROOT / "examples/grafana/agents.json").read_text())
PAGE = (ROOT / "docs/monitoring.md").read_text()
ALERTS = [
    rule
    for group in yaml.safe_load(RULES.read_text())["groups"]
    for rule in group["rules"]
    if "alert" in rule
]
Series = tuple[str, dict[str, str]]


def series(text: str) -> Series:
    """The name and the labels of one series."""
    name, _, labels = text.partition("{")
    return name, dict(re.findall(r'(\w+)="([^"]*)"', labels))


def exported(folder: Path) -> list[Series]:
    return [
        series(line) for line in export_metrics(folder).splitlines() if not line.startswith("#")
    ]


def test_the_rules_do_as_their_own_tests_say() -> None:
    require(
        "promtool (Debian's package prometheus)", available=shutil.which("promtool") is not None
    )
    command = ["promtool", "test", "rules", str(TESTS)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stderr


def test_those_tests_feed_the_rules_with_what_an_agent_exports(tmp_path: Path) -> None:
    known = exported(tmp_path)
    keys = {name: set(labels) for name, labels in known}
    fixed = {(name, k, v) for name, labels in known for k, v in labels.items()}
    given = [s["series"] for test in yaml.safe_load(TESTS.read_text())["tests"]
             for s in test["input_series"]]  # fmt: skip
    assert given
    for name, labels in map(series, given):
        # Prometheus adds these two, or others, where it finds the agent.
        assert keys[name] == set(labels) - {"instance", "env"}, name
        for key in labels.keys() & {"call", "state"}:
            assert (name, key, labels[key]) in fixed


def test_every_alert_outlasts_a_failover_and_leads_to_the_runbook() -> None:
    headings = re.findall(r"^#+ (.+)$", (ROOT / "docs/runbook.md").read_text(), re.MULTILINE)
    anchors = {re.sub(r"[^\w -]", "", text).lower().replace(" ", "-") for text in headings}
    for rule in ALERTS:
        page, _, anchor = rule["annotations"]["runbook_url"].partition("#")
        assert (page, anchor in anchors) == ("docs/runbook.md", True), rule["alert"]
        assert int(rule["for"].removesuffix("m")) >= 2


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A real one that has scraped one agent once, and one alert of the rules."""
    require("Debian's package prometheus", available=shutil.which("prometheus") is not None)
    folder, now = tmp_path_factory.mktemp("prometheus"), int(time.time()) - 1
    alert = 'ALERTS{alertname="EipSplitView",alertstate="firing",cluster_id="web"} 1\n'
    text = export_metrics(folder).replace("# EOF", f"# TYPE ALERTS gauge\n{alert}# EOF")
    text = re.sub(r"(_timestamp_seconds\{.*\}) \d+", rf"\1 {now:.0f}", text)
    (folder / "text").write_text(re.sub(r"^([^#].*)$", rf"\1 {now:.0f}", text, flags=re.MULTILINE))
    blocks = folder / "blocks"
    create = ["promtool", "tsdb", "create-blocks-from", "openmetrics"]
    subprocess.run([*create, folder / "text", blocks], check=True, capture_output=True, timeout=60)
    (folder / "config").write_text("{}")
    address = f"127.0.0.1:{(port := free_port())}"
    process = subprocess.Popen(
        ["prometheus", f"--config.file={folder / 'config'}", f"--storage.tsdb.path={blocks}",
         f"--web.listen-address={address}"], stderr=subprocess.DEVNULL,
    )  # fmt: skip
    try:
        wait_until(lambda: scrape(port), "Prometheus answers", 60)
        yield f"http://{address}"
    finally:
        process.kill()
        process.wait(10)


QUERIES = [(panel["title"], t["expr"]) for panel in DASHBOARD["panels"] for t in panel["targets"]]


@pytest.mark.parametrize(("title", "query"), QUERIES, ids=[title for title, _ in QUERIES])
def test_every_panel_shows_something(prometheus: str, title: str, query: str) -> None:
    query = query.replace("$cluster", "web|db")
    command = ["promtool", "query", "instant", "--format=json", prometheus, query]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout), title


def test_the_dashboard_asks_for_the_clusters_by_a_metric_that_there_is() -> None:
    variables: dict[str, Any] = {v["name"]: v for v in DASHBOARD["templating"]["list"]}
    asked = variables["cluster"]["query"]
    assert asked == f"label_values({PREFIX}info, cluster_id)"


def test_the_page_has_every_metric_and_every_alert(tmp_path: Path) -> None:
    labels = {name: set(found) - {"cluster_id", "node_name"} for name, found in exported(tmp_path)}
    reference = (ROOT / "docs/reference/api-and-metrics.md").read_text()
    rows = re.findall(rf"^\| `({PREFIX}\w+)` \| (.*?) ?\| (.+) \|$", reference, re.MULTILINE)
    assert {name: said for name, _, said in rows} == {
        f"{PREFIX}{name}": said for name, said in METRICS.items()
    }
    assert {name: set(re.findall(r"\w+", found)) for name, found, _ in rows} == labels
    told = re.findall(r"^\| `(Eip\w+)` \| .+ \| (\w+) \| (\w+) \|$", PAGE, re.MULTILINE)
    assert told == [(a["alert"], a["for"], a["labels"]["severity"]) for a in ALERTS]
