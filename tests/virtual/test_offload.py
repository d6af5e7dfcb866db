"""`offload` on real servers in virtual time, with a device whose runs at home take a set time."""

import asyncio
import functools
import hashlib
import random
import subprocess
import sys
import threading
from types import SimpleNamespace
from unittest import mock

import msgspec
import numpy as np
import pytest

from edgora import Refused, Untrusted
from edgora.city.choices import Decision
from edgora.lab.policy_sim.device_env import DeviceAgent, DeviceEnv
from edgora.node.runs.channels.executor import OpenPack
from edgora.wire.market.events import ResultFiled, TaskOpened
from support.runtimes.python_runtime import INSTALL_S, python_offered
from virtual import Virtual
from virtual.phones import HOME_S, away, paid_in_vain, phone_on, warnings_in

pytestmark = pytest.mark.timeout(INSTALL_S)
FRAME = bytes(30_000)
WEAK_BITS_S = 64e3
OFFSET = {"by": 0}


def size(frame):
    return len(frame) + OFFSET["by"]


@pytest.fixture(scope="module")
def platform():
    with python_offered(), Virtual() as running:
        yield running


def on_a_phone(test):
    async def use(platform, **given):
        async with phone_on(platform) as phone:
            await test(phone, **given)

    @functools.wraps(test)
    def run(phone, **given):
        phone.run(use(phone, **given))

    return run


@pytest.fixture
def phone(platform):
    return platform


async def until_it_runs(place, fast, *arguments):
    """Return the first result from that place."""
    for _ in range(40):
        result = await fast(*arguments)
        if fast.decisions[-1].place == place:
            return result
    raise AssertionError(fast.decisions)


@pytest.mark.slow
@on_a_phone
async def test_calls_follow_the_link_and_none_is_late(phone, caplog):
    async def places(count):
        assert [await fast(FRAME) for _ in range(count)] == [30_000] * count
        return {decision.place for decision in list(fast.decisions)[-count:]}

    link = phone.link
    async with phone.edge.offload(size, within=2 * HOME_S, compute_w=3, radio_w=1) as fast:
        await until_it_runs("edge", fast, FRAME)
        last = fast.decisions[-1]
        assert (last.here_s, last.server) == (pytest.approx(HOME_S, rel=0.2), 0)
        assert last.cost > 0 < last.edge_s < HOME_S
        link.up_bits_s, sent = WEAK_BITS_S, link.carried["up"]
        assert await places(12) == {"here"}
        assert link.carried["up"] - sent < 6 * len(FRAME)
        link.up_bits_s = 2e7
        await until_it_runs("edge", fast, FRAME)
        link.cut(40, "reset")
        assert await places(15) == {"here"}
        in_tunnel, sent = list(fast.decisions)[-15:], link.carried["up"]
        await asyncio.sleep(40)
        assert link.carried["up"] - sent < len(FRAME)
        assert {decision.server for decision in in_tunnel} == {None}
        assert in_tunnel[-1].estimated_joules == pytest.approx(3 * HOME_S, rel=0.2)
        await until_it_runs("edge", fast, FRAME)
    assert max(decision.seconds for decision in fast.decisions) <= 2 * HOME_S
    assert fast.cost >= sum(decision.cost for decision in fast.decisions)
    assert caplog.text.count("no node answers") == 1


@on_a_phone
async def test_a_call_gives_up_on_a_silent_server_early_enough_to_end_within_its_time(phone):
    within = 1.6 * HOME_S  # without it, a call waits as long as it takes at home
    async with phone.edge.offload(size, within=within) as fast:
        await until_it_runs("edge", fast, FRAME)
        phone.link.cut(10)
        assert await fast(FRAME) == len(FRAME)
        assert fast.decisions[-1].place == "here"
        assert HOME_S < fast.decisions[-1].seconds <= within


