"""Writes the dashboard screenshots to `docs/images/`.

Run `python -m tests.support.screenshots`. The data is fixed, but Chromium uses the local fonts.
"""

from __future__ import annotations

import base64
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from selenium.webdriver import Chrome

from tests import ROOT
from tests.support.chromium import chromium
from tests.support.fake_fleet import (
    ARN,
    FakeFleet,
    build_dashboard,
    build_fleet,
    build_fleet_after_failover,
    build_healthy_clusters,
    build_split_brain,
    build_unhealthy_clusters,
)
from tools.lab.demo.client import describe_client
from tools.lab.demo.fault_panel import FaultPanel
from tools.lab.demo.pages import PageState, render_dashboard
from tools.lab.demo.widget import sanitize_widget
from tools.lab.timeline import Event

PICTURES = ROOT / "docs" / "images"
# The site scales images to 736 pixels, so the text in a wider screenshot is hard to read.
WIDTH = 1000
DEMO_WIDTH = 1120  # The demo also shows the fault panel, and the overview has many columns.


class _Nodes:
    """A stub of two nodes that ignores every action."""

    nodes = ("n1", "n2")

    def __getattr__(self, _what: str) -> Callable[..., None]:
        return lambda *_arguments: None


def show(
    browser: Chrome,
    clusters: FakeFleet,
    folder: Path,
    *,
    size: tuple[int, int],
    theme: str = "light",
    cluster: str = "",
    fault_panel: FaultPanel | None = None,
    client: str = "",
) -> None:
    """Open a dashboard page in the browser, rendered as in the local demo."""
    event = {"cluster": cluster, "widgetContext": {"theme": theme}}
    widget = sanitize_widget(build_dashboard(clusters).render(event, f"{ARN}-Dashboard"))
    visit = PageState("a-token", dark=theme == "dark")
    file = folder / "page.html"
    file.write_text(
        render_dashboard(widget, f"{ARN}-Dashboard", visit, fault_panel, "a-nonce", client=client)
    )
    width, height = size
    metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    browser.get(file.as_uri())


def save_screenshot(browser: Chrome, name: str, selector: str, margin: int = 12) -> None:
    """Save a screenshot of one element, with a margin."""
    rect = browser.execute_script(
        "const box = document.querySelector(arguments[0]).getBoundingClientRect();"
        "return [box.x, box.y, box.width, box.height]",
        selector,
    )
    x, y, width, height = rect
    clip = {
        "x": max(0, x - margin),
        "y": max(0, y - margin),
        "width": width + 2 * margin,
        "height": height + 2 * margin,
        "scale": 1,
    }
    options = {"format": "png", "captureBeyondViewport": True, "clip": clip}
    screenshot = browser.execute_cdp_cmd("Page.captureScreenshot", options)
    PICTURES.mkdir(exist_ok=True)
    (PICTURES / f"{name}.png").write_bytes(base64.b64decode(screenshot["data"]))


def main() -> None:
    """Take all screenshots."""
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-pictures-") as directory:
        folder, size = Path(directory), (WIDTH, 800)
        browser = chromium(folder / "profile")
        try:
            show(
                browser,
                build_fleet(*build_unhealthy_clusters(), *build_healthy_clusters(3)),
                folder,
                size=(DEMO_WIDTH, 800),
            )
            save_screenshot(browser, "dashboard-fleet", "#widget")
            show(browser, build_fleet_after_failover(), folder, size=size)
            save_screenshot(browser, "dashboard-cluster", "#widget")
            nodes: Any = _Nodes()
            broken = FaultPanel(nodes, nodes, active_faults={"partition"})
            show(
                browser,
                build_fleet(build_split_brain("web")),
                folder,
                size=(DEMO_WIDTH, 800),
                theme="dark",
                fault_panel=broken,
                client=describe_client([Event(at=0.0, kind="client", text="", node="n1")], 0.0),
            )
            save_screenshot(browser, "demo", "body", margin=0)
        finally:
            browser.quit()
    for picture in sorted(PICTURES.glob("*.png")):
        print(f"{picture.relative_to(ROOT)}  {picture.stat().st_size // 1000} KB")  # noqa: T201


if __name__ == "__main__":
    main()
