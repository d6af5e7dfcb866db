"""Worlds whose servers sell their cores, for the tests of version 3 of the rules.

A core does 10^9 fuel a second. So a second of it is worth 250 Mfuel, and the 250 ms that any run may need, 62.5 Mfuel.
A task's price is 100 wei a fuel, its limit 1,000 Mfuel, and its budget 250 + 4,000 ms.
"""

from msgspec.structs import replace

from edgora.wire.encoding.codec import from_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import TaskEnded, TaskSettled
from edgora.wire.market.transactions import Cancel, Dispute, MarketParams, TaskState, code_name
from edgora.wire.versions import NEWEST_VERSION
from unit.market.world import TEST_PARAMS, World

M = 10**6
CORES_PARAMS = replace(TEST_PARAMS, credit0=10**12, audit_bps=0, file_ms=30_000)


class Cores(World):
    def __init__(
        self,
        params: MarketParams = CORES_PARAMS,
        servers: int = 4,
        auditors: int = 0,
        version: int = NEWEST_VERSION,
        **advert: object,
    ) -> None:
        params = replace(params, auditors=auditors or 2 * ((servers - 1) // 3))
        super().__init__(params=params, servers=servers, version=version)
        self.ue = self.funded_ue()
        self.sell(**advert)

    def sell(self, *numbers: int, **fields: object) -> None:
        outcomes = self.block(
            *(self.long_advert_tx(i, **fields) for i in numbers or range(len(self.consortium.keys))), after_ms=100
        )
        assert {code_name(outcome.code) for outcome in outcomes} == {"OK"}

    def long_advert_tx(self, number: int, **fields: object):
        seller = self.seller(number)
        advert = seller.long_advert(until_ms=self.now_ms + 3_000_000, tip=self.server(number).tip is None, **fields)
        return self.tx(seller.key, Kind.ADVERT, advert)

    def offer(self, ue, *, deadline_ms: int | None = None, short: bool = False, **fields: object):
        make = ue.offer if short else ue.long_offer
        return make(deadline_ms=deadline_ms or self.now_ms + 600_000, **fields)

    def refusal(self, **fields: object) -> str:
        """How the ledger answers this offer."""
        offer = self.offer(self.ue, **fields)
        return code_name(
            self.send(self.ue.key, Kind.TASK, self.ue.task(offer, self.ue.voucher_for(self.market, offer))).code
        )

    def start(self, **fields: object) -> bytes:
        """A task that runs on its source, which is server 0 unless said otherwise."""
        self.id = self.assigned(self.ue, **fields)
        assert self.task(self.id).executor == fields.get("source", 0)
        return self.id

    def ends(self, **filing: object) -> None:
        assert code_name(self.file(self.id, **filing).code) == "OK"

    def confirm(self, **filing: object) -> int:
        """The next auditor files. Returns its number."""
        auditor = self.auditors(self.id)[0]
        assert code_name(self.file_audit(self.id, auditor, **filing).code) == "OK"
        return auditor

    def miss_checkers(self) -> None:
        """The checkers of the result stay silent for too long."""
        self.run(self.task(self.id).audit.draw_by_ms + 1 - self.now_ms)

    def cancel(self, after_ms: int) -> str:
        return code_name(self.send(self.ue.key, Kind.CANCEL, Cancel(self.id), after_ms).code)

    def dispute(self) -> None:
        self.accepted(self.ue.key, Kind.DISPUTE, Dispute(self.id))

    def state(self) -> TaskState:
        """The task's state, or the one in which it ended without pay."""
        ended = self.ending()
        return TaskState(ended.state if ended else self.task(self.id).state)

    def ending(self) -> TaskEnded | None:
        """A task that ends long after its deadline leaves the state at once, and only its event tells how."""
        return next((e for e in self.events if isinstance(e, TaskEnded) and e.offer_id == self.id), None)

    def bill(self) -> int:
        """Have the chain settle the task, and return the wei that it took from the deposit."""
        if self.state() == TaskState.DONE and not self.task(self.id).audit.number:
            self.draw(self.id)
        self.run_until(lambda: self.market.batch() is not None)
        before = self.chain.earned
        self.settle()
        (booked,) = (from_u96(e.paid) for e in self.events if isinstance(e, TaskSettled) and e.offer_id == self.id)
        assert booked == self.chain.earned - before
        return booked

    def penalties(self) -> list[tuple[int, int | None, int]]:
        """Everything that was taken from stakes so far, as (server, receiver, wei)."""
        parts = [part for event in self.events for part in getattr(event, "penalties", ())]
        return [(part.server, part.to, from_u96(part.wei)) for part in parts]

    def faults(self) -> list[int]:
        """The servers that were late, lost an audit or lost credit."""
        return [s.id for s in self.market.servers() if s.late or s.disputed or s.fault_ms]
