"""What an offer that is never paid can make a source compute, and what a member can make a holder keep."""

import asyncio
from contextlib import suppress

import pytest
from msgspec import structs

from edgora.node.data.early_results import MAX_EARLY
from edgora.node.data.peers import decode_answer
from edgora.node.data.storage import EARLY_BYTES, EARLY_MS, Storage
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import EdgoraError, TooMany
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import OfferFlag
from edgora.wire.tasks import peer
from virtual.distant import now_s
from virtual.test_nearest_node import in_virtual_time, multiply
from virtual.test_short_calls import calls_ms, part, warm_users

SOURCE, HOLDER = 2, 1


def watch_runs(platform):
    """Return the list to which the source adds the start and the end of each run."""
    runner, runs = platform.runners[SOURCE], []
    real = runner.run

    async def run(job):
        runs.append(times := [now_s(), None])
        try:
            return await real(job)
        finally:
            times[1] = now_s()

    runner.run = run
    return runs


def lose_tasks(platform):
    """From now on no task is ordered, as if each user had spent its sequence number elsewhere. Returns the undoing."""
    consensuses = [replica.consensus for replica in platform.replicas.values()]
    for consensus in consensuses:

        async def submit(signed, digest, real=consensus.submit):
            return None if signed.tx.kind == Kind.TASK else await real(signed, digest)

        consensus.submit = submit
    return lambda: [delattr(consensus, "submit") for consensus in consensuses]


async def offer_in_vain(edge, seconds):
    with suppress(TimeoutError, EdgoraError):
        await multiply(edge.limited(timeout=seconds))


@pytest.mark.slow
@in_virtual_time
async def test_offers_that_are_never_ordered_get_a_twentieth_of_a_core():
    async with warm_users(50, [SOURCE] * 6) as (platform, users):
        await asyncio.sleep(5)
        runs, platform.run_s, restore = watch_runs(platform), 30, lose_tasks(platform)
        for edge in users[:5]:
            await offer_in_vain(edge, 4)
        assert 2 <= sum(end - start for start, end in runs) <= 2 + 2 + 20 / 20, (
            "the allowance, and the run that exceeds it"
        )
        assert max(end - start for start, end in runs) <= 2.01
        restore()
        platform.run_s = 0
        await asyncio.sleep(60)
        assert min(await calls_ms(users[5], 2)) <= 370


@pytest.mark.slow
@in_virtual_time
async def test_an_account_whose_task_never_came_gets_no_further_run_but_others_do():
    async with warm_users(50, [SOURCE] * 2) as (platform, [cheat, other]):
        await asyncio.sleep(5)
        runs, _ = watch_runs(platform), lose_tasks(platform)
        await offer_in_vain(cheat, 3)
        await offer_in_vain(platform.user(SOURCE, wallet=cheat.wallet), 12)
        assert len(runs) == 1
        await offer_in_vain(other, 1)
        assert len(runs) == 2


@pytest.mark.slow
@in_virtual_time
async def test_a_holder_takes_few_early_results_only_from_their_source_and_drops_them_with_their_offers():
    async with warm_users(50, [SOURCE]) as (platform, [edge]):
        done = part(await multiply(edge))
        stored = platform.nodes[SOURCE]._data.bulk
        envelope = (await stored.sealed_result(done.ticket.task, 0, done.delivery.certified.cipher_digest, []))[0]
        holder = platform.nodes[HOLDER]._data.bulk

        def offer(nonce, ms=20_000, **changes):
            return structs.replace(done.ticket.offer, nonce=nonce, deadline_ms=platform.clock.now_ms() + ms, **changes)

        def id_of(offer):
            return offer.digest(platform.genesis.market_domain())

        async def is_held(offer, caller=SOURCE, offer_id=None, envelope=envelope):
            data = encode(envelope)
            fields = offer_id or id_of(offer), 0, bytes(32), envelope.cipher_digest, len(data), 0, data, b""
            answer = await platform.replicas[caller].consensus.call(
                HOLDER, encode(peer.HoldAhead(*fields, encode(offer))), 5_000
            )
            return isinstance(decode_answer(answer), peer.Kept)

        first = offer(0)
        assert await is_held(first)
        refused = [
            is_held(first),
            is_held(offer(1), caller=3),
            is_held(offer(1), offer_id=bytes(32)),
            is_held(offer(1, ms=-1)),
            is_held(offer(1, ms=EARLY_MS + 1_000)),
            is_held(offer(1, flags=OfferFlag.CHANNEL | OfferFlag.AUDITABLE)),
            is_held(offer(1), envelope=structs.replace(envelope, ciphertext=bytes(EARLY_BYTES))),
            is_held(done.ticket.offer),
        ]
        assert await asyncio.gather(*refused) == [False] * len(refused)
        more = await asyncio.gather(*(is_held(offer(nonce)) for nonce in range(1, MAX_EARLY + 5)))
        assert sum(more) == MAX_EARLY - 1
        assert await is_held(offer(1, source=3), caller=3), "another member has places of its own"
        blobs = holder._storage.blobs
        restarted = Storage(holder._member, blobs, dict.fromkeys(StorageArea, 2**16), lambda: 2**40)
        with pytest.raises(TooMany):
            await restarted.put(StorageArea.RESULTS, bytes(32), b"a result for which nothing early gives way")
        await asyncio.sleep(21)
        assert holder.has(StorageArea.RESULTS, id_of(first))
        await multiply(edge)  # a block, by which the ledger's time passes the deadline
        assert await is_held(offer(100))
        assert not holder.has(StorageArea.RESULTS, id_of(first))
