"""`run` and `map` meet the same limits, losses and interruptions, and end alike."""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import asdict
from hashlib import sha256
from typing import Any

import httpx2
import pytest
import pytest_asyncio

from edgora import (
    AsyncClient,
    Bill,
    Budget,
    BudgetHeld,
    BudgetSpent,
    DepositShort,
    MemoryJournal,
    NoResult,
    NotFound,
    OverBudget,
    Program,
    Refused,
    Result,
    ResultCode,
    Unknown,
)
from edgora.compute.limits import RunResult
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import SPIN_SPEED, WASM, EchoRunner
from edgora.lab.platform_sim.platform import ADVERT
from edgora.ports.runner import Job
from edgora.wire.market.events import TaskAssigned, TaskEnded, TaskOpened
from edgora.wire.problems import problem_from_error
from edgora.wire.tasks.inputs import ProgramInput, ProgramOutput
from edgora.wire.units import Fuel
from support.plugins.sizes import sampled

pytestmark = pytest.mark.asyncio

Way = Callable[[AsyncClient, Program], Awaitable[Result]]
LONG = 3 * SPIN_SPEED
"""More than a first attempt has."""


class Runner(EchoRunner):
    """A program's argument is the fuel that it needs. It waits for `released`, unless it is stopped."""

    failures = 0

    async def run(self, job: Job) -> RunResult:
        if not job.runtime:  # the node's self-test
            return RunResult(ResultCode.UNAVAILABLE)
        self.jobs.append(job)
        if len(self.jobs) <= self.failures:
            return RunResult(ResultCode.WALL)
        job.progress.stage = "running"
        job.stop.listen(self.released.set)
        await self.released.wait()
        if job.stop.asked:
            return RunResult(ResultCode.CANCELLED, b"", Fuel(SPIN_SPEED), trace=b"stopped")
        fuel = int(ProgramInput.unpack(job.plaintext).argv[1])
        if fuel > job.limits.fuel:
            return RunResult(ResultCode.OUT_OF_FUEL, b"", Fuel(job.limits.fuel))
        return RunResult(ResultCode.OK, ProgramOutput(b"done").pack(), Fuel(fuel))


def needing(fuel: int = 1_000, **limits: Any) -> Program:
    return Program(WASM, args=[str(fuel)], **limits)


async def by_run(user: AsyncClient, program: Program) -> Result:
    return await user.run(program)


async def by_map(user: AsyncClient, program: Program) -> Result:
    (result,) = [result async for result in user.map(program, [b""])]
    return result


both_ways = pytest.mark.parametrize("way", [by_run, by_map])


@pytest_asyncio.fixture
async def platform() -> AsyncIterator[SimulatedPlatform]:
    """Server 0 is the cheapest, so it runs what it is the source of."""
    cheap = ADVERT.model_copy(update={"ask": "0.001"})
    async with SimulatedPlatform(runner=lambda _: Runner(), adverts=[cheap]) as running:
        release(running)
        yield running


def release(platform: SimulatedPlatform) -> None:
    for runner in platform.runners:
        runner.released.set()


def hold(platform: SimulatedPlatform) -> None:
    for runner in platform.runners:
        runner.released.clear()


def opened(platform: SimulatedPlatform) -> int:
    return len(platform.events(TaskOpened))


async def charged(user: AsyncClient, result: Result) -> int:
    return sum([int((await user.finish(task)).amount) for task in result.tasks])


class Edited(httpx2.AsyncBaseTransport):
    """Changes what nodes answer to paths with this ending."""

    def __init__(self, ending: str, edit: Callable[[Any], None]) -> None:
        self._ending, self._edit = ending, edit

    def __call__(self, inner: httpx2.AsyncBaseTransport) -> "Edited":
        self._inner = inner
        return self

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        response = await self._inner.handle_async_request(request)
        if response.status_code != 200 or not re.search(f"{self._ending}$", request.url.path):
            return response
        status, document = 200, json.loads(await response.aread())
        try:
            self._edit(document)
        except NotFound as error:
            status, document = error.status, asdict(problem_from_error(error))
        return httpx2.Response(status, stream=httpx2.ByteStream(json.dumps(document).encode()))


