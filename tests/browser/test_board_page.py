"""The page around the views: policy, manners, reconnection, and nothing that anybody wrote becomes markup."""

import re
from collections.abc import Callable, Iterator
from itertools import cycle, product
from pathlib import Path

import msgspec
import pytest
from playwright.sync_api import Page, Route, expect

from browser.audit import findings, overflow
from browser.loading import held_requests
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import spin
from support.platforms.waiting import until
from support.plugins.sizes import sized
from support.samples import markup_policies

pytestmark = pytest.mark.browser

ROUTES = (
    *("city", "task", "ledger", "block", "market", "round", "servers", "try"),
    *("tasks", "account", "server", "batches", "batch", "tx", "chain_tx", "results", "audits"),
    *("papers", "paper", "search", "contract"),
)
THEMES = ("light", "dark")


def address(platform: BoardPlatform, route: str) -> str:
    """Of a view, with an id where it needs one."""
    task = platform.json("/v1/tasks?state=SETTLED&limit=200")["items"][-1]
    ids = {"task": task["id"], "round": task["round"], "batch": task["batch"], "tx": task["tx_hash"]}
    ids |= {"account": task["offer"]["ue"], "server": task["executor"], "paper": "tcr", "search": "?q=1"}
    if route == "block":
        ids[route] = platform.json(f"/v1/tx/{task['tx_hash']}")["height"]
    elif route == "chain_tx":
        ids[route] = until(lambda: platform.json(f"/v1/batches/{task['batch']}")["chain_tx"])
    return f"{platform.url}/#/{route}" + (f"/{ids[route]}" if route in ids else "")


def shown(page: Page, url: str) -> None:
    """Go there and wait until the view has its data."""
    page.goto(url)
    filled(page)


def filled(page: Page) -> None:
    """Wait until the view has its data: nothing on it says that it is still reading."""
    expect(page.locator("#view h1")).to_be_visible()
    expect(page.locator("#view h1")).not_to_have_text("This view cannot be shown")
    expect(page.locator("#view")).not_to_contain_text(re.compile(r"\b(Loading the view|Reading|Asking the node)\b"))
    expect(page.locator("#foot-height")).to_have_text(re.compile(r"^[\d,\u202f\u00a0 .']+$"))
    expect(page.locator("#view h1")).to_be_visible()  # the view's own by now: the first may have been the empty page's


def test_a_view_that_waits_for_its_data_denies_nothing(platform: BoardPlatform, page: Page, first_visit: None) -> None:
    page.add_init_script(held_requests("/nodes/"))
    denial = re.compile(r"\b(0 (tasks|runs)|no round|no decision|not yet|nothing yet|none yet)", re.IGNORECASE)
    for route in ROUTES:
        page.goto(address(platform, route))
        expect(page.locator("#view")).to_have_attribute("data-view", route)
        expect(page.locator("#view h1")).to_be_visible()
        assert not denial.search(page.locator("#view").inner_text()), route


# ---- the policy ------------------------------------------------------------------------------------------------------


def test_the_policy_holds_in_the_browser(platform: BoardPlatform, page: Page, watched) -> None:
    watched.expect("Content Security Policy")
    page.goto(platform.url)
    with page.expect_console_message(lambda message: "Content Security Policy" in message.text):
        tried = page.evaluate("""async () => {
          const script = document.createElement("script");
          script.textContent = "window.ran = true";
          document.body.append(script);
          document.body.insertAdjacentHTML("beforeend", "<img src=x onerror='window.ran = true'><p style='color: red' id=styled>x</p>");
          const reached = await fetch("http://127.0.0.1:9/", { mode: "no-cors" }).then(() => "reached", (error) => error.name);
          return { ran: window.ran === true, reached, red: getComputedStyle(document.getElementById("styled")).color === "rgb(255, 0, 0)" };
        }""")
    assert tried == {"ran": False, "reached": "TypeError", "red": False}
    watched.expect("404")  # the picture named x


