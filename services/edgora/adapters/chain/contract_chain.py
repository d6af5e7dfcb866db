"""The part of `ports.chain` that all EVM chains share: a method per contract call.

The subclasses `RpcChain` and `EvmChain` supply the primitives: run a read-only call, send a transaction, fetch logs.
"""

import asyncio
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from edgora.adapters.chain.contract_abi import Log, facts_from_logs, interface, positions_of_other_calls
from edgora.crypto.sign import SigningKey
from edgora.ports.chain import (
    AccountView,
    ChainBlock,
    EarnedView,
    EndView,
    FoundFact,
    HeadView,
    LockView,
    Mined,
    ServerView,
    TotalsView,
)
from edgora.wire.chain.development import DEV_CHAINS
from edgora.wire.chain.region import ContractParameters, shared_contract_of
from edgora.wire.chain.settlement import TX_GAS_CAP, certificate_arguments, epoch_arguments, exact_quorum
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import RuleRefused
from edgora.wire.ledger.blocks import Certificate, Header, ReceiptProof
from edgora.wire.ledger.members import Handover, members_hash
from edgora.wire.ledger.pbft import SignedVote
from edgora.wire.units import ZERO_ADDRESS

PAYOUT_GAS_LIMIT = 100_000
"""The gas limit of a call that pays an address. Where a new account alone costs more, that is added.

If the address has code, that code runs at the sender's expense. Even a user's own address can have code (EIP-7702).
Paying a plain address needs 35,000 gas, and paying a contract wallet somewhat more.
"""
_PUSH4 = b"\x63"


