"""Channels with the real sandbox, in virtual time. Every pack is audited, so a run that does not repeat shows."""

import asyncio
import functools
import inspect
import json
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec
import pytest

from edgora.client import Program, ProgramFailed
from edgora.client.account.budget import OverBudget
from edgora.client.keys.trust import Untrusted
from edgora.client.maps.proof import check_map_proof
from edgora.client.tasks.transactions import post_task_action
from edgora.compute.limits import RunResult
from edgora.compute.stop import Stop
from edgora.deploy.scenario import Scenario
from edgora.lab.platform_sim.platform import ADVERT
from edgora.node.runs.channels.executor import OpenPack
from edgora.node.view.member import wait_at_most
from edgora.ports.blobs import StorageArea
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.errors import Refused, RuleRefused
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market import events
from edgora.wire.market.transactions import Refute, ResultCode, TaskState
from support.runtimes.python_runtime import INSTALL_S, python_offered
from virtual import Virtual

pytestmark = pytest.mark.timeout(INSTALL_S)
CAT = Path(__file__).parents[1] / "data/photos/cat.jpg"


def on_platform(audit_bps=10_000, fined=(), **how):
    """Run a test with a platform and a user near server 0. In the end, exactly the servers `fined` have been."""

    def wrap(test):
        async def use(platform, **given):
            async with platform.async_client() as edge:
                await test(platform.simulated, edge, **given)
            await settled(platform.simulated)

        @functools.wraps(test)
        def run(**given):
            params = msgspec.structs.replace(Scenario().market_params(), audit_bps=audit_bps)
            with python_offered(), Virtual(params=params, **how) as platform:
                platform.run(use(platform, **given))
                batches = (decode_payload(packed, 4) for packed in platform.chain.payloads)
                assert {penalty.server for batch in batches for penalty in batch.penalties} == set(fined)

        run.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[2:])
        return run

    return wrap


async def settled(platform):
    market, busy = platform.ledger.market, (TaskState.OPEN, TaskState.ASSIGNED, TaskState.DONE)
    await platform.until(lambda: not (any(market.tasks(*busy)) or any(market.queue()) or market.batch()))


async def paid(platform, edge):
    await settled(platform)
    return platform.chain.dev.accounts[edge.wallet.address].spent


def failed_checks(path):
    with path.open("rb") as file:
        return [check for check in check_map_proof(file, None) if not check.ok]


def lie(platform, server, right=b"49", wrong=b"48"):
    honest = platform.runners[server].run

    async def run(job):
        result = await honest(job)
        return replace(result, output=result.output.replace(right, wrong))

    platform.runners[server].run = run


def now_s():
    return asyncio.get_running_loop().time()


def square(x, *, plus=0):
    return x * x + plus


@dataclass
class Point:
    x: int

    def __mul__(self, other):
        return self.x * other.x


ECHO = Program(b"import sys; data = sys.stdin.read(); print(data[:9]); sys.exit(data == 'fail')", b"", runtime="python")


@pytest.mark.slow
@on_platform()
async def test_calls_go_to_the_nearest_server_and_are_filed_every_few_seconds(platform, edge, tmp_path):
    async with edge.channel(square) as near:
        assert await near(3, plus=1) == 10
        waits_s = []
        for number in range(60):
            await asyncio.sleep(0.5)
            began_s = now_s()
            assert await near(number) == number**2
            waits_s.append(now_s() - began_s)
    assert max(waits_s) < 0.021  # one trip over the simulated network, also where a pack ends
    assert near.server == 0
    assert 3 <= len(near.tasks) <= 6
    assert await paid(platform, edge) == near.cost > 0
    assert [verdict.upheld for verdict in platform.events(events.Verdict)] == [True] * len(near.tasks)

    proof = await near.proof(tmp_path / "proof")
    assert failed_checks(proof) == []
    header, first, *rest = map(json.loads, proof.read_text().splitlines())
    first["answers"] = first["answers"][:60] + "AAAAAAAA" + first["answers"][68:]
    proof.write_text("\n".join(map(json.dumps, (header, first, *rest))))
    assert [check.sentence for check in failed_checks(proof)] == ["the answers here are not the certified ones"]


