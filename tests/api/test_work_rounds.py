"""Work rounds on four nodes: they mine, allocators grant them hash power, winners publish and are rewarded (market.md 11)."""

from typing import Any

import msgspec
import pytest

from api.world import Platform
from edgora.ports.bus import GrantsAnswer, GrantsRequest, grants_topic, rounds_topic
from edgora.wire.encoding.codec import decode_with, encode
from edgora.wire.market.work import GrantsPayload, WorkParams

pytestmark = pytest.mark.asyncio(loop_scope="module")
PARAMS = WorkParams(pace_ms=500, fixed_gwei=1_000, line_gwei=10)
REWARD = 1_010 * 10**9


async def pay(platform: Platform, ue: Any) -> None:
    """One more task, paid by a batch of its own."""
    task = await ue.submit(source=0)
    await platform.until(lambda: platform.state(task) == "SETTLED")


async def work(platform: Platform) -> dict[str, Any]:
    answer = await platform.clients[2].get("/v1/work")
    assert answer.status_code == 200, answer.text
    found: dict[str, Any] = answer.json()
    return found


async def test_servers_mine_publish_and_are_rewarded() -> None:
    async with Platform(work=PARAMS) as platform:
        ue = await platform.funded_ue()
        pool = platform.faucet.address
        await platform.until(lambda: (a := platform.ledger.market.account(pool)) is not None and a.voucher is not None)
        await pay(platform, ue)
        state = platform.ledger.market.execution.state
        await platform.until(lambda: state.work_round is not None and state.work_round.winner is not None)

        requests: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(GrantsRequest)
        asked = []
        for entry in await platform.bus.take(rounds_topic(1), "grants", "test", limit=16, wait_ms=0):
            try:
                asked.append(decode_with(requests, entry.data, "request"))
            except Exception:
                continue
        assert [found.instance.round for found in asked] == [2]
        powers = tuple((server, 60) for server, _ in asked[0].instance.trusted)
        await platform.bus.publish(grants_topic(1), encode(GrantsAnswer(GrantsPayload(2, powers, "even"))))
        await platform.until(lambda: 1 in state.grant_proposals)

        winner = state.work_round.winner
        await pay(platform, ue)
        await platform.until(lambda: all(n.follower.height == platform.ledger.market.height for n in platform.nodes))
        found = await work(platform)
        second, first = found["items"]
        assert (first["winner"], first["published"], first["reward"]) == (winner, 2, str(REWARD))
        assert (second["round"], second["previous"], second["published"]) == (2, first["proof"], None)
        assert [(p["validator"], p["policy"]) for p in second["proposals"]] == [(1, "even")]
        miner = found["miners"][winner]
        assert (miner["wins"] >= 1, miner["published"], miner["reward"]) == (True, 1, str(REWARD))
        told = [reason["sentence"] for each in found["miners"] for reason in each["reasons"]]
        assert len(told) == 2
        assert all("ms were desired" in sentence for sentence in told)
        servers = (await platform.clients[2].get("/v1/servers")).json()["items"]
        assert sum(int(server["earned"]) for server in servers) == platform.chain.dev.earned


@pytest.mark.slow
async def test_a_consortium_without_work_rounds_says_so_and_is_paid_no_sooner() -> None:
    took = {}
    for params in (None, PARAMS):
        async with Platform(work=params) as platform:
            ue = await platform.funded_ue()
            for _ in range(3):
                await pay(platform, ue)
            batches = platform.nodes[0].follower.archive.batches
            took[params] = [(batches[i].settled_ms or 0) - batches[i].frozen_ms for i in (1, 2, 3)]
            assert bool((await work(platform))["items"]) == (params is not None)
    assert took[PARAMS] == pytest.approx(took[None], abs=100)
