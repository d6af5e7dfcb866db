"""Sends each allocation round to this node's allocators, and files their proposals on the ledger (market.md 4).

A round assigns the open tasks to servers. An allocator answers it over the message bus with the plan of its policy, a
named algorithm. To file that proposal is to submit it as a transaction.

Rule 1: allocators are not trusted. Each proposal is first checked here with the ledger's rules, so an invalid one costs
        nothing.
Rule 2: bus messages may arrive late, twice or never. If this node makes no proposal, another validator's plan or the
        built-in greedy plan wins the round.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping

import msgspec
from cachetools import FIFOCache

from edgora.foundation.decoding import prepared
from edgora.market.duties import proposal_for
from edgora.market.experience import Experiences
from edgora.market.reasons import skipped_sentence
from edgora.node.duties.duty import consume
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.bus import (
    Answer,
    Bus,
    LongRoundRequest,
    Proposed,
    RoundRequest,
    Skipped,
    answers_topic,
    experience_topic,
    rounds_topic,
)
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import ResultFiled, RoundClosed, RoundOpened, TaskEnded
from edgora.wire.market.instances import LongInstance, short_form
from edgora.wire.market.transactions import (
    Allocation,
    Reason,
    RoundInstance,
    code_name,
    refusal_numbers,
    refusal_sentence,
)

_log = logging.getLogger("edgora.duty.rounds")
MAX_ROUNDS = 1_024
"""The number of recent rounds that `Rounds.skipped` keeps."""
MAX_POLICIES = 16
"""The maximum number of policies per round in `Rounds.skipped`."""
EVERY_POLICY = "*"
"""The policy name in `Rounds.skipped` for a round that no policy got to see."""
_answer_decoder: msgspec.msgpack.Decoder[Answer] = msgspec.msgpack.Decoder(prepared(Answer))


class Rounds:
    """The `Duty` that publishes the ledger's rounds on the bus, and files the proposals that come back."""

    name = "rounds"

    def __init__(self, member: Member, bus: Bus, round_trips_ms: Callable[[], Mapping[int, float]]) -> None:
        self._member, self._bus, self._round_trips_ms = member, bus, round_trips_ms
        self._experiences = Experiences()
        self.says = "no round yet"  # the status line that /v1/status shows
        self._opened_rounds: asyncio.Queue[RoundInstance] = asyncio.Queue(maxsize=8)
        self._filings: set[asyncio.Task[None]] = set()
        """The filings in flight. The event loop keeps only weak references to its tasks."""
        self._proposed: tuple[int, set[bytes]] = (0, set())
        """The number of the latest round for which we had proposals, and their payloads. Used to drop duplicates."""
        self.skipped = FIFOCache[int, list[Skipped]](MAX_ROUNDS)
        """For each round, the policies of this node that made no proposal, and why."""
        member.follower.listen(self._on_block)

    def _on_block(self, block: AppliedBlock) -> None:
        """Queue the rounds that a new block opens. Skip those that are already over, as they are while catching up."""
        now = self._member.clock.now_ms()
        closed = {item.event.round for item in block.events if isinstance(item.event, RoundClosed)}
        for item in block.events:
            if isinstance(item.event, ResultFiled | TaskEnded):
                self._experiences.note(self._member.market, item.event)
            if not isinstance(item.event, RoundOpened) or item.event.instance.round in closed:
                continue
            number = item.event.instance.round
            late_ms = now - item.event.closes_ms
            if late_ms > 0:
                self._record_skip(EVERY_POLICY, number, Reason("SEEN_LATE", EVERY_POLICY, (number, late_ms)))
                continue
            if self._opened_rounds.full():
                self._opened_rounds.get_nowait()  # drop the oldest
            self._opened_rounds.put_nowait(item.event.instance)

    async def run(self) -> None:
        """Publish rounds and collect the allocators' answers, until cancelled."""
        index = self._member.index
        async with asyncio.TaskGroup() as group:
            group.create_task(self._publish())
            group.create_task(consume(self, self._bus, answers_topic(index), index, self._on_answer))

    async def _publish(self) -> None:
        member = self._member
        while True:
            instance = await self._opened_rounds.get()
            times = member.clock.now_ms(), member.genesis.market.solve_ms
            messages = [RoundRequest(instance, *times)]
            if isinstance(instance, LongInstance):
                messages = [LongRoundRequest(instance, *times), RoundRequest(short_form(instance), *times)]
            delays_us = {server: round(500 * ms) for server, ms in self._round_trips_ms().items()}
            experience = self._experiences.take(member.market, instance.round, member.index, delays_us)
            try:
                await self._bus.publish(experience_topic(member.index), encode(experience))
                for message in messages:
                    await self._bus.publish(rounds_topic(member.index), encode(message))
            except Unavailable as error:
                self.says = f"the bus is unreachable: {error.detail}"
            else:
                self.says = f"round {instance.round} was given to the allocators"

    def _on_answer(self, data: bytes) -> None:
        try:
            answer = _answer_decoder.decode(data)
        except msgspec.DecodeError, UnicodeDecodeError:
            _log.warning("an allocator's answer does not decode", extra={"octets": len(data)})
            return
        if answer.node != self._member.index:
            return
        if isinstance(answer, Proposed):
            self._propose(proposal_for(self._member.market, answer.allocation))
        else:
            self.says = f"policy {answer.policy} skipped round {answer.round}: {skipped_sentence(answer.reason)}"
            self._record_skip(answer.policy, answer.round, answer.reason)

    def _record_skip(self, policy: str, number: int, reason: Reason) -> None:
        """Record why `policy` made no proposal in round `number`."""
        skips = self.skipped.setdefault(number, [])
        if len(skips) < MAX_POLICIES and policy not in {skip.policy for skip in skips}:
            skips.append(Skipped(self._member.index, policy, number, reason))

    def _propose(self, allocation: Allocation) -> None:
        """File a proposal, unless it is a duplicate, its round is over, or the ledger would refuse it."""
        member = self._member
        policy, number = allocation.policy, allocation.round
        payload = encode(allocation)
        last_round, last_payloads = self._proposed
        proposed = last_payloads if last_round == number else set()
        if payload in proposed:
            return
        open_round = member.market.round_state()
        if open_round is None or open_round.instance.round != number:
            self._record_skip(policy, number, Reason("ROUND_OVER", policy, (number,)))
            return
        self._proposed = (number, proposed | {payload})
        outcome = member.predict(Kind.ALLOCATION, allocation)
        if outcome.code:  # 0 means success
            refusal = refusal_sentence(outcome.code, refusal_numbers(outcome.output))
            self.says = f"a proposal of policy {policy} would be refused: {refusal}"
            self._record_skip(policy, number, Reason("NOT_SENT", refusal, (number,)))
            _log.warning("proposal not sent", extra={"policy": policy, "rule": code_name(outcome.code)})
            return
        task = asyncio.ensure_future(self._file_proposal(allocation))
        self._filings.add(task)
        task.add_done_callback(self._filings.discard)

    async def _file_proposal(self, allocation: Allocation) -> None:
        receipt = await self._member.submit_tx(Kind.ALLOCATION, allocation)
        outcome = "accepted" if not receipt.code else f"refused ({code_name(receipt.code)})"
        self.says = f"round {allocation.round}: the proposal of policy {allocation.policy} was {outcome}"
