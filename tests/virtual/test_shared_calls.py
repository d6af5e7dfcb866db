"""Concurrent calls share tasks, and each keeps its meaning. Every task is audited, so a run that does not repeat shows."""

import asyncio
import random
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import msgspec
import pytest
import wasmtime

from edgora import Program, ResultCode
from edgora.client.account.budget import OverBudget
from edgora.client.proofs import check_document, document_of
from edgora.client.tasks.journal import Journal
from edgora.compute.limits import RunResult
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused
from edgora.wire.market.events import ResultFiled, TaskOpened
from edgora.wire.market.transactions import OfferFlag
from edgora.wire.tasks.shares import index_of, output_of, shares_in
from support.plugins.sizes import sized
from support.runtimes.python_runtime import INSTALL_S, python_offered
from virtual import Virtual
from virtual.test_channels import on_platform, paid

pytestmark = pytest.mark.timeout(INSTALL_S)
SEEN = []


def tasks(platform):
    return len(platform.events(TaskOpened))


def together(*calls):
    return asyncio.gather(*calls, return_exceptions=True)


def script(source, **limits):
    return Program(source.encode(), runtime="python", **limits)


def remember(number):
    import builtins
    from pathlib import Path

    SEEN.append(number)
    found = hasattr(builtins, "mark"), Path("mark").exists()
    builtins.mark = Path("mark").write_text("")
    return SEEN, found, 12 // number


