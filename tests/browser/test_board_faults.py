"""The fault panel: what it says before an act is what happens, and a paying user's task shows it."""

import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Locator, Page, expect

from browser.amounts import in_gwei
from browser.audit import findings, overflow
from browser.loading import held_requests
from edgora.client import Wallet
from support.platforms import web
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import spin
from support.platforms.waiting import until

pytestmark = pytest.mark.browser

HEADER = {"X-Edgora-Board": "1"}


@pytest.fixture(scope="module")
def own_platform() -> Iterator[BoardPlatform]:
    rounds = "market.proposal_ms=1500"  # a false plan is only judged if it comes while its round is open
    with BoardPlatform("faults.allowed=true", "market.audit_bps=10000", rounds) as running:
        yield running


@pytest.fixture(scope="module")
def payer(own_platform: BoardPlatform) -> Wallet:
    return own_platform.funded(10**17)


def faults(platform: BoardPlatform) -> dict[int, dict[str, Any]]:
    return {node["index"]: node for node in web.get(f"{platform.url}/faults").json()["nodes"]}


def card(page: Page, node: int) -> Locator:
    return page.locator(f'.fault-card[data-node="{node}"]')


def do(page: Page, node: int, act: str, *, says: str, lie: str | None = None) -> None:
    """Ask for an act and agree to what the dialog says."""
    if lie is not None:
        card(page, node).get_by_role("combobox").select_option(lie)
    card(page, node).locator(f'button[data-act="{act}"]').click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(says)
    dialog.get_by_role("button", name="Heal it" if act == "heal" else "Do it").click()
    expect(dialog).to_be_hidden()


def backups(platform: BoardPlatform) -> list[int]:
    primary = platform.json("/v1/status")["primary"]
    return [node for node in (1, 2, 3) if node != primary]


def test_a_stopped_primary_shows_as_a_view_change_and_the_next_task_shows_its_evidence(
    own_platform: BoardPlatform, payer: Wallet, page: Page, watched: Any, shot: Callable[[str], Path]
) -> None:
    watched.expect("status of 502")
    watched.expect(r"status of 404.*/v1/blocks/\d+")  # after the newest view change, the page may wait for its block
    primary = own_platform.json("/v1/status")["primary"]
    others = [node for node in range(4) if node != primary]
    page.goto(own_platform.url + "/#/faults")
    do(page, primary, "kill", says="the 3 others are enough")
    expect(card(page, primary).locator(".fault-state")).to_contain_text("killed")
    with own_platform.client(payer, nodes=[own_platform.urls[node] for node in others]) as ue:
        task = ue.finish(ue.submit(spin(source=others[0], patience_ms=300_000)).task)

    page.goto(own_platform.url + "/#/ledger")
    entered = page.locator('.views tr[data-step="ENTERED"]').filter(has=page.locator(f'a[href="#/server/{others[0]}"]'))
    entered.first.locator('a[href^="#/block/"]').click()
    expect(page.locator(".phases figcaption")).to_contain_text("A view change came first")
    expect(page.locator(".phases figcaption")).to_contain_text("This is the record of node")
    expect(page.locator(".phase-node")).to_have_count(4)
    for phase in ("VIEW_CHANGE", "NEW_VIEW", "PREPARE", "COMMIT"):
        expect(page.locator(f'.phase[data-phase="{phase}"]').first).to_be_visible()
    expect(page.locator('.phase[data-phase="VIEW_CHANGE"] [data-node]').first).to_be_attached()
    expect(page.locator(f'.phase[data-phase="VIEW_CHANGE"] [data-node="{primary}"]')).to_have_count(0)
    shot("phases")

    page.goto(f"{own_platform.url}/#/search?q={task.offer.input_digest}")
    envelope = page.locator("#task-envelope")
    expect(envelope).to_contain_text(f"server {task.offer.source}, whose public key today is RSA-3072")
    expect(envelope).to_contain_text(f"{task.offer.input_octets} bytes")
    shot("envelope")
    page.locator('#task-summary a[href^="#/chain_tx/"]').click()
    expect(page.locator(".contract-events")).to_contain_text(f"batchId: {task.batch}")
    expect(page.locator("#view")).to_contain_text("Functionsettle")
    expect(page.locator("#view")).to_contain_text("gas is free on this chain. At 1 gwei")
    shot("ethereum")