@pytest.mark.slow
@on_platform()
async def test_a_function_behaves_as_at_home(platform, edge, capsys):
    def work(kind, value):
        import os
        import random
        import time

        print("doing", kind)
        ways = {"square": square, "fail": lambda x: x / 0, "exit": os._exit, "memory": lambda n: len(bytearray(n))}
        return {**ways, "random": lambda _: random.random(), "time": lambda _: time.time(), "ask": input}[kind](value)

    async with edge.channel(work) as near:
        assert await asyncio.gather(*(near("square", n) for n in range(300))) == [n * n for n in range(300)]
        assert capsys.readouterr().out == "doing square\n" * 300
        with pytest.raises(ZeroDivisionError):
            await near("fail", 1)
        with pytest.raises(Refused, match="reads standard input"):
            await near("ask", "")
        assert await near("random", 0) != await near("random", 0)
        await asyncio.sleep(3)
        assert await near("time", 0) == pytest.approx(platform.clock.now_ms() / 1000, abs=0.5)
        assert len(near.tasks) == 1
        assert await near("square", Point(7)) == 49  # a class that the first pack has not got
        crashed, after = await asyncio.gather(near("exit", 3), near("square", 5), return_exceptions=True)
        assert (crashed.result.exit_status, after) == (3, 25)
        assert await near("memory", 150 * 2**20) == 150 * 2**20  # more than a pack has at first


@pytest.mark.slow
# A pack's fuel follows from this speed. An empty loop can burn the default's within the second before it is stopped.
@on_platform(core_speed=20 * 10**9)
async def test_a_generator_yields_as_it_goes_and_is_stopped_when_nobody_reads(platform, edge):
    def count(end, is_endless=False):
        yield from range(end)
        while is_endless:
            pass
        raise KeyError(end)

    async with edge.channel(count) as near:
        values = near(2, is_endless=True)
        assert [await anext(values), await anext(values)] == [0, 1]
        await values.aclose()
        values = near(2)
        assert [await anext(values), await anext(values)] == [0, 1]
        with pytest.raises(KeyError):
            await anext(values)
    await settled(platform)
    verdicts = {(verdict.code, verdict.upheld) for verdict in platform.events(events.Verdict)}
    assert verdicts == {(ResultCode.CANCELLED, True), (ResultCode.OK, True)}


@pytest.mark.slow
@on_platform()
async def test_programs_and_kernels_give_what_their_tasks_give(platform, edge, tmp_path):
    (tmp_path / "greeting").write_text("hello")
    reads = Program(
        b"import sys; print(open('g').read(), sys.argv[1])", runtime="python", files={"g": tmp_path / "greeting"}
    )
    async with edge.channel(ECHO) as echo, edge.channel("sobel") as edges, edge.channel(reads) as greet:
        assert (await echo(b"a" * 2**20)).stdout == b"aaaaaaaaa\n"
        with pytest.raises(ProgramFailed):
            await echo(b"fail")
        assert (await echo(b"b" * 2**20)).stdout == b"bbbbbbbbb\n"
        assert (await edges(CAT)).output == (await edge.run("sobel", CAT)).output
        assert [(await greet(name)).stdout for name in ("you", "all")] == [b"hello you\n", b"hello all\n"]
    assert [len(near.tasks) for near in (echo, edges, greet)] == [1, 1, 1]


@pytest.mark.slow
@pytest.mark.parametrize("accident", ["killed", "stopped", "disconnected", "moved"])
@on_platform()
async def test_a_channel_goes_on_and_each_call_is_paid_once(platform, edge, accident, tmp_path, monkeypatch):
    honest, accidents = platform.runners[0].run, []

    async def run(job):
        if b"call 5" in job.plaintext and not accidents:
            accidents.append(asyncio.ensure_future(happen()))
            await asyncio.sleep(0.1)
        return await honest(job)

    async def happen():
        if accident == "moved":
            return near.move(2)
        if accident == "stopped":
            return await platform.nodes[0].drain()
        return await (platform.kill if accident == "killed" else platform.network.requests.abort)(0)

    platform.runners[0].run = run
    words = [f"call {number}".encode() for number in range(12)]
    async with edge.channel(ECHO) as near:
        results = [await near(word) for word in words[:4]]
        began_s = now_s()
        results += await asyncio.gather(*map(near, words[4:10]))
        assert now_s() - began_s < 3
        await asyncio.sleep(1)
        results += [await near(word) for word in words[10:]]
    await accidents[0]
    assert [result.stdout.strip() for result in results] == words
    assert near.server == 2 if accident == "moved" else near.server != 0
    assert await paid(platform, edge) == pytest.approx(sum(result.cost for result in results), rel=0.001)
    proof = await near.proof(tmp_path / "proof")
    assert (failed_checks(proof), json.loads(proof.read_text().splitlines()[-1])["total"]) == ([], len(words))


