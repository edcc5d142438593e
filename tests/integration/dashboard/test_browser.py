"""The dashboard in a real browser: buttons are pressed, and the address moves.

`make screenshots` keeps pictures of it.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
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
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from support.builders import node_report
from support.fake_fleet import fleet, ill, well
from support.screenshots import show

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.world import World
from lab.serve import WidgetServer

ROOT = Path(__file__).parents[3]
PHONE, DESK = (390, 844), (1400, 900)
HOSTILE = "<img src=x onerror=document.title='owned'><script>document.title='owned'</script>"

pytestmark = [pytest.mark.long, pytest.mark.browser, pytest.mark.timeout(180)]


def eventually(look: Callable[[], Any], seconds: float = 40) -> Any:
    """The first true thing; the page renews its parts, so one may be gone when it is used."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(StaleElementReferenceException, NoSuchElementException):
            if found := look():
                return found
        time.sleep(0.1)
    raise AssertionError(f"not within {seconds} s")


def text(browser: Chrome) -> str:
    """What is on the page; between two pages there is none."""
    return str(eventually(lambda: browser.find_element(By.TAG_NAME, "body").text))


def awaits(browser: Chrome, *parts: str, seconds: float = 40) -> None:
    """Waits until all of this can be read at once."""
    eventually(lambda: all(part in text(browser) for part in parts), seconds)


def press(browser: Chrome, label: str) -> None:
    """Presses the button with this label; one that was just replaced is looked for again."""

    def pressed() -> bool:
        for button in browser.find_elements(By.TAG_NAME, "button"):
            if button.text == label:
                button.click()
                return True
        return False

    eventually(pressed)


def fits(browser: Chrome) -> bool:
    """Whether nothing has to be scrolled sideways."""
    script = "return document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    return bool(browser.execute_script(script))


@pytest.fixture
def demo() -> Iterator[str]:
    """`make demo ARGS=--serve`, as a person starts it; gives the page's URL."""
    # The agents' sockets lie below: pytest's own folder is too long a path for one.
    process = subprocess.Popen(
        [sys.executable, "-m", "lab", "demo", "--serve"],
        cwd=ROOT,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        assert process.stdout is not None
        told = next(line for line in process.stdout if "the dashboard's widget: " in line)
        yield told.partition("widget: ")[2].split(" ")[0]
    finally:
        process.terminate()
        assert process.wait(30) in (0, 128 + 15)


def active_node(browser: Chrome) -> tuple[str, str]:
    """The node that has the address, and the other one."""
    found = eventually(lambda: re.search(r"203\.0\.113\.1 is on (n[12])", text(browser)))
    return found[1], {"n1": "n2", "n2": "n1"}[found[1]]


def test_a_visitor_switches_over_and_breaks_a_node(demo: str, browser: Chrome) -> None:
    browser.set_window_size(*DESK)
    browser.get(demo)
    awaits(browser, "Failover: would work")
    active, other = active_node(browser)

    press(browser, f"Switch over to {other}")
    awaits(browser, f"Switch over to {other}?", f"is running on {active}")
    press(browser, "No")
    awaits(browser, f"203.0.113.1 is on {active}")
    press(browser, f"Switch over to {other}")
    press(browser, "Yes")
    awaits(browser, '"outcome": "accepted"')
    press(browser, "Back")
    # Pacemaker follows, the order ends, and the way back is open.
    awaits(browser, f"203.0.113.1 is on {other}", "Failover: would work", "switchover requested")

    press(browser, f"Power off {other}")
    awaits(browser, f"203.0.113.1 is on {active}", f"Power on {other}", "R070")
    press(browser, f"Power on {other}")
    awaits(browser, "Failover: would work", f"Power off {other}")


def test_the_keyboard_is_enough_and_keeps_its_place_when_the_page_is_renewed(
    demo: str, browser: Chrome
) -> None:
    browser.get(demo)
    active, other = active_node(browser)
    awaits(browser, f"Switch over to {other}")
    focused = "return document.activeElement.textContent"

    def tabbed() -> bool:
        ActionChains(browser).send_keys(Keys.TAB).perform()
        return bool(browser.execute_script(focused) == f"Switch over to {other}")

    eventually(tabbed)
    before = browser.find_element(By.CSS_SELECTOR, ".eip")
    eventually(lambda: before != browser.find_element(By.CSS_SELECTOR, ".eip"))
    assert browser.execute_script(focused) == f"Switch over to {other}"
    ActionChains(browser).send_keys(Keys.ENTER).perform()
    awaits(browser, f"Switch over to {other}?", f"is running on {active}")


SHADE = "return getComputedStyle(document.body).backgroundColor"


def test_the_question_stays_dark_and_can_be_answered_with_a_thumb(
    demo: str, browser: Chrome
) -> None:
    browser.set_window_size(*PHONE)
    browser.get(f"{demo}?theme=dark")
    _, other = active_node(browser)
    press(browser, f"Switch over to {other}")
    awaits(browser, "connections will drop")
    assert browser.execute_script(SHADE) == "rgb(15, 27, 42)"
    no, yes = browser.find_elements(By.TAG_NAME, "button")
    assert (no.text, yes.text) == ("No", "Yes")
    assert no.size == yes.size
    assert no.size["height"] >= 44
    assert fits(browser)


@pytest.mark.parametrize("size", [PHONE, DESK], ids=["phone", "desk"])
@pytest.mark.parametrize("theme", ["light", "dark"])
def test_every_page_fits_and_the_ill_are_seen_without_scrolling(
    browser: Chrome, tmp_path: Path, size: tuple[int, int], theme: str
) -> None:
    names = ("", *(read.cluster_id for read in ill()))
    for name in names:
        show(browser, fleet(*ill(), *well(295)), tmp_path, size=size, theme=theme, cluster=name)
        assert fits(browser), name
        if name == "":
            last = browser.find_elements(By.CSS_SELECTOR, ".warn.state, .bad.state")[-1]
            assert last.text == "at risk"
            assert last.rect["y"] < size[1]
            fold = browser.find_element(By.TAG_NAME, "summary")
            assert fold.rect["y"] < size[1]
            assert not browser.find_element(By.CSS_SELECTOR, "details table").is_displayed()
            fold.click()
            assert browser.find_element(By.CSS_SELECTOR, "details table").is_displayed()


def test_hostile_text_of_a_node_is_text_in_the_browser(browser: Chrome, tmp_path: Path) -> None:
    with EmbeddedAws(ROOT / "template.yaml", work_dir=tmp_path / "aws", minute_seconds=0) as aws:
        world = World(aws, tmp_path / "metadata", cluster_id="web", node_names=("n1",))
        node = world.nodes["n1"]
        detail = node_report(1, failing=(HOSTILE[:48], HOSTILE[48:])).to_detail()
        detail["instance_id"] = node.instance_id
        arrived: list[Any] = []
        aws.subscribe_to_invocations(arrived.append)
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
        eventually(lambda: arrived)
        assert arrived[0].error is None
        with WidgetServer(aws) as server:
            browser.get(server.url)
            awaits(browser, "is unhealthy: its agent reports “(img src=x")
            assert browser.title == "EIP Arbiter, on this machine"
            assert browser.find_elements(By.CSS_SELECTOR, ".eip img, .eip script") == []
