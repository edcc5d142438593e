"""Tests that the Prometheus rules, the Grafana dashboard and the docs match the agent's metrics."""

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

from tests import ROOT
from tests.support.agent.fake_node import wait_until
from tests.support.agent.metrics import export_metrics, free_port, scrape
from tests.support.prerequisites import require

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


def parse_series(text: str) -> Series:
    """Return the name and the labels of a time series."""
    name, _, labels = text.partition("{")
    return name, dict(re.findall(r'(\w+)="([^"]*)"', labels))


def list_exported_series(folder: Path) -> list[Series]:
    return [
        parse_series(line)
        for line in export_metrics(folder).splitlines()
        if not line.startswith("#")
    ]


def test_rules_pass_their_promtool_tests() -> None:
    require(
        "promtool (Debian's package prometheus)", available=shutil.which("promtool") is not None
    )
    command = ["promtool", "test", "rules", str(TESTS)]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert result.returncode == 0, result.stderr


def test_promtool_tests_use_only_series_that_the_agent_exports(tmp_path: Path) -> None:
    known = list_exported_series(tmp_path)
    keys = {name: set(labels) for name, labels in known}
    label_values = {(name, k, v) for name, labels in known for k, v in labels.items()}
    inputs = [s["series"] for test in yaml.safe_load(TESTS.read_text())["tests"]
             for s in test["input_series"]]  # fmt: skip
    assert inputs
    for name, labels in map(parse_series, inputs):
        # Prometheus adds target labels such as these when it scrapes the agent.
        assert keys[name] == set(labels) - {"instance", "env"}, name
        for key in labels.keys() & {"call", "state"}:
            assert (name, key, labels[key]) in label_values


def test_every_alert_waits_longer_than_a_failover_and_links_to_runbook() -> None:
    headings = re.findall(r"^#+ (.+)$", (ROOT / "docs/runbook.md").read_text(), re.MULTILINE)
    anchors = {re.sub(r"[^\w -]", "", text).lower().replace(" ", "-") for text in headings}
    for rule in ALERTS:
        page, _, anchor = rule["annotations"]["runbook_url"].partition("#")
        assert (page, anchor in anchors) == ("docs/runbook.md", True), rule["alert"]
        assert int(rule["for"].removesuffix("m")) >= 2


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start Prometheus with one scrape of an agent and one firing alert, and yield its URL."""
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
        wait_until(lambda: scrape(port), "Prometheus responds", 60)
        yield f"http://{address}"
    finally:
        process.kill()
        process.wait(10)


QUERIES = [(panel["title"], t["expr"]) for panel in DASHBOARD["panels"] for t in panel["targets"]]


@pytest.mark.parametrize(("title", "query"), QUERIES, ids=[title for title, _ in QUERIES])
def test_every_panel_query_returns_data(prometheus: str, title: str, query: str) -> None:
    query = query.replace("$cluster", "web|db")
    command = ["promtool", "query", "instant", "--format=json", prometheus, query]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout), title


def test_dashboard_lists_clusters_from_info_metric() -> None:
    variables: dict[str, Any] = {v["name"]: v for v in DASHBOARD["templating"]["list"]}
    query = variables["cluster"]["query"]
    assert query == f"label_values({PREFIX}info, cluster_id)"


def test_docs_list_every_metric_and_alert(tmp_path: Path) -> None:
    labels = {
        name: set(label_names) - {"cluster_id", "node_name"}
        for name, label_names in list_exported_series(tmp_path)
    }
    reference = (ROOT / "docs/reference/api-and-metrics.md").read_text()
    rows = re.findall(rf"^\| `({PREFIX}\w+)` \| (.*?) ?\| (.+) \|$", reference, re.MULTILINE)
    assert {name: description for name, _, description in rows} == {
        f"{PREFIX}{name}": description for name, description in METRICS.items()
    }
    assert {name: set(re.findall(r"\w+", label_names)) for name, label_names, _ in rows} == labels
    documented = re.findall(r"^\| `(Eip\w+)` \| .+ \| (\w+) \| (\w+) \|$", PAGE, re.MULTILINE)
    assert documented == [(a["alert"], a["for"], a["labels"]["severity"]) for a in ALERTS]