@pytest.mark.usefixtures("first_visit")
def test_it_reads_nothing_but_board_and_nodes(platform: BoardPlatform, page: Page) -> None:
    """`watched` fails on a foreign host; here: what is asked of our own."""
    asked: list[tuple[str, str]] = []
    page.on("request", lambda request: asked.append((request.method, request.url)))
    shown(page, address(platform, "city"))
    assert {method for method, _ in asked} == {"GET"}
    paths = {url.removeprefix(platform.url).split("?")[0] for _, url in asked}
    assert "/nodes/0/v1/status" in paths
    assert all(re.fullmatch(r"/|/board.json|/static/.*|/nodes/\d/v1/.*", path) for path in paths), paths


# ---- manners ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("route", "theme"), sized([*zip(ROUTES, cycle(THEMES))], [*product(ROUTES, THEMES)]))
def test_every_view_is_readable_by_everyone(platform: BoardPlatform, page: Page, route: str, theme: str) -> None:
    page.emulate_media(color_scheme=theme, reduced_motion="reduce")
    page.goto(address(platform, route))
    expect(page.locator("#view")).to_have_attribute("data-view", route)
    filled(page)
    # A link that lies under the sticky footer until one scrolls is no neighbour of the footer's links.
    page.evaluate("document.querySelector('footer').style.position = 'static'")
    found = findings(page)
    page.emulate_media(color_scheme="light" if theme == "dark" else "dark")
    found += findings(page, "color-contrast")
    page.set_viewport_size({"width": 360, "height": 740})
    # Tomorrow the page shows each instant with its day, as it does now with those of yesterday.
    page.evaluate(
        "document.querySelectorAll('time').forEach(at => /20\\d\\d/.test(at.textContent) || at.prepend('Dec 31, 2026 '))"
    )
    assert found + overflow(page) == []
    page.evaluate("document.querySelector('footer').style.position = ''")


@pytest.mark.usefixtures("first_visit")
def test_the_theme_button_wins_over_the_system_and_is_remembered(platform: BoardPlatform, page: Page) -> None:
    page.emulate_media(color_scheme="light")
    shown(page, address(platform, "servers"))
    paper = "getComputedStyle(document.body).backgroundColor"
    day = page.evaluate(paper)
    page.locator("#theme").click()
    night = page.evaluate(paper)
    assert night != day
    page.reload()
    filled(page)
    assert page.evaluate(paper) == night
    assert findings(page) == []
    page.evaluate("document.querySelector('h1').style.color = '#222'")
    assert len(findings(page, "color-contrast")) == 1, "axe sees a fault where there is one"


@pytest.mark.usefixtures("first_visit")
def test_the_keyboard_reaches_every_view_and_shows_where_it_is(platform: BoardPlatform, page: Page) -> None:
    shown(page, address(platform, "city"))
    where = """() => {
      const el = document.activeElement;
      const style = getComputedStyle(el);
      return { text: el.textContent.trim(), href: el.getAttribute("href"), visible: el.matches(":focus-visible")
        && ((style.outlineStyle !== "none" && parseFloat(style.outlineWidth) > 0) || style.boxShadow !== "none") };
    }"""
    page.keyboard.press("Tab")
    first = page.evaluate(where)
    assert first["text"] == "Skip to content"
    assert first["visible"]
    reached = {}
    for _ in range(16):
        page.keyboard.press("Tab")
        focused = page.evaluate(where)
        assert focused["visible"], f"nobody sees that {focused} has the focus"
        reached[focused["href"]] = focused["text"]
    assert {"#/city", "#/ledger", "#/market", "#/servers", "#/try"} <= reached.keys()
    page.locator("nav a[href='#/ledger']").focus()
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("#/ledger$"))
    expect(page.locator("main")).to_be_focused()
    expect(page.locator("nav a[aria-current=page]")).to_have_text("Ledger")
    expect(page.locator("#announcer")).to_contain_text("Ledger")
    page.go_back()
    expect(page.locator("nav a[aria-current=page]")).to_have_text("City")


