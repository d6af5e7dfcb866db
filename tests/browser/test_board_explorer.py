"""A visitor's way through the board: the steps, the explorer and a paper, also through one forwarded port."""

import asyncio
import json
import re
import subprocess
from contextlib import closing, suppress
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect
from web3 import Web3

from browser.audit import findings, overflow
from edgora.allocator.fleet.radio_plan import solve_plan
from support.platforms.gateways import gateway, url_of
from support.platforms.waiting import until
from support.plugins.sizes import sized
from unit.allocator.plan_world import request

pytestmark = pytest.mark.browser


def title(page):
    return page.get_by_role("heading", level=1)


def fact(page, name):
    return page.locator(".facts > div").filter(has=page.locator(f'dt:text-is("{name}")')).locator("dd")


def click(page, where, heading):
    page.locator(f'main a[href="#/{where}"]:visible').first.click()
    expect(title(page)).to_contain_text(heading)


@pytest.fixture
def forwarded(platform):
    """The board's URL at another port, as `ssh -L` gives it."""

    async def pump(reader, writer):
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(65_536):
                writer.write(data)

    async def connect(reader, writer):
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", urlsplit(platform.url).port)
        await asyncio.gather(pump(reader, far_writer), pump(far_reader, writer))

    server = platform.run(asyncio.start_server(connect, "127.0.0.1", 0))
    yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    server.get_loop().call_soon_threadsafe(server.close)


def test_clicks_lead_from_a_curl_request_to_ethereum_through_one_forwarded_port(platform, page, watched, forwarded):
    watched.expect(f"request to a foreign host: {forwarded}/")
    with gateway(platform.urls) as http:
        command = ["curl", "-fsS", "-d", '{"a": [[2]], "b": [[3]]}', f"{url_of(http)}/v1/run/matmul"]
        assert json.loads(subprocess.check_output(command))["c"] == [[6]]
    sent = platform.json("/v1/tasks?limit=1")["items"][0]["id"]
    page.goto(forwarded)
    page.get_by_role("link", name="Sealed with RSA").click()
    expect(title(page)).to_have_text("Tasks")
    click(page, f"task/{sent}", sent[:10])
    expect(fact(page, "On Ethereum")).to_be_visible()
    platform.events(sent)
    task = platform.json(f"/v1/tasks/{sent}")
    height = platform.json(f"/v1/tx/{task['tx_hash']}")["height"]
    page.locator('#steps [data-step="2"] summary').click()
    click(page, f"block/{height}", f"Block {height}")
    click(page, f"tx/{task['tx_hash']}", "Ledger transaction")
    click(page, f"task/{sent}", sent[:10])
    click(page, f"round/{task['round']}", f"Round {task['round']}")
    click(page, f"account/{task['offer']['ue']}", "Account")
    expect(page.locator(".transfers tbody tr").first).to_contain_text("deposit")
    click(page, f"batch/{task['batch']}", f"Batch {task['batch']}")
    fact(page, "Ethereum transaction").get_by_role("link").click()
    expect(title(page)).to_have_text("Ethereum transaction")
    receipt = Web3(Web3.HTTPProvider(platform.cluster.chain.url)).eth.get_transaction_receipt(page.url[-66:])
    expect(fact(page, "Gas used")).to_have_text(f"{receipt.gasUsed:,}")
    expect(fact(page, "Pays")).to_have_text(f"batch {task['batch']}")


