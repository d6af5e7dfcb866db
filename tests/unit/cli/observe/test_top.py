"""`edgora top` and `edgora why` without a platform: rows, documents, screens of every size, nodes that die."""

import io
import re
from dataclasses import replace
from typing import Any

import httpx2
import msgspec
import pytest
from rich.console import Console
from typer.testing import CliRunner, Result

from edgora.cli import app
from edgora.cli.observe.top_model import (
    Panel,
    Picture,
    StatusProbe,
    json_document,
    round_rows,
    sanitise,
    server_rows,
    task_rows,
    voter_rows,
)
from edgora.cli.observe.top_screen import Screen
from edgora.cli.observe.top_source import NodePoller
from edgora.wire import rest
from edgora.wire.errors import Refused, Unavailable
from unit.cli import top_world as world


def drawn(
    picture: Picture | None,
    width: int,
    height: int = 50,
    *,
    whole: bool = True,
    trouble: str | None = None,
    panels: list[Panel] | None = None,
) -> list[str]:
    console = Console(
        file=io.StringIO(), record=True, width=width, height=height, force_terminal=True, color_system=None
    )
    screen = Screen(panels or list(Panel), whole=whole)
    screen.picture, screen.trouble = picture, trouble
    console.print(screen, end="")
    return console.export_text().splitlines()


# ---- rows --------------------------------------------------------------------------------------------------------------


def test_a_task_row_says_how_long_by_the_nodes_clock_and_why() -> None:
    (row,) = task_rows([world.task(65, why="round 3 has been open for 5 ms, with 2 proposals")], world.NOW)
    assert (row.age_ms, row.why, row.source, row.executor) == (
        65_000,
        "round 3 has been open for 5 ms, with 2 proposals",
        1,
        None,
    )


def test_words_of_others_cannot_command_the_terminal() -> None:
    evil = "\x1b]0;owned\x07\x1b[2J\r\n\u202eword"
    picture = world.picture(under_way=[world.task(1, why=evil)], rounds=[world.allocation(1, winner=evil)], says=[evil])
    text = "\n".join(drawn(picture, 120))
    assert not any(mark in text for mark in "\x1b\x07\r\u202e")
    assert "word" in text
    assert sanitise("a\tb") == "a\ufffdb"
    assert "\\u001b" not in msgspec.json.encode(json_document(picture)).decode()


def test_rounds_name_winner_greedy_bound_and_every_refusal() -> None:
    late = world.allocation(
        4,
        closed_ms=None,
        winner=None,
        winner_validator=None,
        value=None,
        greedy_value=None,
        bound=None,
        verdict=None,
        pairs=[],
        proposals=[],
    )
    closed, opened = round_rows([world.allocation(9), late])
    assert (closed.winner, closed.value_wei, closed.greedy_wei, closed.bound_wei) == ("priced", "1100", "1000", "1250")
    assert list(closed.refused) == ["liar of validator 3: its value is not right"]
    assert (opened.winner, opened.verdict) == (None, "open")
    text = "\n".join(drawn(world.picture(rounds=[world.allocation(9), late]), 160))
    assert "+10.00 %" in text
    assert "88.00 % of bound" in text
    assert "validator 2" in text


def test_voters_are_named_with_what_each_says_itself() -> None:
    rows = voter_rows(world.picture())
    assert [row.primary for row in rows] == [False, False, True, False]
    assert [row.connected for row in rows] == [True, True, True, False]
    assert rows[3].waits_for == "does not answer (ConnectError)"
    assert rows[1].waits_for.startswith("nothing to order")
    alone = world.picture(nodes=[v for v in world.picture().nodes if v.server == 0])
    assert voter_rows(alone)[1].waits_for == "no URL of its REST is known"


def test_a_server_without_advert_has_no_load() -> None:
    rows = server_rows([world.server(0), world.server(1, advert=None, live=False)])
    assert (rows[0].room, rows[0].used) == (1_000, 250), "its credit is below its capacity"
    assert (rows[1].room, rows[1].slots, rows[1].ask) == (None, None, None)