def test_a_killed_node_and_a_paying_users_task(
    own_platform: BoardPlatform, payer: Wallet, page: Page, watched: Any, shot: Callable[[str], Path]
) -> None:
    watched.expect("status of 502")
    page.goto(own_platform.url + "/#/faults")
    expect(page.get_by_role("heading", level=1)).to_have_text("Faults")
    for node in range(4):
        expect(card(page, node).locator(".fault-state")).to_contain_text("up")
        expect(card(page, node).locator('button[data-act="heal"]')).to_be_disabled()
    expect(page.locator(".fault-card .tag:visible")).to_have_count(1)

    victim = backups(own_platform)[0]
    card(page, victim).locator('button[data-act="kill"]').click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("ends as in a crash")
    page.keyboard.press("Escape")
    expect(dialog).to_be_hidden()
    assert faults(own_platform)[victim]["state"] == "up", "looking at it does nothing"

    do(page, victim, "kill", says="the 3 others are enough for the 3 votes that a block needs")
    expect(card(page, victim).locator(".fault-state")).to_contain_text("killed")
    assert faults(own_platform)[victim]["state"] == "killed"
    expect(card(page, victim)).to_contain_text("has not answered since")
    expect(page.locator(".fault-sentence")).to_contain_text(f"silent: {victim}")

    alive = [url for node, url in enumerate(own_platform.urls) if node != victim]
    with own_platform.client(payer, nodes=alive) as ue:
        ticket = ue.submit(spin(source=0))
        row = page.locator(f'tr[data-task="0x{ticket.task.hex()}"]')
        expect(row).to_be_visible()
        expect(row.locator(".fault-why")).not_to_be_empty()
        shot("faults")
        ended = ue.finish(ticket.task)
    assert ended.state == "SETTLED"
    expect(row).to_contain_text("SETTLED")
    assert ended.executor is not None
    expect(row).to_contain_text(f"node {ended.executor}")

    second = backups(own_platform)[1] if backups(own_platform)[0] == victim else backups(own_platform)[0]
    do(page, second, "cut", says="Then 2 of 4 are faulty, more than the 1 that 4 nodes tolerate")
    expect(page.locator(".fault-sentence")).to_contain_text("3 are needed")
    do(page, second, "heal", says="becomes a correct node again")
    expect(card(page, second)).to_have_attribute("data-state", "up")  # a dialog tells what the page knows
    do(page, victim, "heal", says="Then all 4 nodes are correct")
    expect(card(page, victim).locator(".fault-state")).to_have_text("● up")
    expect(card(page, victim)).to_contain_text("Height")
    expect(page.locator(".fault-notes")).to_contain_text(f"you healed node {victim}")


def test_lies_show_in_what_the_others_noticed(own_platform: BoardPlatform, payer: Wallet, page: Page) -> None:
    page.goto(own_platform.url + "/#/faults")
    liar = backups(own_platform)[0]
    do(page, liar, "lie", lie="false_allocation", says="a plan that claims twice its worth")
    expect(card(page, liar).locator(".fault-state")).to_contain_text("up, and lying: proposes false plans")
    assert faults(own_platform)[liar]["lie"] == "false_allocation"
    reasons: list[str] = []
    with own_platform.client(payer) as ue:
        while not reasons:  # a round may have closed before the liar's plan came
            assert ue.finish(ue.submit(spin(source=0)).task).state == "SETTLED"
            plans = [p for e in own_platform.json("/v1/allocations")["items"] for p in e["proposals"]]
            refusals = [p["reason"] for p in plans if p["policy"] == "false-value"]
            reasons = [reason["sentence"] for reason in refusals if reason["code"] == "VALUE_WRONG"]
    notes = page.locator(".fault-notes")
    expect(notes).to_contain_text(f'the plan "false-value" of node {liar} was refused')
    expect(notes).to_contain_text(reasons[0])

    do(page, 3, "lie", lie="false_result", says="Only another run can tell")
    with own_platform.client(payer) as ue:
        ended = ue.finish(ue.submit(spin(source=3, at_source=True)).task)
    assert (ended.executor, ended.state) == (3, "REFUNDED")
    expect(notes).to_contain_text("node 3 filed something else")
    expect(notes).to_contain_text("ended without pay")


def test_it_fits_a_phone_and_is_named_for_a_reader(own_platform: BoardPlatform, page: Page) -> None:
    page.set_viewport_size({"width": 360, "height": 740})
    page.goto(own_platform.url + "/#/faults")
    expect(card(page, 3)).to_be_visible()
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    for act in ("Kill", "Pause", "Cut off", "Make it lie", "Heal"):
        expect(page.get_by_role("button", name=f"{act}: node 2")).to_be_attached()
    nameless = page.eval_on_selector_all(
        "main button, main select", "all => all.filter(e => !(e.ariaLabel || e.textContent.trim())).length"
    )
    assert nameless == 0


