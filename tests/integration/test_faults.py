"""One node goes away or lies, and no paying user notices; two go, and everybody says what is missing.

Faults are asked for as the page asks for them, over the board's routes; what follows is read from the nodes' REST.
"""

import asyncio
import contextlib
import shlex
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx2
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.client import AsyncClient, MemoryJournal, Ticket, Wallet
from edgora.deploy.launch.embedded import Cluster
from edgora.deploy.reports.ledger_events import of_kind, read_events
from edgora.deploy.reports.money import Money, reconcile_money
from edgora.deploy.scenario import load
from edgora.ports.faults import Act, FaultOrder
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import draw_arrivals
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market.events import FactApplied
from edgora.wire.market.transactions import Deposited, ResultCode
from support.platforms import web
from support.platforms.embedded import ECHO, Embedded, own_module, spin
from support.platforms.waiting import until

PAGE = Path(__file__).parents[2] / "docs" / "board.md"
TOO_LATE = {"NO_ROUND", "WRONG_ROUND"}
"""The refusals of a proposal that came after its round had closed."""
HEADER = {"X-Edgora-Board": "1"}


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    with Embedded(
        "faults.allowed=true",
        "market.audit_bps=10000",
        "market.prefer=exact",  # so every round takes proposals
        "market.audit_max_ms=30000",
        "market.draw_ms=60000",
        board=0,
        paced=True,  # faults strike while a task runs
    ) as running:
        yield running


@pytest.fixture(scope="module")
def keys(platform: Embedded) -> Wallet:
    return platform.funded(10**17)


@pytest.fixture
def breakable(platform: Embedded) -> Iterator[Embedded]:
    """Afterwards every node is as it was, and all ledgers are equal."""
    yield platform
    platform.restore()
    newest = platform.catch_up()
    hashes = {platform.get(f"/v1/blocks/{newest}", node).json()["header"]["hash"] for node in range(4)}
    assert len(hashes) == 1


def act(platform: Embedded, node: int, what: str, lie: str | None = None) -> dict[str, Any]:
    order = {"node": node, "act": what, **({} if lie is None else {"lie": lie})}
    reply = web.post(f"{platform.cluster.board_url}/faults", json=order, headers=HEADER)
    assert reply.status_code == 200, reply.text
    found: dict[str, Any] = reply.json()
    return found


def shown(platform: Embedded) -> dict[int, tuple[str, str | None]]:
    nodes = web.get(f"{platform.cluster.board_url}/faults").json()["nodes"]
    return {node["index"]: (node["state"], node["lie"]) for node in nodes}


def status(platform: Embedded, node: int) -> dict[str, Any]:
    found: dict[str, Any] = platform.get("/v1/status", node).json()
    return found


def pays(platform: Embedded, keys: Wallet, nodes: list[int], source: int = 0) -> dict[str, Any]:
    """A task of a paying user goes its whole way over these nodes; what they say of it in the end."""
    with platform.client(keys, nodes=[platform.urls[i] for i in nodes]) as ue:
        ticket = ue.submit(spin(source=source, auditable=False, verify=False))
        assert ue.deliver(ticket).code is ResultCode.OK
        assert ue.finish(ticket.task).state == "SETTLED"
    platform.catch_up(*(node for node, (state, _) in shown(platform).items() if state == "up" and node in nodes))
    found: dict[str, Any] = platform.get(f"/v1/tasks/0x{ticket.task.hex()}", nodes[-1]).json()
    return found


def test_a_killed_node_is_an_outage_for_nobody(breakable: Embedded, keys: Wallet) -> None:
    with breakable.client(keys) as ue:
        earlier = ue.submit(spin(auditable=False, verify=False))
        ue.deliver(earlier)
    assert set(shown(breakable).values()) == {("up", None)}
    found = act(breakable, 2, "kill")
    assert (found["index"], found["state"], found["lie"]) == (2, "killed", None)
    assert act(breakable, 2, "kill") == found, "twice does no harm"
    with pytest.raises(httpx2.TransportError):
        breakable.get("/healthz", 2)

    assert pays(breakable, keys, [2, 0, 1, 3])["executor"] != 2, "also for a client that asks the dead one first"
    for node in (0, 1, 3):  # each of those left serves a result by itself, whoever ran it
        delivers(breakable, keys, node, earlier)
        until(lambda node=node: "silent: 2" in status(breakable, node)["sentence"])
        assert not status(breakable, node)["voters"][2]["connected"]
    with breakable.client(keys, nodes=[breakable.urls[2]]) as alone, pytest.raises(Unavailable):
        alone.connect()

    act(breakable, 2, "heal")
    breakable.restore()
    until(lambda: breakable.get("/readyz", 2).status_code == 200)
    delivers(breakable, keys, 2, earlier)
    pays(breakable, keys, [2])


