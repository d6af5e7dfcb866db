"""The contract on py-evm's state alone, for tests of state: there are no signed transactions, no blocks and no state root.

Storage stays warm between calls, so nothing here may look at gas prices; block time is whatever `now` says.
EDGORA_TEST_ARTIFACT names another artifact file to run the same tests against, and EDGORA_TEST_SHARED one of the contract that
regions share: that is how mutants are hunted. Who hunts
wants to know that a test fails, not the smallest way to make it fail, and looks at more examples.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from eth._utils.address import generate_contract_address
from eth.constants import BLANK_ROOT_HASH, CREATE_CONTRACT_ADDRESS
from eth.db.atomic import AtomicDB
from eth.exceptions import Revert
from eth.vm.execution_context import ExecutionContext
from eth.vm.forks.cancun.computation import CancunComputation
from eth.vm.forks.cancun.state import CancunState
from eth.vm.message import Message
from hypothesis import Phase
from msgspec.structs import replace

from chain.certify import Certified, Quorum, certify, quorum_of
from edgora.adapters.chain.contract_abi import Interface, Log
from edgora.adapters.chain.eth_keys_backend import use_libsecp256k1
from edgora.contracts import Artifact, ContractParameters, initcode, regions, settlement
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.region import region_address
from edgora.wire.chain.settlement import (
    Line,
    Payload,
    Section,
    ServerRow,
    TaskLeaf,
    Voucher,
    certificate_arguments,
    epoch_arguments,
    line_amount,
    market_address,
)
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak

START_S = 2_000_000_000
CHAIN_ID = 31337
LAMBDA_BPS = 1_000
EXIT_DELAY_S = 7_200
UNBOND_DELAY_S = 14_400
STAKE = 10**18
GENESIS = keccak(b"edgora test genesis")
RICH = SigningKey.derived("rich")
HUNTED = "EDGORA_TEST_ARTIFACT" in os.environ or "EDGORA_TEST_SHARED" in os.environ
PLACES = ("own",) if HUNTED else ("own", "region")
"""A consortium's own contract, and a region of a shared one: both keep the same rules."""
PHASES = (Phase.generate,) if HUNTED else tuple(Phase)

# The usual batch: one task that server 0 received and server 1 computed.
ROWS = (ServerRow(0, 1_000, 900), ServerRow(1, 2_000, 2_500))
LINE = Line(0, 1, 10**6, 50)
AMOUNT = line_amount(LINE)
OFFER = keccak(b"offer")

_AMPLE_GAS = 2**40

use_libsecp256k1()


class Refused(Exception):
    """The contract reverted with this error. If the EVM stopped instead, the rule is its reason, such as OutOfGas."""

    def __init__(self, rule: str, values: tuple[Any, ...] = ()) -> None:
        super().__init__(f"{rule}{values}")
        self.rule = rule
        self.values = values


def refusal_of(call: Callable[[], object]) -> Refused | None:
    """What the call was refused with; None if it was done."""
    try:
        call()
    except Refused as refused:
        return refused
    return None


@cache
def _contract(*, region: bool) -> tuple[Artifact, Interface]:
    named = os.environ.get("EDGORA_TEST_SHARED" if region else "EDGORA_TEST_ARTIFACT")
    committed = regions if region else settlement
    artifact = Artifact.from_json(Path(named).read_text("utf-8")) if named else committed()
    return artifact, Interface(artifact.abi)


@cache
def _known_positions(_code: bytes) -> tuple[set[int], set[int]]:
    return set(), set()


class _Computation(CancunComputation):
    def __init__(self, state: CancunState, message: Message, context: object) -> None:
        super().__init__(state, message, context)
        # py-evm would find out again in each call which places of the same code a jump may go to.
        self.code.valid_positions, self.code.invalid_positions = _known_positions(message.code)

    @classmethod
    def validate_contract_code(cls, contract_code: bytes) -> None:
        if not HUNTED:  # mutants are not optimised, and so longer than a chain allows
            super().validate_contract_code(contract_code)


def _intrinsic_gas(data: bytes) -> int:
    """What a transaction costs before its first instruction."""
    return 21_000 + sum(16 if octet else 4 for octet in data)


def _refused(data: bytes, abi: Interface) -> Refused:
    if data[:4] == keccak(b"Panic(uint256)")[:4]:
        return Refused("Panic", (data[-1],))
    words = [data[at : at + 32] for at in range(4, len(data), 32)]
    return Refused(abi.refusal(data).rule, tuple(int.from_bytes(word, "big") for word in words))