class ContractChain(ABC):
    """Implements `ports.chain.Chain` on top of a few abstract primitives."""

    def __init__(self, market: bytes) -> None:
        self.market = market
        """The contract's address."""
        self._last_block: ChainBlock | None = None
        self._intervals_ms = deque[int](maxlen=8)
        self._sender_locks: dict[bytes, asyncio.Lock] = {}
        self._cached_page = b""
        """The address of the data contract that `_cached_validators` were read from; see `validators`."""
        self._cached_validators: tuple[bytes, ...] = ()

    # ---- primitives

    @abstractmethod
    async def _call(self, data: bytes, sender: bytes = ZERO_ADDRESS, wei: int = 0, block: int | None = None) -> bytes:
        """Run a read-only call after `block`, by default the latest. Raises RuleRefused on a revert."""

    @abstractmethod
    async def _submit(
        self, key: SigningKey, to: bytes | None, data: bytes, wei: int, most_gas: int | None, nonce: int | None
    ) -> "asyncio.Future[Mined]":
        """Sign with the next nonce and send. Return a future that resolves when the transaction is mined.

        This call and the future may both raise RuleRefused. Raises Unavailable if `nonce` is given and not the next one.
        """

    @abstractmethod
    async def _logs(self, from_block: int, to_block: int) -> Sequence[Log]:
        """Return the contract's logs in this inclusive range of blocks, in chain order."""

    @abstractmethod
    async def _code(self, address: bytes) -> bytes:
        """Return the runtime code at an address; empty if there is no contract."""

    @abstractmethod
    async def latest(self) -> ChainBlock: ...

    @abstractmethod
    async def balance(self, address: bytes, block: int | None = None) -> int: ...

    @property
    def block_ms(self) -> int:
        """The shortest recent block interval, so that one stall does not count. 0 until two intervals are known."""
        return min(self._intervals_ms) if len(self._intervals_ms) > 1 else 0

    def _record_interval(self, latest: ChainBlock) -> ChainBlock:
        """Record the block interval since the last call, for `block_ms`. Subclasses pass each `latest` through it."""
        previous, self._last_block = self._last_block, latest
        if previous is not None and latest.number > previous.number:
            elapsed_ms = 1000 * max(0, latest.time_s - previous.time_s)
            self._intervals_ms.append(elapsed_ms // (latest.number - previous.number))
        return latest

    # ---- defaults for an in-process chain

    async def time_s(self) -> int:
        return (await self.latest()).time_s

    async def finalised_block(self) -> int | None:
        return None

    async def block_events(self, number: int) -> Sequence[FoundFact] | None:
        return await self.events(number, number)

    async def storage_root(self, block: ChainBlock) -> bytes | None:
        del block
        return None

    @abstractmethod
    async def chain_id(self) -> int: ...

    async def is_development(self) -> bool:
        return await self.chain_id() in DEV_CHAINS

    async def has_push0(self) -> bool:
        return True

    async def gas_price(self) -> int:
        return 0

    async def gas_cap(self) -> int:
        return TX_GAS_CAP

    async def _estimate(self, call: Mapping[str, bytes | int], block: int | None = None) -> int | None:
        """Return the gas that a transaction needs; None if the chain has Cancun's costs for certain."""
        del call, block
        return None

    # ---- shared

    async def _send(
        self,
        key: SigningKey,
        to: bytes | None,
        data: bytes,
        wei: int = 0,
        most_gas: int | None = None,
        nonce: int | None = None,
    ) -> Mined:
        # The lock serialises each sender's nonces. It is released before the wait for the block.
        async with self._sender_locks.setdefault(key.address, asyncio.Lock()):
            mined = await self._submit(key, to, data, wei, most_gas, nonce)
        return await mined

    async def transact(self, key: SigningKey, function: str, *arguments: object, wei: int = 0) -> Mined:
        """Call any function of the contract in a transaction, by its Solidity name."""
        return await self._send(key, self.market, interface().call(function, *arguments), wei)

    async def send_calldata(self, key: SigningKey, data: bytes, wei: int = 0) -> Mined:
        """Send the contract a call that is already encoded."""
        return await self._send(key, self.market, data, wei)

    async def transfer(self, key: SigningKey, to: bytes, wei: int) -> Mined:
        """Send ether to an address."""
        return await self._send(key, to, b"", wei)

    async def _pay_out(self, key: SigningKey, function: str, *arguments: object) -> Mined:
        """Call a function that pays an address, with little gas beyond what a new account costs (EIP-8037)."""
        data = interface().call(function, *arguments)
        try:
            return await self._send(key, self.market, data, most_gas=PAYOUT_GAS_LIMIT)
        except RuleRefused as error:
            if error.rule != "OutOfGas":
                raise
            creation_gas = await self._estimate({"from": key.address, "data": b"\0"})  # of an account without code
            if creation_gas is None or creation_gas <= PAYOUT_GAS_LIMIT:  # the address itself is to blame
                raise
        return await self._send(key, self.market, data, most_gas=PAYOUT_GAS_LIMIT + creation_gas)

    async def _call_view(self, name: str, *arguments: object, block: int | None = None) -> tuple[Any, ...]:
        return interface().result(name, await self._call(interface().call(name, *arguments), block=block))

    async def _whole_code(self, address: bytes) -> bytes:
        """Return the code at an address. A region's only delegates, so that of the shared contract follows it."""
        code = await self._code(address)
        shared = shared_contract_of(code)
        return code if shared is None else code + await self._code(shared)

    async def code_hash(self, address: bytes) -> bytes | None:
        code = await self._whole_code(address)
        return keccak(code) if code else None

    async def events(self, from_block: int, to_block: int) -> Sequence[FoundFact]:
        return facts_from_logs(await self._logs(from_block, to_block))

    async def other_calls(self, from_block: int, to_block: int) -> Sequence[tuple[bytes, int]]:
        return positions_of_other_calls(await self._logs(from_block, to_block))

    # ---- sends

    async def deploy(self, key: SigningKey, initcode: bytes, nonce: int | None = None) -> Mined:
        return await self._send(key, None, initcode, nonce=nonce)

    async def create_region(self, key: SigningKey, shared: bytes, parameters: ContractParameters) -> Mined:
        validators, *terms = parameters
        return await self._send(key, shared, interface().call("begin", b"".join(validators), *terms))

    async def deposit_for(self, key: SigningKey, ue: bytes, wei: int, nonce: int | None = None) -> Mined:
        return await self._send(key, self.market, interface().call("depositFor", ue), wei, nonce=nonce)

    async def open(self, key: SigningKey, offer: bytes, deadline_s: int, wei: int) -> Mined:
        return await self.transact(key, "open", offer, deadline_s, wei=wei)

    async def refund(self, key: SigningKey, ue: bytes, offer: bytes) -> Mined:
        return await self._pay_out(key, "refund", ue, offer)

    async def request_exit_for(self, key: SigningKey, ue: bytes, valid_until_s: int, signature: bytes) -> Mined:
        return await self.transact(key, "requestExitFor", ue, valid_until_s, signature)

    async def request_move_for(
        self, key: SigningKey, ue: bytes, region: bytes, valid_until_s: int, signature: bytes
    ) -> Mined:
        return await self.transact(key, "requestMoveFor", ue, region, valid_until_s, signature)

    async def finish_exit(self, key: SigningKey, ue: bytes) -> Mined:
        return await self._pay_out(key, "finishExit", ue)

    async def register(self, key: SigningKey, owner: bytes, meta_hash: bytes, stake: int) -> Mined:
        return await self.transact(key, "register", owner, meta_hash, wei=stake)

    async def set_meta(self, key: SigningKey, server: int, meta_hash: bytes, nonce: int | None = None) -> Mined:
        return await self._send(key, self.market, interface().call("setMeta", server, meta_hash), nonce=nonce)

    async def settle(
        self, key: SigningKey, batch_id: int, task_root: bytes, payload: bytes, proof: ReceiptProof
    ) -> Mined:
        return await self._send(key, self.market, await self._settle_call(batch_id, task_root, payload, proof))

    async def settle_gas(
        self, batch_id: int, task_root: bytes, payload: bytes, proof: ReceiptProof, block: int | None = None
    ) -> int | None:
        data = await self._settle_call(batch_id, task_root, payload, proof)
        return await self._estimate({"from": ZERO_ADDRESS, "to": self.market, "data": data}, block)

    async def _settle_call(self, batch_id: int, task_root: bytes, payload: bytes, proof: ReceiptProof) -> bytes:
        quorum = exact_quorum(proof.certificate, len(await self.validators()))  # the contract refuses extra signatures
        quorum_proof = msgspec.structs.replace(proof, certificate=quorum)
        return interface().call("settle", batch_id, task_root, payload, certificate_arguments(quorum_proof))

    async def _slash(
        self,
        key: SigningKey,
        phase: int,
        epoch: int,
        view: int,
        height: int,
        vote_a: tuple[bytes, bytes],
        vote_b: tuple[bytes, bytes],
    ) -> Mined:
        """`vote_a` and `vote_b` are (block hash, signature)."""
        return await self.transact(key, "slash", phase, epoch, view, height, *vote_a, *vote_b)

    async def slash(self, key: SigningKey, first: SignedVote, second: SignedVote) -> Mined:
        vote = first.vote
        votes = (vote.block_hash, first.signature), (second.vote.block_hash, second.signature)
        return await self._slash(key, vote.phase, vote.epoch, vote.view, vote.height, *votes)

    async def _advance_epoch(
        self, key: SigningKey, header: Header, certificate: Certificate, validators: Sequence[bytes], params_hash: bytes
    ) -> Mined:
        quorum = exact_quorum(certificate, len(await self.validators()))
        return await self.transact(key, "advanceEpoch", *epoch_arguments(header, quorum, validators, params_hash))

    async def advance_epoch(self, key: SigningKey, handover: Handover) -> Mined:
        params_hash = members_hash(handover.members)
        return await self._advance_epoch(key, handover.header, handover.certificate, handover.addresses, params_hash)

    async def answer_end(self, key: SigningKey, header: Header, certificate: Certificate) -> Mined:
        quorum = exact_quorum(certificate, len(await self.validators()))
        votes = quorum.vote.view, quorum.bitmap, b"".join(quorum.signatures)
        return await self.transact(key, "answerEnd", header.packed(), *votes)

    # ---- views

    async def totals(self, block: int) -> TotalsView:
        server_count, burnt_wei = await self._call_view("counters", block=block)
        earned_wei, servers = 0, {}
        for number in range(server_count):
            if (server := await self.server(number, block)) is not None:  # a founder's id is kept for it
                servers[number] = server
                earned_wei += EarnedView(*await self._call_view("earned", number, block=block)).balance
        others_wei = burnt_wei + earned_wei + sum(server.stake for server in servers.values())
        users_wei = await self.balance(self.market, block) - others_wei
        head = HeadView(*await self._call_view("head", block=block))
        return TotalsView(users_wei, head, servers, earned_wei, burnt_wei)

    async def account(self, ue: bytes, block: int | None = None) -> AccountView:
        return AccountView(*await self._call_view("account", ue, block=block))

    async def lock_of(self, key: bytes, block: int | None = None) -> LockView:
        return LockView(*await self._call_view("lockOf", key, block=block))

    async def earned(self, server: int) -> EarnedView:
        return EarnedView(*await self._call_view("earned", server))

    async def head(self) -> HeadView:
        return HeadView(*await self._call_view("head"))

    async def ending(self) -> EndView | None:
        # Providers word the revert of an unknown function in many ways, so look for its selector in the code.
        code = await self._whole_code(self.market)
        if code and _PUSH4 + interface().call("ending") not in code:
            return None
        return EndView(*await self._call_view("ending"))

    async def validators(self) -> tuple[bytes, ...]:
        page = (await self.head()).page
        if page != self._cached_page:
            # A page is a contract whose code is 0x00 followed by the validators' addresses. It never changes: a new
            # validator set gets a new page.
            code = await self._code(page)
            self._cached_page = page
            self._cached_validators = tuple(code[offset : offset + 20] for offset in range(1, len(code), 20))
        return self._cached_validators

    async def server(self, server: int, block: int | None = None) -> ServerView | None:
        try:
            return ServerView(*await self._call_view("server", server, block=block))
        except RuleRefused as error:
            if error.rule == "ConsortiumUnknownServer":
                return None
            raise

    async def server_of(self, signer: bytes) -> int | None:
        (id_plus_one,) = await self._call_view("serverOf", signer)  # 0 means "not registered"
        return id_plus_one - 1 if id_plus_one else None

    async def offered_id(self, signer: bytes, stake: int) -> int:
        """Return the server id that `signer` would get if it registered now."""
        call = interface().call("register", signer, bytes(32))  # the key document's hash does not affect the id
        (server,) = interface().result("register", await self._call(call, signer, stake))  # a dry run
        return int(server)

    async def burnt_wei(self) -> int:
        _server_count, burnt_wei = await self._call_view("counters")
        return int(burnt_wei)
