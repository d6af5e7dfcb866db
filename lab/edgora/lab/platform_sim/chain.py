"""What stands in for the chain: a block a call, never reorganised, down when told so."""

from collections.abc import Sequence
from functools import cache
from typing import Any, NoReturn

import msgspec

from edgora.contracts import gas_table
from edgora.crypto.sign import SigningKey, recover
from edgora.lab.platform_sim.idle_time import LoopClock
from edgora.lab.protocol_sim.market.actors import Consortium, DevChain
from edgora.ports.chain import AccountView, ChainBlock, EndView, FoundFact, HeadView, LockView, Mined, ServerView
from edgora.wire.chain.settlement import Exit, decode_payload, payload_gas
from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, RuleRefused, Unavailable
from edgora.wire.ledger.pbft import SignedVote
from edgora.wire.market.transactions import BatchSettled, ChainFact, ServerMetaChanged, ServerRegistered, ServerSlashed

CODE = keccak(b"contract")
STAKE = 10**18
_GAS_ROWS = {
    "Deposited": "deposit_first",
    "OfferOpened": "open",
    "OfferRefunded": "refund_by_another",
    "Exited": "finish_exit_by_another",
}
"""The row of `edgora gas` for each fact whose transaction a node shows. A batch's gas depends on its lines."""
_measured_gas = cache(gas_table)