@pytest.mark.parametrize("lack", ["link", "money"])
@on_a_phone
async def test_without_a_link_or_money_from_the_start_it_runs_at_home_with_one_notice(phone, caplog, lack):
    phone.link.cut(1_000 * (lack == "link"), "reset")
    async with phone.edge.offload(size, max_cost=1 if lack == "money" else None) as fast:
        assert [await fast(b"ab") for _ in range(12)] == [2] * 12
    assert (caplog.text.count("size runs at home"), fast.cost) == (1, 0)


@on_a_phone
async def test_a_changed_variable_or_file_is_sent_anew_within_one_budget(phone, monkeypatch, tmp_path):
    def total(frame):
        with open("more.txt") as file:
            return size(frame) + int(file.read())

    monkeypatch.chdir(tmp_path)
    (path := tmp_path / "more.txt").write_text("10")
    before = len(phone.servers.events(ResultFiled))
    async with phone.edge.offload(total, files=["more.txt"], max_cost="0.1 ether") as fast:
        assert await until_it_runs("edge", fast, b"a") == 11
        monkeypatch.setitem(OFFSET, "by", 100)
        assert await fast(b"a") == await until_it_runs("edge", fast, b"a") == 111
        path.write_text("20")
        assert await fast(b"a") == await until_it_runs("edge", fast, b"a") == 121
    filed = [await phone.edge.task(each.offer_id) for each in phone.servers.events(ResultFiled)[before:]]
    assert fast.cost >= sum(int(task.cost or 0) for task in filed) > 0


@pytest.mark.parametrize("varies", [False, True])
@on_a_phone
async def test_random_results_leave_only_if_they_are_said_to_vary(phone, caplog, varies):
    async with phone.edge.offload(lambda: random.getrandbits(60), varies=varies) as fast:
        assert len({await fast() for _ in range(6)}) == 6
    assert (away(fast) > 0, "varies=True" in caplog.text) == (varies, not varies)


@on_a_phone
async def test_a_server_is_compared_again_and_its_caller_may_change_a_result(phone, caplog):
    def system(is_asked):
        return [is_asked and sys.platform]

    async with phone.edge.offload(system) as fast:
        for _ in range(5):
            (await fast(False)).clear()
        assert away(fast)
        assert [await fast(True) for _ in range(20)][16:] == [[sys.platform]] * 4
    assert "has 'wasi' for" in caplog.text


@pytest.mark.slow
@on_a_phone
async def test_one_call_a_minute_leaves_and_old_packs_are_forgotten(phone, monkeypatch):
    monkeypatch.setattr("edgora.client.offload.remote._KEPT_PACKS", 2)
    phone.home_s = 20
    async with phone.edge.offload(size) as fast:
        for _ in range(6):
            await asyncio.gather(fast(FRAME), asyncio.sleep(60))
    assert away(fast) >= 4
    assert len(phone.edge.journal.tasks()) <= 4


@pytest.mark.slow
@on_a_phone
async def test_calls_are_back_within_ten_seconds_of_each_reset(phone):
    phone.home_s, now = 0.5, asyncio.get_running_loop().time
    async with phone.edge.offload(size) as fast:
        await until_it_runs("edge", fast, FRAME)
        for seconds in (1, 0.1, 5, 40):
            phone.link.cut(seconds, "reset")
            while now() < phone.link.back_at_s:
                await fast(FRAME)
            await until_it_runs("edge", fast, FRAME)
            assert now() - phone.link.back_at_s < 10, seconds


@pytest.mark.slow
@pytest.mark.parametrize("weak_s", [10, 40])
@on_a_phone
async def test_calls_are_back_within_ten_seconds_after_a_weak_link_and_a_tunnel(phone, weak_s):
    phone.home_s, link, now = 0.6, phone.link, asyncio.get_running_loop().time

    async def call_for(seconds):
        end_s = now() + seconds
        while now() < end_s:
            await fast(FRAME)

    async with phone.edge.offload(size, within=2) as fast:
        await until_it_runs("edge", fast, FRAME)
        link.round_trip_s, link.up_bits_s = 0.15, 170e3
        await call_for(weak_s)
        link.cut(8)
        link.round_trip_s, link.up_bits_s = 0.02, 2e7
        await call_for(8)
        await until_it_runs("edge", fast, FRAME)
        assert now() - link.back_at_s < 10