def test_two_acts_of_two_people_meet_in_words(own_platform: BoardPlatform, page: Page, watched: Any) -> None:
    """What the page shows may be old: the refusal says so."""
    watched.expect("409")
    page.goto(own_platform.url + "/#/faults")
    node = backups(own_platform)[0]
    expect(card(page, node)).to_be_visible()
    assert findings(page) == []
    card(page, node).locator('button[data-act="cut"]').click()
    order = {"node": node, "act": "pause"}
    assert web.post(f"{own_platform.url}/faults", json=order, headers=HEADER).status_code == 200
    with page.expect_response(lambda r: r.url.endswith("/faults") and r.request.method == "POST") as told:
        page.get_by_role("dialog").get_by_role("button", name="Do it").click()
    assert told.value.status == 409
    refusal = page.get_by_role("alert")
    expect(refusal).to_contain_text(f"node {node} is paused")
    expect(card(page, node).locator(".fault-state")).to_contain_text("paused")
    with page.expect_response(lambda r: r.url.endswith("/faults") and r.request.method == "GET"):
        pass  # the next look at the nodes
    expect(refusal).to_be_visible()
    do(page, node, "heal", says="becomes a correct node again")
    expect(refusal).to_be_hidden()


def test_where_it_is_not_allowed_the_page_explains(platform: BoardPlatform, page: Page) -> None:
    page.goto(platform.url + "/#/faults")
    expect(page.locator("main")).to_contain_text("does not allow nodes to be broken on purpose")
    expect(page.get_by_role("navigation").get_by_role("link", name="Faults")).to_have_count(0)
    assert web.get(f"{platform.url}/faults").status_code == 404
    assert web.get(f"{platform.url}/board.json").json()["faults"] is False
    assert web.post(f"{platform.url}/lie", headers=HEADER).status_code == 404
    assert web.put(f"{platform.urls[0]}/v1/dev/lie", json={"ue": f"0x{'11' * 20}", "output": "0x"}).status_code == 404


def test_the_panel_reports_no_outage_before_a_node_was_asked(own_platform: BoardPlatform, page: Page) -> None:
    page.add_init_script(held_requests("/nodes/"))
    page.goto(own_platform.url + "/#/faults")
    expect(page.locator(".fault-card")).to_have_count(4)
    expect(page.locator(".fault-sentence")).to_have_text("Reading what consensus waits for.")
    assert not re.search("No task is under way|Nothing yet", page.locator("#view").inner_text())


def test_a_server_that_is_gone_is_not_called_live(own_platform: BoardPlatform, page: Page, watched: Any) -> None:
    watched.expect("502")
    page.route("**/nodes/2/v1/status", lambda route: route.fulfill(status=502))
    page.goto(own_platform.url + "/#/servers")
    expect(page.locator('.servers [data-server="2"] [data-label="Status"]')).to_have_text("no answer")


def test_the_button_tells_its_steps_and_advises_no_reset_for_late_servers(
    own_platform: BoardPlatform, page: Page
) -> None:
    turn = {"server": None, "shown": [], "step": "3 of 4: depositing play money on the chain"}
    page.route("**/lie", lambda route: route.fulfill(json=turn))
    page.goto(own_platform.url + "/#/audits")
    expect(button := page.locator(".lie-button")).to_contain_text("Step 3 of 4: depositing")
    turn |= {"step": "", "refusal": "no node has answered in time"}
    page.goto(own_platform.url + "/#/city")
    expect(button).to_contain_text("No node has answered in time. Wait a moment.")
    expect(button.get_by_text("docker compose down --volumes")).to_be_hidden()