class FakeChain:
    """ports.chain.Chain as far as a node uses it, over DevChain: a block a call, never reorganised."""

    block_ms = 0

    def __init__(self, consortium: Consortium, clock: LoopClock) -> None:
        self.genesis, self.clock = consortium.genesis, clock
        self.dev = DevChain(consortium)
        self.market = self.genesis.market_address
        self.registered: dict[bytes, int] = {}
        self.metas: dict[int, bytes] = {}
        self.found: list[FoundFact] = []
        self._mined: dict[tuple[bytes, int], Mined] = {}
        self.number = 1
        self.code = CODE
        self.settled: list[tuple[int, int]] = []
        """(batch id, server index of the relayer) of every settle that went through."""
        self.proofs: list[Any] = []
        self.payloads: list[bytes] = []
        self.slashed: list[tuple[int, SignedVote, SignedVote]] = []
        """(server, its two votes) of every slash."""
        self.down = False
        self.gas = 0
        """Wei for a unit of it."""
        self.balances: dict[bytes, int] = {}
        """The wei of each account that has other than 100 ether."""
        self.cap, self.cost = 2**24, 1.0
        """The most gas of a transaction, and how much more gas than the model a settlement takes."""

    def _up(self) -> None:
        if self.down:
            raise Unavailable("the chain is unreachable")

    def _hash(self, number: int) -> bytes:
        return keccak(b"chain block %d" % number)

    def put(self, fact: ChainFact | None, gas: int | None = None) -> Mined:
        """Mine a fact of DevChain in a block of its own. By default it uses the gas that was measured for such a call."""
        if fact is None:
            raise RuleRefused("reverted", rule="Reverted")
        self.number += 1
        placed = msgspec.structs.replace(fact, block_hash=self._hash(self.number), tx_index=0, log_index=0)
        self.found.append(FoundFact(self.number, placed))
        if gas is None:
            gas = _measured_gas().get(_GAS_ROWS.get(type(fact.fact).__name__, ""), 0)
        mined = Mined(keccak(placed.block_hash), self.number, placed.block_hash, 0, gas, None, self.gas)
        self._mined[placed.block_hash, 0] = mined
        return mined

    async def mined_at(self, block_hash: bytes, tx_index: int) -> Mined | None:
        self._up()
        return self._mined.get((block_hash, tx_index))

    async def call_of(self, mined: Mined) -> None:
        """No calldata exists here."""

    async def other_calls(self, from_block: int, to_block: int) -> Sequence[tuple[bytes, int]]:
        """Without calldata, they would tell nothing."""
        return ()

    async def totals(self, block: int) -> NoReturn:
        raise Unavailable("a simulated chain keeps no past state")

    async def chain_id(self) -> int:
        self._up()
        return self.genesis.chain_id

    async def time_s(self) -> int:
        return (await self.latest()).time_s

    async def latest(self) -> ChainBlock:
        self._up()
        return ChainBlock(self.number, self._hash(self.number), self.clock.now_ms() // 1000)

    async def block(self, number: int) -> ChainBlock | None:
        self._up()
        return ChainBlock(number, self._hash(number), 0) if number <= self.number else None

    async def balance(self, address: bytes) -> int:
        self._up()
        return self.balances.get(address, 100 * 10**18)

    async def gas_price(self) -> int:
        self._up()
        return self.gas

    async def gas_cap(self) -> int:
        self._up()
        return self.cap

    async def settle_gas(self, batch_id: int, _: bytes, payload: bytes, proof: Any, block: int | None = None) -> int:
        self._up()
        if block is None and self.settled and batch_id <= self.settled[-1][0]:
            raise RuleRefused("out of order", rule="SettlementOutOfOrder")
        gas = int(self.cost * payload_gas(decode_payload(payload, len(self.registered)), links=len(proof.headers) - 1))
        if gas > self.cap:
            raise RuleRefused("gas required exceeds allowance", rule="OutOfGas")
        return gas

    async def code_hash(self, address: bytes) -> bytes | None:
        self._up()
        return self.code if address == self.market else None

    async def creation(self, *_: object, **__: object) -> None:
        """No transaction has created this contract."""

    async def events(self, from_block: int, to_block: int) -> Sequence[FoundFact]:
        self._up()
        return [item for item in self.found if from_block <= item.block_number <= to_block]

    async def block_events(self, number: int) -> Sequence[FoundFact]:
        self._up()
        return [item for item in self.found if item.block_number == number]

    async def server_of(self, signer: bytes) -> int | None:
        self._up()
        return self.registered.get(signer)

    async def offered_id(self, signer: bytes, stake: int) -> int:
        return len(self.registered)

    async def register(self, key: SigningKey, owner: bytes, meta_hash: bytes, stake: int) -> Mined:
        number = len(self.registered)
        self.registered[key.address], self.metas[number] = number, meta_hash
        fact = ServerRegistered(number, owner, key.address, meta_hash, to_u96(stake))
        return self.put(ChainFact(bytes(32), 0, 0, fact))

    async def set_meta(self, key: SigningKey, server: int, meta_hash: bytes, nonce: int | None = None) -> Mined:
        assert self.registered[key.address] == server
        self.metas[server] = meta_hash
        return self.put(ChainFact(bytes(32), 0, 0, ServerMetaChanged(server, meta_hash)))

    async def wait_for_pending(self, sender: bytes) -> int:
        self._up()
        return 0  # every transaction is mined at once, and none has a nonce

    async def transfer(self, key: SigningKey, to: bytes, wei: int) -> Mined:
        raise Refused("a simulated chain has no wallets", field="address")

    async def deposit_for(self, key: SigningKey, ue: bytes, wei: int, nonce: int | None = None) -> Mined:
        self._up()
        gas = _measured_gas()["deposit_later"] if ue in self.dev.accounts else None
        return self.put(self.dev.deposit(ue, wei), gas)

    async def settle(self, key: SigningKey, batch_id: int, task_root: bytes, payload: bytes, proof: Any) -> Mined:
        gas = await self.settle_gas(batch_id, task_root, payload, proof)
        fact = self.dev.settle(batch_id, task_root, payload, self.clock.now_ms() // 1000, len(self.registered))
        if fact is None:
            raise RuleRefused("out of order", rule="SettlementOutOfOrder")
        self.proofs.append(proof)
        self.payloads.append(payload)
        self.settled.append((batch_id, self.registered[key.address]))
        assert isinstance(fact.fact, BatchSettled)
        return self.put(fact, gas)

    async def open(self, key: SigningKey, offer: bytes, deadline_s: int, wei: int) -> Mined:
        self._up()
        return self.put(self.dev.open(key.address, offer, wei, deadline_s))

    async def refund(self, key: SigningKey, ue: bytes, offer: bytes) -> Mined:
        self._up()
        return self.put(self.dev.refund(ue, offer, self.clock.now_ms() // 1000))

    async def request_exit_for(self, key: SigningKey, ue: bytes, valid_until_s: int, signature: bytes) -> Mined:
        signed = Exit(0, valid_until_s).digest(self.genesis.market_domain())
        if recover(signed, signature) != ue:
            raise RuleRefused("the contract refused", rule="TaskMarketBadSignature")
        return self.put(self.dev.request_exit(ue, self.clock.now_ms() // 1000))

    async def finish_exit(self, key: SigningKey, ue: bytes) -> Mined:
        paid = self.dev.finish_exit(ue, self.clock.now_ms() // 1000)
        if paid is None:
            raise RuleRefused("the contract refused", rule="TaskMarketTooEarly")
        return self.put(paid)

    async def server(self, server: int) -> ServerView | None:
        stake = 0 if server in [fined for fined, *_ in self.slashed] else STAKE
        (signer,) = (address for address, number in self.registered.items() if number == server)
        return ServerView(signer, stake, signer, 0, self.metas[server])

    async def slash(self, key: SigningKey, first: SignedVote, second: SignedVote) -> Mined:
        accused = self.registered[recover(first.vote.digest(self.genesis.ledger_domain()), first.signature)]
        self.slashed.append((accused, first, second))
        return self.put(ChainFact(bytes(32), 0, 0, ServerSlashed(accused, to_u96(STAKE))))

    async def account(self, ue: bytes) -> AccountView:
        found = self.dev.accounts.get(ue)
        return AccountView(0, 0, 0, 0) if found is None else AccountView(found.balance, found.spent, found.exit_at_s, 0)

    async def lock_of(self, key: bytes) -> LockView:
        return LockView(*self.dev.locks.get(key, (0, 0)))

    async def head(self) -> HeadView:
        return HeadView(bytes(20), 0, self.dev.batch_id)

    async def ending(self) -> EndView | None:
        return EndView(serial=0, requested_at_s=0, notice_at_s=0, ends_at_s=0)

    async def close(self) -> None:
        pass