def ending_with(reason: str) -> Edited:
    body = {"code": reason, "subject": "", "numbers": [], "sentence": ""}

    def edit(delivery: Any) -> None:
        delivery["result"] = None
        delivery["task"] |= {"state": "FAILED", "result": None, "reason": body}

    return Edited("/delivery", edit)


def with_one_node(user: AsyncClient) -> AsyncClient:
    del user.session.nodes[1:]
    return user


# ---- lost tasks


@pytest.mark.slow
@both_ways
@pytest.mark.parametrize(
    ("reason", "deadline", "tasks"),
    [("NOTHING_FILED", None, 4), ("EXPIRED", None, 4), ("EXPIRED", 60, 1), ("BAD_INPUT", None, 1)],
)
async def test_how_often_work_is_sent(platform, way: Way, reason: str, deadline: int | None, tasks: int) -> None:
    with pytest.raises(NoResult) as raised:
        await way(platform.user(wrap=ending_with(reason)), needing(deadline=deadline))
    assert (raised.value.reason, opened(platform)) == (reason, tasks)


@both_ways
async def test_one_nodes_word_buys_no_second_task(platform, way: Way) -> None:
    with pytest.raises(NoResult):
        await way(with_one_node(platform.user(wrap=ending_with("NOTHING_FILED"))), needing())
    assert opened(platform) == 1


@pytest.mark.slow
@both_ways
@pytest.mark.parametrize("nodes", [1, 4])
async def test_work_leaves_a_dead_source_though_the_budget_has_no_room_for_a_copy(platform, way: Way, nodes) -> None:
    user = platform.user()
    plan = await user.plan(needing(fuel_limit=200 * SPIN_SPEED))
    hold(platform)
    running = asyncio.create_task(way(user, needing(fuel_limit=200 * SPIN_SPEED, max_cost=plan.maximum)))
    await platform.until(lambda: platform.runners[0].jobs)
    if nodes == 1:
        user.session.nodes[:], user.session.preferred = [platform.urls[1]], 0
    await platform.kill(0)
    release(platform)
    result = await running
    first, _ = platform.events(TaskOpened)
    assert (result.stdout, await charged(user, result)) == (b"done", result.cost)
    assert result.ticket.offer.deadline_ms - first.offer.deadline_ms < 120_000


@pytest.mark.slow
@both_ways
async def test_work_whose_source_is_restarted_is_paid_once(platform, way: Way) -> None:
    """The source is back in time to finish, and a second task elsewhere would have run by then."""
    user = platform.user()
    platform.runners[0].released.clear()
    running = asyncio.create_task(way(user, needing(fuel_limit=20 * SPIN_SPEED)))
    await platform.until(lambda: platform.runners[0].jobs)
    hold(platform)
    await platform.reboot(0, 10)
    release(platform)
    result = await running
    amounts = [int((await user.finish(event.offer_id)).amount) for event in platform.events(TaskOpened)]
    assert (result.stdout, amounts) == (b"done", [result.cost])


@both_ways
async def test_a_failed_server_gets_the_repeat_if_no_other_takes_the_price(platform, way: Way) -> None:
    platform.runners[0].failures = 1
    result = await way(platform.user(), needing(price="0.001"))
    assert (result.ok, [event.reason.code for event in platform.events(TaskEnded)]) == (True, ["WALL"])


@pytest.mark.slow
@both_ways
async def test_a_task_that_no_server_may_take_does_not_wait_to_expire(platform, way: Way) -> None:
    """The price is server 0's ask, and leaves nothing for forwarding the input from server 1."""
    result = await way(platform.user(nearest=1), needing(price="0.001"))
    assert (result.ok, [event.reason.code for event in platform.events(TaskEnded)]) == (True, ["CANCELLED"])


