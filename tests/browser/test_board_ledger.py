"""The ledger's view and its block page, against what the nodes' REST says; and two of four nodes that stop."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from edgora.ports.faults import Act, FaultOrder
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Certificate, Phase, Vote
from support.platforms.board_platform import BoardPlatform

pytestmark = pytest.mark.browser
GONE = "status of 50[23]"
"""What a browser says of its own accord about nodes that are stopped on purpose."""


def act(platform: BoardPlatform, node: int, what: Act) -> None:
    faults = platform.cluster.faults
    assert faults is not None
    platform.run(faults.act(FaultOrder(node=node, act=what)))


def block_with(platform: BoardPlatform, kind: str) -> dict[str, Any]:
    """The newest block that holds a transaction of this kind."""
    cursor = ""
    while True:
        page = platform.json(f"/v1/blocks?limit=200{cursor}")
        for summary in page["items"]:
            if summary["kinds"].get(kind):
                found: dict[str, Any] = platform.json(f"/v1/blocks/{summary['height']}")
                return found
        cursor = f"&cursor={page['cursor']}"


def test_blocks_are_listed_with_kinds_and_voters(
    platform: BoardPlatform, page: Page, shot: Callable[[str], Path]
) -> None:
    page.goto(f"{platform.url}/#/ledger")
    expect(page.locator("#quorum")).to_have_text(
        "All 4 validators are heard; 3 of 4 votes are needed to commit a block. The consortium can take 1 more failure."
    )
    page.get_by_role("button", name="Show folded blocks").click()
    certified = [block["height"] for block in platform.json("/v1/blocks?limit=40")["items"] if block["certified"]]
    for height in (certified[0], certified[7], certified[19]):
        shown = page.locator(f'.blocks tr[data-height="{height}"] td')
        truth = platform.json(f"/v1/blocks/{height}")
        signers = truth["signers"]
        kinds: dict[str, int] = {}
        for tx in truth["txs"]:
            kinds[tx["kind_name"]] = kinds.get(tx["kind_name"], 0) + 1
        expect(shown.nth(3)).to_have_text(", ".join(f"{n} {kind}" for kind, n in sorted(kinds.items())) or "none")
        proposer = platform.json("/v1/info")["validators"].index(truth["header"]["proposer"])
        expect(shown.nth(2)).to_have_text(f"node {proposer}")
        if signers:
            expect(shown.nth(5)).to_have_text(", ".join(f"node {signer}" for signer in signers))
            expect(shown.nth(6)).to_have_text(str(truth["view"]))
        else:
            expect(shown.nth(5)).to_have_text("covered by a later block's")
    expect(page.locator("main")).not_to_contain_text("late or silent")
    empty = page.locator('.blocks td:text-is("none")')
    expect(empty.first).to_be_attached()
    page.get_by_role("button", name="Show folded blocks").click()
    expect(empty).to_have_count(0)
    expect(page.locator(".blocks td").filter(has_text=re.compile(r"^(\d+ (CHAIN_FACT|NOOP)(, )?)+$"))).to_have_count(0)
    expect(page.locator(".blocks td", has_text="SETTLEMENT").first).to_be_attached()
    expect(page.locator(".blocks caption")).to_contain_text("folded away")
    shot("ledger")


def test_older_blocks_go_down_to_the_first(platform: BoardPlatform, page: Page) -> None:
    page.goto(f"{platform.url}/#/ledger")
    page.get_by_role("button", name="Show folded blocks").click()
    older = page.get_by_role("button", name="Older blocks")
    expect(page.locator(".blocks tr[data-height]").first).to_be_visible()
    page.get_by_role("button", name="Hold the list").click()
    older.focus()
    while older.is_enabled():
        before = page.locator(".blocks tr[data-height]").count()
        page.keyboard.press("Enter")  # the button keeps the focus
        expect(page.locator(".blocks tr[data-height]").nth(before)).to_be_attached()
    expect(page.locator('.blocks tr[data-height="1"]')).to_be_attached()


def test_a_block_tells_its_transactions_by_kind(
    platform: BoardPlatform, page: Page, shot: Callable[[str], Path]
) -> None:
    truth = block_with(platform, "TASK")
    height = truth["header"]["height"]
    page.goto(f"{platform.url}/#/block/{height}")
    expect(page.get_by_role("heading", level=1)).to_have_text(f"Block {height}")
    for kind in {tx["kind_name"] for tx in truth["txs"]}:
        region = page.get_by_role("group", name=f"{kind} transactions of this block")
        wanted = [
            (tx["hash"], receipt)
            for tx, receipt in zip(truth["txs"], truth["receipts"], strict=True)
            if tx["kind_name"] == kind
        ]
        rows = region.locator("tbody tr")
        expect(rows).to_have_count(len(wanted))
        for index, (digest, receipt) in enumerate(wanted):
            expect(rows.nth(index).locator("code").first).to_have_attribute("data-full", digest)
            outcome = "accepted" if receipt["code"] == 0 else f"refused: {receipt['rule']}"
            expect(rows.nth(index)).to_contain_text(outcome)
    voted = page.locator(".certificate")
    if truth["signers"]:
        expect(voted).to_contain_text(f"node {', node '.join(map(str, truth['signers']))} (3 of 4 are needed)")
    else:
        expect(voted).to_contain_text("that of a later block covers it")
    shot("block")


def test_a_block_that_is_not_there_says_so(platform: BoardPlatform, page: Page, watched: Any) -> None:
    watched.expect("status of 404")
    page.goto(f"{platform.url}/#/block/99999999")
    expect(page.locator("main")).to_contain_text("block 99999999 is not stored here")
    page.goto(f"{platform.url}/#/block/%3Cscript%3E")
    expect(page.get_by_role("heading", level=1)).to_have_text("No such block")


def test_checkpoints_and_evidence_are_those_of_the_nodes(platform: BoardPlatform, page: Page) -> None:
    page.goto(f"{platform.url}/#/ledger")
    truth = platform.json("/v1/checkpoints")
    expect(page.locator("section[aria-labelledby=checkpoints-title]")).to_contain_text(
        f"one every {truth['every']} blocks"
    )
    if truth["items"]:
        newest = truth["items"][0]
        here = page.locator(f'a[href="#/block/{newest["height"]}"]')  # a newer one may come in between
        row = page.locator(".checkpoints tbody tr").filter(has=here)
        expect(row).to_contain_text(f"nodes {', '.join(map(str, newest['signers']))}")
        expect(row.locator("code").first).to_have_attribute("data-full", newest["state_root"])
    assert platform.json("/v1/evidence") == {"items": [], "held": [], "cursor": None}
    expect(page.locator("section[aria-labelledby=evidence-title]")).to_contain_text("None: no node holds")


def test_two_of_four_nodes_stop_and_the_page_says_what_is_missing(
    own_platform: BoardPlatform, page: Page, watched: Any, shot: Callable[[str], Path]
) -> None:
    """The words: how many votes, who is silent, since when."""
    watched.expect(GONE)
    page.goto(f"{own_platform.url}/#/ledger")
    quorum = page.locator("#quorum")
    expect(quorum).to_contain_text("All 4 validators are heard")
    page.get_by_role("button", name="Show folded blocks").click()
    expect(page.locator(".blocks tr[data-height]").first).to_be_visible()

    own_platform.stop_node(2)
    own_platform.stop_node(3)
    expect(quorum).to_contain_text("3 of 4 votes are needed to commit a block, and only 2 of 4 validators are heard")
    expect(quorum).to_contain_text("The ledger stands still")
    for silent in (2, 3):
        expect(quorum).to_contain_text(f"ode {silent} has been silent since ")
        row = page.locator(".voters tbody tr").nth(silent)
        expect(row).to_contain_text("silent for")
        expect(row).to_contain_text("no, since")
    expect(page.locator(".voters tbody tr").nth(0)).to_contain_text("2 of 4 validators are connected, 3 are needed")
    shot("ledger-two-of-four")

    own_platform.start_node(2)
    own_platform.start_node(3)
    expect(quorum).to_contain_text("All 4 validators are heard")
    before = own_platform.json("/v1/status")["committed_height"]
    with own_platform.client(own_platform.funded()):  # funding is ordered: the ledger moves again
        newer = page.locator(f'.blocks tr[data-height="{before + 1}"]')
        expect(newer).to_be_attached()


def test_paused_nodes_are_silent_although_their_connections_stand(
    own_platform: BoardPlatform, page: Page, watched: Any
) -> None:
    """A process that is stopped refuses nothing: that it says nothing has to be noticed, by the others' clocks."""
    watched.expect(GONE)
    page.goto(f"{own_platform.url}/#/ledger")
    quorum = page.locator("#quorum")
    expect(quorum).to_contain_text("All 4 validators are heard")
    act(own_platform, 0, Act.PAUSE)
    act(own_platform, 3, Act.PAUSE)
    expect(quorum).to_contain_text("only 2 of 4 validators are heard. Node 0 has been silent since")
    expect(quorum).to_contain_text("node 3 has been silent since")
    act(own_platform, 0, Act.HEAL)
    act(own_platform, 3, Act.HEAL)
    expect(quorum).to_contain_text("All 4 validators are heard")


