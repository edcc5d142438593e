"""Tests for the dashboard in a real browser, including the demo's fault panel.

`python -m tests.support.screenshots` saves screenshots of the dashboard.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE
from selenium.common.exceptions import NoSuchElementException, StaleElementReferenceException
from selenium.webdriver import Chrome
from selenium.webdriver.common.by import By

from tests import ROOT
from tests.support.builders import node_report
from tests.support.chromium import chromium
from tests.support.dashboard_states import (
    LONG_CLUSTER,
    LONG_NODES,
    STATES,
    build_fleet_with_long_names,
)
from tests.support.fake_fleet import (
    build_fleet,
    build_fleet_after_failover,
    build_healthy_clusters,
    build_unhealthy_clusters,
)
from tests.support.prerequisites import require
from tests.support.screenshots import show
from tools.lab.demo.server import WidgetServer
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

PHONE, DESKTOP = (390, 844), (1400, 900)
XSS_PAYLOAD = "<img src=x onerror=document.title='owned'><script>document.title='owned'</script>"

pytestmark = pytest.mark.timeout(180)


@pytest.fixture(scope="module", autouse=True)
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chrome]:
    for name in ("chromium", "chromedriver"):
        require(name, available=shutil.which(name) is not None)
    driver = chromium(tmp_path_factory.mktemp("profile"))
    yield driver
    driver.quit()


def eventually(condition: Callable[[], Any], seconds: float = 40) -> Any:
    """Poll until the condition returns a truthy value, and return that value.

    The page refreshes its elements, so an element may be gone by the time it is used.
    """
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(StaleElementReferenceException, NoSuchElementException):
            if result := condition():
                return result
        time.sleep(0.1)
    raise AssertionError(f"not within {seconds} s")


def text(browser: Chrome) -> str:
    """Return the text of the page, and wait if the browser is between two pages."""
    return str(eventually(lambda: browser.find_element(By.TAG_NAME, "body").text))


def wait_for_text(browser: Chrome, *parts: str, seconds: float = 40) -> None:
    """Wait until the page shows all of the given strings."""
    eventually(lambda: all(part in text(browser) for part in parts), seconds)


def press(browser: Chrome, label: str) -> None:
    """Click the button with this label, and retry if a refresh has just replaced the button."""

    def try_click() -> bool:
        for button in browser.find_elements(By.TAG_NAME, "button"):
            if button.text == label:
                button.click()
                return True
        return False

    eventually(try_click)


def fits_window(browser: Chrome) -> bool:
    """Return True if the page needs no horizontal scrolling."""
    script = "return document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    return bool(browser.execute_script(script))


@pytest.fixture(scope="module")
def demo() -> Iterator[str]:
    """Start the demo as `make demo ARGS=--serve` does, and yield the URL of its page."""
    # The demo does not use pytest's temporary directory, whose path is too long for the agents'
    # sockets.
    process = subprocess.Popen(
        [sys.executable, "-m", "tools.lab", "demo", "--serve"],
        cwd=ROOT,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        assert process.stdout is not None
        url_line = next(line for line in process.stdout if "Open the dashboard: " in line)
        yield url_line.split()[-1]
    finally:
        process.terminate()
        assert process.wait(30) in (0, 128 + 15)


def active_node(browser: Chrome) -> tuple[str, str]:
    """Return the names of the active node and the standby node."""
    match = eventually(lambda: re.search(r"203\.0\.113\.1\s+(n[12])\s+yes", text(browser)))
    return match[1], {"n1": "n2", "n2": "n1"}[match[1]]


def test_demo_shows_a_failover_after_the_active_node_is_powered_off(
    demo: str, browser: Chrome
) -> None:
    browser.set_window_size(*DESKTOP)
    browser.get(demo)
    wait_for_text(browser, "no obstacle to a failover")
    active, standby = active_node(browser)
    wait_for_text(browser, f"The client is served by {active}. Last gap: none.")
    press(browser, f"Power off {active}")
    eventually(lambda: active_node(browser)[0] == standby)
    served = rf"The client is served by {standby}\. Last gap: ([0-9.]+) s\."
    assert float(eventually(lambda: re.search(served, text(browser)))[1]) > 1
    wait_for_text(browser, f"Power on {active}", f"{active} stopped reporting")
    press(browser, f"Power on {active}")
    wait_for_text(browser, "no obstacle to a failover", f"Power off {active}")


@pytest.mark.parametrize("size", [PHONE, DESKTOP], ids=["phone", "desk"])
@pytest.mark.parametrize("theme", ["light", "dark"])
def test_pages_fit_window_and_unhealthy_clusters_are_visible_without_scrolling(
    browser: Chrome, tmp_path: Path, size: tuple[int, int], theme: str
) -> None:
    names = ("", *(record.cluster_id for record in build_unhealthy_clusters()))
    clusters = build_fleet(*build_unhealthy_clusters(), *build_healthy_clusters(295))
    for name in names:
        show(browser, clusters, tmp_path, size=size, theme=theme, cluster=name)
        assert fits_window(browser), name
        if name == "":
            last = browser.find_elements(By.CSS_SELECTOR, "td .warn.state, td .bad.state")[-1]
            assert last.text == "at risk"
            assert last.rect["y"] < size[1]


BOTH_SIZES = pytest.mark.parametrize("size", [PHONE, DESKTOP], ids=["phone", "desk"])
CLIPPED_TEXT_SCRIPT = """
return [...document.querySelectorAll(".eip, .eip div, .eip td, .eip p")]
  .filter((each) => each.clientWidth && each.scrollWidth > each.clientWidth + 1)
  .map((each) => each.textContent.slice(0, 80))
