"""The demo's page in a real browser: its notices, its refresh and its buttons."""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import tempfile
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from eip_contract.history import OMISSION, HistoryEntry
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.wait import WebDriverWait

from tests.support.chromium import chromium
from tests.support.fake_fleet import (
    NOW,
    active_node,
    build_cluster,
    build_dashboard,
    build_fleet,
    build_fleet_after_failover,
    build_split_brain,
    standby_node,
)
from tests.support.prerequisites import require
from tests.support.recording_cluster import RecordingCluster
from tools.lab.demo import server as demo_server
from tools.lab.demo.scenarios import Demo
from tools.lab.demo.server import WidgetServer
from tools.lab.deployment import simulated_deployment
from tools.lab.timeline import Event

SIZES = {"phone": (390, 600), "desktop": (1200, 500)}
SERVED, NOTICE = "The client is served by n1", "the state is unknown"
CLIENT = SimpleNamespace(since=lambda *_: [Event(0.0, "client", "n1", "")])

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(300)]


class Page:
    """The page as a user sees and operates it."""

    def __init__(self, browser):
        self.browser, self.run = browser, browser.execute_script

    def resize(self, width, height):
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    @property
    def text(self):
        """The visible text."""
        return self.run("return document.body.innerText")

    def wait(self, condition):
        wait = WebDriverWait(self.browser, 60, 0.05, [StaleElementReferenceException])
        return wait.until(lambda _: condition())

    def wait_for(self, *parts):
        self.wait(lambda: all(part in self.text for part in parts))

    def find_button(self, label):
        return self.browser.find_element(By.XPATH, f"//button[.='{label}']")

    def press(self, label):
        self.wait(lambda: self.find_button(label).is_displayed())
        self.run("arguments[0].scrollIntoView({block: 'center'})", self.find_button(label))
        self.find_button(label).click()

    def is_in_window(self, text):
        """Return True if the paragraph with this text can be seen without scrolling."""
        paragraph = self.browser.find_element(By.XPATH, f"//p[contains(., '{text}')]")
        box = self.run("return arguments[0].getBoundingClientRect().toJSON()", paragraph)
        width, height = self.run("return [innerWidth, innerHeight]")
        is_inside = box["top"] >= 0 and box["bottom"] <= height and box["right"] <= width
        return is_inside and paragraph.is_displayed()


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    for name in ("chromium", "chromedriver"):
        require(name, available=shutil.which(name) is not None)
    driver = chromium(tmp_path_factory.mktemp("profile"))
    yield driver
    driver.quit()


@pytest.fixture(params=SIZES)
def page(request, browser):
    page = Page(browser)
    page.resize(*SIZES[request.param])
    yield page
    browser.get("about:blank")


@pytest.fixture(scope="module")
def deployment():
    # The path of pytest's temporary directory is too long for the agents' sockets.
    with tempfile.TemporaryDirectory() as folder, simulated_deployment(Path(folder)) as started:
        Demo(started).wait_for_steady_state()
        started.cluster.wait_until(
            lambda: json.loads(started.aws.invoke("Reconciler", {}).response or "{}").get(
                "clusters"
            ),
            "the reconciler has checked the cluster",
            120,
        )
        yield started


@pytest.fixture
def aws(deployment):
    return deployment.aws


@pytest.fixture
def dashboard(aws, monkeypatch):
    """Render the real dashboard from the attribute `fleet`, which a test can replace."""
    source = SimpleNamespace(fleet=build_fleet_after_failover())
    arn = aws.functions.get("ReadOnlyApi").spec.arn
    monkeypatch.setattr(
        demo_server,
        "fetch_markup",
        lambda _, event: build_dashboard(source.fleet).render(event, arn),
    )
    return source


@pytest.fixture
def server(aws):
    with WidgetServer(aws, 0, RecordingCluster(), CLIENT) as widget_server:
        yield widget_server


def assert_notice_and_no_claim(page):
    page.wait_for(NOTICE)
    assert page.is_in_window(NOTICE)
    for claim in ("served by", "Active node", "Faults:"):
        assert claim not in page.text


@pytest.mark.usefixtures("dashboard")
def test_page_makes_no_claim_while_the_demo_is_stopped_and_works_after_a_restart(page, aws):
    with WidgetServer(aws, 0, RecordingCluster(), CLIENT) as first:
        page.browser.get(first.url)
        page.wait_for(SERVED, "Active node", "Faults: none")
        page.run("scrollTo(0, 10000)")
    assert_notice_and_no_claim(page)
    cluster = RecordingCluster()
    with WidgetServer(aws, first.server_address[1], cluster, CLIENT):
        page.wait_for(SERVED, "Active node")
        page.wait(lambda: NOTICE not in page.text)
        page.press("Power off n2")
        page.wait_for("Faults: n2 is powered off.")
    assert cluster.calls == ["power_off n2"]


