"""The client on a phone's link, in virtual time: slow, far and sometimes gone."""

import asyncio
import gc
import random
from contextlib import asynccontextmanager

import httpx2
import pytest

from edgora import Client, Refused, Unavailable
from edgora.client import Program
from edgora.client.network.outages import probe
from edgora.compute.limits import RunResult
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.device_link import DeviceLink
from edgora.lab.platform_sim.echo_runner import WASM, EchoRunner
from edgora.wire.market import events
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput, ProgramOutput
from edgora.wire.tasks.packs import PackedRun, PackInput, PackOutput, is_pack
from support.platforms.embedded import wallet
from support.plugins.sizes import covering, sampled, sized

pytestmark = pytest.mark.asyncio
OUTAGES = ("silence", "blackhole", "reset", "login")
FUEL = 10**7


def noise(size):
    return random.Random(size).randbytes(size)


class Runner(EchoRunner):
    """Answers a number with so many bytes, never ends for "endless", and answers anything else with "ok"."""

    async def run(self, job):
        if is_pack(job.plaintext):
            runs = tuple(PackedRun(True, FUEL, answer(each), 0, b"") for each in PackInput.unpack(job.plaintext).inputs)
            return RunResult(ResultCode.OK, PackOutput(runs).pack(), FUEL * len(runs), 1)
        while b"endless" in job.plaintext:
            await asyncio.sleep(0.25)
            if job.stop.asked:
                return RunResult(ResultCode.CANCELLED)
        return RunResult(ResultCode.OK, answer(job.plaintext), FUEL, 1)


def answer(plaintext):
    given = ProgramInput.unpack(plaintext).stdin
    return ProgramOutput(noise(int(given)) if isinstance(given, bytes) and given.isdigit() else b"ok", 0, ()).pack()


def program(stdin=b"", **options):
    return Program(WASM, stdin, output_bytes=2**22, **options)


@asynccontextmanager
async def phone(link, seed=0, nodes=4, **options):
    """A platform, and a user who has made a first call."""
    async with SimulatedPlatform(seed=seed, runner=lambda _: Runner(), delay_ms=2) as platform:
        await asyncio.sleep(15)  # the nodes learn each other's keys
        urls, platform.urls = platform.urls, platform.urls[:nodes]
        user = platform.user(wrap=link, **options)
        platform.urls = urls
        await user.run(program())
        link.carried.clear()
        link.requests.clear()
        async with asyncio.timeout(3_000):
            yield platform, user


def usual_link():
    return DeviceLink(0.15, 1e6, 5e6)


def now():
    return asyncio.get_running_loop().time()


def paid_runs(platform):
    """Without the first call."""
    return sum(event.fuel_used // FUEL for event in platform.events(events.ResultFiled)) - 1


def sources(platform):
    return [event.offer.source for event in platform.events(events.TaskOpened)]


@pytest.mark.slow
@pytest.mark.parametrize("bits_s", sampled([2e6, 64e3]))
async def test_what_moves_is_not_repeated_when_the_link_has_become_slow(bits_s):
    async with phone(link := DeviceLink(0.15)) as (platform, user):
        link.up_bits_s = link.down_bits_s = bits_s
        await user.run(program(noise(200_000)))
        assert link.carried["up"] < 300_000
        link.carried.clear()
        assert (await user.run(program(b"200000"))).stdout == noise(200_000)
        assert link.carried["down"] < 330_000
        link.carried.clear()
        await user.run(program(noise(1_200_000)))
        assert (await user.run(program(b"1200000"))).stdout == noise(1_200_000)
        assert max(link.carried.values()) < 1_400_000
        assert set(sources(platform)) == {0}


@pytest.mark.slow
@pytest.mark.parametrize("how", OUTAGES)
async def test_an_upload_goes_on_where_it_stopped(how):
    told = []
    async with phone(link := usual_link(), nodes=1, on_progress=told.append) as (platform, user):
        asyncio.get_running_loop().call_later(33, link.cut, 300, how)
        assert (await user.run(program(noise(5_000_000)))).stdout == b"ok"
        assert link.carried["up"] < 6_500_000
        assert {request.url.host for request in link.requests if request.method == "PUT"} == {"node0.test"}
        assert sum(each.sentence.startswith("no node answers") for each in told) == 1
        assert (paid_runs(platform), user.session.nodes) == (1, platform.urls[:1])


@pytest.mark.slow
@pytest.mark.parametrize("how", OUTAGES)
async def test_calls_at_every_stage_a_map_and_a_channel_survive_five_minutes_offline(how):
    async def call(number):
        await asyncio.sleep(number / 10)
        own = platform.user(wrap=links[number])
        await own.run(program())
        asyncio.get_running_loop().call_later(number / 12, links[number].cut, 300, how)
        return (await own.run(program(b"7"))).stdout

    async def mapped():
        return [each.stdout async for each in user.map(program(), [b"7"] * 6)]

    async def streamed():
        return [(await near(b"7")).stdout for _ in range(12)]

    stages = [stage for stage, outage in covering(range(8), OUTAGES) if outage == how]
    links = {stage: usual_link() for stage in stages}
    async with phone(link := usual_link()) as (platform, user):
        async with user.channel(program()) as near:
            await near(b"")
            asyncio.get_running_loop().call_later(1.2, link.cut, 300, how)
            of_map, of_channel, *of_calls = await asyncio.gather(mapped(), streamed(), *map(call, stages))
        assert [*of_map, *of_channel, *of_calls] == [noise(7)] * (18 + len(stages))
        assert (paid_runs(platform), set(sources(platform))) == (19 + 2 * len(stages), {0})


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(1, 60)))
async def test_on_any_link_all_results_are_right_and_paid_once(seed):
    async def outages():
        for _ in range(3):
            await asyncio.sleep(draw.uniform(0, 4 + 8e5 / link.up_bits_s))
            link.cut(seconds := draw.choice((1, 3, 20, 60)), how := draw.choice(OUTAGES))
            cuts.append((seconds, how))
            await asyncio.sleep(seconds)

    async def stream():
        async with user.channel(program()) as near:
            for _ in range(8):
                assert (await near(noise(5_000))).stdout == b"ok"
                await asyncio.sleep(1)

    async def work():
        assert (await user.run(program(noise(draw.choice((100_000, 400_000)))))).stdout == b"ok"
        results = [each.stdout async for each in user.map(program(), [b"%d" % size for size in sizes])]
        assert results == list(map(noise, sizes))

    draw, cuts, sizes = random.Random(seed), [], (1, 50_000, 100_000, 300_000)
    link = DeviceLink(draw.uniform(0, 0.8), *(64e3 * (100e6 / 64e3) ** draw.random() ** 2 for _ in range(2)))
    async with phone(link, seed) as (platform, user):
        await asyncio.gather(outages(), stream(), work())
        assert paid_runs(platform) == 13
        # A connection that dies in silence, while probes get through, looks like a server that hangs.
        assert set(sources(platform)) == {0} or any(how == "blackhole" and seconds < 4 for seconds, how in cuts)