"""


@BOTH_SIZES
@pytest.mark.parametrize(
    ("state", "expected", "false_claim"),
    [
        ("table unreadable", "It is unknown whether the services run", "keep running"),
        ("after a failover", "Ongoing for at least 7 s.", "Started"),
        ("all nodes silent", "n1 (last known)", "Down for"),
        ("unknown cluster", "knows no cluster with that name", "at risk"),
        ("move in progress", "A move of 203.0.113.10 to n2 is in progress.", "EC2"),
        ("Corosync stopped after the service", "run as root on n1", "run as root on n2"),
    ],
)
def test_page_shows_what_is_known_and_no_false_claim(
    browser: Chrome,
    tmp_path: Path,
    *,
    size: tuple[int, int],
    state: str,
    expected: str,
    false_claim: str,
) -> None:
    show(browser, STATES[state], tmp_path, size=size, cluster="web")
    assert expected in text(browser)
    assert false_claim not in text(browser)


@BOTH_SIZES
def test_no_state_has_text_that_is_cut_off(
    browser: Chrome, tmp_path: Path, size: tuple[int, int]
) -> None:
    for state, fleet in STATES.items():
        for cluster in ("", "web"):
            show(browser, fleet, tmp_path, size=size, cluster=cluster)
            assert browser.execute_script(CLIPPED_TEXT_SCRIPT) == [], (state, cluster)


@pytest.mark.parametrize("width", [320, PHONE[0], 700, 910, 1120, DESKTOP[0]])
@pytest.mark.parametrize("cluster", ["", LONG_CLUSTER], ids=["overview", "cluster"])
def test_long_names_are_complete_and_leave_room_for_the_problem(
    browser: Chrome, tmp_path: Path, width: int, cluster: str
) -> None:
    show(browser, build_fleet_with_long_names(), tmp_path, size=(width, 900), cluster=cluster)
    assert fits_window(browser)
    assert browser.execute_script(CLIPPED_TEXT_SCRIPT) == []
    assert all(name in text(browser) for name in (LONG_CLUSTER, *LONG_NODES))
    problem = browser.find_element(By.CSS_SELECTOR, ".clusters td:last-child, .problem")
    assert problem.rect["width"] >= max(230, width / 4)


@BOTH_SIZES
def test_move_in_the_history_leads_with_its_interruption(
    browser: Chrome, tmp_path: Path, size: tuple[int, int]
) -> None:
    show(browser, build_fleet_after_failover(), tmp_path, size=size)
    event = browser.find_element(By.CSS_SELECTOR, ".history td:last-child")
    summary, message = event.text.splitlines()
    assert summary.startswith("Interrupted for about 36 s: n1 became unreachable")
    assert message.startswith("n2 gets 203.0.113.10")


def test_markup_from_node_is_shown_as_text_in_browser(browser: Chrome, tmp_path: Path) -> None:
    with AwsEmulator(ROOT / "template.yaml", work_dir=tmp_path / "aws", minute_seconds=0) as aws:
        world = World(aws, tmp_path / "metadata", cluster_id="web", node_names=("n1",))
        node = world.nodes["n1"]
        detail = node_report(1, health_failures=(XSS_PAYLOAD[:48], XSS_PAYLOAD[48:])).to_detail()
        detail["instance_id"] = node.instance_id
        invocations: list[Any] = []
        aws.subscribe_to_invocations(invocations.append)
        aws.client("events", "n1").put_events(
            Entries=[
                {
                    "EventBusName": aws.outputs["BusName"],
                    "Source": build_event_source(
                        "aws", aws.region, aws.account_id, node.instance_id
                    ),
                    "DetailType": DETAIL_TYPE,
                    "Detail": json.dumps(detail),
                }
            ]
        )
        eventually(lambda: invocations)
        assert invocations[0].error is None
        with WidgetServer(aws) as server:
            browser.get(server.url)
            wait_for_text(browser, "is unhealthy: its agent reports “(img src=x")
            assert browser.title == "EIP Arbiter demo"
            assert browser.find_elements(By.CSS_SELECTOR, ".eip img, .eip script") == []