class HidesProgress(Edited):
    """Server 0 seems to be gone, and computes on."""

    def __init__(self) -> None:
        super().__init__("/progress", lambda progress: progress.update(stage="unknown"))

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if request.url.host == "node0.test" and request.url.path.endswith("/progress"):
            raise httpx2.ConnectError("refused", request=request)
        return await super().handle_async_request(request)


async def test_a_server_that_comes_back_too_late_is_paid_within_the_total(platform) -> None:
    user, program = platform.user(wrap=HidesProgress()), needing(fuel_limit=200 * SPIN_SPEED)
    platform.runners[0].released.clear()
    plan = await user.plan(program)
    result = await user.run(program, plan)
    assert (result.ok, result.attempts) == (True, 2)
    assert 0 < result.cost - result.delivery.cost <= plan.maximum - result.ticket.offer.max_cost


async def test_a_repeat_keeps_the_source_that_the_user_named(platform) -> None:
    with pytest.raises(NoResult):
        await platform.user(wrap=ending_with("NOTHING_FILED")).run(needing(source=0))
    assert [event.offer.source for event in platform.events(TaskOpened)] == [0] * 4


@pytest.mark.parametrize(("way", "stage"), [(by_run, "repeated"), (by_map, "lost")])
async def test_a_loss_is_told_under_its_released_name(platform, way: Way, stage: str) -> None:
    platform.runners[0].failures, told = 1, []
    await way(platform.user(on_progress=told.append), needing(price="0.001"))
    assert [tell.stage for tell in told if tell.stage in {"lost", "repeated"}] == [stage]


def forget(document: Any) -> None:
    raise NotFound("no such task", field="id")


@pytest.mark.parametrize("lie", [ending_with("NOTHING_FILED"), Edited("/delivery", forget)])
async def test_one_nodes_word_on_an_interrupted_task_buys_no_second_one(platform, lie: Edited) -> None:
    killed = platform.user(journal=(journal := DyingJournal(2)))
    with pytest.raises(Killed):
        await killed.run(needing())
    with pytest.raises((NoResult, NotFound)):
        await with_one_node(platform.user(wrap=lie, wallet=killed.wallet, journal=journal.left)).run(needing())
    assert opened(platform) == 1


async def test_a_task_that_the_client_gives_up_names_the_cause(platform) -> None:
    """It waits as in `test_a_task_that_no_server_may_take_does_not_wait_to_expire`, and seems to have been reopened."""

    def reopen(task: Any) -> None:
        if task.get("state") == "OPEN":
            task["reason"] = {"code": "UNAVAILABLE", "subject": "", "numbers": [0], "sentence": ""}

    told, wrap = [], Edited(r"/tasks/\w+", reopen)
    await platform.user(nearest=1, wrap=wrap, on_progress=told.append).run(needing(price="0.001"))
    (loss,) = (tell.sentence for tell in told if tell.stage == "repeated")
    assert "server 1 did not pass its input on, so the client gave it up" in loss


# ---- money


@both_ways
async def test_a_budget_that_covers_nothing_has_its_own_error(platform, way: Way) -> None:
    with pytest.raises(OverBudget) as raised:
        await way(platform.user(), needing(max_cost=1))
    assert (raised.value.code, raised.value.field, opened(platform)) == ("bad_request", "max_cost", 0)


