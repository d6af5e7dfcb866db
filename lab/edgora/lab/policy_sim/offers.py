"""Puts the phones' offers on the ledger, and tells each what becomes of it. An offer is made once."""

import logging
import math
from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Protocol

from edgora.city.city import City
from edgora.city.jobs import DecidedTask
from edgora.city.notes import warn_once
from edgora.city.settings import MIN_FUEL
from edgora.lab.policy_sim.ledger import START_MS, Ledger, signature_of
from edgora.lab.policy_sim.servers import TaskFacts
from edgora.wire.encoding.codec import to_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market import times
from edgora.wire.market.events import ResultFiled, TaskAssigned, TaskEnded, TaskFinal, TaskOpened
from edgora.wire.market.transactions import (
    MAX_PAGES,
    Code,
    LongOffer,
    Offer,
    OfferFlag,
    TaskPayload,
    VoucherPart,
    code_name,
)
from edgora.wire.tasks.runtimes import CLASSIC, PAGE, WASI
from edgora.wire.units import FINE_PER_WHOLE, ceil_div, whole_price

_log = logging.getLogger(__name__)
_NO_DIGEST = bytes(32)
_MODULE_BYTES = 1_000
"""About the size of a bundled kernel."""
_VOUCHER_CAP = to_u96(2**95)
"""Only the deposit limits a phone."""


class Offered(TaskFacts, Protocol):
    """A task or a pack, which hears of each event when its block is proposed."""

    def opened(self, event: TaskOpened) -> None: ...
    def assigned(self, event: TaskAssigned) -> None: ...
    def filed(self, event: ResultFiled) -> None: ...
    def ended(self, rule: str) -> None:
        """It ends unpaid. `rule` is the one by which the ledger refused it, if it did."""
        ...


class Offers:
    def __init__(self, city: City, ledger: Ledger, addresses: Sequence[bytes]) -> None:
        self._ledger, self._addresses = ledger, addresses
        self._slowest = min(site.speed for site in city.sites)
        self._next_nonce = 0
        self._sent: dict[int, Offered] = {}
        """By nonce, until the ledger has answered."""
        self.by_id: dict[bytes, Offered] = {}
        """While a server may still run the task."""
        self._refusals: Counter[int] = Counter()
        ledger.on(TaskOpened, self._on_opened)
        ledger.on(TaskAssigned, self._on_assigned)
        ledger.on(ResultFiled, self._on_filed)
        ledger.on(TaskEnded, self._on_ended)
        ledger.on(TaskFinal, self._on_final)

    def submit(self, offered: Offered, job: DecidedTask, fine_price: int, source: int, flags: int) -> None:
        ledger, params = self._ledger, self._ledger.market.params
        address, nonce = self._addresses[job.ue], self._next_nonce
        self._next_nonce += 1
        offer = Offer(
            ue=address,
            nonce=nonce,
            module_digest=_NO_DIGEST,
            input_digest=_NO_DIGEST,
            input_octets=max(1, job.input_bytes),
            output_octets=job.output_bytes,
            memory_pages=min(MAX_PAGES, 2 + ceil_div(job.input_bytes, PAGE)),
            fuel_limit=max(MIN_FUEL, job.fuel),
            price=whole_price(fine_price),
            desired_ms=job.desired_ms,
            deadline_ms=START_MS + int(job.at_ms) + math.ceil(job.deadline_ms),
            result_key=_NO_DIGEST,
            key_commit=_NO_DIGEST,
            source=source,
            flags=OfferFlag.AUDITABLE | flags,
        )
        if ledger.has_terms or flags or fine_price % FINE_PER_WHOLE:
            run_ms, runs = times.budget_ms(job.fuel, 0, self._slowest), ledger.market.execution.f + 1
            offer = LongOffer.of(
                offer,
                fine_price=fine_price,
                run_ms=run_ms,
                runs=runs,
                module_bytes=_MODULE_BYTES,
                runtime=WASI if job.is_call else CLASSIC,
            )
        # The longest voucher that the ledger takes, in whole minutes so that two which overtake each other are equal.
        until_s = (ledger.now_ms + 1000 * params.exit_delay_s - params.margin_ms) // 1000 // 60 * 60
        voucher = VoucherPart(_VOUCHER_CAP, until_s, signature_of(address))
        self._sent[nonce] = offered
        payload = TaskPayload(offer, signature_of(ledger.signers[source]), voucher)
        ledger.submit(source, address, Kind.TASK, payload, partial(self._on_outcome, nonce))

    def warn_of_refusals(self) -> None:
        """Name the rules by which the ledger refused tasks. Those were missed, and no policy could have helped."""
        for code, tasks in sorted(self._refusals.items()):
            if code != Code.DEADLINE_TOO_SOON:  # an ordinary fate behind a slow link, which the task's row has
                warn_once(_log, f"the ledger refused {tasks} tasks by its rule {code_name(code)}", code_name(code))

    def _on_outcome(self, nonce: int, code: int) -> None:
        if code:
            self._refusals[code] += 1
            self._sent.pop(nonce).ended(code_name(code))

    def _on_opened(self, event: TaskOpened) -> None:
        offered = self.by_id[event.offer_id] = self._sent.pop(event.offer.nonce)
        offered.opened(event)

    def _on_assigned(self, event: TaskAssigned) -> None:
        self.by_id[event.offer_id].assigned(event)

    def _on_filed(self, event: ResultFiled) -> None:
        self.by_id[event.offer_id].filed(event)

    def _on_ended(self, event: TaskEnded) -> None:
        self.by_id.pop(event.offer_id).ended("")

    def _on_final(self, event: TaskFinal) -> None:
        self.by_id.pop(event.offer_id, None)
