"""Puts distance between a scene's servers and a delay before its ledger, so that sources work ahead; takes `early_steps`."""

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial

from edgora.lab.cheats import early_steps
from edgora.lab.cheats.early_steps import Offered, Timing, bulk_of
from edgora.lab.cheats.outcomes import Outcome
from edgora.lab.cheats.scenes import FAULTY, SERVERS
from edgora.lab.cheats.script import USER, Script, Step
from edgora.lab.platform_sim.seeds import Delays
from edgora.node.data.bulk import Bulk
from edgora.node.data.peers import decode_answer, decode_request
from edgora.ports.blobs import StorageArea
from edgora.ports.consensus import Admission
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind, Receipt, SignedTx
from edgora.wire.market.transactions import LongOffer, ResultCode, ResultHash, TaskPayload
from edgora.wire.tasks import peer

MEASURING_S = 5
"""The time in which nodes come to know their distances."""
_ROUND_TRIP_S, _JITTER_SHARE = 0.046, 0.15
"""Distant for a node, and still short enough for `pauses` to take it for a message."""
_FORGER = min(FAULTY)

_Submit = Callable[[SignedTx, bytes], Awaitable[Admission]]
_Call = Callable[[int, bytes, int], Awaitable[bytes]]


class DistantDelays(Delays):
    def next_s(self, *link: object) -> float:
        delay_s = super().next_s(*link)
        return _ROUND_TRIP_S + _JITTER_SHARE * delay_s if link[0] == "call" else delay_s


class EarlySeams:
    """Stands between the nodes and the ledger from the beginning of a trial."""

    def __init__(self, script: Script, outcome: Outcome, submit_tx: Callable[..., Awaitable[Receipt]]) -> None:
        """`submit_tx` is that of the faulty validator."""
        self._script, self._outcome, self._submit_tx = script, outcome, submit_tx
        self._ledger = script.platform.ledger
        self._admit = self._ledger.submit
        self._tasks = set[bytes]()
        """The hashes of the user's tasks that have reached the ledger."""
        self._waiting: dict[bytes, dict[bytes, SignedTx]] = {}
        """For each task that is being ordered, the filings that will follow it."""
        self._copies = set[tuple[int, bytes]]()
        """The early copies that faulty servers have sent, by holder and offer id."""
        vars(self._ledger)["submit"] = self._order
        for server in FAULTY:
            consensus = script.platform.consensus[server]
            vars(consensus)["submit"] = partial(self._submit, server, consensus.submit)
            vars(consensus)["call"] = partial(self._call, server, consensus.call)

    def _users_offer(self, signed: SignedTx) -> tuple[bytes, LongOffer] | None:
        if signed.tx.kind != Kind.TASK or signed.tx.sender != self._script.user:
            return None
        offer = decode(signed.tx.payload, TaskPayload).offer
        assert isinstance(offer, LongOffer)
        return offer.digest(self._script.platform.genesis.market_domain()), offer

    def _note(self, offer_id: bytes, offer: LongOffer) -> None:
        self._script.sources[offer_id] = offer.source
        self._script.offer(early_steps.FORGERY, _FORGER, Offered(offer_id, offer, self._submit_tx))

    def _withhold(
        self, step: Step[bytes, None], who: int, offer_id: bytes, go_on: Callable[[], Awaitable[object]]
    ) -> None:
        async def send(_: bytes) -> None:
            await go_on()

        self._script.start(self._script.take(step, who, offer_id, send))

    # ---- what faulty nodes send

    async def _submit(self, server: int, honest: _Submit, signed: SignedTx, tx_hash: bytes) -> Admission:
        if (offered := self._users_offer(signed)) is None:
            return await honest(signed, tx_hash)
        self._note(*offered)
        self._withhold(early_steps.ORDER, server, offered[0], partial(honest, signed, tx_hash))
        return Admission(True)

    async def _call(self, server: int, honest: _Call, holder: int, data: bytes, timeout_ms: int) -> bytes:
        request = decode_request(data)
        if not isinstance(request, peer.HoldAhead):
            return await honest(holder, data, timeout_ms)

        async def send(copy: peer.HoldAhead) -> peer.Answer:
            return decode_answer(await honest(holder, encode(copy), timeout_ms))

        self._copies.add((holder, request.offer_id))
        if request.cipher_digest == early_steps.MADE_UP.cipher_digest:  # it belongs to another step
            return encode(await send(request))
        answer = await self._script.take(early_steps.EARLY_COPY, server, request, send, holder)
        return encode(answer)

    # ---- the ledger

    def _order(self, signed: SignedTx, tx_hash: bytes) -> Admission:
        if signed.tx.kind == Kind.RESULT_HASH:
            offer_id = decode(signed.tx.payload, ResultHash).offer_id
            if offer_id in self._script.sources and self._ledger.market.task(offer_id) is None:
                self._outcome.filed_ahead = True
            if offer_id in self._waiting:
                self._waiting[offer_id][tx_hash] = signed
                return Admission(True)
        elif (offered := self._users_offer(signed)) and self._ledger.store.place_of(tx_hash) is None:
            if tx_hash not in self._tasks:
                self._tasks.add(tx_hash)
                self._note(*offered)
                self._withhold(early_steps.OFFER, USER, offered[0], partial(self._agree, offered[0], signed, tx_hash))
            return Admission(True)
        return self._admit(signed, tx_hash)

    async def _agree(self, offer_id: bytes, signed: SignedTx, tx_hash: bytes) -> None:
        script = self._script
        timing = script.take_at_once(early_steps.ORDERING, USER, Timing())
        if timing.filing_s is not None:
            self._waiting[offer_id] = {}
        await script.sleep(timing.task_s)
        self._admit(signed, tx_hash)
        if timing.filing_s:
            await script.sleep(timing.filing_s)
        for filing_hash, filing in self._waiting.pop(offer_id, {}).items():
            self._admit(filing, filing_hash)

    # ---- what the trial has left behind

    async def count_copies(self) -> None:
        script, outcome = self._script, self._outcome
        honest = {server: bulk_of(script, server) for server in range(SERVERS) if server not in FAULTY}
        kept = Counter(
            holder
            for holder, offer_id in self._copies
            if holder in honest
            and offer_id not in script.positions
            and honest[holder].has(StorageArea.RESULTS, offer_id)
        )
        outcome.most_early_copies = max(kept.values(), default=0)
        for holder, offer_id, cipher_digest in outcome.signed_copies:
            if holder in honest and not await _has_result(honest[holder], offer_id, cipher_digest):
                outcome.has_lost_result = True


async def _has_result(bulk: Bulk, offer_id: bytes, cipher_digest: bytes) -> bool:
    try:
        await bulk.sealed_result(offer_id, ResultCode.OK, cipher_digest, servers=())
    except Unavailable:
        return False
    return True