def test_the_first_screen_has_the_seven_steps_with_their_totals(platform, page):
    page.goto(platform.url)
    steps = page.get_by_role("list", name="The steps of a task").get_by_role("link")
    expect(steps).to_contain_text(["RSA", "PBFT", "Allocated", "Run", "Certified", "Audited", "contract"])
    tasks = platform.json("/v1/tasks?limit=200")["items"]
    paid = sum(any(event["type"] == "TaskSettled" for event in platform.events(task["id"])) for task in tasks)
    expect(steps.first.locator("b")).to_have_text(f"{len(tasks)} inputs")
    expect(steps.last.locator("b")).to_have_text(f"{paid} tasks")
    for part in (steps.last, page.locator(".figures"), page.locator(".city-picture")):
        expect(part).to_be_in_viewport(ratio=1)
    for step, heading in enumerate(("Tasks", "Ledger", "Market", "Servers", "Certified results", "Audits", "Payments")):
        steps.nth(step).click()
        expect(title(page)).to_have_text(heading)
        page.go_back()


def test_the_contracts_page_has_the_chains_money_and_gas_and_a_settle_says_who_paid_whom(platform, page):
    [task] = platform.json("/v1/tasks?state=SETTLED&limit=1")["items"]
    eth, address = Web3(Web3.HTTPProvider(platform.cluster.chain.url)).eth, platform.json("/v1/contract")["address"]
    page.goto(f"{platform.url}/#/search?q={address}")
    expect(title(page)).to_have_text("The contract")
    expect(page.locator("#nav [aria-current]")).to_have_text("Payments")
    address = Web3.to_checksum_address(address)
    expect(page.locator("[data-holding=total] b")).to_have_attribute("data-wei", str(eth.get_balance(address)))
    registered = Web3.keccak(text="ServerRegistered(uint16,address,address,bytes32,uint256)")
    logs = eth.get_logs({"address": address, "fromBlock": 0, "topics": [registered.to_0x_hex()]})
    gas = [eth.get_transaction_receipt(log.transactionHash).gasUsed for log in logs]
    cells = page.locator(".functions tr", has_text="register").locator("td.num")
    expect(cells).to_have_text(["4", f"{int(sum(gas) / 4 + 0.5):,}", f"{min(gas):,}", f"{max(gas):,}"])
    expect(page.locator("#unused-functions")).to_contain_text("slash")
    expect(page.locator("#break-even")).to_contain_text(re.compile(r"add up to [\d.]+ \w?fuel \(.* of a core\)"))
    batch = until(lambda: (found := platform.json(f"/v1/batches/{task['batch']}"))["chain_tx"] and found)
    page.goto(f"{platform.url}/#/chain_tx/{batch['chain_tx']}")
    own = page.locator(".payments tr", has=page.get_by_title(task["offer"]["ue"]))
    # The source always has its share. The executor's may all go to the auditors whom it owes.
    expect(own.filter(has_text=f"server {task['offer']['source']}")).to_be_visible()
    amounts = page.locator(".payments [data-wei]").evaluate_all("all => all.map(one => one.dataset.wei)")
    assert sum(map(int, amounts)) == int(batch["paid"])


def test_the_search_box_opens_one_match_lists_several_and_explains_none(platform, page, watched):
    watched.expect("status of 400")
    [task] = platform.json("/v1/tasks?state=SETTLED&limit=1")["items"]
    paying = until(lambda: platform.json(f"/v1/batches/{task['batch']}")["chain_tx"])
    page.goto(f"{platform.url}/#/search?q={paying[:8]}..{paying[-4:]}")
    expect(page).to_have_url(re.compile(f"#/chain_tx/{paying}$"))
    for text, shown in {
        task["id"]: "Why this server",
        task["offer"]["ue"]: "Deposits and withdrawals",
        f"{task['id'][:8]}..{task['id'][-4:]}": "Why this server",
        "0x000000..ffff": "found only by all its digits",
        "1": re.compile("block 1.*batch 1"),
        "ab" * 32: "knows nothing by this name",
        "<img src=x>": "'<img src=x>' is no hash, address or number",
    }.items():
        page.get_by_role("searchbox").fill(text)
        page.keyboard.press("Enter")
        expect(page.locator("main")).to_contain_text(shown)
    page.goto(f"{platform.url}/#/task/{task['id']}")
    nickname = fact(page, "Device").get_by_role("link").inner_text()
    page.get_by_role("searchbox").fill(nickname.upper())
    page.keyboard.press("Enter")
    expect(title(page)).to_have_text(f"Account {nickname}")