@pytest.mark.slow
async def test_a_short_gap_costs_a_channel_no_more_than_its_length():
    async with phone(link := usual_link()) as (_, user), user.channel(program()) as near:
        await near(b"")
        link.cut(2.5)
        began = now()
        await near(b"")
        assert now() - began < 3
        assert len(near.tasks) == 1


class OneTrickles(DeviceLink):
    """Node 0's large bodies move at `trickle_bits_s`, while it answers probes at once."""

    trickle_bits_s = 1e9

    async def handle_async_request(self, request):
        if request.url.host != "node0.test" or not any(part in request.url.path for part in ("/inputs", "/delivery")):
            return await super().handle_async_request(request)
        slow = DeviceLink(self.round_trip_s, self.trickle_bits_s, self.trickle_bits_s)
        return await slow(self._network).handle_async_request(request)


@pytest.mark.slow
@pytest.mark.parametrize(("stdin", "bits_s"), [(noise(200_000), 8e3), (b"200000", 80e3)], ids=["upload", "download"])
async def test_a_server_that_only_trickles_is_left(stdin, bits_s):
    async with phone(link := OneTrickles(0.05, 1e7, 1e7)) as (_, user):
        link.trickle_bits_s, user.session.preferred, began = bits_s, 0, now()
        await user.run(program(stdin))
        assert now() - began < 8


class OneNeverEnds(DeviceLink):
    """Node 0 answers `path` with blanks, for ever and just fast enough to count as moving."""

    path = "none yet"

    async def handle_async_request(self, request):
        async def blanks():
            yield b" " * 20_000
            while True:
                await asyncio.sleep(0.2)
                yield b" " * 1_000

        if request.url.host == "node0.test" and self.path in request.url.path:
            return httpx2.Response(200, content=blanks())
        return await super().handle_async_request(request)


@pytest.mark.parametrize("path", ["/inputs", "/delivery"])
async def test_a_server_whose_answer_never_ends_is_left(path):
    async with phone(link := OneNeverEnds(0.15, 1e6, 5e6)) as (_, user):
        link.path = path
        assert (await asyncio.wait_for(user.run(program(b"200000")), 15)).stdout == noise(200_000)


@pytest.mark.slow
@pytest.mark.parametrize("how", OUTAGES)
async def test_an_open_channel_does_not_keep_a_client_from_closing(how, caplog):
    async with phone(link := usual_link()) as (_, user):
        near, hasty = user.channel(program()), user.limited(timeout=3).channel(program())
        await asyncio.gather(near(b""), hasty(b""))
        link.cut(1_000, how)
        with pytest.raises(TimeoutError, match="not certified"):
            await asyncio.wait_for(hasty.aclose(), 4)
        await asyncio.wait_for(user.aclose(), 7)
        assert near.tasks[0].hex() in caplog.text


async def test_a_cancellation_that_waits_for_the_link_holds_up_no_call_beyond_its_patience():
    async with phone(link := usual_link()) as (_, user):
        asyncio.get_running_loop().call_later(2, link.cut, 500, "reset")
        with pytest.raises(TimeoutError):
            await user.limited(timeout=3).run(program(b"endless"))
        for stdin in b"endless", b"other":
            with pytest.raises(Unavailable):
                await asyncio.wait_for(user.run(program(stdin), patience_ms=3_000), 15)


