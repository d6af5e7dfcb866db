"""Checks a native pack, which the ledger cannot: f other servers get the same calls, and the client compares."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import starmap

from edgora.client.account.checking import UNCHECKED_FIX
from edgora.client.channels.forms import frames_of
from edgora.client.channels.pack import Pack
from edgora.client.channels.packs import Packs
from edgora.client.functions.calls import Batch
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.tasks.delivery import DIFFERENCE_FIX, NoResult
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.market.channels import CallResult
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import signed_ms

Agree = Callable[[Batch, bytes, bytes], bool]
"""Compares two servers' frames for one value of a function."""
_log = logging.getLogger("edgora.runtime")
_TRIES = 3
_ENDED = frozenset((ResultCode.OK, ResultCode.TRAP))
"""Any other call has met a limit, which depends on its server. It is answered in another pack, or raises."""


def are_same(batch: Batch, one: bytes, other: bytes) -> bool:
    return batch.compared(one)[0] == batch.compared(other)[0]


def _print_the_same(batch: Batch, one: bytes, other: bytes) -> bool:
    return batch.compared(one)[1] == batch.compared(other)[1]


async def compare(packs: Packs, pack: Pack, agree: Agree) -> None:
    """Raises Untrusted if an answer differs, which proves no lie, and Unavailable if too few servers repeat it."""
    own, shown = list(pack.transcript.answers), len(frames_of(pack.unanswered_output, only_pieces=True))
    while own and own[-1].code not in _ENDED:
        shown = len(frames_of(own.pop().output, only_pieces=True)) if pack.terms.batch else 0
    if len(own) + bool(shown) <= pack.terms.given.is_resident:
        return
    servers = [pack.server]
    while len(servers) < packs.runs:
        again = await _repeat(packs, pack, len(own), shown, servers)
        servers.append(again.server)
        if not await asyncio.to_thread(_agrees, pack, again, len(own), shown, agree):
            detail = f"server {pack.server} and server {again.server} got different results for task {hex0x(pack.ticket.task)}"
            raise Untrusted(detail, field="verify", fix=f"unless one of them has lied, {DIFFERENCE_FIX}")
        if not await asyncio.to_thread(_agrees, pack, again, len(own), shown, _print_the_same):
            _log.warning(
                "edgora: only server %d vouches for what task %s has printed", pack.server, hex0x(pack.ticket.task)
            )


async def _repeat(packs: Packs, pack: Pack, count: int, shown: int, without: Sequence[int]) -> Pack:
    """Have another server answer the first `count` calls, and yield `shown` values of the next."""
    order, tried = pack.terms.order, list(without)
    # Calls begin only in the first half of a pack's time, and another server may be slower.
    fuel = max(order.fuel_limit, 4 * pack.transcript.fuel)
    terms = pack.terms._replace(
        order=replace(order, source=None, at_source=True, fuel_limit=fuel, run_ms=signed_ms(fuel))
    )
    for _ in range(_TRIES):
        quote, _ = await packs.quote(terms.order, terms.files, tried)
        if quote.source in without:
            break
        again = await packs.submit(terms, quote)
        is_lost = not await _talk(packs, again, pack.transcript.calls[: count + bool(shown)], shown)
        tried.append(again.server)
        if isinstance(delivery := await packs.result(again, is_lost=is_lost), NoResult):
            continue
        again.take_filed(delivery)
        pairs = list(zip(pack.transcript.answers[:count], again.transcript.answers, strict=False))
        if len(pairs) == count and all(other.code in _ENDED for one, other in pairs if one.code in _ENDED):
            return again
    detail = f"too few other servers have repeated the native calls of server {pack.server}"
    raise Unavailable(detail, field="verify", fix=f"see `edgora doctor`, or {UNCHECKED_FIX}")


async def _talk(packs: Packs, again: Pack, calls: Sequence[bytes], shown: int) -> bool:
    """Return whether the server has closed the repeat in order. A generator is stopped once it has yielded enough."""
    is_enough = asyncio.Event()

    def on_piece(output: bytearray) -> None:
        if shown and again.unanswered == 1 and len(frames_of(output, only_pieces=True)) >= shown:
            is_enough.set()

    async def stop() -> None:
        await is_enough.wait()
        await packs.cancel(again)

    stopping = asyncio.ensure_future(stop())
    try:
        await packs.connect(again)
        again.on_piece, again.on_answer = on_piece, lambda *_: None if again.unanswered else again.end()
        for call in calls:
            again.call(call)
        await again.talk(lambda: packs.check_link(again.server))
    except EdgoraError:
        return False
    finally:
        stopping.cancel()
    return True


def _agrees(pack: Pack, again: Pack, count: int, shown: int, agree: Agree) -> bool:
    """`agree` compares a function's answers, while all that a script writes is its result."""
    batch = pack.terms.batch

    def frames_agree(ours: Sequence[bytes], theirs: Sequence[bytes]) -> bool:
        with suppress(Refused):
            return (
                batch is not None
                and len(ours) == len(theirs)
                and all(map(lambda one, other: one == other or agree(batch, one, other), ours, theirs, strict=True))
            )
        return False

    def answers_agree(one: CallResult, other: CallResult) -> bool:
        if one.code not in _ENDED or (one.code, one.output) == (other.code, other.output):
            return True
        return one.code == other.code and frames_agree(frames_of(one.output), frames_of(other.output))

    def yielded(each: Pack) -> list[bytes]:
        answers = each.transcript.answers
        return frames_of(answers[count].output if len(answers) > count else each.unanswered_output, only_pieces=True)[
            :shown
        ]

    pairs = zip(pack.transcript.answers[:count], again.transcript.answers, strict=False)
    return all(starmap(answers_agree, pairs)) and (not shown or frames_agree(yielded(pack), yielded(again)))