def delivers(platform: Embedded, keys: Wallet, node: int, ticket: Ticket) -> None:
    with platform.client(keys, nodes=[platform.urls[node]]) as ue:
        assert ue.deliver(ticket).code is ResultCode.OK


def test_a_killed_node_leaves_no_connection_behind_that_came_at_its_end(breakable: Embedded) -> None:
    """A keep-alive connection accepted in the last moment would have the dead node answer for as long as it is used."""
    port = int(breakable.urls[2].rpartition(":")[2])

    async def killed_while_they_come() -> list[socket.socket]:
        assert breakable.cluster.faults is not None
        killing = asyncio.ensure_future(breakable.cluster.faults.act(FaultOrder(node=2, act=Act.KILL)))
        await asyncio.sleep(0)  # the kill has begun
        # The loop stands still until the web server is due to look whether it shall end: it accepts and ends at once.
        came = [socket.create_connection(("127.0.0.1", port), 10) for _ in range(5)]
        time.sleep(0.2)
        await killing
        return came

    opened = breakable.run(killed_while_they_come())
    assert shown(breakable)[2] == ("killed", None)
    for connection in opened:
        with connection:
            answer = b""
            with contextlib.suppress(ConnectionError):
                connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
                answer = connection.recv(1)
            assert answer == b""


@pytest.mark.slow
def test_a_paused_node_answers_nobody_and_goes_on_where_it_was(breakable: Embedded, keys: Wallet) -> None:
    act(breakable, 1, "pause")
    with pytest.raises(httpx2.TimeoutException):
        web.get(breakable.urls[1] + "/healthz", timeout=0.3)
    pays(breakable, keys, [0, 2, 3])
    until(lambda: "silent: 1" in status(breakable, 0)["sentence"])
    assert (
        "1"
        in web.post(f"{breakable.cluster.board_url}/faults", json={"node": 1, "act": "cut"}, headers=HEADER).json()[
            "detail"
        ]
    ), "what stands still cannot be cut off, too"
    act(breakable, 1, "heal")
    assert breakable.get("/healthz", 1).status_code == 200


class Signed(MemoryJournal):
    """Ends the process, so to say, when a submission is signed and not yet sent."""

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        super().note(task, stage, fields)
        if stage == "signed":
            raise KeyboardInterrupt


def test_cut_off_nodes_say_so_and_with_two_gone_everybody_does(breakable: Embedded, keys: Wallet) -> None:
    act(breakable, 2, "cut")
    until(lambda: status(breakable, 2)["waiting"] == "NO_QUORUM")
    assert "1 of 4 validators are connected, 3 are needed" in status(breakable, 2)["sentence"]
    pays(breakable, keys, [0, 1, 3])
    with breakable.client(keys, journal=Signed()) as ue:
        with pytest.raises(KeyboardInterrupt):
            ue.submit(spin(auditable=False, verify=False))
        [(task, fields)] = ue.journal.tasks().items()
    act(breakable, 1, "cut")
    for node in range(4):
        until(lambda node=node: status(breakable, node)["waiting"] == "NO_QUORUM")
        assert breakable.get("/readyz", node).status_code == 503
    assert "2 of 4 validators are connected, 3 are needed" in status(breakable, 0)["sentence"]

    before = status(breakable, 0)["committed_height"]
    post = {"content": fields["submission"], "headers": {"Content-Type": "application/json"}}
    waits = web.post(f"{breakable.urls[0]}/v1/tasks?timeout_ms=100", **post)
    assert (waits.status_code, waits.json()["code"]) == (504, "unknown"), "nobody can order it"
    assert status(breakable, 0)["committed_height"] == before

    act(breakable, 1, "heal")  # and not the way between 1 and 2, which is still cut off
    again = web.post(f"{breakable.urls[0]}/v1/tasks", **post)
    assert again.status_code == 202, again.text
    with breakable.client(keys, nodes=[breakable.urls[i] for i in (0, 1, 3)]) as ue:
        assert ue.finish(task).state == "SETTLED"
    assert not status(breakable, 1)["voters"][2]["connected"]


