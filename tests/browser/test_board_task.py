"""A task's page against the REST truth: its stages and instants, signatures, money to the wei, and a proof that holds."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from browser.amounts import in_gwei, with_rounded_amounts
from browser.loading import held_requests
from edgora.client.proofs import check_document, read_document
from edgora.wire.encoding.codec import decode
from edgora.wire.ledger.blocks import TxProof
from edgora.wire.market.transactions import OfferFlag, ResultHash, TaskPayload
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import hexed, spin
from support.platforms.waiting import until

pytestmark = pytest.mark.browser


@pytest.fixture
def paid(platform: BoardPlatform) -> Any:
    """A task that was checked and paid. A fleet asks for no checks, so the first test sends one."""
    tasks = platform.json("/v1/tasks?state=SETTLED&limit=200")["items"]
    if checked := [task for task in tasks if task["offer"]["flags"] & OfferFlag.VERIFY]:
        return checked[0]
    with platform.client(platform.funded()) as ue:
        ticket = ue.submit(spin(source=0, verify=True))
        ue.finish(ticket.task)
    return until(lambda: (task := platform.json(f"/v1/tasks/{hexed(ticket)}"))["state"] == "SETTLED" and task)


def _open(platform: BoardPlatform, page: Page, task: str) -> None:
    page.goto(f"{platform.url}/#/task/{task}")
    expect(page.locator("#task-why")).to_be_attached()
    expect(page.locator("#task-why")).not_to_have_text(re.compile("asking a node", re.IGNORECASE))


def test_the_seven_steps_have_each_stage_at_the_ledgers_time(
    platform: BoardPlatform, page: Page, paid: Any, shot: Callable[..., Path]
) -> None:
    _open(platform, page, paid["id"])
    batch = platform.json(f"/v1/batches/{paid['batch']}")
    round_ = platform.json(f"/v1/allocations/{paid['round']}")
    at = {event["type"]: event["time_ms"] for event in platform.events(paid["id"])}
    expected = {
        "ordered": paid["opened_ms"],
        "opened": round_["opened_ms"],
        "allocated": paid["assigned_ms"],
        "filed": at["ResultFiled"],
        "final": at["TaskFinal"],
        "frozen": batch["frozen_ms"],
        "paid": at["TaskSettled"],
    }
    steps = page.locator("#steps > li")
    expect(steps.locator("summary")).to_contain_text(
        ["RSA", "PBFT", "Allocated", "Run", "Certified", "Audited", "Paid"]
    )
    expect(page.locator("#steps > [data-state=done]")).to_have_count(7)
    expect(steps.nth(2)).to_contain_text(f"Round {paid['round']} gave it to server {paid['executor']}")
    steps.last.locator("summary").click()
    expect(page.locator("[data-stage=certified]")).to_be_visible()
    for name, instant in expected.items():
        expect(page.locator(f"[data-stage={name}] time").first).to_have_attribute("data-ms", str(instant))
    shown = steps.last.locator(".stage[data-timed=true]").evaluate_all(
        "stages => stages.map(stage => Number(stage.querySelector('time').dataset.ms))"
    )
    assert shown == sorted(shown)
    expect(page.locator("[data-stage=frozen] .stage-took")).to_have_text(re.compile(r"^\+\d"))
    expect(page.locator("#task-state")).to_have_text("SETTLED")
    expect(page.locator("#task-why")).to_have_text(f"Paid by batch {paid['batch']}")
    expect(page.locator("#task-checkers")).to_contain_text(f"server {paid['confirmed_by'][0]} got the same result")
    shot("task", full_page=True)


def test_a_step_opens_although_its_data_arrives_during_the_click(
    platform: BoardPlatform, page: Page, paid: Any, first_visit: None
) -> None:
    page.add_init_script("""{
        const [send, released] = [fetch, new Promise((resolve) => { window.release = resolve; })];
        window.fetch = async (url, options) => (/v1\\/batches/.test(url) && await released, send(url, options));
    }""")
    _open(platform, page, paid["id"])
    page.locator("#steps summary").first.hover()
    page.mouse.down()
    page.evaluate("release()")
    expect(page.locator("[data-stage=frozen]")).to_be_attached()
    page.mouse.up()
    expect(page.locator("[data-stage=sealed]")).to_be_visible()


def test_the_page_of_a_paid_task_stands_still(platform: BoardPlatform, page: Page, paid: Any) -> None:
    """A reader may have selected something."""
    _open(platform, page, paid["id"])
    for stage in ("opened", "frozen", "certified"):  # of the round, the batch and its receipt: each is read by itself
        expect(page.locator(f"[data-stage={stage}]")).to_be_attached()
    proofs = platform.json(f"/v1/tasks/{paid['id']}/proof")["items"]
    expect(page.locator("#certificates tbody tr")).to_have_count(len(proofs))
    expect(page.locator("#proof .command")).to_be_visible()
    expect(page.locator("[data-stage=paid]")).to_contain_text("Ethereum transaction")
    page.evaluate("""() => {
        window.changes = [];
        window.observer = new MutationObserver((found) => changes.push(...found.map(({ target }) => target.outerHTML ?? target.data)));
        observer.observe(document.getElementById('view'), { subtree: true, childList: true, characterData: true });
    }""")
    for _ in range(3):  # each node is asked once a second
        page.wait_for_event("request", lambda request: request.url == f"{platform.url}/nodes/0/v1/status")
    assert page.evaluate("observer.disconnect(); window.changes") == []


def test_money_is_rounded_and_the_exact_amount_is_at_hand(platform: BoardPlatform, page: Page, paid: Any) -> None:
    _open(platform, page, paid["id"])
    data = {event["type"]: event["data"] for event in platform.events(paid["id"])}
    # Only a task whose executor owes a sampled audit has this row.
    repaid = [int(pay["wei"]) for pay in data.get("AuditsRepaid", {}).get("auditors", [])]
    wanted = [
        paid["maximum"],
        data["TaskFinal"]["amount"],
        data["TaskFinal"]["executor_share"],
        *([sum(repaid)] if repaid else []),
        data["TaskFinal"]["source_share"],
        sum(int(pay["wei"]) for pay in data["AuditorsPaid"]["auditors"]),
        data["TaskSettled"]["paid"],
        data["TaskSettled"]["free"],
    ]
    expect(page.locator("#money [data-wei]")).to_have_text([in_gwei(wei) for wei in wanted])
    exact = page.eval_on_selector_all("#money [data-wei]", "all => all.map(one => one.title)")
    assert exact == [f"{int(wei):,} wei" for wei in wanted]
    thousands, price = -(-paid["result"]["fuel_used"] // 1000), paid["offer"]["long"]["fine_price"]
    assert int(paid["amount"]) == 2 * int(data["TaskFinal"]["amount"]) == 2 * 1000 * thousands * price, "two runs"
    expect(page.locator("#money .disagrees")).to_have_count(0)
    expect(page.locator("#money")).to_contain_text(f"{1000 * thousands:,} fuel x {price / 1000:g} gwei/Mfuel")
    assert not re.search(r"\d (wei|ether)\b", page.locator("main").text_content()), "the page has one unit"
    reserved = page.locator("#steps > li > p [data-wei]").first
    expect(reserved).to_have_text(in_gwei(paid["maximum"]))
    reserved.click()  # a phone has no tooltip
    assert f"{int(paid['maximum']):,} wei" in reserved.evaluate("one => getComputedStyle(one, '::after').content")


def test_steps_whose_events_and_proofs_are_on_their_way_say_so(
    platform: BoardPlatform, page: Page, paid: Any, first_visit: None
) -> None:
    page.add_init_script(held_requests(r"tasks/0x\w+/(events|proof)"))
    _open(platform, page, paid["id"])
    steps = page.locator("#steps > li > p")
    expect(steps.nth(3)).to_contain_text(f"Server {paid['executor']} used")
    for step in (4, 5, 6):
        expect(steps.nth(step)).to_have_text("Asking the node.")
    page.goto(f"{platform.url}/?again#/lie/{paid['id']}")
    expect(page.locator(".lie-story")).to_have_text("Asking the node.")  # drawn when the task has come
    expect(page.locator("h1")).to_have_text("A lie")


def test_signatures_are_those_of_the_transactions(platform: BoardPlatform, page: Page, paid: Any) -> None:
    _open(platform, page, paid["id"])
    proofs = platform.json(f"/v1/tasks/{paid['id']}/proof")["items"]
    held = {item["name"]: decode(bytes.fromhex(item["proof"][2:]), TxProof) for item in proofs if item["kind"] == "tx"}
    order, filed = held["TASK"].tx, held["RESULT_HASH"].tx
    payload, result = decode(order.tx.payload, TaskPayload), decode(filed.tx.payload, ResultHash)
    wanted = {payload.stored, order.signature, filed.signature, held["SETTLEMENT"].tx.signature} | {
        h.signature for h in result.held
    }
    if payload.voucher is not None:
        wanted.add(payload.voucher.signature)
    expect(page.locator("#certificates td:first-child")).to_have_text([item["name"] for item in proofs])
    expect(page.locator("#signatures tbody tr", has_text="SETTLEMENT")).to_be_attached()
    shown = page.eval_on_selector_all("#signatures td:last-child code", "all => all.map(one => one.dataset.full)")
    assert {bytes.fromhex(text[2:]) for text in shown} == wanted


def test_why_this_server_gives_the_ledgers_alternatives(platform: BoardPlatform, page: Page, paid: Any) -> None:
    _open(platform, page, paid["id"])
    choice = next(c for c in platform.json(f"/v1/allocations/{paid['round']}")["choices"] if c["task"] == paid["id"])
    rows = page.locator("#alternatives tbody tr")
    expect(rows).to_have_count(1 + len(choice["alternatives"]))
    expect(rows.first).to_contain_text(f"server {paid['executor']}")
    expect(rows.first).to_contain_text("chosen")
    for index, other in enumerate(choice["alternatives"], 1):
        row = rows.nth(index)
        expect(row).to_contain_text(f"server {other['server']}")
        said = {"LESS_VALUE": "worth less", "NOT_CHOSEN": "chose otherwise"}.get(other["reason"]["code"])
        expect(row).to_contain_text(said or with_rounded_amounts(other["reason"]["sentence"]), ignore_case=True)
        expect(row.locator("[data-wei]")).to_have_attribute("data-wei", other["value"])


def test_the_downloaded_proof_holds(platform: BoardPlatform, page: Page, paid: Any, tmp_path: Path) -> None:
    """As the page's command checks it, with the genesis id that the page names; and it says who ordered the task."""
    _open(platform, page, paid["id"])
    expect(page.locator("#proof")).to_contain_text("SETTLEMENT")
    with page.expect_download() as saved:
        page.get_by_role("button", name="Download the proof").click()
    file = tmp_path / saved.value.suggested_filename
    saved.value.save_as(file)
    command = f"edgora verify {file.name} --genesis-id {platform.genesis_id}"
    expect(page.locator("#proof .command code")).to_have_text(command)
    document = read_document(file.read_bytes())
    checks = check_document(document, bytes.fromhex(platform.genesis_id[2:]))
    assert all(check.ok for check in checks), checks
    assert {"genesis", "offer", "task", "payment", "result"} <= {check.name for check in checks}
    assert document.task == paid["id"]
    assert document.offer.nonce == json.loads(platform.get(f"/v1/tasks/{paid['id']}").text)["offer"]["nonce"]
    said = {check.name: check.sentence for check in checks}
    assert paid["offer"]["ue"] in said["task"]
    assert f"batch {paid['batch']} " in said["payment"]