# ---- the screen --------------------------------------------------------------------------------------------------------


def test_a_wide_screen_shows_every_panel() -> None:
    text = "\n".join(drawn(world.picture(), 160))
    for words in (
        "TASKS",
        "the reason of task 65",
        "ROUNDS",
        "LEDGER",
        "primary 2",
        "silent",
        "SERVERS",
        "0.0025 ether",
        "25 %",
        "3 of 4 nodes answer",
        "2 under way, oldest since 65 s",
    ):
        assert words in text, words


def test_prices_keep_their_decimals_and_a_server_with_another_engine_is_named() -> None:
    limits = rest.TaskLimits(fuel=1, run_ms=1, memory_pages=1, output_bytes=1, module_bytes=1, file_bytes=1)

    def server(number: int, engine: str) -> rest.Server:
        terms = rest.Terms(fine_ask=16, cores=1_500, memory_mib=4_096, runtimes={"wasi": engine}, limits=limits)
        advert = replace(world.server(number).advert, speed=3 * 10**9, ask=1, terms=terms)
        return world.server(number, advert=advert, earned=str(149 * 10**9))

    long = rest.LongOfferPart(fine_price=27, run_ms=1, runs=1, module_bytes=1, runtime="wasi", files=[])
    picture = world.picture(
        info=world.info(0, runtimes=[rest.Runtime(name="wasi", engine="old", limits=limits)]),
        servers=rest.ServerList(items=[server(0, "old"), server(1, "new")], height=41, time_ms=world.NOW),
        under_way=[world.task(65, offer=world.offer(price=1, long=long))],
    )
    text = "\n".join(drawn(picture, 200))
    for words in (" 0.027 ", " 0.016 ", "149 gwei", "1.5 cores at 3.0 Gfuel/s, 4,096 MiB"):
        assert words in text, words
    assert re.findall(r"no wasi tasks: it has (\w+)", text) == ["new"]


@pytest.mark.parametrize("width", [30, 40, 60, 83, 84, 100, 200])
def test_no_line_is_wider_than_the_terminal_and_reasons_are_whole(width: int) -> None:
    lines = drawn(world.picture(under_way=[world.task(65, why="every ask is above its price of 5 gwei/Mfuel")]), width)
    assert max(map(len, lines)) <= width
    assert "everyaskisabove" in "".join(lines).replace(" ", ""), "the reason is wrapped, never cut"
    for panel in Panel:
        assert any(line.startswith(panel.upper()) for line in lines)


@pytest.mark.parametrize("height", [5, 12, 24, 40])
def test_a_low_terminal_gets_what_fits_and_is_told_what_does_not(height: int) -> None:
    picture = world.picture(under_way=[world.task(n) for n in range(30, 0, -1)])
    lines = drawn(picture, 120, height, whole=False)
    assert len(lines) <= height
    if height >= 24:
        assert any("more lines" in line for line in lines)
        assert all(any(line.startswith(panel.upper()) for line in lines) for panel in Panel)
        assert "[q] quit" in lines[-1]


def test_panels_are_shown_as_asked_and_the_last_one_stays() -> None:
    text = "\n".join(drawn(world.picture(), 120, panels=[Panel.LEDGER]))
    assert "LEDGER" in text
    assert "SERVERS" not in text
    screen = Screen([Panel.LEDGER], whole=False)
    screen.toggle(Panel.LEDGER)
    assert screen.panels == {Panel.LEDGER}
    screen.toggle(Panel.TASKS)
    assert screen.panels == {Panel.LEDGER, Panel.TASKS}


def test_a_dead_platform_leaves_the_last_picture_and_says_since_when() -> None:
    lines = drawn(world.picture(), 120, trouble="no node answers: http://node0.test does not answer")
    assert any("no node answers" in line for line in lines)
    assert any("the data below is from" in line for line in lines)
    assert any("TASKS" in line for line in lines)
    assert drawn(None, 80) == ["asking ..."]