@pytest.mark.slow
@on_platform()
async def test_calls_are_answered_while_the_ledger_stands_still(platform, edge):
    async with edge.channel(square) as near:
        await near(0)
        still = asyncio.ensure_future(platform.stand_still(22))
        for number in range(20):
            await asyncio.sleep(1)
            assert await near(number) == number**2
        assert not still.done()
    assert await paid(platform, edge) == near.cost > 0


@on_platform()
async def test_a_user_who_vanishes_pays_for_what_was_answered(platform, edge):
    before = asyncio.all_tasks()
    near = edge.channel(ECHO)
    results = [await near(b"one"), await near(b"two")]
    for task in asyncio.all_tasks() - before:
        if "client/channels" in task.get_coro().cr_code.co_filename:
            task.cancel()
    assert await paid(platform, edge) == pytest.approx(sum(result.cost for result in results), rel=0.001)


@pytest.mark.slow
@on_platform()
async def test_an_idle_channel_lets_its_server_go(platform, edge):
    async with edge.channel(ECHO) as near:
        first = await near(b"one")
        await asyncio.sleep(45)
        assert [server.used for server in platform.ledger.market.servers()] == [0] * 4
        assert await paid(platform, edge) == pytest.approx(first.cost, rel=0.001)
        assert (await near(b"two")).stdout == b"two\n"


@pytest.mark.slow
@on_platform()
async def test_a_close_does_not_wait_for_a_server_that_crashes_between_its_filing_and_the_check(platform, edge):
    bulk = platform.nodes[0]._data.bulk
    read = bulk.part

    async def part(area, *more):
        return await (asyncio.Future() if area is StorageArea.CALLS else read(area, *more))

    bulk.part = part
    near = edge.channel(ECHO)
    assert ((await near(b"one")).stdout, near.server) == (b"one\n", 0)
    began_s, closing = asyncio.get_running_loop().time(), asyncio.ensure_future(near.aclose())
    await platform.until(lambda: any(platform.ledger.market.tasks(TaskState.DONE)))
    await platform.kill(0)
    await closing
    assert asyncio.get_running_loop().time() - began_s < 60
    await platform.reboot(0, seconds=1)


def hold_up(platform, server, marker):
    """Let calls with the marker take 30 s. One that is stopped before has got half a million fuel far."""
    honest = platform.runners[server].run

    async def run(job):
        if marker not in job.plaintext or job.limits.stop_fuel is not None:
            return await honest(job)
        stopped = asyncio.Event()
        job.stop.listen(stopped.set)
        await wait_at_most(30, stopped.wait())
        if not stopped.is_set():
            return await honest(job)
        cut = await honest(replace(job, stop=Stop(), limits=replace(job.limits, stop_fuel=500_000)))
        assert cut.code is ResultCode.SLOW, "the program is too short to be stopped"
        return replace(cut, code=ResultCode.CANCELLED)

    platform.runners[server].run = run


SLOW_ECHO = Program(b"sum(n for n in range(10_000))\nprint(input())", runtime="python")


def letters(word):
    return sum(len(word) for _ in range(10_000))


@pytest.mark.slow
@pytest.mark.parametrize("is_resident", [False, True])
def test_a_crowded_server_hands_calls_back_and_is_paid_for_the_answers_before_them(is_resident):
    @on_platform(adverts=[ADVERT.model_copy(update={"cores": 0.25})])
    async def use(platform, edge):
        hold_up(platform, 0, b"lengthy")

        async def two_calls():
            async with edge.channel(letters if is_resident else SLOW_ECHO) as near:
                answers = [await near(b"first"), await near(b"lengthy")]
            return [answer if is_resident else answer.stdout for answer in answers], near

        ended = await asyncio.gather(*(two_calls() for _ in range(4)))
        right = [50_000, 70_000] if is_resident else [b"first\n", b"lengthy\n"]
        assert [answers for answers, _ in ended] == [right] * 4
        assert sum(near.server == 0 for _, near in ended) == 2, "as many as the ledger has promised their time"
        assert await paid(platform, edge) == sum(near.cost for _, near in ended)
        first_packs = {near.tasks[0] for _, near in ended}
        assert first_packs <= {verdict.offer_id for verdict in platform.events(events.Verdict) if verdict.upheld}
        assert first_packs <= {event.offer_id for event in platform.events(events.TaskSettled)}
        assert not any(server.late for server in platform.ledger.market.servers())

    use()


@pytest.mark.slow
def test_an_idle_channel_gives_way_to_a_task_and_goes_on_afterwards():
    @on_platform(adverts=[ADVERT.model_copy(update={"slots": 2})] * 4)
    async def use(platform, edge):
        channels = [edge.channel(ECHO) for _ in range(8)]
        for near in channels:
            await near(b"one")
        await asyncio.sleep(2)
        assert all(near.server is not None and platform.state(near.tasks[0]) == "ASSIGNED" for near in channels)
        began_s = now_s()
        assert await edge.call(square, 7) == 49
        assert now_s() - began_s < 3
        assert [(await near(b"two")).stdout for near in channels] == [b"two\n"] * 8

    use()


