"""The platform with distances delays what it says, so that other tests can count on it."""

import asyncio

import httpx2
import pytest

from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from support.runtimes.python_runtime import python_offered
from virtual.distant import USUAL_ASKS, Distant, now_s


async def took_ms(work):
    began_s = now_s()
    await work
    return 1000 * (now_s() - began_s)


def test_a_request_takes_a_round_trip_from_where_the_user_is_and_is_logged():
    async def main():
        async with Distant() as platform:
            place = platform.place(near=2)
            async with httpx2.AsyncClient(transport=place.wrap(platform.network.transport("10.2.0.1"))) as http:

                def ask(server):
                    return took_ms(http.get(f"{platform.urls[server]}/v1/info"))

                assert await asyncio.gather(*map(ask, range(4))) == pytest.approx([120, 120, 5, 120])
                assert place.far_steps() == 1
                place.move(0)
                assert [await ask(0), await ask(2)] == pytest.approx([5, 120])
            assert place.far_steps() == 2
            assert [(sent.node, sent.path) for sent in place.requests[-2:]] == [(0, "/v1/info"), (2, "/v1/info")]

    run_in_virtual_time(main())


@pytest.mark.slow
def test_a_task_waits_for_the_phases_of_consensus_also_with_jitter_and_after_a_reboot():
    async def main():
        async with Distant(50, jitter_ms=5, asks=USUAL_ASKS) as platform:
            place = platform.place(near=1)
            edge = platform.user(1, wrap=place.wrap)
            await edge.fund(10**16)
            await edge.run("matmul", b'{"a": [[1]], "b": [[3]]}')
            await platform.reboot(3, seconds=5)
            assert await took_ms(edge.run("matmul", b'{"a": [[2]], "b": [[3]]}')) > 3 * 50

    run_in_virtual_time(main())


@pytest.mark.slow
def test_a_call_in_an_open_channel_takes_the_round_trip_of_the_moment():
    def add(x):
        return x + 1

    async def main():
        async with Distant() as platform:
            place = platform.place(near=0, near_ms=10)
            edge = platform.user(0, wrap=place.wrap)
            await edge.fund(10**17)
            async with edge.channel(add) as call:
                for number in range(3):
                    assert await call(number) == number + 1
                near_ms = await took_ms(call(0))
                place.move(0, near_ms=40)
                assert near_ms == pytest.approx(20, abs=5)
                assert await took_ms(call(0)) == pytest.approx(near_ms + 60, abs=5)

    with python_offered():
        run_in_virtual_time(main())


@pytest.mark.slow
def test_a_nodes_own_delays_hold_for_the_files_that_servers_fetch(tmp_path):
    (path := tmp_path / "w.bin").write_bytes(bytes(range(256)) * 12_000)

    def size(name):
        with open(name, "rb") as file:
            return len(file.read())

    async def main():
        # The platform adds no delay itself, so the pauses between a server's requests come from its settings.
        async with Distant(settings={"delays_ms": [200] * 4}) as platform:
            edge = platform.user(0)
            await edge.fund(10**17)
            assert await edge.call(size, "w.bin", files={"w.bin": path}, verify=True) == path.stat().st_size
            return [[sent for sent in place.requests if "/files/" in sent.path] for place in platform.server_places]

    with python_offered():
        manifest, chunk, *_ = max(run_in_virtual_time(main()), key=len)
    assert chunk.start_s - manifest.end_s == pytest.approx(2 * 0.2, abs=0.01)
