"""Audits of a channel: other servers run a pack's calls again, and a mismatch is disputed."""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from edgora.client.account.sellers import validators_among
from edgora.client.account.session import task as task_state
from edgora.client.channels.pack import Pack
from edgora.client.channels.packs import Packs
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.network.turns import Turns
from edgora.client.tasks.delivery import Delivery, NoResult
from edgora.client.tasks.losses import confirm_loss
from edgora.client.tasks.transactions import post_task_action
from edgora.client.tasks.watch import has_ended_empty
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import EdgoraError, Unavailable, WireError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.channels import MAX_CALLS, ChannelOutput
from edgora.wire.market.transactions import Dispute, LongOffer, Refute

_log = logging.getLogger("edgora.channel")
_TRIES = 3
_LANE = 2
_POLL_INTERVAL_S = 4.0


class Filed(NamedTuple):
    pack: Pack
    delivery: Delivery
    output: ChannelOutput

    def confirms(self, pack: Pack) -> bool:
        """Whether its answers are those that were signed in `pack`."""
        count = len(pack.signatures)
        return self.pack.transcript.answer_digests[count : count + 1] == [pack.transcript.answer_digests[count]]

    def contradicts(self, pack: Pack) -> bool:
        """Whether it has another answer to a call that both have answered."""
        count = min(len(pack.signatures), len(self.pack.transcript.answers))
        return self.pack.transcript.answer_digests[count] != pack.transcript.answer_digests[count]


async def repeat(
    packs: Packs,
    pack: Pack,
    *,
    verify: bool,
    without: Sequence[int] = (),
    most: int = MAX_CALLS,
    suspects: list[Pack] | None = None,
) -> Filed:
    """Send the calls whose answers were signed to another server, and return what is certified. Raises EdgoraError.

    `suspects` are earlier repeats that may be wrong. One whose answers contradict its filing is added.
    """
    suspects = [] if suspects is None else suspects
    terms = pack.terms._replace(order=replace(pack.terms.order, verify=verify, source=None))
    count, tried = min(len(pack.signatures), most), [pack.server, *without]
    if verify:  # a source can stall its executor, and any number of strangers may be the liar's friends
        sellers = await packs.sellers()
        counted = validators_among(sellers, packs.client.session.known()[0].validators)
        tried += {seller.id for seller in sellers} - {seller.id for seller in counted}
    for _ in range(_TRIES):
        quote, _ = await packs.quote(terms.order, terms.files, tried)
        again = await packs.submit(terms, quote)
        delivery = await packs.result(again, is_lost=not await _send_again(packs, again, pack, count))
        tried += again.server, again.ticket.offer.source
        if isinstance(delivery, NoResult):
            continue
        try:
            filed = Filed(again, delivery, again.take_filed(delivery))
        except Untrusted as contradiction:  # if this ended the audit, a liar's friend could save both by lying too
            packs.avoid(again.server)
            _log.warning("edgora: in a repeat, %s", contradiction.detail)
            if not verify:
                await dispute(packs, again)
                return await audit(packs, pack, again)
            suspects.append(again)
            await _refute_by_filing(packs, pack, suspects, delivery)
            continue
        is_whole = len(again.transcript.answers) == count or again.transcript.is_full
        if is_whole or filed.contradicts(pack):
            return filed
        break  # another try would pay for some of them a third time
    raise Unavailable(
        f"no other server has repeated {count:,} calls of server {pack.server}",
        field="result",
        fix="their answers rest on its word",
    )


async def _refute_by_filing(packs: Packs, pack: Pack, suspects: list[Pack], delivery: Delivery) -> None:
    """Use the verified filing of the last suspect, whose server has signed other answers. Raises Untrusted if `pack` was wrong."""
    try:
        output = decode(delivery.output, ChannelOutput)
    except WireError:
        return
    right, count, transcript = Filed(suspects[-1], delivery, output), output.received, pack.transcript
    if output.rest or not 0 < count <= len(pack.signatures) or output.calls != transcript.call_digests[count]:
        return
    for suspect in suspects:
        if suspect.transcript.answer_digests[count : count + 1] != [output.answers]:
            await _refute(packs, suspect, right)
    if output.answers != transcript.answer_digests[count]:
        raise wrong_answers(pack, await _refute(packs, pack, right))