def test_an_empty_platform_and_an_absent_consensus_half_are_drawn() -> None:
    bare = world.picture(
        under_way=[],
        lately=[],
        rounds=[],
        nodes=[],
        servers=msgspec.convert({"items": [], "height": 1, "time_ms": 1}, type=type(world.picture().servers)),
    )
    text = "\n".join(drawn(bare, 100))
    assert "no task yet" in text
    away = world.without_consensus(world.picture())
    assert "the consensus process is away" in "\n".join(drawn(away, 100))
    assert json_document(away)["ledger"]["view"] is None


@pytest.mark.parametrize(("busy", "seen", "warns"), [(False, False, False), (True, False, True), (True, True, False)])
def test_missing_reports_of_the_chain_matter_only_while_there_is_work(busy: bool, seen: bool, warns: bool) -> None:
    picture = world.picture(info=world.info(0, chain_seen=seen), under_way=[world.task(65)] if busy else [])
    assert any("no quorum of validators sees the chain" in line for line in drawn(picture, 120)) == warns


@pytest.mark.parametrize("field", ["chain_unseen", "chain_trouble"])
def test_an_idle_node_that_has_lost_its_chain_is_named(field: str) -> None:
    status = world.status(2, **{field: "the chain is gone\x1b[2J"})
    probe = StatusProbe(url="http://node2.test", server=2, status=status, problem=None)
    screen = "\n".join(drawn(world.picture(under_way=[], nodes=[probe]), 120))
    assert "node 2: the chain is gone" in screen
    assert "\x1b" not in screen


# ---- nodes -------------------------------------------------------------------------------------------------------------


async def test_one_node_is_enough_to_know_all() -> None:
    nodes = world.Nodes()
    async with nodes.client() as http:
        watch = NodePoller(http, ["http://node0.test/"])
        picture = await watch.poll()
    assert watch.nodes == tuple(f"http://node{i}.test" for i in range(4))
    assert [view.server for view in picture.nodes] == [0, 1, 2, 3]
    assert [task.state for task in picture.under_way] == ["OPEN", "ASSIGNED"], "oldest first, ended ones left out"
    assert picture.says == ()


async def test_a_dead_node_is_replaced_by_one_that_was_learnt_and_it_says_so() -> None:
    nodes = world.Nodes()
    async with nodes.client() as http:
        watch = NodePoller(http, ["http://node0.test"])
        assert (await watch.poll()).node == "http://node0.test"
        nodes.dead = {0, 1}
        after = await watch.poll()
        assert after.node == "http://node2.test"
        (said,) = after.says
        assert "http://node0.test does not answer" in said
        assert "asking http://node2.test now" in said
        nodes.dead = set()
        assert (await watch.poll()).node == "http://node2.test", "it stays where it is well"
        nodes.dead = {0, 1, 2, 3}
        with pytest.raises(Unavailable) as none:
            await watch.poll()
        assert all(f"node{i}" in none.value.detail for i in range(4))
        nodes.dead = {2}
        assert (await watch.poll()).node == "http://node3.test"


async def test_what_answers_nonsense_is_no_node() -> None:
    nodes = world.Nodes()
    nodes.strange = {0}
    async with nodes.client() as http:
        picture = await NodePoller(http, ["http://node0.test", "http://node1.test"]).poll()
    assert picture.node == "http://node1.test"


async def test_a_node_under_another_name_is_not_asked_twice() -> None:
    nodes = world.Nodes()
    async with nodes.client() as http:
        watch = NodePoller(http, ["http://alias0.test", "http://alias1.test"])
        await watch.poll()
    assert watch.nodes == ("http://alias0.test", "http://alias1.test", "http://node2.test", "http://node3.test")


