"""Back and a reload return to the reader's place."""

import pytest
from playwright.sync_api import expect

from support.platforms.waiting import until

pytestmark = pytest.mark.browser
PHONE = {"width": 390, "height": 740}


def top(page):
    return page.evaluate("scrollY")


def test_a_held_list_and_its_position_return_after_back_and_a_reload(platform, page):
    def heights():
        return rows.evaluate_all("all => all.map((row) => row.dataset.height)")

    page.set_viewport_size(PHONE)
    page.goto(f"{platform.url}/#/ledger")
    rows = page.locator(".blocks tr[data-height]")
    page.get_by_role("button", name="Show folded blocks").click()
    expect(rows.nth(20)).to_be_attached()
    page.get_by_role("button", name="Hold the list").click()
    page.locator(".phases summary").click()
    page.evaluate("addEventListener('click', () => { window.left = scrollY; }, { once: true })")
    rows.nth(20).get_by_role("link").first.click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Block")
    left, opened = page.evaluate("left"), page.url.rpartition("/")[2]
    assert top(page) == 0 < left
    for come_back in (page.go_back, page.reload):
        come_back()
        expect(page.get_by_role("button", name="Let the list go on")).to_be_attached()
        expect(page.locator(".phases details")).to_have_attribute("open", "")
        until(lambda: top(page) == left and opened in heights())


def test_a_paused_city_returns_and_keys_that_page_do_not_pause_it(platform, page):
    page.goto(f"{platform.url}/#/city")
    page.get_by_role("heading", level=1, name="Phones pay").click()
    for key in ("PageDown", "PageUp", "Home"):
        page.keyboard.press(key)
    expect(page.locator("#city-behind")).to_have_text("live")
    page.keyboard.press("Space")
    at = page.locator("#city-at-ledger").inner_text()
    page.get_by_role("link", name="Payments", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Payments")
    page.go_back()
    expect(page.get_by_role("button", name="Resume live")).to_be_attached()
    expect(page.locator("#city-at-ledger")).to_have_text(at)