def test_a_false_allocation_is_refused_with_its_reason(breakable: Embedded, keys: Wallet) -> None:
    act(breakable, 1, "lie", "false_allocation")
    lies: dict[str, Any] = {}
    while set(lies) != {"false-value", "false-pairs"}:  # a busy machine may end a round before the liar has proposed
        task = pays(breakable, keys, [0, 2, 3])
        told = breakable.get(f"/v1/allocations/{task['round']}").json()
        told_lies = (p for p in told["proposals"] if p["policy"].startswith("false-"))
        lies |= {p["policy"]: p for p in told_lies if p["accepted"] or p["reason"]["code"] not in TOO_LATE}
    assert all(p["validator"] == 1 and not p["accepted"] for p in lies.values())
    assert lies["false-value"]["reason"]["code"] == "VALUE_WRONG"
    assert lies["false-pairs"]["reason"]["code"] in {"PAIR_NOT_OK", "ROOM_EXCEEDED", "SERVER_NOT_IN_ROUND"}
    assert all(p["reason"]["sentence"] for p in lies.values())
    assert told["winner"] not in lies
    assert int(told["value"]) >= int(told["greedy_value"])


def test_a_false_result_is_caught_by_audit_and_costs_the_user_nothing(breakable: Embedded, keys: Wallet) -> None:
    # A fuel limit that gives the auditors half a minute: what they say counts here, not how fast.
    echo = replace(own_module(ECHO, b"what the user sent", fuel_limit=20_000_000), source=0)
    liar = 3
    act(breakable, liar, "lie", "false_result")
    with breakable.client(keys) as ue:
        before = int(breakable.get(f"/v1/accounts/0x{keys.address.hex()}").json()["balance"])
        ticket = ue.submit(replace(echo, source=liar, at_source=True))
        ended = ue.finish(ticket.task)
        assert (ended.executor, ended.state) == (liar, "REFUNDED")
        assert ended.reason is not None
        assert ended.reason.code == "LOST_DISPUTE"
        breakable.catch_up()
        account = breakable.get(f"/v1/accounts/0x{keys.address.hex()}").json()
        assert (int(account["balance"]), int(account["reserved"])) == (before, 0)
        act(breakable, liar, "heal")
        until(lambda: breakable.get(f"/v1/servers/{liar}").json()["live"])
        answer = ue.deliver(again := ue.submit(echo))
        assert answer.output.endswith(b"what the user sent")
        assert ue.finish(again.task).state == "SETTLED"
    breakable.catch_up()
    fined = breakable.run(breakable.cluster.chain.chain.server(liar))
    placed = breakable.cluster.setup.genesis.min_stake_gwei * 10**9
    assert fined is not None
    adverts = [breakable.get(f"/v1/servers/{server}").json()["advert"] for server in range(4)]
    ten_seconds = sorted(10 * advert["speed"] * 1_000 * advert["ask"] for advert in adverts)[-2]
    run = echo.fuel_limit * ticket.offer.fine_price
    assert placed - fined.stake == 2 * run + max(ten_seconds, 2 * run)  # all is audited, and two auditors convict it
    money = breakable.run(money_of(breakable))
    assert {what: sums for what, sums in money.checks.items() if sums[0] != sums[1]} == {}
    assert {f"earnings of server {liar}", "all earnings, with fines that were not burnt"} <= money.checks.keys()


async def money_of(platform: Embedded) -> Money:
    events = read_events(platform.cluster.nodes[0].consensus.store)
    facts = [applied.fact for _, applied in of_kind(events, FactApplied)]
    ues = {fact.ue for fact in facts if isinstance(fact, Deposited)}
    return await reconcile_money(platform.genesis, events, platform.chain, list(ues))