def test_a_view_change_is_told_with_its_reason(
    own_platform: BoardPlatform, page: Page, watched: Any, shot: Callable[[str], Path]
) -> None:
    watched.expect(GONE)
    primary = own_platform.json("/v1/status")["primary"]
    others = [index for index in range(4) if index != primary]
    page.goto(f"{own_platform.url}/#/ledger")
    expect(page.locator("#quorum")).to_contain_text("All 4 validators are heard")
    own_platform.stop_node(primary)
    expect(page.locator("#quorum")).to_contain_text(
        f"The ledger goes on: 3 of 4 votes are needed to commit a block, and 3 validators are heard. Node {primary} has been silent since"
    )
    for index in others:
        rows = page.locator(".views tr").filter(has=page.get_by_role("cell", name=f"node {index}", exact=True))
        expect(
            rows.filter(has_text=f"with primary {(primary + 1) % 4}").filter(has_text="left view").first
        ).to_be_visible()
        steps = [step for step in own_platform.json("/v1/views", index)["items"] if step["step"] == "LEFT"]
        assert steps[0]["reason"]
        expect(rows.filter(has_text=steps[0]["sentence"]).first).to_contain_text(steps[0]["reason"])
    shot("ledger-view-change")
    own_platform.start_node(primary)
    expect(page.locator("#quorum")).to_contain_text("All 4 validators are heard")