def test_one_click_shows_a_lie_and_servers_take_turns_until_none_is_left(
    own_platform: BoardPlatform, payer: Wallet, page: Page
) -> None:
    """It comes last, because it leaves all servers fined."""
    page.set_viewport_size({"width": 1280, "height": 720})
    page.goto(own_platform.url + "/#/city")
    expect(page.locator("#nav a")).not_to_contain_text(["Audits"])
    expect(page.locator(".lie-button button")).to_be_enabled()
    liar = web.get(f"{own_platform.url}/lie").json()["server"]
    chain = own_platform.cluster.chain.chain
    stake = own_platform.run(chain.server(liar)).stake
    page.get_by_role("button", name=f"Make server {liar} lie").click()
    expect(page.locator("h1")).to_have_text(f"Server {liar} lied, and was caught")
    cards, task = page.locator(".lie-story > li"), page.url[-66:]
    expect(cards.locator(".lie-figure")).to_contain_text(["7 = 43", "Outvoted, 2 to 1", "gwei", "7 = 42"])
    expect(cards.nth(3)).to_contain_text("paid nothing for it")
    repeat = cards.nth(3).locator("a.mono").get_attribute("title")
    assert until(lambda: own_platform.json(f"/v1/tasks/{repeat}")["confirmed_by"])
    expect(cards.nth(2)).to_contain_text("Ethereum transaction")
    fine = stake - own_platform.run(chain.server(liar)).stake
    expect(cards.nth(2).locator("[data-wei]")).to_have_attribute("data-wei", str(fine))
    expect(cards.nth(2).locator(".lie-figure")).to_have_text(in_gwei(fine))
    expect(page.locator(".payments tbody tr")).to_contain_text(["burnt"])
    expect(page.locator(".payments")).to_be_in_viewport(ratio=1)
    assert own_platform.json(f"/v1/tasks/{task}")["cost"] == "0"
    assert findings(page) == []
    with own_platform.client(payer) as ue:  # every result is audited here
        assert ue.finish(ue.submit(spin(source=liar, at_source=True, verify=True)).task).state == "SETTLED"

    page.goto(own_platform.url + "/#/tasks")
    page.get_by_role("button", name="5 min").click()
    bars = page.locator(f'.stream-bar[data-task="{task}"]')
    expect(bars.and_(page.locator("[data-kind=audit][data-outcome=done]"))).to_have_count(2)
    page.locator(".stream-rows").hover()  # this holds the bars still
    page.locator(f'.stream-row[data-server="{liar}"] [data-task="{task}"][data-outcome=refuted]').click()
    expect(page.locator("#steps > [data-state=bad]")).to_contain_text([f"outvoted server {liar}", "paid nothing"])
    expect(page.locator("#task-checkers")).to_contain_text("did not get the same result")

    for headers in ({}, HEADER | {"Origin": "https://elsewhere.example"}):
        assert web.post(f"{own_platform.url}/lie", headers=headers).status_code == 403
    liars = [liar]

    def next_answer() -> Any:
        answer = web.post(f"{own_platform.url}/lie", headers=HEADER)
        return None if answer.status_code == 503 else answer  # a verdict is awaited

    while (answer := until(next_answer)).status_code == 200:
        liars.append(answer.json()["server"])
        until(lambda: own_platform.json(f"/v1/servers/{liars[-1]}")["last"])
    assert answer.status_code == 409
    assert len(set(liars)) == len(liars) > 1
    page.goto(own_platform.url + "/#/audits")
    expect(page.get_by_role("button", name="No server is left to lie")).to_be_disabled()
    until(lambda: all(own_platform.json(f"/v1/servers/{server}")["last"] for server in liars))
    returns_ms = web.get(f"{own_platform.url}/lie").json()["returns_ms"]
    # An earlier test's liar may be the first to return.
    causes = [server["hindrance_sentence"] for server in own_platform.json("/v1/servers")["items"]]
    first = min(cause for cause in causes if "lost an audit" in cause)
    assert first.startswith(f"it comes last until {datetime.fromtimestamp(returns_ms / 1000, UTC):%F %T} UTC")
    returns = datetime.fromtimestamp(returns_ms / 1000, ZoneInfo("Europe/Vienna"))
    expect(page.locator(".lie-button")).to_contain_text(re.compile(f"The button returns (tomorrow )?at {returns:%T}"))
    expect(page.locator(".lie-button").get_by_text("docker compose down --volumes")).to_be_visible()

    page.goto(own_platform.url + "/#/servers")
    row = page.locator(f'.servers tr[data-server="{liar}"]')
    expect(row.locator('[data-label="Status"]')).to_have_text(re.compile(r"^comes last lost \d audits?$"))
    cause = own_platform.json(f"/v1/servers/{liar}")["hindrance_trouble"]["cause"]
    expect(page.locator(".server-causes")).to_contain_text(f"Server {liar}: {cause}.")
    for width in (1280, 360):
        page.set_viewport_size({"width": width, "height": 720})
        assert row.evaluate("row => row.offsetHeight") < 70, "two lines at most"
        assert overflow(page) == []
    page.add_init_script(held_requests("/v1/batches"))
    page.goto(f"{own_platform.url}/?again#/lie/{task}")
    expect(page.locator("h1")).to_have_text(f"Server {liar} lied, and was caught")
    expect(cards.nth(2)).not_to_contain_text("It waits")
