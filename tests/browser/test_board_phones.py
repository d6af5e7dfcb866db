"""A phone opens the page by the code, accepts one certificate, and computes: everything goes to one origin."""

from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Page, Request, expect

from support.platforms.board_platform import BoardPlatform

pytestmark = pytest.mark.browser

COMPUTE = """async () => {
  const config = await (await fetch("board.json")).json();
  const { connect } = await import("/static/edgora/page.js");
  const urls = Object.fromEntries(config.nodes.map(({ index, url }) => [index, url]));
  const ue = await connect(Object.values(urls), { urls });
  const data = new Uint8Array(64 * 48 * 3).map((_, at) => at % 251);
  const { output, checks } = await ue.compute("sobel", { width: 64, height: 48, data });
  return { octets: output.length, checks: Object.keys(checks).length, secure: isSecureContext };
}"""

TURN = """(hidden) => {
  Object.defineProperty(document, "hidden", { get: () => hidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


@pytest.mark.usefixtures("first_visit")
def test_a_phone_computes_through_the_one_origin(
    platform: BoardPlatform, page: Page, browser: Browser, shot: Callable[[str], Path]
) -> None:
    page.goto(f"{platform.url}/#/servers")
    page.get_by_role("button", name="Open on a phone").click()
    dialog = page.get_by_role("dialog", name="Open on a phone")
    expect(dialog.get_by_role("img")).to_be_visible()
    url = dialog.locator("code").inner_text()
    shot("phone-code")
    dialog.get_by_role("button", name="Close").click()
    expect(dialog).to_be_hidden()
    page.close()  # it would go on asking and drawing

    phone = browser.new_context(
        ignore_https_errors=True, viewport={"width": 390, "height": 844}, is_mobile=True, reduced_motion="reduce"
    )
    with phone:
        opened = phone.new_page()
        asked: set[str] = set()
        opened.on(
            "request", lambda request: asked.add(f"{urlsplit(request.url).scheme}://{urlsplit(request.url).netloc}")
        )
        opened.goto(url)
        expect(opened.locator("#link-state")).to_have_attribute("data-kind", "connected")
        expect(opened.get_by_role("button", name="Open on a phone")).to_be_hidden()
        done = opened.evaluate(COMPUTE)
        assert done["secure"]
        assert done["octets"] > 0
        assert done["checks"] > 0
        assert asked - {"blob://"} == {url}  # the page makes files of its own


@pytest.mark.usefixtures("first_visit")
def test_a_tab_that_nobody_sees_leaves_its_connection_to_others(platform: BoardPlatform, page: Page) -> None:
    """Each scan of the code opens a tab, and browsers open six connections to an origin."""

    def events(request: Request) -> bool:
        return "/v1/events" in request.url

    page.goto(f"{platform.url}/#/servers")
    expect(page.locator("#link-state")).to_have_attribute("data-kind", "connected")
    with page.expect_event("requestfailed", events):
        page.evaluate(TURN, arg=True)
    with page.expect_request(events):
        page.evaluate(TURN, arg=False)