def test_the_quorum_is_known_while_nodes_list_different_validators(platform: BoardPlatform, page: Page) -> None:
    page.goto(f"{platform.url}/#/ledger")
    heard = page.evaluate("""async () => {
        const { QuorumTracker } = await import('/static/js/ledger/quorum.js');
        const voter = (index) => ({ index, connected: true, last_heard_ms: 0, committed_height: 9, view: 0 });
        const node = (index, committed_height, voters) =>
            [index, { index, ok: true, status: { committed_height, quorum: 4, voters: voters.map(voter) } }];
        const statuses = new Map([node(0, 10, [0, 1, 2, 3, 4]), node(1, 9, [0, 1, 2, 3])]);
        const tracker = new QuorumTracker();
        tracker.update(statuses);
        return tracker.quorum(statuses).heard;
    }""")
    assert heard == 5


def test_the_board_shows_the_nodes_judgement_and_a_halted_nodes_cure(platform: BoardPlatform, page: Page) -> None:
    sound, alarm = platform.json("/v1/tolerance"), {"cause": "a restart; dropped blocks", "fix": "move its folders"}
    told = sound | {"ledger": "STANDS_STILL", "spare": -1, "sentence": "the ledger stands still: why"}
    halted = platform.json("/v1/status", 3) | {"alarm": "both", "troubles": {"alarm": alarm}, "committed_height": 0}
    page.route("**/v1/tolerance", lambda route: route.fulfill(json=told))
    page.route("**/nodes/3/v1/status", lambda route: route.fulfill(json=halted))
    page.goto(f"{platform.url}/#/ledger")
    expect(page.locator("#quorum")).to_have_text(
        "The ledger stands still: why. Node 3 has stopped voting for good: a restart; dropped blocks. Move its folders."
    )
    expect(page.locator("#quorum")).to_have_attribute("data-kind", "bad")


