"""A node's own transactions: numbered, sent again, signed anew, executed once (ledger.md 8, market.md 3)."""

import asyncio

import pytest

from edgora.crypto.sign import SigningKey, recover
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from edgora.node.view.outbox import Outbox, lane_of
from edgora.ports.consensus import Admission
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind, LedgerCode, Receipt, SignedTx

KEY = SigningKey.derived("lanes")
DOMAIN = Domain.ledger(7, bytes(32))


class Ledger:
    """What the outbox sees of the ledger, and a consensus that only notes what it is given."""

    def __init__(self) -> None:
        self.height = 10
        self.next: dict[int, int] = {}
        self.given: list[SignedTx] = []
        self.arrived = asyncio.Event()

    def next_seq(self, sender: bytes, lane: int) -> int:
        assert sender == KEY.address
        return self.next.get(lane, 0)

    async def submit(self, tx: SignedTx, tx_hash: bytes) -> Admission:
        assert recover(tx_hash, tx.signature) == KEY.address
        assert tx.tx.digest(DOMAIN) == tx_hash
        self.given.append(tx)
        self.arrived.set()
        return Admission(True)

    async def until(self, count: int) -> SignedTx:
        """The count-th transaction that was submitted."""
        while len(self.given) < count:
            self.arrived.clear()
            await self.arrived.wait()
        return self.given[count - 1]


def receipt(tx: SignedTx, height: int, code: int = 0) -> Receipt:
    return Receipt(tx.tx.digest(DOMAIN), height, 0, code, b"\0\6")


def outbox_over(ledger: Ledger, **how: int) -> Outbox:
    return Outbox(KEY, DOMAIN, ledger, ledger, **how)


async def started(outbox: Outbox, *payloads: bytes, kind: Kind = Kind.CHAIN_FACT) -> list[asyncio.Task[Receipt]]:
    tasks = [asyncio.ensure_future(outbox.send(kind, payload)) for payload in payloads]
    await asyncio.sleep(0)
    return tasks


def test_each_kind_has_its_lane_and_results_have_eight() -> None:
    assert lane_of(Kind.DRAW) == 10
    assert {lane_of(Kind.RESULT_HASH, bytes([0] * 31 + [i])) for i in range(20)} == set(range(100, 108))


async def test_several_are_in_flight_in_order_and_end_with_their_own_receipt() -> None:
    ledger = Ledger()
    outbox = outbox_over(ledger)
    first, second, third = await started(outbox, b"a", b"b", b"c")
    await ledger.until(3)
    assert [(tx.tx.lane, tx.tx.seq, tx.tx.payload) for tx in ledger.given] == [(6, 0, b"a"), (6, 1, b"b"), (6, 2, b"c")]
    outbox.process_receipts(11, [receipt(ledger.given[1], 11, code=136), receipt(ledger.given[0], 11)])
    assert (await first).code == 0
    assert (await second).code == 136, "a rule's refusal is an answer, not a reason to try again"
    assert len(outbox.orders) == 1
    assert not third.done()
    third.cancel()


async def test_what_expired_is_signed_anew_with_the_same_number() -> None:
    ledger = Ledger()
    outbox = outbox_over(ledger, valid_blocks=5)
    running = asyncio.ensure_future(outbox.run())
    (task,) = await started(outbox, b"a")
    old = await ledger.until(1)
    assert old.tx.valid_until == 15
    ledger.height = 16
    outbox.process_receipts(16, [])
    while ledger.given[-1].tx.valid_until == 15:
        ledger.arrived.clear()
        await ledger.arrived.wait()
    new = ledger.given[-1]
    assert (new.tx.seq, new.tx.payload, new.tx.valid_until) == (0, b"a", 21)
    outbox.process_receipts(17, [receipt(old, 17)])  # the old one made it after all: it is the same order
    assert (await task).code == 0
    outbox.process_receipts(18, [receipt(new, 18, LedgerCode.DUPLICATE)])
    assert len(outbox.orders) == 0
    running.cancel()