@pytest.mark.usefixtures("first_visit")
def test_an_address_that_is_none_is_said_and_stays_text(platform: BoardPlatform, page: Page) -> None:
    for tail in ("nowhere", "%3Cimg%20src=x%20onerror=window.ran=1%3E", "toString", "__proto__"):
        page.goto(f"{platform.url}/#/{tail}")
        expect(page.get_by_role("heading", level=1)).to_have_text("This view cannot be shown")
        expect(page.get_by_role("link", name="Go to the city view")).to_be_visible()
    assert page.evaluate("document.images.length === 0 && window.ran === undefined")


# ---- a platform with hostile words and nodes that stop ----------------------------------------------------------------


@pytest.fixture(scope="module")
def own_platform() -> Iterator[BoardPlatform]:
    """Two of the four policies carry markup in their name and in their errors; nodes are stopped here, too."""
    policies = [markup_policies.FAILS, markup_policies.NAME, "greedy-global", "greedy-global"]
    servers = [{"policy": name, "x_m": 100.0 * i, "y_m": 50.0 * i} for i, name in enumerate(policies)]
    quick = ("fleet.tasks=5", "plan.cancelled=0", "market.audit_bps=0", "name=<b>bold</b>")
    quick += ("market.proposal_ms=1500", "market.solve_ms=1000")
    with BoardPlatform(f"servers={msgspec.json.encode(servers).decode()}", *quick) as running:
        running.play()
        yield running


def test_words_of_a_stranger_stay_words(own_platform: BoardPlatform, page: Page) -> None:
    """A task carries digests and numbers alone; free text comes with proposals, refusals and names. All of it hostile."""
    told, proposed = [], []
    with own_platform.client(own_platform.funded()) as ue:
        while not (told and proposed):  # a round may close before a node has proposed, or said that its policy failed
            ue.compute(spin())
            rounds = own_platform.json("/v1/allocations?limit=200")["items"]
            told = [r["round"] for r in rounds if markup_policies.FAILING in str(r["skipped"])]
            proposed = [r["round"] for r in rounds if markup_policies.HOSTILE in str(r["proposals"])]
    task = next(r["pairs"][0]["task"] for r in rounds if r["pairs"])
    numbers = sized({told[0], proposed[0]}, (told + proposed)[:6])
    for tail in (*(f"round/{n}" for n in numbers), "market", f"task/{task}", "city", "papers", "servers"):
        shown(page, f"{own_platform.url}/#/{tail}")
        strange = page.evaluate("""() => ({
          ran: window.ran !== undefined, scripts: [...document.scripts].filter((s) => !s.src).length,
          made: document.querySelectorAll("main img[src=x], main script").length })""")
        assert strange == {"ran": False, "scripts": 0, "made": 0}, tail
    shown(page, f"{own_platform.url}/#/round/{told[0]}")
    expect(page.locator("main")).to_contain_text(markup_policies.FAILING)
    expect(page.locator("#scenario")).to_have_text("<b>bold</b>")


