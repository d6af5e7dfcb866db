"""Take the pictures of the README and the manual anew: `make pictures`.

Each group of them has a platform of its own. The theme is light, and a picture is reduced to 256 colours so that a page of
documents stays light.
"""

import argparse
import re
import sys
from io import BytesIO
from pathlib import Path
from typing import Any

from PIL import Image
from playwright.sync_api import Browser, Page, expect, sync_playwright

from browser import chromium
from browser.served import served
from support.platforms.board_platform import BoardPlatform, wait_for_classes
from support.platforms.embedded import spin

SETTINGS = (
    "name=city",
    "work.pace_ms=500",
    "fleet.ues=7",
    "fleet.tasks=30",
    "fleet.rate_per_s=2",
    "plan.cancelled=1",
    "plan.expired=0",
    "faults.allowed=true",
    "market.proposal_ms=1500",
    "market.solve_ms=600",
)
"""Time for proposals beside a browser that draws."""
PHOTO = Path(__file__).parents[1] / "data/photos/espresso.jpg"
RUSH_ROUNDS = 14


def _new_page(browser: Browser, width: int = 1280, height: int = 800, *, is_phone: bool = False) -> Page:
    size: Any = {"width": width, "height": height}
    return browser.new_page(viewport=size, color_scheme="light", locale="en-GB", is_mobile=is_phone, has_touch=is_phone)


def _keep(page: Page, path: Path, *, has_photo: bool = False) -> None:
    picture = Image.open(BytesIO(page.screenshot())).convert("RGB")
    if not has_photo:
        # Cover all colours, however few pixels have one: a mark's colour is not to turn into its neighbour's.
        picture = picture.quantize(256, Image.Quantize.MAXCOVERAGE, dither=Image.Dither.NONE)
    picture.save(path, optimize=True)
    sys.stdout.write(f"{path}: {path.stat().st_size:,} bytes\n")


def _show(page: Page, url: str) -> None:
    page.goto("about:blank")  # a page of its own, not a step within the last one: no focus was moved
    page.goto(url)
    expect(page.locator("#view h1")).to_be_visible()


def _try(page: Page, platform: BoardPlatform, folder: Path) -> None:
    """A picture that a server has computed."""
    _show(page, f"{platform.url}/#/try")
    picture = folder / "city.png"
    page.locator("#try-file").set_input_files(picture)
    page.get_by_role("button", name="Compute it").click()
    card = page.locator(".slip")
    expect(card).to_have_attribute("data-state", "settled", timeout=60_000)
    card.scroll_into_view_if_needed()
    _keep(page, folder / "try.png")


def _city(browser: Browser, folder: Path) -> None:
    """The demo's city with thirty tasks."""
    with BoardPlatform(*SETTINGS) as platform, _new_page(browser) as page:
        platform.play()
        tasks = platform.json("/v1/tasks?limit=200")["items"]
        paid = [t for t in tasks if t["state"] == "SETTLED"]
        forwarded = [t for t in paid if t["executor"] != t["offer"]["source"]] or paid
        rounds = platform.json("/v1/allocations?limit=200")["items"]
        busy = max(rounds, key=lambda r: (sum(p["accepted"] for p in r["proposals"]), r["tasks"]))
        for name, tail, wait in (
            ("task", f"task/{forwarded[0]['id']}", "text=put it here"),
            ("round", f"round/{busy['round']}", "text=proven bound"),
            ("ledger", "ledger", ".phases svg"),
        ):
            _show(page, f"{platform.url}/#/{tail}")
            expect(page.locator(wait).first).to_be_visible(timeout=30_000)
            _keep(page, folder / f"{name}.png")
        _try(page, platform, folder)
        _show(page, f"{platform.url}/#/faults")
        with platform.client() as ue:
            ticket = ue.submit(spin())
            platform.break_node(1, "kill")
            ue.finish(ticket.task)
        expect(page.locator("main")).to_contain_text("killed")
        _keep(page, folder / "faults.png")
        platform.break_node(2, "pause")
        _show(page, f"{platform.url}/#/ledger")
        expect(page.locator("#quorum")).to_contain_text("only 2 of 4 validators are heard", timeout=40_000)
        _keep(page, folder / "no-quorum.png")
        for index in (1, 2):
            platform.break_node(index, "heal")


def _papers(browser: Browser, folder: Path) -> None:
    """The served demo, in which all five papers decide."""
    with served("") as platform, _new_page(browser) as page:
        _show(page, platform.url)
        expect(page.locator(".papers li")).to_have_count(5)
        expect(page.locator(".steps b").last).to_have_text(re.compile(r"^[7-9]\d"))
        page.get_by_role("button", name="Pause").click()
        while page.locator('.city-tokens [data-phase="running"]').count() < 4:  # back into the last burst
            page.get_by_role("button", name="previous change").click()
        page.wait_for_timeout(600)  # the tasks glide to their places
        _keep(page, folder / "city.png")
        page.locator(".lie-button button").click()
        expect(page.locator(".lie-story > li")).to_contain_text(["Ethereum transaction", "= 42"])
        _keep(page, folder / "lie.png")
        for name, wait in (("tasks", "[data-task][data-outcome=refuted]"), ("contract", "#break-even")):
            _show(page, f"{platform.url}/#/{name}")
            expect(page.locator(wait).first).to_be_visible()
            _keep(page, folder / f"{name}.png")
        _show(page, f"{platform.url}/#/paper/tcr")
        page.get_by_role("button", name="Solve this instance").click()
        expect(page.locator(".trial")).to_contain_text("your try")
        _keep(page, folder / "paper.png")
        _show(page, f"{platform.url}/#/papers")
        expect(page.locator("[data-paper] .uplot")).to_have_count(5)
        _keep(page, folder / "papers.png")


def _rush(browser: Browser, folder: Path) -> None:
    with served("rush") as platform, _new_page(browser) as page:
        _show(page, f"{platform.url}/#/market")
        expect(page.locator(".rounds tr[data-round]").nth(RUSH_ROUNDS)).to_be_attached()
        expect(page.locator(".rivals")).to_contain_text("misses fewer")
        _keep(page, folder / "market.png")


def _vision(browser: Browser, folder: Path) -> None:
    with served("vision") as platform, _new_page(browser, 390, 844, is_phone=True) as page:
        wait_for_classes(platform.urls, 3)
        _show(page, platform.url)
        page.locator("#try-file").set_input_files(PHOTO)
        page.get_by_role("button", name="Compute it").click()
        card = page.locator(".slip")
        expect(card).to_have_attribute("data-state", "settled")
        card.evaluate("card => card.scrollIntoView()")
        _keep(page, folder / "vision.png", has_photo=True)


GROUPS = {"papers": _papers, "city": _city, "rush": _rush, "vision": _vision}


def main() -> None:
    parser = argparse.ArgumentParser(description="Take the board's pictures.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--only", action="append", choices=list(GROUPS), help="a group of pictures; may be repeated")
    asked = parser.parse_args()
    asked.folder.mkdir(parents=True, exist_ok=True)
    expect.set_options(timeout=180_000)
    with sync_playwright() as play, chromium.launch(play.chromium) as browser:
        for name in asked.only or GROUPS:
            GROUPS[name](browser, asked.folder)


if __name__ == "__main__":
    main()