def test_the_commands_of_the_page(breakable: Embedded, monkeypatch: pytest.MonkeyPatch) -> None:
    """docs/board.md, as it stands: only addresses are this platform's."""
    monkeypatch.setattr("edgora.cli.output.console.width", 400)
    block = PAGE.read_text().partition("<!-- executed by tests/integration/test_faults.py -->\n```sh\n")[2]
    lines = [shlex.split(line, comments=True) for line in block.partition("```")[0].splitlines()]
    said: list[str] = []
    for program, *words in lines:
        assert program == "edgora"
        where = ["--board", str(breakable.cluster.board_url)]
        if words[-1] in {"status", "why"}:
            where = [part for node in (0, 3) for part in ("--node", breakable.urls[node])]
            wanted = ("3 are needed", "silent: 1, 2") if "paused" in "".join(said[-2:]) else ("silent: 2",)
            until(lambda wanted=wanted: all(words in status(breakable, 0)["sentence"] for words in wanted))
        done = CliRunner().invoke(app, [*words, *where])
        assert done.exit_code == (1 if words[-1] == "why" else 0), done.output
        said.append(done.output)
    shown = [" ".join(line.split()) for line in "".join(said).splitlines()]
    assert sum("│ up │ none" in line for line in shown) == 4 + 3, "four at first, three were healed"
    assert any("3 are needed" in line and "silent: 1, 2" in line for line in shown)
    assert any("3 │ up │ false_result" in line for line in shown)


def test_an_equivocating_primary_loses_its_turn_and_its_stake_and_forks_nothing(
    breakable: Embedded, keys: Wallet
) -> None:
    """The liar gets no more work on this platform."""
    for _ in range(5):
        before = status(breakable, 0)
        liar = before["primary"]
        assert act(breakable, liar, "lie", "equivocate")["lie"] == "equivocate"
        others = [node for node in range(4) if node != liar]
        pays(breakable, keys, others, source=others[0])
        held = breakable.get("/v1/evidence", others[0]).json()["held"]
        if held:
            break
        act(breakable, liar, "heal")  # on a busy machine a view can end before its primary has proposed anything
    assert {(item["accused"], item["offence"]) for item in held} == {(liar, "DOUBLE_VOTE")}
    after = status(breakable, others[0])
    assert after["view"] > before["view"]
    assert after["primary"] != liar
    first, last = before["committed_height"], breakable.catch_up()
    path = f"/v1/headers?from={max(first, last - 200)}&to={last}"
    histories = {tuple(h["hash"] for h in breakable.get(path, node).json()["items"]) for node in range(4)}
    assert len(histories) == 1, "one history, whoever tells it"
    assert len(histories.pop()) > 1
    until(lambda: breakable.run(breakable.cluster.chain.chain.server(liar)).stake == 0)


def test_a_platform_with_a_paused_node_can_be_stopped(platform: Embedded) -> None:
    """A request that the node holds back does not hold the whole platform. No test after this one has it."""
    act(platform, 1, "pause")
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(web.get, f"{platform.urls[1]}/healthz")
        platform.run(platform.cluster.stop())
        held.exception()  # answered or not, it has ended


def test_without_the_scenarios_word_there_is_nothing_to_ask() -> None:
    assert Cluster(load(None)).faults is None
    code = "import sys, edgora.node.app; print('edgora.node.lies' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "False"


def test_a_device_bids_again_if_the_cheapest_server_has_just_dropped_out(monkeypatch: pytest.MonkeyPatch) -> None:
    listed, submit, refused = AsyncClient.servers, AsyncClient.submit, []

    async def outdated(client: AsyncClient) -> list[Any]:
        servers = list(await listed(client))
        if refused or not servers[0].advert:
            return servers
        advert = replace(servers[0].advert, terms=replace(servers[0].advert.terms, fine_ask=1))
        return [*servers, replace(servers[0], id=9, advert=advert)]

    async def noting(client: AsyncClient, order: Any) -> Ticket:
        try:
            return await submit(client, order)
        except Refused as error:
            refused.append(error.field)
            raise

    with Embedded("fleet.ues=1", "fleet.tasks=1", "plan.cancelled=1", "plan.expired=0") as platform:
        monkeypatch.setattr(AsyncClient, "servers", outdated)
        monkeypatch.setattr(AsyncClient, "submit", noting)
        cluster, plan = platform.cluster, platform.cluster.scenario
        arrivals = draw_arrivals(plan.fleet, plan.plan, plan.seed)
        run = platform.run(run_fleet(plan.fleet, arrivals, plan.seed, cluster.urls, cluster.places))
    assert "price" in refused
    assert [record.state for record in run.records] == ["REFUNDED"]
