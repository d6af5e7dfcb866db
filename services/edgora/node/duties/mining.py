"""Work rounds: this server mines within its grant, and its allocators propose the next grants (market.md 11).

A work round is a race by proof of work for the first turn to publish a batch. A server's grant is its hash power: the
larger the grant, the easier its target. The stem is the part of the hashed input that does not depend on the nonce.

The ledger allows all servers the same number of hash attempts per second, so a node never hashes faster than that.
Hashing runs in a thread, in short bursts, and only while a work round is open.
"""

import asyncio
import logging

from edgora.market.mining import work_rounds
from edgora.market.model.work_records import WorkRound
from edgora.node.duties.duty import consume
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.bus import Bus, GrantsAnswer, GrantsRequest, grants_topic, rounds_topic
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.ledger.blocks import Kind, LedgerCode
from edgora.wire.market.transactions import Code, code_name, refusal_numbers, refusal_sentence
from edgora.wire.market.work import (
    GrantsInstance,
    GrantsPayload,
    WorkParams,
    WorkPayload,
    WorkRoundOpened,
    WorkWon,
    work_digest,
    work_prefix,
)

_log = logging.getLogger("edgora.duty.mine")
BURST_PAUSE_S = 0.1
"""The pause between two bursts of hashing."""
IDLE_S = 5.0
"""The polling interval while there is nothing to mine."""


def find_nonce(stem: bytes, first: int, count: int, target: int) -> int | None:
    """Try `count` nonces from `first` on. Return the first nonce whose digest is below `target`, or None."""
    limit = target.to_bytes(32, "big")
    return next((nonce for nonce in range(first, first + count) if work_digest(stem, nonce) < limit), None)


class MiningDuty:
    """Mines in work rounds, and files the grants that this node's allocators propose."""

    name = "mine"

    def __init__(self, member: Member, bus: Bus, params: WorkParams) -> None:
        self._member, self._bus, self._params = member, bus, params
        self.says = "no work round yet"
        """The duty's status line in /v1/status."""
        self._alarm = member.follower.wakeup_on(WorkRoundOpened, WorkWon)
        self._opened_rounds: asyncio.Queue[WorkRoundOpened] = asyncio.Queue(maxsize=4)
        self._proposals: asyncio.Queue[GrantsPayload] = asyncio.Queue(maxsize=4)
        member.follower.listen(self._on_block)

    def _on_block(self, block: AppliedBlock) -> None:
        """Queue the work rounds that a new block opens."""
        for item in block.events:
            if isinstance(item.event, WorkRoundOpened):
                _put_evicting(self._opened_rounds, item.event)

    async def run(self) -> None:
        """Mine, request grants from the allocators and file them, until cancelled."""
        index = self._member.index
        async with asyncio.TaskGroup() as group:
            group.create_task(self._mine())
            group.create_task(self._request_grants())
            group.create_task(self._file_grants())
            group.create_task(consume(self, self._bus, grants_topic(index), index, self._on_answer))

    # ---- mining

    async def _mine(self) -> None:
        round_number = 0  # the work round that `next_nonce` belongs to
        next_nonce = 0
        while True:
            self._alarm.clear()
            round_ = self._member.market.execution.state.work_round
            target = 0 if round_ is None else work_rounds.target(round_, self._member.index)
            if round_ is not None and round_.winner is not None:
                self.says = f"work round {round_.number} was won by server {round_.winner}; a batch opens the next one"
            if round_ is None or round_.winner is not None or not target:  # no open round, or no grant in it
                await wait_at_most(IDLE_S, self._alarm.wait())
                continue
            if round_.number != round_number:
                round_number = round_.number
                next_nonce = 0
                power = dict(round_.grants)[self._member.index]
                self.says = f"mines in work round {round_number} with hash power {power}"
            stem = work_prefix(self._proof(round_, nonce=0))
            elapsed_ms = max(0, self._member.clock.now_ms() - round_.opened_ms)
            max_nonce = elapsed_ms * self._params.tries_per_s // 1_000
            max_burst = max(1, int(2 * BURST_PAUSE_S * self._params.tries_per_s))  # two pauses' worth, to catch up
            count = min(max_nonce + 1 - next_nonce, max_burst)
            if count > 0:
                nonce = await asyncio.to_thread(find_nonce, stem, next_nonce, count, target)
                next_nonce += count
                if nonce is not None:
                    await self._file_proof(round_, nonce)
            await wait_at_most(BURST_PAUSE_S, self._alarm.wait())

    def _proof(self, round_: WorkRound, nonce: int) -> WorkPayload:
        return WorkPayload(round_.number, round_.previous, round_.batch, self._member.index, nonce)

    async def _file_proof(self, round_: WorkRound, nonce: int) -> None:
        """File a proof of work, unless the ledger would refuse it, for example because the round has a winner.

        If our clock is ahead of the ledger's, the nonce counts as too many hashes. Then retry until the ledger's time
        has caught up.
        """
        proof = self._proof(round_, nonce)
        while (code := self._member.predict(Kind.WORK, proof).code) in {LedgerCode.OK, Code.TOO_MANY_HASHES}:
            if code == LedgerCode.OK:
                receipt = await self._member.submit_tx(Kind.WORK, proof)
                code = receipt.code
                output = receipt.output[2:]  # without the 2-byte kind
                outcome = refusal_sentence(code, refusal_numbers(output)) if code else "won"
                self.says = f"work round {round_.number}: {outcome}"
                _log.info("proof filed", extra={"round": round_.number, "rule": code_name(code)})
            if code != Code.TOO_MANY_HASHES:
                return
            await asyncio.sleep(BURST_PAUSE_S)

    # ---- grants

    async def _request_grants(self) -> None:
        """Whenever a work round opens, ask the allocators to propose the grants for the next one."""
        while True:
            opened = await self._opened_rounds.get()
            params = self._member.market.execution.work_params or self._params  # a quorum can change `prefer`
            instance = GrantsInstance(opened.round + 1, params, opened.trusted)  # `trusted`: the reputations
            message = GrantsRequest(instance, self._member.genesis.market.solve_ms)
            try:
                await self._bus.publish(rounds_topic(self._member.index), encode(message))
            except Unavailable as error:
                _log.info("no grants are proposed", extra={"detail": error.detail})

    def _on_answer(self, data: bytes) -> None:
        try:
            _put_evicting(self._proposals, decode(data, GrantsAnswer).grants)
        except WireError:
            _log.warning("an allocator's grants do not decode", extra={"octets": len(data)})

    async def _file_grants(self) -> None:
        """File each proposal of grants that the ledger would accept."""
        while True:
            proposal = await self._proposals.get()
            code = self._member.predict(Kind.GRANTS, proposal).code
            if not code:
                code = (await self._member.submit_tx(Kind.GRANTS, proposal)).code
            _log.info("grants", extra={"round": proposal.round, "policy": proposal.policy, "rule": code_name(code)})


def _put_evicting[T](queue: "asyncio.Queue[T]", item: T) -> None:
    """Add `item` to the queue, dropping the oldest item if the queue is full."""
    if queue.full():
        queue.get_nowait()
    queue.put_nowait(item)