@pytest.mark.slow
async def test_a_result_says_whether_the_budget_has_stopped_it(platform) -> None:
    user = platform.user()
    allowed = (await user.plan(needing())).reserve(LONG // 2)
    poor = await user.run(needing(LONG, max_cost=allowed))
    assert (poor.code, poor.attempts, poor.over_budget) == (ResultCode.OUT_OF_FUEL, 2, True)
    assert await charged(user, poor) == poor.cost <= allowed
    assert not (await user.run(needing(LONG, fuel_limit=1_000, max_cost=allowed))).over_budget


@pytest.mark.slow
@both_ways
async def test_a_clients_budget_holds_across_operations(platform, way: Way) -> None:
    program = needing(LONG, fuel_limit=LONG)
    budget = Budget((await platform.user().plan(program)).maximum * 7 // 4)  # a run costs half of what it holds
    user = platform.user(budget=budget, verify=False)
    hold(platform)
    first = asyncio.create_task(way(user, program))
    await platform.until(lambda: platform.runners[0].jobs)
    with pytest.raises(BudgetHeld):
        await way(user, program)
    release(platform)
    cost = (await first).cost
    with budget.charged_to(bill := Bill()):
        second = await way(user, program)
    with pytest.raises(BudgetSpent):
        await way(user, program)
    assert (budget.spent, budget.held, opened(platform)) == (cost + second.cost, 0, 2)
    assert bill.costs == {second.task: await charged(user, second)}


async def test_a_map_waits_for_the_budget_that_its_own_and_its_lost_tasks_hold(platform) -> None:
    program, platform.runners[0].failures = needing(fuel_limit=LONG, price="0.001"), 1
    user = platform.user(budget=Budget((await platform.user().plan(program)).maximum * 3 // 2))
    hold(platform)
    asyncio.get_running_loop().call_later(4, release, platform)
    assert [result.ok async for result in user.map(program, [b"a", b"b"])] == [True] * 2


async def test_without_a_faucet_a_run_goes_as_far_as_the_deposit(platform) -> None:
    user = platform.user(wrap=Edited("/v1/info", lambda info: info.update(development=False)))
    for way in (by_run, by_map):
        with pytest.raises(DepositShort):
            await way(user, needing())
    await platform.user(wallet=user.wallet).fund((await user.plan(needing())).reserve(LONG // 2))
    result = await user.run(needing(LONG))
    assert (result.code, result.attempts, result.over_budget) == (ResultCode.OUT_OF_FUEL, 2, False)
    assert "deposit" in result.fix


async def test_a_paid_attempt_is_returned_if_a_larger_one_is_refused(platform) -> None:
    """The plan is of the same program without the deadline."""
    user = platform.user()
    result = await user.run(needing(LONG, deadline=10), await user.plan(needing(LONG)))
    assert (result.code, result.attempts) == (ResultCode.OUT_OF_FUEL, 1)
    assert result.fix.startswith("a larger attempt is refused: the deadline")


# ---- later attempts fit too


@pytest.mark.slow
@both_ways
async def test_a_second_attempt_fits_into_any_deadline(platform, way: Way) -> None:
    needed_s = {5: 3, 30: 20, 61: 50, 300: 200, 3_000: 400}
    for deadline in sampled(needed_s):
        seconds = needed_s[deadline]
        assert (await way(platform.user().limited(deadline=deadline), needing(seconds * SPIN_SPEED))).ok, deadline


async def test_work_that_is_too_long_for_its_deadline_says_so_and_is_free_once_that_is_known(platform) -> None:
    user, program = platform.user(), needing(50 * SPIN_SPEED)
    assert "--deadline" in (await user.limited(deadline=10).run(program)).fix
    assert (await user.run(program)).ok
    before = opened(platform)
    with pytest.raises(Refused) as raised:
        await user.limited(deadline=10).run(program)
    assert (raised.value.field, opened(platform)) == ("deadline", before)


async def test_a_second_attempt_fits_servers_that_could_audit_it() -> None:
    small = ADVERT.model_validate({"cores": 2, "memory": "400MiB"})
    async with SimulatedPlatform(runner=lambda _: Runner(), adverts=[ADVERT, small, small, small]) as platform:
        release(platform)
        assert (await platform.user().run(needing(LONG))).ok


# ---- interruptions


class Killed(Exception):
    pass


class DyingJournal(MemoryJournal):
    """Its client does nothing more after so many notes. What it has noted is in `left`."""

    def __init__(self, notes: int) -> None:
        super().__init__()
        self._notes, self.left = notes, MemoryJournal()

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        assert "closed" not in fields
        if self._notes:
            self._notes -= 1
            self.left.note(task, stage, fields)
            super().note(task, stage, fields)
        if not self._notes:
            self._tasks.clear()
            raise Killed


def as_released(journal: MemoryJournal, program: Program) -> MemoryJournal:
    """The same attempts as release 8239cc09 noted them."""
    released, spent = MemoryJournal(), 0
    request = sha256(repr((program.fingerprint(), (None,) * 5, False)).encode()).hexdigest()
    for number, (task, fields) in enumerate(journal.tasks().items(), 1):
        newer = {"stage", "map", "map_key", "units", "reserve", "cost", "most", "raised"}
        kept = {key: value for key, value in fields.items() if key not in newer}
        released.note(task, fields["stage"], kept | {"request": request, "attempt": str(number), "spent": str(spent)})
        spent += int(fields.get("most", 0))
    return released


@pytest.mark.slow
@pytest.mark.parametrize(("way", "notes", "is_released"), [(by_run, 10, False), (by_run, 10, True), (by_map, 8, False)])
async def test_work_that_is_killed_after_any_note_pays_each_limit_once(platform, way: Way, notes, is_released) -> None:
    for count in sampled(range(1, notes + 1), 3 if is_released else 1):
        before, journal = opened(platform), DyingJournal(count)
        killed = platform.user(verify=False, servers="any", journal=journal)
        with pytest.raises(Killed):
            await way(killed, needing(LONG))
        left = as_released(journal.left, needing(LONG, verify=False, servers="any")) if is_released else journal.left
        user = platform.user(verify=False, servers="any", wallet=killed.wallet, journal=left)
        result = await way(user, needing(LONG))
        assert (result.stdout, opened(platform) - before) == (b"done", 2), count
        if way is by_run:
            assert (result.attempts, result.cost) == (2, sum(int(f["cost_wei"]) for f in left.tasks().values()))
    assert (await way(user, needing(LONG))).task != result.task


@pytest.mark.parametrize("max_cost", [None, "50 gwei"])
async def test_a_result_that_could_not_be_stored_is_not_paid_again(platform, max_cost: str | None) -> None:
    user, seen = platform.user(), []

    def fail(result: Result) -> None:
        seen.append(result)
        raise Killed

    with pytest.raises(Killed):
        await user.run(needing(LONG, max_cost=max_cost), on_result=fail)
    again = await user.run(needing(LONG, max_cost=max_cost))
    assert (again.ok, again.tasks, again.cost) == (max_cost is None, seen[0].tasks, seen[0].cost)


async def test_a_run_whose_wait_has_ended_goes_on(platform) -> None:
    user = platform.user()
    hold(platform)
    with pytest.raises(Unknown):
        await user.run(needing(fuel_limit=60 * SPIN_SPEED), patience_ms=5_000)
    release(platform)
    assert ((await user.run(needing(fuel_limit=60 * SPIN_SPEED))).ok, opened(platform)) == (True, 1)


@pytest.mark.slow
@pytest.mark.parametrize("detach", [False, True])
async def test_after_a_cancellation_a_run_starts_anew_with_its_whole_total(platform, detach: bool) -> None:
    told = []
    user, program = platform.user(on_progress=told.append), needing(LONG, fuel_limit=LONG)
    hold(platform)
    running = asyncio.create_task(user.run(program, detach=detach))
    await platform.until(lambda: platform.runners[0].jobs)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    if detach:
        await user.cancel(platform.events(TaskAssigned)[0].offer_id)
    else:
        await platform.until(lambda: told[-1].sentence.startswith("the task is cancelled, and costs"))
    release(platform)
    result = await user.run(program)
    assert (result.ok, result.attempts, opened(platform)) == (True, 1, 2)


@pytest.mark.slow
async def test_equal_runs_at_once_have_a_task_each(platform) -> None:
    user = platform.user()
    results = await asyncio.gather(*(user.run(needing()) for _ in range(3)))
    assert len({result.task for result in results}) == opened(platform) == 3