class World:
    """One consortium with its validators and its contract, a clock, and somebody who pays."""

    def __init__(
        self,
        *,
        validators: int = 4,
        lambda_bps: int = LAMBDA_BPS,
        chain_id: int = CHAIN_ID,
        genesis: bytes = GENESIS,
        deployer: str = "deployer",
        min_stake: int = STAKE,
        registered: int | None = None,
        region: bool = False,
        beside: "World | None" = None,
    ) -> None:
        """region: of a shared contract, not a contract of its own. beside: a region whose chain and shared contract it takes."""
        self.region = region or beside is not None
        self.artifact, self.abi = _contract(region=self.region)
        self.chain_id = chain_id
        self.now = START_S
        self.block = 1
        self.quorum = quorum_of(validators, Domain.ledger(7, genesis))
        self._state = beside._state if beside else CancunState(AtomicDB(), self._block_context(), BLANK_ROOT_HASH)
        key = SigningKey.derived(deployer)
        self.parameters = ContractParameters(
            self.quorum.addresses, 7, genesis, lambda_bps, EXIT_DELAY_S, min_stake, UNBOND_DELAY_S
        )
        self.fund(key.address)
        self.fund(RICH.address, 10**40)
        if self.region:
            self.shared = beside.shared if beside else self.deploy(key.address, self.artifact.bytecode)
            self.market = self.begin(self.parameters)
            assert self.market == region_address(self.shared, self.parameters)
        else:
            self.market = self.deploy(key.address, initcode(self.parameters, self.artifact))
            assert self.market == market_address(key.address)
        self.domain = Domain.market(chain_id, self.market, genesis)
        self.logs: list[tuple[str, tuple[Any, ...]]] = []
        self.batch_id = 0
        for index in range(validators if registered is None else registered):
            self.register(self.quorum.keys[index])

    def begin(self, parameters: ContractParameters) -> bytes:
        """Begin a region with these parameters; its address."""
        self.market = self.shared
        validators, *terms = parameters
        return bytes(self.send(RICH, "begin", b"".join(validators), *terms))

    def _block_context(self) -> ExecutionContext:
        return ExecutionContext(
            coinbase=bytes(20),
            timestamp=self.now,
            block_number=self.block,
            difficulty=0,
            mix_hash=bytes(32),
            gas_limit=_AMPLE_GAS,
            prev_hashes=(),
            chain_id=self.chain_id,
            base_fee_per_gas=0,
            excess_blob_gas=0,
        )

    def pass_time(self, seconds: int) -> None:
        self.now += seconds
        self.block += 1
        self._state.execution_context = self._block_context()

    # ---- state

    def fund(self, address: bytes, wei: int = 10**30) -> None:
        self._state.set_balance(address, wei)

    def balance(self, address: bytes) -> int:
        return self._state.get_balance(address)

    def code(self, address: bytes) -> bytes:
        return self._state.get_code(address)

    def set_code(self, address: bytes, code: bytes) -> None:
        self._state.set_code(address, code)

    def storage(self, address: bytes, slot: int) -> int:
        return self._state.get_storage(address, slot)

    def set_storage(self, address: bytes, slot: int, value: int) -> None:
        self._state.set_storage(address, slot, value)

    @contextmanager
    def undone(self) -> Iterator[None]:
        """Balances, code and storage are afterwards as they were before."""
        before = self._state.snapshot()
        try:
            yield
        finally:
            self._state.revert(before)

    # ---- calls

    def deploy(self, sender: bytes, code: bytes) -> bytes:
        """Run this initcode; the address of the new contract."""
        address = generate_contract_address(sender, self._state.get_nonce(sender))
        self._state.increment_nonce(sender)
        message = Message(_AMPLE_GAS, CREATE_CONTRACT_ADDRESS, sender, 0, b"", code, create_address=address)
        self._run(_Computation.apply_create_message, message, self.abi)
        return address

    def call(
        self,
        sender: bytes,
        to: bytes,
        data: bytes,
        *,
        wei: int = 0,
        gas: int | None = None,
        static: bool = False,
        abi: Interface | None = None,
    ) -> CancunComputation:
        """Call any address, or raise Refused. `gas` is a transaction's limit; `abi` names another contract's errors."""
        left = _AMPLE_GAS if gas is None else gas - _intrinsic_gas(data)
        if left < 0:
            raise Refused("OutOfGas")
        message = Message(left, to, sender, wei, data, self.code(to), is_static=static)
        return self._run(_Computation.apply_message, message, abi or self.abi)

    def _run(self, apply: Callable[..., CancunComputation], message: Message, abi: Interface) -> CancunComputation:
        done = apply(self._state, message, self._state.get_transaction_context_class()(0, message.sender))
        if done.is_success:
            return done
        raise _refused(done.output, abi) if isinstance(done.error, Revert) else Refused(type(done.error).__name__)

    def send(
        self, sender: SigningKey | bytes, name: str, *arguments: object, wei: int = 0, gas: int | None = None
    ) -> Any:
        """A transaction. Returns what the function returns; `logs` holds what it emitted."""
        address = sender if isinstance(sender, bytes) else sender.address
        done = self.call(address, self.market, self.abi.call(name, *arguments), wei=wei, gas=gas)
        self.logs = []
        for _, topics, body in done.get_log_entries():
            event = self.abi.event(Log(self.block, b"", 0, 0, tuple(topic.to_bytes(32) for topic in topics), body))
            assert event is not None
            self.logs.append(event)
        result = self.abi.result(name, done.output)
        return result[0] if len(result) == 1 else result

    def view(self, name: str, *arguments: object) -> Any:
        done = self.call(bytes(20), self.market, self.abi.call(name, *arguments), static=True)
        result = self.abi.result(name, done.output)
        return result[0] if len(result) == 1 else result

    def named(self, name: str) -> list[tuple[Any, ...]]:
        """Arguments of each log of that name in the last transaction."""
        return [values for event, values in self.logs if event == name]

    # ---- scenes

    def register(self, key: SigningKey, *, owner: bytes | None = None, stake: int = STAKE) -> int:
        self.fund(key.address)
        return int(self.send(key, "register", owner or key.address, keccak(key.address), wei=stake))

    def ue(self, label: str, wei: int = 10**18) -> SigningKey:
        """A UE with a deposit that somebody else made."""
        key = SigningKey.derived(label)
        if wei:
            self.send(RICH, "depositFor", key.address, wei=wei)
        return key

    def section(
        self, key: SigningKey, lines: Sequence[Line], *, cap: int = 10**18, valid_until: int | None = None
    ) -> Section:
        voucher = Voucher(cap, START_S + 86_400 if valid_until is None else valid_until)
        return Section(key.sign(voucher.digest(self.domain)), voucher.cap, voucher.valid_until, tuple(lines))

    def one_section(self, key: SigningKey, *lines: Line, **terms: int) -> Payload:
        """The usual batch, or these lines, of one UE."""
        return Payload(ROWS, (self.section(key, lines or (LINE,), **terms),))

    def lock(self, key: SigningKey, offer: bytes, wei: int, *, deadline: int | None = None) -> bytes:
        """Open a lock; returns its key."""
        self.fund(key.address)
        self.send(key, "open", offer, self.now + 600 if deadline is None else deadline, wei=wei)
        return bytes(self.view("lockKey", key.address, offer))

    def certified(
        self,
        payload: Payload | bytes,
        *,
        batch_id: int | None = None,
        quorum: Quorum | None = None,
        tasks: Sequence[TaskLeaf] = (),
        links: int = 0,
        receipts: int = 1,
        leaf: int = 0,
    ) -> Certified:
        return certify(
            quorum or self.quorum,
            self.chain_id,
            self.market,
            self.batch_id + 1 if batch_id is None else batch_id,
            payload,
            tasks=tasks,
            links=links,
            receipts=receipts,
            leaf=leaf,
        )

    def settle(self, what: Payload | bytes | Certified, *, sender: SigningKey = RICH, gas: int | None = None) -> None:
        """Settle a payload as the next batch, or a batch that was certified before."""
        certified = what if isinstance(what, Certified) else self.certified(what)
        self.send(
            sender,
            "settle",
            certified.batch_id,
            certified.task_root,
            certified.payload,
            certificate_arguments(certified.proof),
            gas=gas,
        )
        self.batch_id = certified.batch_id

    def answer(self, time_ms: int | None = None, *, quorum: Quorum | None = None, **votes: Any) -> tuple[Any, ...]:
        """The arguments of `answerEnd`: a certified header of that time, by default of now."""
        quorum = quorum or self.quorum
        header = replace(quorum.header(5_000), time_ms=1000 * self.now if time_ms is None else time_ms)
        certificate = quorum.certificate(header, **votes)
        return header.packed(), certificate.vote.view, certificate.bitmap, b"".join(certificate.signatures)

    def advance(self, following: Sequence[SigningKey], *, height: int = 2_047) -> None:
        """Hand over to the next validators."""
        addresses = [key.address for key in following]
        header, certificate = self.quorum.hand_over(height, addresses, keccak(b"params"))
        self.send(RICH, "advanceEpoch", *epoch_arguments(header, certificate, addresses, keccak(b"params")))
        self.quorum = Quorum(tuple(following), self.quorum.domain, self.quorum.epoch + 1)