@pytest.mark.slow
@on_platform()
async def test_each_call_has_a_fresh_state_and_its_own_exception(platform, edge):
    outcomes = await together(*(edge.call(remember, number, accept_differences=True) for number in range(-6, 6)))
    assert isinstance(outcomes.pop(6), ZeroDivisionError)
    assert outcomes == [([n], (False, False), 12 // n) for n in range(-6, 6) if n]
    assert tasks(platform) <= 5


@pytest.mark.slow
@on_platform()
async def test_each_has_its_own_limits_and_the_costs_add_up_to_what_is_paid(platform, edge):
    greedy = "x = bytearray(90_000_000); print(len(x))"
    programs = [script("print(0)"), script("print(1)"), script("print(sum(range(200_000)))"), script(greedy)]
    programs += [script(greedy, memory="64MB"), script("raise SystemExit('no')"), script("print(2)", max_cost=1)]
    first = await edge.run(script("pass"))  # it uploads the code that starts scripts
    *results, poor = await together(*(edge.run(program, share=True) for program in programs))
    _, small, large, allowed, forbidden, failed = results
    assert isinstance(poor, OverBudget)
    assert (small.stdout, allowed.stdout, forbidden.ok) == (b"1\n", b"90000000\n", False)
    assert (failed.exit_status, failed.stderr, small.stderr) == (1, b"no\n", b"")
    assert sum(result.delivery.share is not None for result in results) >= 4
    assert large.cost > 3 * small.cost
    assert sum(result.cost for result in (first, *results)) == await paid(platform, edge)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized([0], range(10)))
@on_platform(audit_bps=0)
async def test_a_shared_call_equals_the_same_call_alone(_platform, edge, tmp_path, seed):
    def summary(result):
        offer = result.ticket.offer
        limits = offer.fuel_limit, offer.memory_pages, offer.output_octets
        checks = offer.flags & OfferFlag.VERIFY, len(result.servers)
        return result.code, result.stdout, result.files, result.fuel_used, offer.fine_price, limits, checks

    chance, programs = random.Random(seed), []
    for name in "ab":
        (tmp_path / name).write_text(name)
    endings = "", "open('out', 'w').write('x')", "1 / 0", "bytearray(90_000_000)", "print('x' * 3_000)"
    for name, verify in chance.sample([("a", False), ("b", False), ("a", True)] * 4, 12):
        limits = {"memory": chance.choice(["64MB", "200MB"]), "output_bytes": chance.choice([2_000, 9_000])}
        limits |= {"fuel_limit": (await edge.plan(script("pass"))).first.fuel + chance.randrange(1_000)}
        source = f"print(open('data').read(), {chance.random()}); {chance.choice(endings)}"
        programs.append(script(source, files={"data": tmp_path / name}, verify=verify, price="0.03", **limits))
    shared = await asyncio.gather(*(edge.run(program, share=True) for program in programs))
    assert sum(result.delivery.share is not None for result in shared) >= 6
    for program, ours in zip(programs, shared, strict=True):
        alone = await edge.run(program)
        assert summary(ours) == summary(alone)
        assert ours.cost <= alone.cost + 2 * alone.ticket.offer.cost(1), "a task's fuel is rounded up to thousands"


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_calls_with_different_files_each_read_their_own(_platform, edge, tmp_path):
    for name in "abcdefgh":  # no two are equal, so it does not matter which of them wait together
        (tmp_path / name).write_text(name)
    programs = [script("print(open('data').read(), end='')", files={"data": tmp_path / name}) for name in "abcdefgh"]
    results = await asyncio.gather(*(edge.run(program, share=True) for program in programs))
    assert b"".join(result.stdout for result in results) == b"abcdefgh"


ROOTS = f"""(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $args (param i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "_start") (local $n i32) (local $x f64)
    (drop (call $args (i32.const 0) (i32.const 4)))
    (local.set $n (select (i32.const -1) (i32.const 1000) (i32.gt_u (i32.load (i32.const 0)) (i32.const 1))))
    (loop local.get $x f64.const 1e300 f64.add {"f64.sqrt " * 16} local.set $x
      (br_if 0 (local.tee $n (i32.sub (local.get $n) (i32.const 1)))))
    (f64.store (i32.const 8) (local.get $x))))"""
"""Square roots take much time for their fuel. With an argument they do not end."""


@pytest.mark.slow
@on_platform(core_speed=10**10)
async def test_nobody_pays_for_a_slow_neighbour(platform, edge):
    speed = platform.ledger.market.server(0).advert.speed
    quick = Program(bytes(wasmtime.wat2wasm(ROOTS)), fuel_limit=speed // 4_000 * 1_000 - 1)
    alone = await edge.run(quick)
    programs = [quick, quick, quick, quick.given(args=["many"]), quick, quick]
    results = await asyncio.gather(*(edge.run(program, share=True) for program in programs))
    slow = results.pop(3)
    assert (slow.code, slow.attempts) == (ResultCode.SLOW, 1)
    assert all(result.ok and result.cost <= alone.cost + alone.ticket.offer.cost(1) for result in results)
    assert sum(result.delivery.share is not None for result in results) >= 2
    await paid(platform, edge)
    assert not any(server.disputed for server in platform.ledger.market.servers())


@on_platform(audit_bps=0)
async def test_a_module_that_does_not_compile_is_sent_once(platform, edge):
    async def give_up(_job):
        return RunResult(ResultCode.UNAVAILABLE, reason="the module does not compile within 5 s on this machine")

    for runner in platform.runners:
        runner.run = give_up
    with pytest.raises(Refused, match="does not compile"):
        await edge.run(Program(bytes(wasmtime.wat2wasm(ROOTS))))
    assert tasks(platform) == 1


@pytest.mark.slow
def test_after_a_crash_any_client_takes_up_any_part_of_a_shared_task(tmp_path):
    async def use(numbers, *, is_killed=False):
        async with platform.async_client(wallet, journal=Journal(tmp_path / "journal")) as edge:
            assert await together(*(edge.call(abs, -number, seed=1) for number in numbers)) == list(numbers)
            if is_killed:
                edge.detach()
        return tasks(platform.simulated)

    with python_offered(), Virtual() as platform:
        wallet = platform.wallet()
        sent = platform.run(use(range(6), is_killed=True))
        assert [platform.run(use(part)) for part in ([0, 4], [2], [5, 1, 3])] == [sent] * 3
        assert platform.run(use([2])) == sent + 1, "a result that was handed over safely is not given again"


def token():
    import secrets

    return secrets.token_hex(8)


@pytest.mark.slow
def test_no_token_of_a_shared_task_is_returned_twice_and_none_that_was_under_way_is_lost(tmp_path):
    def client(folder):
        return platform.async_client(wallet, journal=Journal(tmp_path / folder / "journal"))

    async def tokens(edge, count):
        edge.detach()  # it then closes as if it were killed
        return await asyncio.gather(*(edge.call(token) for _ in range(count)))

    async def life(folder, count):
        async with client(folder) as edge:
            return await tokens(edge, count)

    async def kill_under_way():
        async with client("first") as edge:
            running = asyncio.create_task(tokens(edge, 6))
            await platform.simulated.until(lambda: any("shares" in one for one in edge.journal.tasks().values()))
            shutil.copytree(tmp_path / "first", tmp_path / "killed")
            return await running

    async def side_by_side():
        async with client("killed") as one, client("killed") as other:
            return [token for edge in (one, other, one, other) for token in await tokens(edge, 1)]

    with python_offered(), Virtual() as platform:
        wallet = platform.wallet()
        paid = platform.run(kill_under_way())
        sent = tasks(platform.simulated)
        resumed = [*platform.run(life("killed", 2)), *platform.run(side_by_side())]
        assert (sorted(resumed), tasks(platform.simulated)) == (sorted(paid), sent)
        for folder in ("first", "killed"):
            assert set(platform.run(life(folder, 6))).isdisjoint(paid)


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_a_proof_shows_its_own_result_and_nothing_of_the_others(_platform, edge):
    results = await together(*(edge.run(script(f"print('secret {n}')"), share=True) for n in range(5)))
    ours, other = [result for result in results if result.delivery.share][-2:]
    assert ours.task == other.task
    document = document_of(edge.session.known()[0], ours.ticket, ours.delivery, with_salt=True)

    def holds(document, output):
        return all(check.ok for check in check_document(document, None, output))

    assert holds(document, ours.delivery.output)
    assert not holds(document, other.delivery.output), "or a reader could guess the other's result"
    assert not holds(msgspec.structs.replace(document, share=None), document.share.index)
    saved = msgspec.msgpack.encode(document)
    assert (ours.delivery.share.salt in saved, other.delivery.share.salt in saved) == (True, False)
    with pytest.raises(Refused, match="shared"):
        await edge.fetch_result(ours.task)


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_a_call_that_never_ends_leaves_the_others_their_results_and_can_be_cancelled(platform, edge):
    def count(end):
        return sum(range(end))

    await edge.call(count, 1)
    calls = [asyncio.ensure_future(edge.call(count, end)) for end in (2, 3, 10**15, 4, 5)]
    endless = calls.pop(2)
    assert await together(*calls) == [1, 3, 6, 10]
    endless.cancel()
    await asyncio.wait([endless])
    assert endless.cancelled()
    await paid(platform, edge)


@pytest.mark.slow
@pytest.mark.parametrize("cancelled", [2, 8], ids=["some", "all"])
@on_platform()
async def test_a_cancelled_call_leaves_its_task_to_the_others(platform, edge, cancelled):
    running, released, stopped = asyncio.Event(), asyncio.Event(), []

    async def held(real, job):
        if job.limits.is_shared and not released.is_set():
            running.set()
            job.stop.listen(lambda: (stopped.append(job), released.set()))
            await released.wait()
        return await real(job)

    await edge.call(abs, 0)
    for runner in platform.runners:
        runner.run = partial(held, runner.run)
    calls = [asyncio.ensure_future(edge.call(abs, -number)) for number in range(8)]
    await running.wait()
    for call in calls[-cancelled:]:
        call.cancel()
    await asyncio.wait(calls[-cancelled:])
    if cancelled == len(calls):
        await platform.until(lambda: stopped, seconds=5)
    released.set()
    assert await together(*calls[:-cancelled]) == list(range(8 - cancelled))
    assert bool(stopped) == (cancelled == len(calls))


async def riding_calls(platform, edge, *, has_computed):
    """Make six calls. Return those that wait for a shared task which ends only when it is stopped, by their results."""

    async def held(real, job):
        if not job.limits.is_shared or stopped.is_set():
            return await real(job)
        result = await real(job) if has_computed else None
        job.stop.listen(stopped.set)
        jobs.append(job)
        await stopped.wait()
        return result or await real(job)

    jobs, stopped = [], asyncio.Event()
    await edge.call(abs, 0)
    for runner in platform.runners:
        runner.run = partial(held, runner.run)
    calls = {number: asyncio.ensure_future(edge.call(abs, -number)) for number in range(1, 7)}

    def are_all_placed():
        entries = [entry for entry in edge.journal.tasks().values() if "shares" in entry]
        riding = sum(len(entry["shares"].split()) for entry in entries if entry["stage"] == "accepted")
        return 0 < riding == sum(not call.done() for call in calls.values()) and len(jobs) == 2 * len(entries)

    await platform.until(are_all_placed)
    return {number: call for number, call in calls.items() if not call.done()}


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_calls_that_were_cancelled_too_late_are_free_when_they_are_made_again(platform, edge):
    calls = await riding_calls(platform, edge, has_computed=True)
    for call in calls.values():
        call.cancel()
    await asyncio.wait(calls.values())
    assert await together(*(edge.call(abs, -number) for number in calls)) == list(calls)
    await paid(platform, edge)
    one, *others = (filed.fuel_used for filed in platform.events(ResultFiled))
    assert round(sum(others) / one) == 6


@pytest.mark.slow
@pytest.mark.parametrize("field", ["client", "task"])
@on_platform(audit_bps=0)
async def test_calls_are_not_sent_again_when_their_client_is_closed_or_their_task_cancelled(platform, edge, field):
    calls = await riding_calls(platform, edge, has_computed=False)
    before, shared = tasks(platform), [task for task, fields in edge.journal.tasks().items() if "shares" in fields]
    await (edge.aclose() if field == "client" else edge.cancel(shared[0]))
    assert {error.field for error in await together(*calls.values()) if isinstance(error, Exception)} == {field}
    assert tasks(platform) == before


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_a_lost_task_is_sent_again_and_paid_once(platform, edge):
    losses = [RunResult(ResultCode.WALL)] * 4  # on every server that it is passed to

    async def losing(real, job):
        return losses.pop() if job.limits.is_shared and losses else await real(job)

    for runner in platform.runners:
        runner.run = partial(losing, runner.run)
    results = await asyncio.gather(*(edge.run(script(f"print({n})"), share=True) for n in range(6)))
    assert ([int(result.stdout) for result in results], losses) == (list(range(6)), [])
    assert sum(result.cost for result in results) == await paid(platform, edge)


@pytest.mark.slow
@pytest.mark.parametrize("keeps_index", [False, True], ids=["with its index", "under the true index"])
def test_a_server_that_changes_one_result_is_found_out(keeps_index):
    lies = []

    async def lying(real, job):
        result = await real(job)
        if not job.limits.is_shared or lies:
            return result
        lies.append(job)
        first, second, *rest = shares_in(result.output)
        false = msgspec.structs.replace(first, output=second.output), second, *rest
        return replace(result, output=index_of(result.output) + encode(false) if keeps_index else output_of(false))

    async def use():
        async with platform.async_client() as edge:
            return await together(*(edge.call(abs, -number, verify=not keeps_index) for number in range(6)))

    with python_offered(), Virtual() as platform:
        for runner in platform.runners:
            runner.run = partial(lying, runner.run)
        assert (platform.run(use()), len(lies)) == (list(range(6)), 1)


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_a_call_with_a_deadline_has_a_task_of_its_own(platform, edge):
    assert await together(*(edge.call(abs, -number, deadline=60) for number in range(4))) == [0, 1, 2, 3]
    assert tasks(platform) == 4


@pytest.mark.slow
def test_threads_share_tasks_and_a_blocking_channel():
    with python_offered(), Virtual() as platform, platform.client() as edge, ThreadPoolExecutor(24) as threads:
        edge.call(abs, 0)
        assert list(threads.map(partial(edge.call, abs), range(0, -48, -1))) == list(range(48))
        assert tasks(platform.simulated) < 48
        with edge.channel(abs) as near:
            assert list(threads.map(near, range(0, -48, -1))) == list(range(48))


@pytest.mark.slow
def test_requests_to_a_gateway_share_tasks():
    with Virtual() as platform, platform.gateway(is_play=True, limit=10**17) as http, ThreadPoolExecutor(24) as threads:

        def post(rounds):
            return http.post("/v1/run/spin", params={"rounds": 1_000 + rounds % 2}).raise_for_status()

        alone = [post(0), post(1)]
        assert [answer.content for answer in threads.map(post, range(48))] == [one.content for one in alone] * 24
        assert alone[0].content != alone[1].content
        assert tasks(platform.simulated) < 48


@pytest.mark.slow
@on_platform()
async def test_a_busy_channel_sends_groups_in_which_each_call_has_its_own_outcome(platform, edge, monkeypatch):
    def divide(number, box):
        box.append(number)
        return 1_000 // (number - 200), box

    signatures, sign = [], type(edge.wallet.signing).sign
    monkeypatch.setattr(
        type(edge.wallet.signing), "sign", lambda key, digest: signatures.append(key) or sign(key, digest)
    )
    async with edge.channel(divide) as near:
        await near(0, [])
        outcomes = await together(*(near(number, SEEN) for number in range(600)))
    assert isinstance(outcomes.pop(200), ZeroDivisionError)
    assert outcomes == [divide(number, []) for number in range(600) if number != 200]
    assert 0 < signatures.count(edge.wallet.signing) < 150
    assert near.cost == await paid(platform, edge)


@pytest.mark.slow
@on_platform(audit_bps=0)
async def test_each_call_offers_its_own_price_and_equal_ones_still_share(_platform, edge):
    prices = [0.03, 0.5] * 5
    results = await together(
        *(edge.run(script(f"print({n})", price=price), share=True) for n, price in enumerate(prices))
    )
    assert [result.ticket.offer.fine_price for result in results] == [30, 500] * 5
    assert {result.ticket.offer.fine_price for result in results if result.delivery.share} == {30, 500}