def test_a_node_that_dies_is_left_and_one_that_comes_back_is_told_of(
    own_platform: BoardPlatform, page: Page, watched, shot: Callable[[str], Path]
) -> None:
    watched.expect("status of 502")
    shown(page, f"{own_platform.url}/#/city")
    mark, banner = page.locator("#link-state"), page.locator("#banner")
    expect(mark).to_have_text(re.compile(r"^node \d$"))
    dead = int(mark.inner_text().removeprefix("node "))  # a busy node may have been left
    own_platform.stop_node(dead)
    try:
        expect(mark).to_have_text(re.compile(f"node [^{dead}]"))
        gone = rf"node {dead} has not answered this page since \d\d:\d\d:\d\d\.\d{{3}}: reading from node \d"
        expect(banner).to_contain_text(re.compile(gone))
        expect(page.locator(f'.server[data-id="{dead}"]')).to_have_attribute("data-state", "gone")
        expect(page.locator(f'.server[data-id="{dead}"] text')).to_have_text([f"server {dead}", "no answer"])
        shot("node-stopped")
        # What happens now reaches the page through another node: a task that was sent after the switch is on it.
        with own_platform.client(nodes=[url for url in own_platform.urls if url != own_platform.urls[dead]]) as ue:
            ticket = ue.submit(spin())
            page.goto(f"{own_platform.url}/#/task/0x{ticket.task.hex()}")
            ue.deliver(ticket)
            ended = ue.finish(ticket.task)
        assert ended.state == "SETTLED"
        expect(page.locator("main")).to_contain_text(re.compile("paid|settled", re.IGNORECASE))
    finally:
        own_platform.start_node(dead)
    expect(banner).to_contain_text(f"node {dead} is back")
    expect(mark).not_to_have_text("connecting")


def test_the_banner_names_a_broken_part_once_and_as_text(own_platform: BoardPlatform, page: Page) -> None:
    down = {"cause": "the <b>chain</b> does not answer: [Errno -2] no such name", "fix": "check --rpc"}
    status = own_platform.json("/v1/status")
    status |= {"broken": {"chain": "{cause}; {fix}".format(**down)}, "troubles": {"chain": down}}
    page.route(re.compile(r"/nodes/[12]/v1/status"), lambda route: route.fulfill(json=status))
    shown(page, f"{own_platform.url}/#/market")
    banner, note = page.locator("#banner"), page.locator("#policy-note")
    expect(banner).to_have_text("nodes 1, 2: the <b>chain</b> does not answer")
    expect(banner.locator("p")).to_have_attribute("data-kind", "bad")
    late = {"cause": "the policy is late (it had no answer), so other plans decide", "fix": "look into its log"}
    status |= {"broken": {"policy": "{cause}; {fix}".format(**late)}, "troubles": {"policy": late}}
    expect(note).to_have_text("Note from nodes 1, 2: the policy is late, so other plans decide.")
    expect(banner).to_be_hidden()
    status["broken"] = {}
    expect(note).to_be_hidden()


def test_with_no_node_left_it_says_so_and_comes_back_by_itself(
    own_platform: BoardPlatform, page: Page, watched
) -> None:
    watched.expect("status of 502")
    shown(page, f"{own_platform.url}/#/ledger")
    for index in range(4):
        own_platform.stop_node(index)
    try:
        expect(page.locator("#link-state")).to_have_text("no node answers")
        expect(page.locator("#banner")).to_be_visible()
    finally:
        for index in range(4):
            own_platform.start_node(index)
    expect(page.locator("#link-state")).to_have_text(re.compile(r"^node \d$"))
    height = own_platform.json("/v1/status")["committed_height"]
    with own_platform.client() as ue:
        ue.compute(spin())
    page.wait_for_function(
        "(before) => Number(document.getElementById('foot-height').textContent.replace(/\\D/g, '')) > before",
        arg=height,
    )


@pytest.mark.usefixtures("first_visit")
def test_a_page_that_came_before_the_nodes_loads_again_once_they_are_known(platform: BoardPlatform, page: Page) -> None:
    """Its policy named none, so it could read none: in containers the board is up first."""
    asked: list[str] = []

    def answer(route: Route) -> None:
        asked.append(route.request.url)
        if len(asked) == 1:
            route.fulfill(json={**platform.board(), "nodes": []})
        else:
            route.continue_()

    loads: list[str] = []
    page.on("request", lambda r: loads.append(r.url) if r.is_navigation_request() else None)
    page.route("**/board.json", answer)
    shown(page, address(platform, "servers"))
    assert len(loads) == 2