async def test_a_login_page_is_named_whether_it_redirects_or_answers_itself():
    told = []
    async with phone(link := usual_link(), on_progress=told.append) as (_, user):
        for _ in range(2):  # the link takes turns with the two
            link.cut(10, "login")
            assert (await user.run(program())).stdout == b"ok"
    said = " ".join(each.sentence for each in told)
    assert "HTTP 302: a login page" in said
    assert "HTTP 200: a login page" in said


@pytest.mark.slow
async def test_a_call_waits_for_the_link_for_minutes():
    async with phone(link := usual_link()) as (platform, user):
        link.cut(300, "reset")
        assert ((await user.run(program())).stdout, paid_runs(platform)) == (b"ok", 1)


@pytest.mark.slow
async def test_a_query_a_new_client_and_a_given_patience_do_not_wait_for_the_link():
    async with phone(link := usual_link()) as (platform, user):
        link.cut(2_000, "reset")
        for work in user.account(), platform.user(wrap=link).run(program()), user.run(program(), patience_ms=3_000):
            with pytest.raises(Unavailable):
                await asyncio.wait_for(work, 15)
        assert not user.session.demoted
        assert user.session.listing is not None
        with pytest.raises(Unavailable):
            await asyncio.wait_for(user.run(program()), 800)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["run", "map", "wait_for"])
async def test_a_timeout_comes_on_time_and_the_task_is_cancelled_once_the_link_is_back(kind):
    async with phone(link := usual_link()) as (platform, user):
        hasty, endless = user.limited(timeout=3).limited(timeout=60), program(b"endless", seconds=100)
        works = {
            "run": lambda: hasty.run(endless),
            "map": lambda: anext(hasty.map(endless, [b"endless"])),
            "wait_for": lambda: asyncio.wait_for(user.run(endless), 3),
        }
        asyncio.get_running_loop().call_later(2, link.cut, 30)
        began = now()
        with pytest.raises(TimeoutError):
            await works[kind]()
        assert now() - began == pytest.approx(3, abs=0.01)
        await platform.until(lambda: platform.events(events.ResultFiled)[-1].code == ResultCode.CANCELLED, 40)


async def test_a_timeout_holds_for_queries_and_for_each_call_of_a_channel():
    async with phone(link := usual_link()) as (_, user), user.limited(timeout=3).channel(program()) as near:
        await near(b"")
        link.cut(7)
        for work in near(b""), user.limited(timeout=3).account():
            began = now()
            with pytest.raises(TimeoutError, match="3 s"):
                await work
            assert now() - began == pytest.approx(3, abs=0.01)
        await asyncio.sleep(5)
        assert (await near(b"7")).stdout == noise(7)
        for wrong in 0, "3", True, float("nan"):
            with pytest.raises(Refused, match="timeout cannot be"):
                user.limited(timeout=wrong)


async def test_closing_waits_two_seconds_and_names_what_it_could_not_cancel(caplog):
    async with phone(link := usual_link()) as (platform, user):
        asyncio.get_running_loop().call_later(2, link.cut, 30)
        with pytest.raises(TimeoutError):
            await user.limited(timeout=3).run(program(b"endless"))
        began = now()
        await user.aclose()
        assert now() - began == pytest.approx(2, abs=0.01)
        assert f"could not cancel 0x{platform.events(events.TaskOpened)[-1].offer_id.hex()}" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "gain_s", "nearest"), [(4, 0.2, 2), (2, 0.2, 0), (4, 0.04, 0)])
async def test_the_client_moves_only_to_a_given_node_that_is_clearly_nearer(nodes, gain_s, nearest):
    link = DeviceLink(0.21, farther_s={"node2.test": -gain_s})
    async with phone(link, nodes=nodes) as (platform, user):
        channels = [user.channel(program()), user.channel(program(source=1)), user.channel(program())]
        channels[2].move(0)
        for _ in range(12):
            await asyncio.gather(*(near(b"") for near in channels), asyncio.sleep(1))
        assert [near.server for near in channels] == [nearest, 1, 0]
        assert (sources(platform)[0], (await user.run(program())).ticket.offer.source) == (nearest, nearest)


@pytest.mark.slow
async def test_the_search_for_a_nearer_node_ends_quietly_if_only_the_given_http_client_is_closed():
    errors = []
    async with phone(DeviceLink(0.21)) as (_, user):
        asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
        while not user._maps._beside:  # until the search is under way
            await user.account()
        await user._http.aclose()
        await asyncio.sleep(10)
        gc.collect()  # asyncio reports a task's exception when it frees the task
        assert errors == []


async def test_so_does_that_of_a_blocking_client(monkeypatch):
    monkeypatch.setattr("threading.excepthook", (errors := []).append)
    http = httpx2.Client(transport=httpx2.MockTransport(lambda _: httpx2.Response(200)))
    with Client("http://node0.test", wallet(), http=http) as user:
        http.close()
        user._maps.start_beside(probe("http://node0.test")).join()
    assert errors == []