@on_a_phone
async def test_a_server_that_misses_a_check_is_not_believed_until_it_agrees_again(phone):
    def fails_there(is_asked):
        return 1 / (not is_asked or sys.platform != "wasi")

    async with phone.edge.offload(fails_there) as fast:
        while away(fast) < 16:
            await until_it_runs("edge", fast, False)
        await fast(True)
        await fast(False)
        check, following = list(fast.decisions)[-2:]
        assert "compared" in check.reason
        assert following.reason.startswith("no server has agreed")
        await until_it_runs("edge", fast, False)


@on_a_phone
async def test_too_tight_a_within_is_explained_and_costs_few_trials(phone, caplog):
    phone.home_s = 0.45
    async with phone.edge.offload(size, within=0.5) as fast:
        for _ in range(60):
            await fast(FRAME)
    (warning,) = warnings_in(caplog)
    assert "fix: give a `within`" in warning
    assert paid_in_vain(fast) <= 5


@on_a_phone
async def test_what_cannot_be_sent_or_run_is_explained(phone, caplog):
    session = hashlib.sha256()
    with pytest.raises(Refused) as refusal:
        phone.edge.offload(lambda: session.name)
    assert "@functools.cache" in refusal.value.fix
    async with phone.edge.offload(lambda: msgspec.json.encode(1)) as fast:
        assert await fast() == b"1"
    assert "`edgora up --with msgspec`" in caplog.text


@pytest.mark.slow
@on_a_phone
async def test_its_own_exception_and_a_servers_lie_are_raised(phone, monkeypatch):
    def inverse(x):
        return 1 / x

    def sign_another(pack, earlier, answer, log):
        sign(pack, earlier, type(answer)(answer.code, answer.fuel + 1, answer.output), log)
        pack.close()

    fast, sign = phone.edge.offload(inverse), OpenPack.sign_answer
    await until_it_runs("edge", fast, 2)
    with pytest.raises(ZeroDivisionError):
        await fast(0)
    with monkeypatch.context() as lying:
        lying.setattr(OpenPack, "sign_answer", sign_another)
        await until_it_runs("edge", fast, 2)
    await asyncio.sleep(20)
    with pytest.raises(Untrusted):
        await fast(2)


@pytest.mark.slow
@on_a_phone
async def test_a_variable_that_changes_with_each_call_opens_few_packs_and_a_late_load_is_no_change(phone, monkeypatch):
    def loading(frame):
        nonlocal model
        model = model or [1]
        return size(frame) + model[0]

    phone.home_s = 0.05
    model, before = None, len(phone.servers.events(TaskOpened))
    async with phone.edge.offload(loading) as fast:
        for number in range(20):
            monkeypatch.setitem(OFFSET, "by", number)
            assert await fast(b"") == number + 1
            await asyncio.sleep(2)
        assert len(phone.servers.events(TaskOpened)) - before <= 4
        phone.home_s = 2
        assert await until_it_runs("edge", fast, b"") == 20


def trained_agent():
    """Fits each action's cost to its features, from random choices in the city."""
    env, draw, rows, costs = (
        DeviceEnv("headsets", {"platform": "ideal", "city.seconds": 3}, [1.0]),
        np.random.default_rng(0),
        {},
        {},
    )
    (observation, info), is_over = env.reset(seed=0), False
    while not is_over:
        rows[info["task"]] = observation[action := draw.integers(len(observation))]
        observation, _, is_over, _, info = env.step(action)
        costs.update(info["costs"])
    seen = np.array([rows[task][[0, 1, 9]] for task in costs])
    weights = np.linalg.lstsq(seen, np.array(list(costs.values())), rcond=None)[0]
    return DeviceAgent(lambda view: (view[:, [0, 1, 9]] @ weights).argmin(), [1.0])