@pytest.mark.usefixtures("dashboard")
@pytest.mark.parametrize("failure", ["hangs", "returns an error"])
def test_page_makes_no_claim_while_the_server_fails_and_recovers(
    page, server, monkeypatch, failure
):
    page.browser.get(server.url)
    page.wait_for(SERVED, "Active node")
    repaired = threading.Event()

    def fail(handler):
        if failure == "hangs":
            repaired.wait(120)
        handler.send_error(500)

    with monkeypatch.context() as patch, contextlib.ExitStack() as stack:
        stack.callback(repaired.set)
        patch.setattr(server.RequestHandlerClass, "do_GET", fail)
        assert_notice_and_no_claim(page)
    page.wait_for(SERVED, "Active node")
    page.wait(lambda: NOTICE not in page.text)


def test_page_names_a_failure_of_lambda_and_recovers(page, server, aws, capfd):
    page.browser.get(server.url)
    page.wait_for("Active node")
    fault = aws.faults.set("throttle", principal="operator", service="lambda")
    try:
        page.wait_for("The dashboard is unavailable", "TooManyRequestsException", SERVED)
        assert "Active node" not in page.text
    finally:
        fault.clear()
    page.wait_for("Active node")
    assert "Traceback" not in capfd.readouterr().err


def test_refresh_keeps_scrolling_selection_and_focus_when_a_problem_appears(
    page, server, dashboard
):
    page.browser.get(server.url)
    # The table also has to scroll on a desktop.
    page.run("document.styleSheets[0].insertRule('.nodes table {min-width: 2000px}')")
    page.run(
        "arguments[0].focus();"
        "document.querySelector('.nodes').scrollLeft = 150;"
        "getSelection().selectAllChildren(document.querySelector('.nodes td'));"
        "scrollTo(0, 120)",
        page.find_button("Refresh"),
    )
    read_view = (
        "return [scrollY, document.querySelector('.nodes').scrollLeft,"
        "getSelection().toString(), document.activeElement.textContent]"
    )
    assert page.run(read_view) == [120, 150, "n1", "Refresh"]
    dashboard.fleet = build_fleet(build_split_brain("web"))
    page.wait_for("split-brain")
    assert page.run(read_view) == [120, 150, "n1", "Refresh"]
    dashboard.fleet = build_fleet_after_failover()
    ActionChains(page.browser).send_keys(Keys.ENTER).perform()
    page.wait(lambda: "split-brain" not in page.text)
    assert page.run(read_view) == [120, 150, "n1", "Refresh"]


@pytest.mark.usefixtures("dashboard")
def test_buttons_keep_their_place_and_the_focus_when_the_state_changes(page, server):
    page.browser.get(server.url)
    list_buttons = (
        "return [...document.querySelectorAll('#faults button')]"
        ".map((each) => [each.textContent, each.offsetLeft, each.offsetTop])"
    )
    before = page.run(list_buttons)
    page.run("arguments[0].focus()", page.find_button("Block AWS on n2"))
    server.fault_panel.set_fault("power n1", is_active=True)  # As from another tab.
    page.wait_for("Faults: n1 is powered off.")
    ActionChains(page.browser).send_keys(Keys.ENTER).perform()
    page.wait_for("Faults: n1 is powered off; AWS is blocked on n2.")
    assert page.run("return document.activeElement.textContent") == "Block AWS on n2"
    assert page.run(list_buttons) == before
    assert page.run("return document.documentElement.scrollWidth <= innerWidth")


@pytest.mark.usefixtures("dashboard")
def test_repeated_click_and_outdated_page_do_what_the_label_says(page, server):
    page.browser.get(server.url)
    ActionChains(page.browser).double_click(page.find_button("Power off n1")).perform()
    page.wait_for("Faults: n1 is powered off.")
    ActionChains(page.browser).click().perform()
    server.fault_panel.set_fault("aws n1", is_active=True)  # As from another tab.
    page.press("Block AWS on n1")
    page.press("Start Corosync on n1")
    page.wait_for('"Start Corosync on n1" failed: n1 is powered off.')
    assert server.fault_panel.cluster.calls == ["power_off n1", "block_aws n1 blackhole"]


@pytest.mark.usefixtures("dashboard")
def test_link_works_by_keyboard_keeps_the_theme_and_offers_no_overview(page, server):
    page.browser.get(f"{server.url}?theme=dark")

    def tab_reaches_link():
        ActionChains(page.browser).send_keys(Keys.TAB).perform()
        return page.run("return document.activeElement.textContent") == "Refresh"

    page.wait(tab_reaches_link)
    ActionChains(page.browser).send_keys(Keys.ENTER).perform()
    page.wait(lambda: page.browser.find_elements(By.CSS_SELECTOR, "[name=shown][value=web]"))
    assert "Recent history" in page.text
    assert "All clusters" not in page.text
    assert page.browser.find_elements(By.CSS_SELECTOR, ".eip.dark")
    assert page.run("return getComputedStyle(document.body).backgroundColor") == "rgb(15, 27, 42)"