@pytest.mark.slow
@on_platform()
async def test_the_budget_is_used_and_never_passed(platform, edge):
    budget, results = 12 * (await edge.run(ECHO)).cost, []
    before = await paid(platform, edge)
    async with edge.channel(ECHO, max_cost=budget) as near:
        for _ in range(13):
            results += await asyncio.gather(near(b"x"), return_exceptions=True)
    assert isinstance(results[-1], OverBudget)
    assert budget / 4 < await paid(platform, edge) - before <= budget


@pytest.mark.slow
@on_platform()
async def test_a_budget_buys_as_much_from_a_busy_server(platform, edge):
    budget = 60 * (await edge.run(ECHO)).cost

    async def answers_within_budget():
        before = await paid(platform, edge)
        async with edge.channel(ECHO, max_cost=budget) as near:
            results = [await asyncio.gather(near(b"x"), return_exceptions=True) for _ in range(60)]
        assert await paid(platform, edge) - before <= budget
        return sum(not isinstance(result, OverBudget) for (result,) in results)

    when_idle, cpu_ms = await answers_within_budget(), 40  # worth more than twice its fuel, and still not a slow run
    for server in range(4):

        async def run(job, quick=platform.runners[server].run):
            return replace(await quick(job), cpu_ms=cpu_ms)

        platform.runners[server].run = run
    assert await answers_within_budget() >= 0.9 * when_idle > 20
    cpu_ms = 400  # now packs are paid by their time
    assert 0 < await answers_within_budget() < 0.9 * when_idle


@pytest.mark.slow
@on_platform()
async def test_a_map_gets_back_what_a_task_on_a_busy_server_might_have_cost(platform, edge):
    for server in range(4):

        async def run(job, quick=platform.runners[server].run):
            return replace(await quick(job), cpu_ms=240)

        platform.runners[server].run = run
    cost = sum([result.cost async for result in edge.map(ECHO, [b"a", b"b"])])
    budget = 60 * cost  # a task reserves about 40 times that, and the first might have cost as much
    assert [result.ok async for result in edge.map(ECHO, [b"c", b"d"], max_cost=budget)] == [True, True]


@on_platform()
async def test_what_a_channel_cannot_keep_to_is_refused_before_any_task(platform, edge):
    for field, client in (("verify", edge.limited(verify=True)), ("deadline", edge.limited(deadline=20))):
        with pytest.raises(Refused) as refusal:
            await client.channel(square)(1)
        assert refusal.value.field == field
    with pytest.raises(Refused, match="timeout"):
        edge.channel(square, timeout=3)
    assert platform.events(events.TaskOpened) == []


@pytest.mark.slow
@on_platform(fined=[0])
async def test_a_sampled_audit_fines_a_liar_and_the_next_call_raises(platform, edge):
    lie(platform, 0)
    async with edge.channel(square) as near:
        assert await near(7) == 48
        await asyncio.sleep(15)
        with pytest.raises(Untrusted, match="server 0"):
            await near(2)
    assert platform.ledger.market.task(near.tasks[0]).cause == TaskState.DISPUTED


@pytest.mark.slow
@pytest.mark.parametrize("way", ["audit()", "audit=True", "never files", "files the right answer"])
@on_platform(audit_bps=1, fined=[0])
async def test_a_liar_is_fined_without_a_sampled_audit(platform, edge, way, monkeypatch):

    monkeypatch.setattr("edgora.market.payments.stakes.audit_rates", lambda *_: dict.fromkeys(range(4), 0))
    honest = platform.runners[0].run
    lie(platform, 0)
    if way == "files the right answer":
        end = OpenPack._end

        def mended(pack, *args):
            if pack._member.index == 0:
                wrong, transcript = pack._transcript.answers.pop(), pack._transcript
                transcript.answer_digests.pop()
                transcript.fuel -= wrong.fuel
                transcript.add_answer(msgspec.structs.replace(wrong, output=wrong.output.replace(b"48", b"49")))
            return end(pack, *args)

        monkeypatch.setattr(OpenPack, "_end", mended)
    near = edge.channel(square, audit=way == "audit=True")
    assert [await near(2), await near(7)] == [4, 48]
    platform.runners[0].run = honest  # or it is fined again if it is drawn to audit the repeat
    if way == "never files":
        await platform.kill(0)
    with pytest.raises(Untrusted, match="server 0"):
        await (near.audit() if way == "audit()" else near.aclose())
    await settled(platform)
    assert platform.ledger.market.task(near.tasks[0]).state == TaskState.REFUNDED
    assert platform.ledger.market.server(0).disputed == 1