def test_a_task_that_ended_without_pay_says_why(platform: BoardPlatform, page: Page) -> None:
    ended = [task for task in platform.json("/v1/tasks?limit=200")["items"] if task["state"] == "REFUNDED"]
    task = ended[0]
    _open(platform, page, task["id"])
    expect(page.locator("[data-stage=ended]")).to_contain_text(task["reason"]["sentence"])
    expect(page.locator("#money")).to_contain_text("Free again")
    expect(page.locator("#steps > li > details > summary b").last).to_have_text("Refunded")
    expect(page.locator("#proof")).to_contain_text("there is no proof to download")
    expect(page.locator("#proof").locator(".command, #proof-save")).to_have_count(0)
    page.goto(f"{platform.url}/#/tasks?state=REFUNDED")
    expect(page.locator(".tasks tbody")).to_contain_text(task["reason"]["sentence"])


def test_why_follows_the_state_live(own_platform: BoardPlatform, page: Page) -> None:
    """A task that is watched from its upload on: the sentence and the state change without a reload."""
    keys = own_platform.funded()
    with own_platform.client(keys) as ue:
        ticket = ue.submit(spin())
        page.goto(f"{own_platform.url}/#/task/{hexed(ticket)}")
        expect(page.locator("#task-state")).to_have_text("SETTLED")
    expect(page.locator("[data-stage=paid]")).to_be_attached()
    expect(page.locator("#task-why")).to_contain_text("Paid by batch")
    expect(page.locator("#announcer")).to_contain_text("SETTLED: paid by batch")
    assert page.locator("main [aria-live]").count() == 0, "a reader hears of changes, not of each second"