async def _send_again(packs: Packs, again: Pack, pack: Pack, count: int) -> bool:
    """Return whether its server has closed the repeat in order."""
    try:
        await packs.connect(again)
        if again.transcript.call_digests[0] == pack.transcript.call_digests[0]:  # or else the engine has changed
            for call in pack.transcript.calls[:count]:
                again.call(call)
        again.on_answer = lambda *_: again.end() if not again.unanswered else None
        if not again.unanswered:
            again.end()
        await again.talk(lambda: packs.check_link(again.server))
    except EdgoraError:
        return False
    return True


async def audit(packs: Packs, pack: Pack, *others: Pack) -> Filed:
    """Have f + 1 servers repeat a pack, and refute what differs in it or its repeats. Raises Untrusted if it was wrong."""
    suspects = list(others)
    right, tried = await repeat(packs, pack, verify=True, suspects=suspects), [pack.server]
    # A refutation needs a pack that ends with all its answers received. Its executor can file it as it was before.
    while right.output.rest and not right.confirms(pack) and len(tried) < _TRIES:
        tried.append(right.pack.server)
        right = await repeat(
            packs, pack, verify=True, without=tried, most=len(right.pack.transcript.answers), suspects=suspects
        )
    for other in suspects:
        if right.contradicts(other):
            await _refute(packs, other, right)
    if not right.confirms(pack):
        raise wrong_answers(pack, await _refute(packs, pack, right))
    return right


async def _refute(packs: Packs, pack: Pack, right: Filed) -> str:
    """Return what has happened to the server, in words."""
    count, offer, transcript = right.output.received, pack.ticket.offer, pack.transcript
    assert isinstance(offer, LongOffer)
    packs.avoid(pack.server)
    if not 0 < count <= len(pack.signatures):
        return "the repeat does not prove that to the ledger"
    signed = transcript.call_digests[count], transcript.answer_digests[count], pack.signatures[count - 1]
    proof = Refute(offer, *signed, right.pack.ticket.task, right.pack.ticket.salt, count, right.output.answers)
    try:
        await packs.client.run(post_task_action(packs.client.session, "refute", Kind.REFUTE, proof, _LANE))
    except EdgoraError as error:
        return f"the ledger has not taken the proof: {error.detail}"
    return "it is fined"


async def dispute(packs: Packs, pack: Pack, after_s: float = 0) -> None:
    """Have what was filed for a pack audited, unless it is too late."""
    await asyncio.sleep(after_s)
    with suppress(EdgoraError):
        await packs.client.run(
            post_task_action(packs.client.session, "dispute", Kind.DISPUTE, Dispute(pack.ticket.task), _LANE)
        )


async def is_overturned(packs: Packs, task: bytes) -> bool:
    """Wait until a certified pack stands, or has lost its audit."""
    session, run = packs.client.session, packs.client.run
    turns = Turns(session)
    while True:
        await asyncio.sleep(_POLL_INTERVAL_S)
        with suppress(Unavailable):
            state = await run(turns.run(task_state(session, task)))
            if state.state != "DONE":
                is_confirmed = has_ended_empty(state) and bool(await run(confirm_loss(session, task)))
                if has_ended_empty(state) and not is_confirmed:
                    _log.warning(
                        "a node says that task %s has lost its audit, but too few validators confirm it", hex0x(task)
                    )
                return is_confirmed
        turns.next()


def wrong_answers(pack: Pack, consequence: str) -> Untrusted:
    detail = f"server {pack.server} has given wrong answers in task {hex0x(pack.ticket.task)}; {consequence}"
    return Untrusted(
        detail, field="result", fix=f"do not rely on the {len(pack.transcript.answers):,} answers of that pack"
    )