async def test_a_consensus_half_that_is_away_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.node.view.outbox.RESEND_S", 0.0)
    ledger, refusals = Ledger(), iter(range(3))
    reached = ledger.submit

    async def submit(tx: SignedTx, tx_hash: bytes) -> Admission:
        if next(refusals, None) is not None:
            raise Unavailable("the consensus process is away")
        return await reached(tx, tx_hash)

    ledger.submit = submit
    outbox = outbox_over(ledger)
    running = asyncio.ensure_future(outbox.run())
    (task,) = await started(outbox, b"a")
    outbox.process_receipts(11, [receipt(await ledger.until(1), 11)])
    assert (await task).code == 0
    running.cancel()


async def test_a_used_number_is_replaced_by_the_next_free_one() -> None:
    ledger = Ledger()
    outbox = outbox_over(ledger)
    running = asyncio.ensure_future(outbox.run())
    tasks = await started(outbox, b"a", b"b")
    await ledger.until(2)
    ledger.next[6] = 1  # something from before a restart took 0
    outbox.process_receipts(11, [receipt(ledger.given[0], 11, LedgerCode.DUPLICATE)])
    while not any(tx.tx.payload == b"a" and tx.tx.seq == 2 for tx in ledger.given):
        ledger.arrived.clear()
        await ledger.arrived.wait()
    moved = next(tx for tx in ledger.given if tx.tx.payload == b"a" and tx.tx.seq == 2)
    outbox.process_receipts(12, [receipt(ledger.given[1], 12), receipt(moved, 12)])
    assert [r.code for r in await asyncio.gather(*tasks)] == [0, 0]
    running.cancel()


@pytest.mark.slow
async def test_a_gap_is_signed_anew_and_lost_bytes_are_offered_again() -> None:
    ledger = Ledger()
    outbox = outbox_over(ledger)
    running = asyncio.ensure_future(outbox.run())
    (task,) = await started(outbox, b"a")
    first = await ledger.until(1)
    outbox.process_receipts(11, [receipt(first, 11, LedgerCode.SEQ_GAP)])
    while ledger.given[-1].tx.valid_until == first.tx.valid_until:
        ledger.arrived.clear()
        await ledger.arrived.wait()
    again = ledger.given[-1]
    assert (again.tx.seq, again.tx.valid_until) == (0, first.tx.valid_until + 1)
    count = len(ledger.given)
    repeated = await ledger.until(count + 1)  # nothing happens for a second: the identical bytes go out again
    assert repeated == again
    outbox.process_receipts(12, [receipt(again, 12)])
    assert (await task).height == 12
    running.cancel()


async def test_giving_up_the_wait_keeps_the_number() -> None:
    ledger = Ledger()
    outbox = outbox_over(ledger)
    (task,) = await started(outbox, b"a")
    await ledger.until(1)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    second = asyncio.ensure_future(outbox.send(Kind.CHAIN_FACT, b"b"))
    assert (await ledger.until(2)).tx.seq == 1, "what was offered may still be executed"
    second.cancel()


async def test_a_number_that_was_used_without_a_receipt_for_us_is_replaced() -> None:
    """Our pool refuses a used number, so no block will ever hold the transaction."""
    ledger = Ledger()
    outbox = outbox_over(ledger)
    (task,) = await started(outbox, b"a")
    ledger.next[6] = 3  # by transactions from before a restart, or in blocks that a state transfer skipped
    outbox.process_receipts(11, [])
    _, new = outbox.orders[0].newest
    assert new.tx.seq == 3
    outbox.process_receipts(12, [receipt(new, 12)])
    assert (await task).code == 0


def test_a_transaction_is_submitted_once_and_again_each_second() -> None:
    async def counts() -> list[int]:
        ledger, found = Ledger(), []
        outbox = outbox_over(ledger)
        tasks = [asyncio.create_task(outbox.run()), *await started(outbox, b"a")]
        for seconds in (0.5, 1, 1):
            await asyncio.sleep(seconds)
            found.append(len(ledger.given))
        for task in tasks:
            task.cancel()
        return found

    assert run_in_virtual_time(counts()) == [1, 2, 3]
