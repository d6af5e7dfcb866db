"""The clients of a simulated ledger (ledger.md 8 and 19).

A client that gets no answer resends the same signed transaction to a random machine. It signs a new transaction with
the same sequence number only when the old one can no longer be executed. Misbehaving clients must not affect the
answers that correct clients get.

The world is the simulation: its clock and its machines (hosts). Its `reference` is the chain of committed blocks,
executed again by independent code. An operation is a signed transaction as its client sees it.
"""

import random
from collections import Counter
from collections.abc import Sequence

from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.signatures import Signer
from edgora.lab.protocol_sim.workload.counter import CounterAction, CounterApp, CounterOp
from edgora.lab.protocol_sim.workload.history import Operation
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.application import Application, Applied
from edgora.wire.ledger.blocks import Kind, LedgerCode, OrderedTx, Receipt, SignedTx, Tx, Upgrade
from edgora.wire.ledger.members import NextMembers

RETRY_MS = 1_500
"""The time that a client waits for an answer before it resends a transaction."""
MAX_IN_FLIGHT = 3
"""The number of pending transactions in a lane at which a client stops adding more."""
VALID_BLOCKS = 300
"""The most blocks for which a transaction can be valid. It is small, so that transactions expire."""

UPGRADE_LANE = 60
"""The lane in which validators approve an upgrade."""

KINDS = (Kind.TASK,) * 8 + (Kind.NOOP, Kind.EVIDENCE)
"""The transaction kinds that clients draw from. Most are TASK, which goes to the application."""


class Load:
    """Base class of workloads. A load supplies the application and tracks its clients' pending transactions."""

    validators: Sequence[Signer] | None = None
    """The validators' keys if the application must know them. With None, the world generates the keys."""
    _world: Environment

    def __init__(self, rng: random.Random) -> None:
        self.operations: list[Operation] = []
        self._rng = rng
        self._waiting: dict[bytes, Operation] = {}
        """The unanswered operations, by transaction hash."""
        self._next_seq: Counter[tuple[bytes, int]] = Counter()
        """The next sequence number by sender and lane."""
        self._stopped = False

    def application(self) -> Application:
        """Return a new instance of the application in its genesis state."""
        raise NotImplementedError

    def start(self, world: Environment) -> None:
        raise NotImplementedError

    def check(self, txs: Sequence[OrderedTx], applied: Applied) -> None:
        """Check the application after it executed `txs`, a new block. Raises Violation."""

    def stop(self) -> None:
        """Stop starting new operations. Pending operations are still retried."""
        self._stopped = True

    def unfinished(self) -> list[Operation]:
        """Return the operations that correct clients are still waiting for."""
        return [operation for operation in self._waiting.values() if operation.honest]

    def published(self, host: Host, receipts: Sequence[Receipt]) -> None:
        """Answer the pending operations in `receipts` that were sent to `host`, a correct machine."""
        for receipt in receipts:
            operation = self._waiting.get(receipt.tx_hash)
            if operation is not None and host.name in operation.sent_to:
                self._answer(operation, self._world.reference.first_receipt[receipt.tx_hash])

    def send_approval(self, signer: Signer, change: Upgrade | NextMembers, lane: int = UPGRADE_LANE) -> None:
        """Send a validator's approval of an upgrade or a validator set to every machine.

        The approval may be lost, so it is not marked `honest`: no check requires an answer to it.
        """
        valid_until = self._world.height + VALID_BLOCKS
        tx = Tx(Kind.RECONFIG, signer.address, lane, seq=0, valid_until=valid_until, payload=encode(change))
        operation = self._open_operation(signer, tx, honest=False)
        for host in self._world.hosts:
            self._send(operation, host)

    def _pending_count(self, sender: bytes, lane: int) -> int:
        """Return the number of pending transactions in the sender's lane."""
        return sum((op.tx.tx.sender, op.tx.tx.lane) == (sender, lane) for op in self._waiting.values())

    def _open_operation(self, signer: Signer, tx: Tx, *, honest: bool) -> Operation:
        """Sign a transaction and track it as unanswered. It is not sent yet."""
        digest = bytes(tx.digest(self._world.domain))
        operation = Operation(SignedTx(tx, signer.sign(digest)), digest, self._world.now, honest)
        self.operations.append(operation)
        self._waiting[digest] = operation
        return operation

    def _send(self, operation: Operation, target: Host | None = None) -> None:
        """Send the operation to `target`, or to a random machine."""
        world = self._world
        host = target or self._rng.choice(world.hosts)
        operation.sent_ms = world.now
        if not host.up or operation.hash not in self._waiting:  # another machine may have answered it
            return
        operation.sent_to.add(host.name)
        receipt = world.reference.first_receipt.get(operation.hash)
        if receipt is not None and receipt.height <= host.height:
            self._answer(operation, receipt)  # this machine has already executed it
        else:
            host.submit(operation.tx, operation.hash)

    def _answer(self, operation: Operation, receipt: Receipt) -> None:
        operation.answered_ms, operation.receipt = self._world.now, receipt
        self._forget(operation)

    def _forget(self, operation: Operation) -> None:
        self._waiting.pop(operation.hash, None)