async def test_a_node_says_how_it_is_though_it_cannot_name_the_others() -> None:
    nodes = world.Nodes()

    def answer(request: httpx2.Request) -> httpx2.Response:
        return httpx2.Response(503) if request.url.path == "/v1/servers" else nodes._answer(request)

    async with httpx2.AsyncClient(transport=httpx2.MockTransport(answer)) as http:
        (view,) = await NodePoller(http, ["http://node0.test"]).probe_nodes()
    assert view.status is not None


def test_a_node_must_be_a_url() -> None:
    with pytest.raises(Refused):
        NodePoller(httpx2.AsyncClient(), ["edge.example:8100"])


# ---- verbs -------------------------------------------------------------------------------------------------------------


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Any:
    found = world.Nodes()
    monkeypatch.setattr(httpx2, "AsyncClient", lambda **_: found.client())
    monkeypatch.setattr("edgora.cli.options.LOCAL_NODES", ("http://node0.test",))
    return found


def edgora(*arguments: str) -> Result:
    return CliRunner().invoke(app, arguments, catch_exceptions=False)


def test_json_is_one_document_and_implies_once(nodes: Any) -> None:
    for arguments in (("top", "--once", "--json"), ("top", "--json")):
        done = edgora(*arguments)
        assert done.exit_code == 0, done.output
        told = msgspec.json.decode(done.stdout)
        assert [row["why"] for row in told["tasks"]["under_way"]] == ["the reason of task 65", "the reason of task 2"]
        assert [row["state"] for row in told["tasks"]["ended"]] == ["SETTLED"]
        assert (told["ledger"]["primary"], told["ledger"]["quorum"], len(told["servers"])) == (2, 3, 4)


def test_where_there_is_no_terminal_one_picture_is_printed(nodes: Any) -> None:
    done = edgora("top", "--panels", "servers,tasks")
    assert done.exit_code == 0
    assert "not a terminal" in done.stderr
    assert "TASKS" in done.stdout
    assert "LEDGER" not in done.stdout
    assert "not a terminal" not in edgora("top", "--once").stderr


def test_the_environment_names_the_node(nodes: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_NODE", "http://node1.test")
    assert msgspec.json.decode(edgora("top", "--json").stdout)["node"] == "http://node1.test"


def test_exit_codes(nodes: Any) -> None:
    assert edgora("top", "--once", "--panels", "tasks,nothing").exit_code == 2
    assert edgora("top", "--once", "--node", "localhost").exit_code == 2
    assert edgora("top", "--once", "--every", "0").exit_code == 2
    nodes.dead = {0, 1, 2, 3}
    assert edgora("top", "--once").exit_code == 1
    refused = edgora("top", "--json")
    assert refused.exit_code == 1
    assert msgspec.json.decode(refused.stdout)["error"]["code"] == "unavailable"


def test_why_takes_the_beginning_of_an_id(nodes: Any) -> None:
    done = edgora("why", "0x00000002")
    assert done.exit_code == 0, done.output
    assert done.stdout.splitlines() == [
        "ASSIGNED: the reason of task 2",
        "it went to server 3",
        "  not to 1: its ask of 30 is above the price of 25 gwei/Mfuel",
    ]
    told = msgspec.json.decode(edgora("why", nodes.tasks[2].id, "--json").stdout)
    assert (told["state"], told["choice"]) == ("OPEN", None)


@pytest.mark.parametrize("task", ["0x0000000", "nothing", "0xff", "0x" + "ee" * 32, "0x" + "zz" * 32])
def test_why_of_no_task_is_bad_input(nodes: Any, task: str) -> None:
    assert edgora("why", task).exit_code == 2


def test_ledger_work_shows_races_and_reputation(nodes: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    told = edgora("ledger", "work", "--json").stdout
    assert msgspec.json.decode(told, type=rest.WorkPage) == world.work(True)
    monkeypatch.setattr("edgora.cli.output.console.width", 200)
    shown = edgora("ledger", "work").stdout
    for words in ("61 of 80", "baas:exact, by 0", "0: 60, 1: 61"):
        assert words in shown
    nodes.working = False
    assert "there are no work rounds" in edgora("ledger", "work").stdout