@pytest.mark.usefixtures("first_visit")
def test_what_is_not_known_yet_is_not_denied(platform: BoardPlatform, page: Page, paid: Any) -> None:
    """Of a task that is long certified the page never says that it is not, however late its proofs are read."""
    page.add_init_script("""
        window.said = new Set();
        new MutationObserver(() => {
          for (const part of document.querySelectorAll('#proof, #task-certificates')) window.said.add(part.textContent);
        }).observe(document, { subtree: true, childList: true, characterData: true });""")
    _open(platform, page, paid["id"])
    expect(page.locator("#certificates tbody tr").first).to_be_attached()
    said: list[str] = page.evaluate("[...window.said]")
    assert len(said) > 1
    assert not [words for words in said if "not certified" in words or "nothing yet" in words]


def test_an_unknown_task_is_said_to_be_unknown(platform: BoardPlatform, page: Page, watched: Any) -> None:
    watched.expect("status of 404")
    _open(platform, page, "0x" + "ab" * 32)
    expect(page.locator("#task-why")).to_contain_text("No task 0xabab")


def test_an_address_that_is_no_task_is_refused(platform: BoardPlatform, page: Page) -> None:
    page.goto(f"{platform.url}/#/task/%3Cscript%3Ealert(1)%3C%2Fscript%3E")
    expect(page.get_by_role("heading", level=1)).to_have_text("No task")
    assert page.locator("main script").count() == 0