class CounterLoad(Load):
    """The clients of the counter application: correct ones and, optionally, misbehaving ones (`strangers`)."""

    def __init__(self, seed: int, clients: Sequence[Signer], strangers: Sequence[Signer], ops_per_s: int) -> None:
        super().__init__(random.Random(f"load:{seed}"))
        self._clients, self._strangers = clients, strangers
        # strangers[0] is not known to the application.
        self._known_senders = [s.address for s in (*clients, *strangers[1:])]
        self._mean_gap_ms = 1_000 // ops_per_s

    def application(self) -> Application:
        return CounterApp(self._known_senders)

    def start(self, world: Environment) -> None:
        self.attach(world)
        world.at(world.now + 1, self._tick)

    def attach(self, world: Environment) -> None:
        """Connect to the world and start the retry timer, without generating operations."""
        self._world = world
        world.at(world.now + RETRY_MS, self._retry)

    def invoke(self, count: int) -> None:
        """Start `count` operations now and send each of them to every machine."""
        for i in range(count):
            operation = self._next_operation(self._clients[i % len(self._clients)], lane=0)
            for host in self._world.hosts:
                self._send(operation, host)

    # ---- invoking ----------------------------------------------------------------------------------------------------

    def _tick(self) -> None:
        if self._stopped:
            return
        world, rng = self._world, self._rng
        world.at(world.now + rng.randint(1, 2 * self._mean_gap_ms), self._tick)
        for _ in range(rng.choice((1, 1, 1, 4))):  # now and then a burst
            number = rng.randrange(len(self._clients))
            client = self._clients[number]
            lane = rng.randrange(1 + number % 2)  # every second client uses two lanes
            if self._pending_count(client.address, lane) < MAX_IN_FLIGHT:
                self._send(self._next_operation(client, lane))
        if self._strangers and rng.random() < 0.3:
            self._misbehave(rng.choice(self._strangers))

    def _next_operation(self, client: Signer, lane: int) -> Operation:
        """Create and sign the client's next operation in this lane."""
        seq = self._next_seq[client.address, lane]
        self._next_seq[client.address, lane] += 1
        return self._open_random_kind(client, lane, seq, self._draw_payload(), honest=True)

    def _draw_payload(self) -> bytes:
        rng = self._rng
        action = rng.choices(
            (CounterAction.ADD, CounterAction.PUT, CounterAction.READ, CounterAction.ALARM, CounterAction.ENROL),
            weights=(60, 10, 20, 5, 5),
        )[0]
        if action == CounterAction.ENROL:
            return encode(CounterOp(action, key=rng.randbytes(20), amount=0))  # the key is an address
        # An ALARM's amount is a delay in ms.
        amount = rng.choice((10, 400, 2_500)) if action == CounterAction.ALARM else rng.randint(0, 400_000)
        return encode(CounterOp(action, rng.choice((b"x", b"y", b"zebra")), amount))

    def _open_random_kind(
        self, signer: Signer, lane: int, seq: int, payload: bytes, *, honest: bool, valid_blocks: int | None = None
    ) -> Operation:
        """Open an operation of a random kind. Without `valid_blocks`, its validity is random too."""
        valid_until = self._world.height + (valid_blocks or self._rng.choice((60, 150, 250)))
        tx = Tx(self._rng.choice(KINDS), signer.address, lane, seq, valid_until, payload)
        return self._open_operation(signer, tx, honest=honest)

    def _misbehave(self, signer: Signer) -> None:
        """Send a transaction whose lane, sequence number, payload or validity is likely to be wrong."""
        rng = self._rng
        lane = rng.choice((0, 0, 1, rng.randrange(40)))
        seq = rng.choice((0, 0, 1, 2, 3, 70, 2**63))
        payload = rng.choice((self._draw_payload(), b"", b"\xc1", rng.randbytes(12)))  # 0xc1 is invalid MessagePack
        operation = self._open_random_kind(
            signer, lane, seq, payload, honest=False, valid_blocks=rng.choice((1, 2, 5, 100, 2_000))
        )
        for _ in range(rng.randint(1, 3)):
            self._send(operation)

    # ---- answers and retries -----------------------------------------------------------------------------------------

    def _answer(self, operation: Operation, receipt: Receipt) -> None:
        super()._answer(operation, receipt)
        if operation.honest and receipt.code == LedgerCode.SEQ_GAP:
            # A faulty primary ordered the transaction too early, and its receipt is final. The sequence number is still
            # unused and would block the lane, so sign a new transaction with it. `_retry` will send that.
            self._renew(operation)

    def _retry(self) -> None:
        world = self._world
        world.at(world.now + RETRY_MS // 3, self._retry)
        for operation in list(self._waiting.values()):
            if world.now - operation.sent_ms < RETRY_MS:
                continue
            tx = operation.tx.tx
            on_chain = operation.hash in world.reference.first_receipt
            if not on_chain and tx.seq < world.reference.expected_seq(tx):
                # An earlier transaction with the same sequence number was executed after all.
                self._forget(operation)
            elif not on_chain and world.height > tx.valid_until:
                # The transaction has expired, so its sequence number is free for a new one.
                self._forget(operation)
                if operation.honest:
                    self._send(self._renew(operation))
            elif operation.honest:
                self._send(operation)

    def _renew(self, operation: Operation) -> Operation:
        """Sign a new transaction with the same sender, lane, sequence number and payload."""
        tx = operation.tx.tx
        client = next(client for client in self._clients if client.address == tx.sender)
        return self._open_random_kind(client, tx.lane, tx.seq, tx.payload, honest=True)
