"""Decides the draws of a trial, so that the search can weigh each outcome instead of sampling them.

The market is left as it is. Like a primary that tries hashes, the ledger adds a NOOP to a block until the block's hash
leads to the outcome that is wanted.
"""

from collections.abc import Callable, Sequence
from itertools import count
from typing import NamedTuple

from msgspec.structs import replace

from edgora.lab.cheats.forks import in_fork
from edgora.lab.cheats.scenes import FAULTY
from edgora.lab.cheats.script import Script
from edgora.lab.cheats.steps import DRAW
from edgora.lab.platform_sim.platform import SimulatedPlatform
from edgora.market.audits.auditors import eligible_auditors, hash_to_int, witness_of
from edgora.market.model.records import Task
from edgora.market.model.rules import BASIS_POINTS
from edgora.market.tasks import debts
from edgora.market.tasks.checks import tasks_awaiting_draw
from edgora.wire.encoding.codec import decode
from edgora.wire.encoding.hashing import keccak, merkle_root
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx, tx_leaves
from edgora.wire.market import times
from edgora.wire.market.events import ResultFiled
from edgora.wire.market.transactions import STOPPED_CODES, OfferFlag, ResultCode, ResultHash, TaskState

ROTATIONS = 12
"""A draw starts at one of the 2, 3, 4 or 6 servers that may audit. Among this many, each start is equally frequent."""
_NOOP_LANE = 200
_STANDSTILL_MS = 60_000


class Branch(NamedTuple):
    """One way in which the draws of a trial fall."""

    audited: tuple[bool, ...]
    """What the witness's number says for each of the user's tasks. A result may be audited for other reasons."""
    rotation: int


DrawKind = tuple[int, bool]
"""How many auditors of a draw are faulty, and whether the source is among them. Honest servers are otherwise alike."""


def kinds_of_draws(platform: SimulatedPlatform, offer_id: bytes, count: int) -> list[DrawKind]:
    """Return for each rotation the draw that it would have made of the one that a task has just had."""
    market, kinds = platform.ledger.market, []
    task = market.task(offer_id)
    assert task is not None
    assert task.audit is not None
    for rotation in range(ROTATIONS):
        eligible = eligible_auditors(market.execution, task, task.audit, 1, bytes((rotation,)))
        drawn = {server.id for server in eligible[:count]}
        kinds.append((len(drawn & FAULTY), task.offer.source in drawn))
    return kinds


def compose_block(
    script: Script, branch: Branch, txs: list[SignedTx], hashes: list[bytes]
) -> tuple[list[SignedTx], list[bytes]]:
    """Return the transactions of the next block and their hashes, such that the user's draws follow `branch`."""
    ledger, key = script.platform.ledger, script.platform.signing[0]
    tasks = (task for task in ledger.market.tasks(TaskState.ASSIGNED, TaskState.DONE) if task.offer.ue == script.user)
    conditions = list(filter(None, (_condition(script, branch, task, txs) for task in tasks)))
    if not conditions:
        return txs, hashes
    seq = ledger.executor.next_seq((key.address, _NOOP_LANE))
    noop = Tx(Kind.NOOP, key.address, _NOOP_LANE, seq, ledger.head.height + 1, b"")
    digest = noop.digest(ledger.domain)
    header = replace(ledger.next_header(txs, hashes), tx_count=len(txs) + 1)
    for salt in count():
        # Only the admission checks a signature, and signing each try would be a tenth of a search's time.
        block = [*txs, SignedTx(noop, salt.to_bytes(65))], [*hashes, digest]
        block_hash = replace(header, tx_root=merkle_root(tx_leaves(*block))).hash
        if all(suits(block_hash) for suits in conditions):
            return block
    raise AssertionError


def _condition(script: Script, branch: Branch, task: Task, txs: Sequence[SignedTx]) -> Callable[[bytes], bool] | None:
    """Return the test for the hash of a block with these transactions, if that decides the task's first draw."""
    platform = script.platform

    def draws_at_once(block_hash: bytes) -> bool:
        return hash_to_int(keccak(block_hash + task.offer_id)) % ROTATIONS == branch.rotation

    if task.audit is not None and task.state == TaskState.DONE:
        is_missed = not task.audit.is_spared and platform.clock.now_ms() >= task.audit.draw_by_ms
        is_disputed = any(signed.tx.kind == Kind.DISPUTE for signed in txs)
        return draws_at_once if task.audit.number == 0 and (is_missed or is_disputed) else None
    filings = (decode(signed.tx.payload, ResultHash) for signed in txs if signed.tx.kind == Kind.RESULT_HASH)
    filing = next((filing for filing in filings if filing.offer_id == task.offer_id), None)
    if filing is None:
        return None
    witness = _coming_witness(platform, task, txs)
    if witness is None or _is_audited_at_once(task, filing):
        return draws_at_once
    server = platform.ledger.market.server(witness)
    assert server is not None
    assert server.tip is not None
    position, chain = script.positions[task.offer_id], platform.audit_chains[witness]
    numbers = [chain.preimage(server.tip) or b""]
    # A number that is still on its way for the user's earlier task or pack may leave this one to the next number.
    waiting = tasks_awaiting_draw(platform.ledger.market.execution, witness)
    is_late = witness in script.deviants and script.chosen.get(DRAW.name) == "late" and DRAW.name in script.reached
    if is_late or any(script.positions.get(other.offer_id, position) < position for other in waiting):
        numbers.append(chain.preimage(numbers[0]) or b"")

    assert task.executor is not None
    has_auditors = branch.audited[position] or debts.owes(platform.ledger.market.execution, task.executor)

    def is_drawn(block_hash: bytes) -> bool:
        seeds = [hash_to_int(keccak(number + block_hash + task.offer_id)) for number in numbers]
        if has_auditors and any(seed % ROTATIONS != branch.rotation for seed in seeds):
            return False
        if branch.audited[position]:
            return all(seed % BASIS_POINTS < platform.genesis.market.audit_bps for seed in seeds)
        # Far above the rate, which a small stake raises.
        return all(seed % BASIS_POINTS >= BASIS_POINTS * 9 // 10 for seed in seeds)

    return is_drawn


def _coming_witness(platform: SimulatedPlatform, task: Task, txs: Sequence[SignedTx]) -> int | None:
    """Return the witness of a result among these transactions. The same block may end or renew adverts, which changes it."""
    ledger = platform.ledger

    def after_block() -> int | None:
        hashes = [signed.tx.digest(ledger.domain) for signed in txs]
        header = ledger.next_header(txs, hashes)
        told = ledger.executor.execute(header, header.hash, txs, hashes).events
        return next((e.witness for e in told if isinstance(e, ResultFiled) and e.offer_id == task.offer_id), None)

    if platform.clock.now_ms() - ledger.head.time_ms > _STANDSTILL_MS:
        return in_fork(after_block)
    return witness_of(ledger.market.execution, task)


def _is_audited_at_once(task: Task, filing: ResultHash) -> bool:
    spent = next((part.seen_ms for part in filing.held if part.server == task.executor), 0)
    is_verified = bool(task.offer.flags & OfferFlag.VERIFY) and filing.code not in STOPPED_CODES
    return is_verified or filing.code == ResultCode.SLOW or times.is_slow(filing.fuel_used, spent, task.run.speed)