def test_filters_and_pages_of_the_history_stand_in_the_url(platform, page):
    def expect_tasks(query):
        ids = [task["id"][:8] for task in platform.json(f"/v1/tasks?{query}")["items"]]
        assert ids
        expect(page.locator('.tasks td[data-label="Task"]')).to_have_text([re.compile(f"^{id}") for id in ids])

    page.route("**/v1/tasks?*limit=25*", lambda r: r.continue_(url=r.request.url.replace("limit=25", "limit=2")))
    page.goto(f"{platform.url}/#/tasks")
    page.get_by_label("State").select_option(label="paid")
    page.get_by_role("button", name="Filter").click()
    first = "state=SETTLED&limit=2"
    second = f"{first}&cursor={platform.json(f'/v1/tasks?{first}')['cursor']}"
    expect(page.locator('.tasks td[data-label="State"]')).to_have_text(["paid"] * 2)
    expect(page).to_have_url(re.compile("state=SETTLED"))
    expect_tasks(first)
    page.set_viewport_size({"width": 390, "height": 500})
    (older := page.get_by_role("button", name="Older")).click()
    expect_tasks(second)
    expect(older).to_be_in_viewport()
    older.click()
    expect_tasks(f"{first}&cursor={platform.json(f'/v1/tasks?{second}')['cursor']}")
    page.reload()
    page.get_by_role("button", name="Newer").click()
    expect_tasks(second)
    page.get_by_role("button", name="Newest").click()
    expect_tasks(first)


def test_a_visitor_has_a_papers_instance_solved_by_another_solver(platform, page, shot, watched, forwarded):
    watched.expect(f"request to a foreign host: {forwarded}/")
    platform.run(platform.cluster.serve_allocator(0, print))
    plan = platform.run(platform.cluster.planner.plan(request("dpe:rucaa", users=3, servers=4)))
    page.goto(forwarded)
    click(page, "paper/dpe", "dpe")
    for ue in plan.ues:
        there = page.locator(".decision > li", has_text=f"server {ue.server}").locator(
            "li", has=page.get_by_title(ue.ue)
        )
        expect(there).to_contain_text(f"sends {round(100 * ue.phi)} %")
    expect(page.locator(".each-decision .plot-legend li")).to_have_text(
        ["random, equal shares", "baseline: greedy, equal shares"]
    )
    page.get_by_label("Another solver", exact=True).select_option("priced")
    watched.expect("status of 502")
    page.route("**/decisions/solve", lambda route: route.fulfill(status=502, json={"detail": "ReadTimeout"}), times=1)
    (solve := page.get_by_role("button", name="Solve this instance")).click()
    expect(page.locator("main")).to_contain_text("It may be busy or stopped, so try again in a moment.")
    solve.click()
    cells = page.locator(".trial tr", has_text="your try").locator("td")
    expect(cells.nth(3)).to_contain_text("better by")
    best = solve_plan(request("dpe:priced", users=3, servers=4)).objective
    assert float(cells.nth(1).inner_text().replace(",", "")) == pytest.approx(best, rel=1e-3)
    expect(cells.nth(2)).to_have_text(re.compile(r"\d m?s$"))
    assert [decision["algorithm"] for decision in platform.json("/v1/papers/dpe/decisions")["items"]] == ["dpe:rucaa"]
    shot("paper")
    page.get_by_role("link", name="Papers", exact=True).click()
    expect(title(page)).to_have_text("Papers")
    page.go_back()
    expect(cells.nth(3)).to_contain_text("better by")
    expect(page.get_by_role("heading", name="Your try")).to_be_visible()
    assert findings(page) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 360, "height": 740})
    assert findings(page, *sized(["color-contrast", "target-size"], [])) + overflow(page) == []