def read_entry_numbers(page):
    return [int(each) for each in re.findall(r"entry (\d+)", page.text)]


def test_history_turns_one_page_for_a_double_click_and_turns_back(page, server, dashboard):
    entries = tuple(
        HistoryEntry("web", n, "*", 0, NOW - 1000 * n, "update", f"entry {n}", {}, "silence")
        for n in range(45)
    )
    dashboard.fleet = build_fleet(build_cluster("web"), lines={"web": entries})
    page.browser.get(server.url)
    for label, first in (("Older entries →", 10), ("Older entries →", 20), ("← Newer entries", 10)):
        page.press(label)
        page.wait(lambda first=first: read_entry_numbers(page) == [*range(first, first + 10)])
        # This is the second half of a double click, on a page that has loaded in between.
        click = "arguments[0].dispatchEvent(new MouseEvent('click', arguments[1]))"
        page.run(
            "window.submits = 0; document.onsubmit = () => void submits++;" + click,
            page.find_button(label),
            {"detail": 2, "bubbles": True, "cancelable": True},
        )
        assert page.run("return submits") == 0
    page.press("← Newer entries")
    page.wait(lambda: read_entry_numbers(page) == [*range(10)])
    assert "Newer entries" not in page.text


@pytest.mark.parametrize("troubled", ["api", "db", "web"])
def test_fleet_keeps_focus_and_selection_when_its_order_changes(page, server, dashboard, troubled):
    clusters = {name: build_cluster(name) for name in ("api", "db", "web")}
    dashboard.fleet = healthy = build_fleet(*clusters.values())
    page.browser.get(server.url)
    page.run(
        "arguments[0].focus();"
        "getSelection().selectAllChildren(arguments[1].closest('tr').cells[2])",
        *map(page.find_button, ("web", "db")),
    )
    read_view = "return [getSelection().toString().trim(), document.activeElement.textContent]"
    expected = [clusters["db"].state.addresses["eip"].ip, "web"]
    assert page.run(read_view) == expected
    dashboard.fleet = build_fleet(*(clusters | {troubled: build_split_brain(troubled)}).values())
    page.wait_for("split-brain")
    assert page.run(read_view) == expected
    assert page.run("return document.querySelector('.clusters button').textContent") == troubled
    dashboard.fleet = healthy
    page.wait(lambda: "split-brain" not in page.text)
    assert page.run(read_view) == expected


def test_outage_begins_with_the_last_report_of_service(page, server, dashboard):
    """The node has reported 57 s ago, but its peer has seen it serve until 2 s ago."""
    failed = {"could_run": False, "failed_resource": "nginx"}
    steps = {"served": 600_000, "lost": 1_000, "broken": 2_000}
    peer = standby_node(suspects={"n1": 1_000}, members=("n2",), seen_ms_ago=steps, **failed)
    dashboard.fleet = build_fleet(build_cluster("web", active_node(ago_ms=57_000), peer))
    page.browser.get(server.url)
    page.wait_for("DOWN")
    assert re.search(r"own for [123] s", page.text), page.text


def test_fallback_moves_the_ip_after_the_arbiter_is_taken_down(browser, deployment, capfd):
    page = Page(browser)
    demo, aws = Demo(deployment), deployment.aws
    demo.wait_for_steady_state()
    with (
        demo.timeline.run_client(deployment.probe_client),
        WidgetServer(aws, 0, deployment.cluster, demo.timeline) as server,
    ):
        page.resize(*SIZES["phone"])
        browser.get(server.url)
        page.wait_for(f"The client is served by {demo.active}")
        started_at = time.monotonic()
        page.press("Take the arbiter down")
        page.press(f"Power off {demo.active}")
        page.wait_for(f"served by {demo.standby}", "Lambda did not run the dashboard")
        for size in SIZES.values():
            page.resize(*size)
            assert page.is_in_window(f"served by {demo.standby}")
            assert "the arbiter is down" in page.text.partition("Faults:")[2]
            assert "Active node" not in page.text
        movers = [move.principal for move in aws.journal.moves(since=started_at)]
        assert movers == [deployment.world.nodes[demo.standby].principal]
        page.press("Restore the arbiter")
        page.wait_for(f"Faults: {demo.active} is powered off.", "Active node")

        def is_recorded():
            summary, _, history = page.text.partition("Recent history")
            # The dead node's last reports arrive only now, and must not make it look alive.
            assert not ("is ok" in summary and f"on {demo.standby}" in summary), summary
            return "fallback" in history and "Interrupted for" in history

        page.wait(is_recorded)
        assert page.text.count(OMISSION) == 1
        assert "takeover" not in page.text
        browser.get("about:blank")
    assert "Traceback" not in capfd.readouterr().err
