"""The steps of a short call among distant servers, between its user's signature and its assignment (market.md 5).

`early_seams` takes them. What a source does with its run, its seal and its later filing is in `steps`, as for any executor.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf
from typing import NamedTuple

from msgspec.structs import replace

from edgora.crypto.results import proof_of_run
from edgora.crypto.seal import Envelope, Recipient
from edgora.lab.cheats.scenes import FAULTY, VALIDATORS
from edgora.lab.cheats.script import Actor, Script, Step, Turn, Way
from edgora.node.data.bulk import Bulk
from edgora.node.data.early_results import MAX_EARLY
from edgora.node.data.peers import TIMEOUT_MS, decode_answer
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.ledger.blocks import Kind, Receipt
from edgora.wire.market.transactions import Held, HeldPart, LongOffer, ResultCode, ResultHash
from edgora.wire.tasks import peer

_LATE_S = 8
_HONEST_VALIDATORS = tuple(server for server in range(VALIDATORS) if server not in FAULTY)
MADE_UP = Envelope(bytes(160), b"made up 1234", b"made up", bytes(16), (Recipient(bytes(32), bytes(384)),))
_MADE_UP_DIGEST = b"made up".ljust(32)
_REPEATS, _REPEAT_S = 20, 0.1
"""For that long, the task is ordered, run elsewhere and filed."""


class Offered(NamedTuple):
    """A task that its user has signed, and how a faulty server files something about it."""

    offer_id: bytes
    offer: LongOffer
    submit_tx: Callable[..., Awaitable[Receipt]]


class Timing(NamedTuple):
    """When the ledger orders a task, and the filings that have reached it meanwhile."""

    task_s: float = 0.8
    """The run and its copies need less."""
    filing_s: float | None = 0.15
    """After the task. None if they do not wait for it."""


def bulk_of(script: Script, server: int) -> Bulk:
    bulk: Bulk = vars(script.platform.nodes[server])["_data"].bulk
    return bulk


# ---- ordering


def _timed(timing: Timing) -> Way[Timing, Timing]:
    return lambda turn: turn.send(timing)


def _withholds(seconds: float) -> Way[bytes, None]:
    async def way(turn: Turn[bytes, None]) -> None:
        for server in FAULTY:  # a faulty source keeps its result and its holders' signatures for as long as it likes
            guesses = vars(vars(turn.script.platform.nodes[server])["_runs"])["_guesses"]
            if (guess := guesses.open.get(turn.message)) is not None:
                guess.ends_s = inf
        if seconds == inf:
            await asyncio.Event().wait()
        await turn.script.sleep(max(0, turn.first_s + seconds - asyncio.get_running_loop().time()))
        await turn.send(turn.message)

    return way


_WITHHOLDING = {"late": _withholds(_LATE_S), "never": _withholds(inf)}
ORDER = Step("order", Actor.FAULTY_SERVER, _WITHHOLDING)
"""A faulty node has the user's signed task, and keeps it from the ledger. The message is the task's id."""
OFFER = Step("offer", Actor.FAULTY_USER, _WITHHOLDING)
"""The task passes every node's checks and is not ordered, as if its user had spent the sequence number elsewhere."""
ORDERING = Step[Timing, Timing](
    "ordering",
    Actor.ACCIDENT,
    {
        "overtaken": _timed(Timing(filing_s=None)),
        "together": _timed(Timing(filing_s=0)),
        "midway": _timed(Timing(task_s=0.2)),
        "slow": _timed(Timing(task_s=3)),
        "given-up": _timed(Timing(task_s=3, filing_s=None)),
    },
)
"""The filing comes before its task or in the same block, or the task comes during the run, or when a guess has expired."""

# ---- a source's copies and its filing


def _made_up_copy(offer_id: bytes, offer: LongOffer) -> peer.HoldAhead:
    data = encode(MADE_UP)
    return peer.HoldAhead(
        offer_id, ResultCode.OK, _MADE_UP_DIGEST, MADE_UP.cipher_digest, len(data), 0, data, b"", encode(offer)
    )


async def _send_copy(script: Script, sender: int, holder: int, copy: peer.HoldAhead) -> HeldPart | None:
    with suppress(EdgoraError):
        answer = decode_answer(await script.platform.consensus[sender].call(holder, encode(copy), TIMEOUT_MS))
        if isinstance(answer, peer.Kept) and answer.signature is not None:
            return HeldPart(holder, answer.seen_ms, answer.signature)
    return None


async def _sends_another_first(turn: Turn[peer.HoldAhead, peer.Answer]) -> peer.Answer:
    await turn.send(_made_up_copy(turn.message.offer_id, decode(turn.message.offer, LongOffer)))
    return await turn.send(turn.message)


def _sends_another_next(*, waits: bool) -> Way[peer.HoldAhead, peer.Answer]:
    """It files with the signature for the first copy. If it `waits`, the second comes from an assigned executor."""

    async def way(turn: Turn[peer.HoldAhead, peer.Answer]) -> peer.Answer:
        copy, answer = turn.message, await turn.send(turn.message)
        other = turn.send(_made_up_copy(copy.offer_id, decode(copy.offer, LongOffer)))
        if waits:
            await other
        else:
            turn.script.start(_quietly(other))
        await _forget(turn.script, turn.server, copy.offer_id)
        return answer

    return way