def test_a_tasks_certificates_name_the_servers_that_signed_in_their_epoch(platform: BoardPlatform, page: Page) -> None:
    """Server 7 has replaced server 3, at position 3."""
    vote = Vote(Phase.COMMIT, 1, 0, 9, bytes(32))
    certificate = Certificate(vote, 0b1011, (bytes(65),) * 3)
    handover = encode((None, None, [(bytes(20), server) for server in (0, 1, 2, 7)]))
    proof = {"name": "TASK", "kind": "receipt", "height": 9, "certified_height": 9, "epoch": 1}
    answers = {
        "/v1/tasks/t": {"state": "OPEN", "round": None, "batch": None},
        "/v1/tasks/t/why": {"state": "OPEN"},
        "/v1/tasks/t/proof": {"items": [proof | {"proof": "0x" + encode((None, 0, 0, (), certificate)).hex()}]},
        "/v1/epochs/1": {"validators": [], "handover": "0x" + handover.hex()},
    }
    page.goto(f"{platform.url}/#/ledger")
    signed_by = page.evaluate(
        """async (answers) => {
            const { TaskLoader } = await import('/static/js/task/loader.js');
            const { decodeSignatures, drawCertificates } = await import('/static/js/task/signatures.js');
            const loader = await new Promise((loaded) => {
                const loading = new TaskLoader({ get: async (path) => answers[path] }, 't', () => loading.proofs && loaded(loading));
                loading.start();
            });
            loader.stop();
            return drawCertificates(decodeSignatures(loader), true).querySelector('td[data-label="Signed by"]').textContent;
        }""",
        answers,
    )
    assert signed_by == "nodes 0, 1, 7"


def test_a_block_is_compared_with_the_validators_of_its_epoch(platform: BoardPlatform, page: Page) -> None:
    page.goto(f"{platform.url}/#/ledger")
    votes = page.evaluate("""async () => {
        const { BlockList } = await import('/static/js/ledger/block-list.js');
        const block = (height, signers) => ({ height, signers, time_ms: 0, proposer: 0, kinds: { TASK: 1 }, refused: 0 });
        const answers = { '/v1/blocks': { items: [block(1, [0, 1, 2])], cursor: null } };
        const beginEpoch = (epoch, first_height, count) => {
            answers['/v1/info'] = answers[`/v1/epochs/${epoch}`] = { epoch, first_height, validators: Array(count) };
        };
        const list = new BlockList({ get: async (path) => answers[path.split('?')[0]] }, { keep() {} });
        beginEpoch(0, 1, 4);
        await list.refresh();
        beginEpoch(1, 2, 5);
        answers['/v1/blocks'].items.unshift(block(2, [0, 1, 2, 4]));
        await list.refresh();
        return [...list.element.querySelectorAll('td[data-label="Votes in its certificate"]')].map((cell) => cell.textContent);
    }""")
    assert votes == ["node 0, node 1, node 2, node 4", "node 0, node 1, node 2"]