@pytest.mark.slow
@pytest.mark.parametrize("make", [trained_agent, lambda: "greedy"], ids=["trained", "greedy"])
@on_a_phone
async def test_a_policy_of_the_city_follows_the_link(phone, make):
    async with phone.edge.offload(size, policy=make()) as fast:
        await until_it_runs("edge", fast, FRAME)
        phone.link.up_bits_s = WEAK_BITS_S
        for _ in range(8):
            await fast(FRAME)
        assert [each.place for each in fast.decisions if each.reason.startswith("the policy")][-2:] == ["here"] * 2


@on_a_phone
async def test_a_policy_that_a_real_device_cannot_follow_is_refused_by_name(phone):
    wrong = {
        "sets the clock": lambda view: Decision("here", speed=view.speed / 2),
        "sets the power": lambda _: Decision("edge", power_w=0.1),
        "sets the bid": lambda _: Decision("edge", bid=1),
        "share of 0.5": lambda _: ("edge", 0.5),
        "does not fit": DeviceAgent(lambda view: view.reshape(130).argmin()).decide,
    }
    async with phone.edge.offload(size, policy=(policy := SimpleNamespace(decide=lambda _: "edge"))) as fast:
        for words, policy.decide in wrong.items():
            with pytest.raises(Refused, match=f"the policy SimpleNamespace .*{words}"):
                await until_it_runs("edge", fast, FRAME)
    for field, value in (
        ("policy", "cloud"),
        ("within", 0),
        ("varies", "no"),
        ("compute_w", "2 W"),
        ("verify", True),
        ("outputs", ["a"]),
    ):
        with pytest.raises(Refused) as refusal:
            phone.edge.offload(size, **{field: value})
        assert refusal.value.field == field


@on_a_phone
async def test_a_stream_skips_to_its_newest_frame(phone):
    async def camera():
        for number in range(100):
            taken.append(number)
            yield number
            await asyncio.sleep(0.1)

    taken, handled = [], 0
    async with phone.edge.offload(abs, policy={"model": "here"}) as fast:
        async for frame in fast.newest(camera()):
            assert frame == taken[-1]
            handled += await fast(1)
    assert handled == 100 - fast.dropped <= 7
    assert not phone.link.requests


@pytest.mark.slow
def test_the_blocking_client_offloads_and_skips_frames(platform):
    def camera():
        yield 0
        has_begun.wait()
        yield from range(1, 10)
        has_ended.set()
        raise OSError("unplugged")

    has_begun, has_ended = threading.Event(), threading.Event()
    with platform.client() as edge, edge.offload(size, policy="edge") as fast:
        frames = fast.newest(camera())
        assert next(frames) == 0
        has_begun.set()
        has_ended.wait()
        assert (next(frames), fast.dropped) == (9, 8)
        with pytest.raises(OSError, match="unplugged"):
            next(frames)
        # Its wait for an answer is in real time, which a busy machine could use up.
        with mock.patch.object(fast, "_patience_s", return_value=60):
            for _ in range(40):
                assert fast(FRAME) == 30_000
                platform.sleep(0.5)
    assert "edge" in {decision.place for decision in fast.decisions}, fast.decisions


@pytest.mark.slow
def test_the_default_policy_needs_no_numpy():
    program = """
import sys, httpx2, asyncio, edgora
sys.modules["numpy"] = None
async def main():
    http = httpx2.AsyncClient(transport=httpx2.MockTransport(lambda _: httpx2.Response(503)))
    async with edgora.AsyncClient("http://node.test", http=http) as edge, edge.offload(abs) as fast:
        print(await fast(-3))
asyncio.run(main())
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "3\n"
