"""Servers that sell their processors: fine prices, cores and runtimes, a task's progress, and a verified result."""

import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import Page, Route, expect

from edgora.client.proofs import check_document, read_document
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import hexed, spin

pytestmark = pytest.mark.browser


def test_servers_show_their_terms(selling_platform: BoardPlatform, page: Page, shot: Callable[[str], Path]) -> None:
    page.goto(f"{selling_platform.url}/#/servers")
    for server, ask in zip(
        selling_platform.json("/v1/servers")["items"], ("0.024", "0.016", "0.02", "0.012"), strict=True
    ):
        row = page.locator(f'.servers tr[data-server="{server["id"]}"]')
        expect(row.locator('[data-label="Ask, gwei/Mfuel"]')).to_have_text(ask)
        expect(row.locator("[data-label=Speed]")).to_have_text(re.compile(r"^[\d.]{1,4} [MG]fuel/s$"))
        machine = page.locator(f'.machines tr[data-server="{server["id"]}"]')
        expect(machine.locator("[data-label=Cores]")).to_have_text(f"{server['advert']['terms']['cores'] / 1000:g}")
        expect(machine.locator("[data-label=Runtimes]")).to_have_text(
            re.compile(r"^classic(, native/\w{6}/\w{6}){3}, wasi$")
        )
        expect(machine.locator('[data-label="Processor time"]')).to_have_text("10 min 0 s")
    shot("servers-selling")


def test_servers_show_their_round_trips_and_which_are_unknown(
    selling_platform: BoardPlatform, page: Page, shot: Callable[..., Path]
) -> None:
    def without_answers(route: Route) -> None:
        status = route.fetch().json()
        status["round_trips_ms"] = {}
        route.fulfill(json=status)

    page.route("**/nodes/2/v1/status", without_answers)
    page.goto(f"{selling_platform.url}/#/servers")
    time = re.compile(r"^[\d.]+ ms$")
    expect(page.locator('.round-trips tr[data-from="1"] td.num')).to_have_text([time, "", time, time])
    expect(page.locator('.round-trips tr[data-from="2"] td.num')).to_have_text(["unknown", "unknown", "", "unknown"])
    shot("servers-round-trips", full_page=True)
    page.unroute_all(behavior="ignoreErrors")


def test_a_verified_task_shows_its_progress_its_money_and_its_confirmations(
    selling_platform: BoardPlatform, page: Page, shot: Callable[..., Path]
) -> None:
    with selling_platform.client(selling_platform.funded()) as ue:
        with selling_platform.runs_held():
            ticket = ue.submit(replace(spin(), verify=True, price="0.031"))
            page.goto(f"{selling_platform.url}/#/task/{hexed(ticket)}")
            expect(page.locator("#task-progress")).to_contain_text(re.compile(r"[Ss]erver \d"))
            shot("task-running")
        expect(page.locator("#task-state")).to_have_text("SETTLED")
    task = selling_platform.json(f"/v1/tasks/{hexed(ticket)}")
    expect(page.locator("#task-progress")).to_be_hidden()
    expect(page.locator("#task-summary")).to_contain_text(f"the same on server {task['confirmed_by'][0]}")
    money = page.locator("#money")
    expect(money).to_contain_text("0.031 gwei/Mfuel")
    paid = money.locator("div", has_text=re.compile("^(Cost|For auditors)")).locator("[data-wei]")
    expect(paid).to_have_count(2)
    assert sum(int(amount.get_attribute("data-wei") or 0) for amount in paid.all()) == int(task["amount"])
    expect(money.locator(".disagrees")).to_have_count(0)
    expect(page.locator("#signatures tbody tr", has_text="Computed")).to_contain_text(f"server {task['executor']}")
    expect(page.locator("#proof")).to_contain_text("SETTLEMENT")
    shot("task-verified", full_page=True)
    with page.expect_download() as saved:
        page.get_by_role("button", name="Download the proof").click()
    checks = check_document(read_document(saved.value.path().read_bytes()), selling_platform.genesis.id)
    assert all(check.ok for check in checks), checks
    assert "verified" in {check.name for check in checks}
    page.goto(f"{selling_platform.url}/#/round/{task['round']}")
    expect(page.locator('td[data-label="Price, gwei/Mfuel"]')).to_have_text("0.031")