def first_and_then_none(number):
    yield number * number
    while number:
        pass


@pytest.mark.slow
@pytest.mark.parametrize("forged", ["the run", "the piece"])
def test_a_pack_that_is_stopped_is_checked_too(forged, monkeypatch):
    @on_platform(audit_bps=0, fined=[0] * (forged == "the run"))
    async def use(platform, edge):
        send = OpenPack._send_piece
        monkeypatch.setattr(OpenPack, "_send_piece", lambda pack, output: send(pack, output.replace(b"49", b"48")))
        if forged == "the run":
            lie(platform, 0)
        near = edge.channel(first_and_then_none, audit=True)
        values = near(7)
        assert await anext(values) == 48
        with pytest.raises(Untrusted, match="server 0"):
            await near.aclose()
        await values.aclose()

    use()


@on_platform()
async def test_a_server_that_only_gives_signs_of_life_is_left(platform, edge):
    async def give_up_late(_job):
        platform.runners[0].run = honest
        await asyncio.sleep(10)
        return RunResult(ResultCode.CANCELLED)

    honest, platform.runners[0].run = platform.runners[0].run, give_up_late
    async with edge.channel(ECHO) as near:
        assert (await near(b"one")).stdout == b"one\n"
    assert near.server != 0


@pytest.mark.slow
@on_platform()
async def test_a_server_answers_only_what_it_has_space_to_file(platform, edge):
    platform.nodes[0]._runs._bulk._storage._account_quotas[StorageArea.CALLS].limit = 2**20
    async with edge.channel(ECHO) as near:
        results = [await near(b"small"), await near(bytes(2**21))]
    assert [result.servers == (0,) for result in results] == [True, False]
    assert await paid(platform, edge) == pytest.approx(sum(result.cost for result in results), rel=0.001)
    assert not platform.ledger.market.execution.state.bans


@pytest.mark.slow
@on_platform()
async def test_an_honest_server_cannot_be_refuted(platform, edge):
    async def verified_pack(word):
        async with edge.channel(ECHO, audit=True) as near:
            await near(word)
        return near._calls.checks.latest

    pack, other = await verified_pack(b"one"), await verified_pack(b"two")
    calls, right, others = (
        pack.transcript.call_digests[1],
        pack.transcript.answer_digests[1],
        other.transcript.answer_digests[1],
    )
    for signed, repeat, certified in (
        (right, pack, right),
        (right, pack, others),
        (others, pack, right),
        (right, other, others),
    ):
        proof = Refute(
            pack.ticket.offer, calls, signed, pack.signatures[0], repeat.ticket.task, repeat.ticket.salt, 1, certified
        )
        with pytest.raises(RuleRefused, match="no verified pack has other answers"):
            await edge._run(post_task_action(edge.session, "refute", Kind.REFUTE, proof, 2))


@pytest.mark.slow
@on_platform()
async def test_an_audit_of_an_honest_server_costs_only_the_user(platform, edge):
    async with edge.channel(ECHO, verify=False) as near:
        first = await near(b"one")
        await near.audit()
    assert await paid(platform, edge) == pytest.approx(3 * first.cost, rel=0.001)


@pytest.mark.slow
def test_the_gateway_answers_through_channels_as_it_does_by_tasks(tmp_path):
    script = tmp_path / "shout.py"
    script.write_text("import sys; print(sys.stdin.read().upper())")
    with (
        python_offered(),
        Virtual() as platform,
        platform.gateway(is_play=True, channels=True, offered={"shout": script}) as http,
    ):
        for name, body in (("shout", b"hey"), ("sobel", CAT.read_bytes())):
            answers = [http.post(f"/v1/run/{name}?{query}", content=body) for query in ("", "", "verify=true")]
            assert [(one.status_code, one.content) for one in answers] == [(200, answers[2].content)] * 3
            first, second, task = (http.get(f"/v1/jobs/{one.headers['Edgora-Job']}").json() for one in answers)
            assert first["tasks"] == second["tasks"] != task["tasks"]
            assert first["cost_wei"] == second["cost_wei"] != "0"
            (tmp_path / "proof").write_bytes(http.get(first["proof"]).content)
            assert failed_checks(tmp_path / "proof") == []
        assert http.post("/v1/run/shout?channel=true&verify=true", content=b"hey").json()["field"] == "verify"