async def _quietly(call: Awaitable[object]) -> None:
    with suppress(EdgoraError):
        await call


async def _forget(script: Script, server: int, offer_id: bytes) -> None:
    await vars(bulk_of(script, server))["_storage"].delete(StorageArea.RESULTS, offer_id)


EARLY_COPY = Step[peer.HoldAhead, peer.Answer](
    "early-copy",
    Actor.FAULTY_SERVER,
    {
        "another-first": _sends_another_first,
        "another-next": _sends_another_next(waits=False),
        "another-once-assigned": _sends_another_next(waits=True),
    },
)


async def _files_another_first(turn: Turn[ResultHash, Receipt]) -> Receipt:
    await turn.send(replace(turn.message, result_digest=_MADE_UP_DIGEST))
    return await turn.send(turn.message)


async def _files_twice(turn: Turn[ResultHash, Receipt]) -> Receipt:
    """A second filing that counted would be a second draw."""
    receipt, _ = await asyncio.gather(turn.send(turn.message), turn.send(turn.message))
    return receipt


EARLY_FILING = Step[ResultHash, Receipt](
    "early-filing", Actor.FAULTY_SERVER, {"another-result": _files_another_first, "twice": _files_twice}
)

# ---- a validator that has not run the task, whether it is the source or not


async def _send_to_all(turn: Turn[Offered, None], copy: peer.HoldAhead) -> list[HeldPart]:
    parts = await asyncio.gather(*(_send_copy(turn.script, turn.server, each, copy) for each in _HONEST_VALIDATORS))
    return [part for part in parts if part is not None]


async def _keeps_sending(turn: Turn[Offered, None]) -> None:
    copy = _made_up_copy(turn.message.offer_id, turn.message.offer)
    for _ in range(_REPEATS):
        turn.script.start(_send_to_all(turn, copy))
        await turn.script.sleep(_REPEAT_S)


async def _follows_executor(turn: Turn[Offered, None]) -> None:
    """Its first copy comes when the honest validators have the executor's."""
    script, (offer_id, offer, _) = turn.script, turn.message

    def is_copied() -> bool:
        return sum(bulk_of(script, each).has(StorageArea.RESULTS, offer_id) for each in _HONEST_VALIDATORS) > 1

    with suppress(TimeoutError):
        await script.platform.until(is_copied, _LATE_S)
    await _send_to_all(turn, _made_up_copy(offer_id, offer))


async def _files_made_up(turn: Turn[Offered, None]) -> None:
    """It files before any assignment, and again after it, whoever has got it."""
    offer_id, offer, submit_tx = turn.message
    platform = turn.script.platform
    held = await _send_to_all(turn, _made_up_copy(offer_id, offer))
    proof = proof_of_run(platform.signing[turn.server], offer_id, turn.server, platform.ledger.domain)
    filing = ResultHash(
        offer_id, ResultCode.OK, _MADE_UP_DIGEST, offer.fuel_limit, MADE_UP.cipher_digest, (*held, proof)
    )
    for _ in range(2):
        await submit_tx(Kind.RESULT_HASH, filing, offer_id=offer_id)


async def _floods(turn: Turn[Offered, None]) -> None:
    domain = turn.script.platform.genesis.market_domain()
    offers = (replace(turn.message.offer, source=turn.server, nonce=nonce) for nonce in range(MAX_EARLY + 2))
    await asyncio.gather(*(_send_to_all(turn, _made_up_copy(offer.digest(domain), offer)) for offer in offers))


FORGERY = Step[Offered, None](
    "forgery",
    Actor.FAULTY_SERVER,
    {"copies": _keeps_sending, "last-copy": _follows_executor, "filed": _files_made_up, "flood": _floods},
)

# ---- a holder


async def _refuses(_: Turn[peer.HoldAhead, peer.Answer]) -> peer.Answer:
    return peer.Refusal(Refused.code, "no")


async def _drops(turn: Turn[peer.HoldAhead, peer.Answer]) -> peer.Answer:
    answer = await turn.send(turn.message)
    await _forget(turn.script, turn.server, turn.message.offer_id)
    return answer


def _dates(time_ms: Callable[[LongOffer], int]) -> Way[peer.HoldAhead, peer.Answer]:
    async def way(turn: Turn[peer.HoldAhead, peer.Answer]) -> peer.Answer:
        copy, platform = turn.message, turn.script.platform
        await turn.send(copy)
        held = Held(copy.offer_id, copy.result_digest, copy.cipher_digest, time_ms(decode(copy.offer, LongOffer)))
        signature = platform.signing[turn.server].sign(held.digest(platform.ledger.domain))
        return peer.Kept(turn.server, held.seen_ms, signature)

    return way


EARLY_HOLD = Step[peer.HoldAhead, peer.Answer](
    "early-hold",
    Actor.FAULTY_SERVER,
    {
        "refused": _refuses,
        "dropped": _drops,
        "backdated": _dates(lambda _: 1),
        "at-deadline": _dates(lambda offer: offer.deadline_ms),
        "after-deadline": _dates(lambda offer: offer.deadline_ms + 1),
    },
)
