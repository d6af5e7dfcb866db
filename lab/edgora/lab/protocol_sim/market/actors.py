"""Servers, UEs and a chain for market simulations and tests. All keys derive from a label; nothing is random."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from msgspec.structs import asdict, replace

from edgora.crypto.results import proof_of_run
from edgora.crypto.sign import SigningKey, recover
from edgora.market.audits.draws import AuditChain
from edgora.market.machine import Market
from edgora.wire.chain.settlement import Payload, Voucher, decode_payload, line_amount, lock_key
from edgora.wire.consortium.genesis import ConsensusParams, Genesis, GenesisServer, GenesisValidator, with_work_rounds
from edgora.wire.encoding.codec import encode, to_u96, to_u128
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind, OrderedTx, Tx, max_faulty, tx_hash
from edgora.wire.market.terms import LongAdvert, Terms
from edgora.wire.market.transactions import (
    SEALED_CODES,
    Advert,
    Allocation,
    BatchSettled,
    ChainFact,
    Deposited,
    Draw,
    EpochAdvanced,
    Exited,
    ExitRequested,
    Fact,
    Held,
    HeldPart,
    LongOffer,
    MarketParams,
    Offer,
    OfferFlag,
    OfferOpened,
    OfferRefunded,
    ResultCode,
    ResultHash,
    ServerRegistered,
    ServerUnbonding,
    Stored,
    TaskPayload,
    VoucherPart,
    audit_digest,
)
from edgora.wire.market.work import WorkParams
from edgora.wire.tasks.runtimes import CLASSIC, WASI
from edgora.wire.units import whole_price
from edgora.wire.versions import NEWEST_VERSION

_CHAIN_LENGTH = 1024
"""The length of a seller's audit hash chain. It is shorter than in production, to save time."""


def make_ordered_tx(
    domain: Domain, key: SigningKey, kind: Kind, payload: object, *, lane: int = 0, seq: int = 0
) -> OrderedTx:
    """Build a transaction in the form in which the ledger passes it to the market."""
    data = payload if isinstance(payload, bytes) else encode(payload)
    valid_until = 2**32  # a height that no run reaches
    tx = Tx(kind, key.address, lane, seq, valid_until, data)
    return OrderedTx(tx_hash(tx, domain), tx)


def engines_of(release: int) -> tuple[tuple[str, str], ...]:
    """The pairs of (runtime, engine) of a server that has updated its engines this many times."""
    return (CLASSIC, f"simulated {release}" if release else "simulated"), (WASI, f"simulated wasi {release}")


class Consortium:
    """A genesis document with all its keys. Callers may pass their own keys and ledger domain."""

    def __init__(
        self,
        label: str = "market",
        *,
        servers: int = 4,
        params: MarketParams | None = None,
        consensus: ConsensusParams | None = None,
        time_ms: int = 0,
        keys: Sequence[SigningKey] | None = None,
        ledger_domain: Domain | None = None,
        version: int = NEWEST_VERSION,
        min_stake_gwei: int = 10**9,
        work: WorkParams | None = None,
    ) -> None:
        """`work` enables work rounds with the given parameters."""
        self.label = label
        self.keys = list(keys or (SigningKey.derived(f"{label} server {i}") for i in range(servers)))
        genesis = Genesis(
            version=version,
            consortium_id=7,
            chain_id=31_337,
            validators=tuple(GenesisValidator(k.address, b"link %d" % i) for i, k in enumerate(self.keys)),
            servers=tuple(GenesisServer(i, k.address, keccak(b"meta %d" % i)) for i, k in enumerate(self.keys)),
            deployer=SigningKey.derived(f"{label} deployer").address,
            consensus=consensus or ConsensusParams(),
            market=params or MarketParams(),
            engine="simulated",
            time_ms=time_ms,
            min_stake_gwei=min_stake_gwei,
        )
        self.genesis = genesis if work is None else with_work_rounds(genesis, work)
        self.ledger_domain = ledger_domain or self.genesis.ledger_domain()
        self.market_domain = self.genesis.market_domain()
        self.sellers = [Seller(self, i, key) for i, key in enumerate(self.keys)]

    def market(self) -> Market:
        """Return a new market in the genesis state."""
        return Market(self.genesis, self.ledger_domain)

    def ue(self, number: int) -> "Ue":
        return Ue(self, SigningKey.derived(f"{self.label} ue {number}"))

    def stored(self, offer: Offer, offer_id: bytes) -> bytes:
        """Return the source server's signature that it stores the input. Server 0 signs if the source is unknown."""
        key = self.keys[offer.source if offer.source < len(self.keys) else 0]
        return key.sign(Stored(offer_id).digest(self.ledger_domain))

    def registrations(self) -> list[ServerRegistered]:
        """Return the chain's registration facts for all genesis servers."""
        return [
            ServerRegistered(s.id, s.signer, s.signer, s.meta_hash, stake=to_u96(10**18)) for s in self.genesis.servers
        ]


class Ue:
    """A user's device."""

    def __init__(self, consortium: Consortium, key: SigningKey) -> None:
        self.consortium = consortium
        self.key = key
        self.address = key.address
        self.nonce = 0

    def offer(self, *, deadline_ms: int, source: int = 0, **fields: object) -> Offer:
        """Return a new offer: 10 Mfuel at 100 gwei/Mfuel with a 10 KiB input. `fields` overrides these defaults."""
        self.nonce += 1
        offer = Offer(
            ue=self.address,
            nonce=self.nonce,
            module_digest=keccak(b"module"),
            input_digest=keccak(b"input"),
            input_octets=10_240,
            output_octets=1_024,
            memory_pages=16,
            fuel_limit=10_000_000,
            price=100,
            desired_ms=1_000,
            deadline_ms=deadline_ms,
            result_key=keccak(b"result key"),
            key_commit=keccak(b"content key"),
            source=source,
            flags=OfferFlag.AUDITABLE,
        )
        return replace(offer, **fields)

    def long_offer(self, *, deadline_ms: int, source: int = 0, **fields: object) -> LongOffer:
        """Return a new long offer: 1 Gfuel of the runtime wasi at 100 wei each, within 10 s of a processor."""
        runs = max_faulty(len(self.consortium.keys)) + 1
        short = self.offer(deadline_ms=deadline_ms, source=source, fuel_limit=10**9)
        offer = LongOffer.of(short, fine_price=100, run_ms=10_000, runs=runs, module_bytes=0, runtime=WASI)
        offer = replace(offer, **fields)
        return offer if "price" in fields else replace(offer, price=whole_price(offer.fine_price))

    def offer_id(self, offer: Offer) -> bytes:
        return offer.digest(self.consortium.market_domain)

    def voucher(self, cap: int, valid_until_s: int) -> VoucherPart:
        digest = Voucher(cap, valid_until_s).digest(self.consortium.market_domain)
        return VoucherPart(to_u96(cap), valid_until_s, self.key.sign(digest))

    def task(self, offer: Offer, voucher: VoucherPart | None) -> TaskPayload:
        return TaskPayload(offer, self.consortium.stored(offer, self.offer_id(offer)), voucher)

    def voucher_for(self, market: Market, offer: Offer) -> VoucherPart:
        """Return a voucher that covers this offer in addition to the UE's past spending and unfinished tasks."""
        account = market.account(self.address)
        spent, reserved = (account.spent, account.reserved) if account else (0, 0)
        params = market.params
        # The voucher ends one margin before the UE could get its deposit back, if it requested an exit now.
        until_s = (market.now_ms + params.exit_delay_s * 1000 - params.margin_ms) // 1000
        if account and account.voucher and account.unfinished:
            until_s = max(until_s, account.voucher.valid_until_s)
        return self.voucher(spent + reserved + market.max_task_cost(offer), until_s)


class Seller:
    """A server that sells compute, stores inputs and results, and audits."""

    def __init__(self, consortium: Consortium, number: int, key: SigningKey) -> None:
        self.consortium = consortium
        self.id = number
        self.key = key
        self._chain_count = 0
        self.renew_chain()

    def renew_chain(self) -> None:
        """Start a new hash chain. Its links, once revealed, are the randomness that picks the results to audit."""
        self._chain_count += 1
        seed = keccak(f"{self.consortium.label} audit {self.id} {self._chain_count}".encode())
        self.chain = AuditChain(seed, _CHAIN_LENGTH)

    def advert(self, *, until_ms: int, tip: bool = False, **fields: object) -> Advert:
        """Return an advert. With `tip`, it announces the audit hash chain. `fields` overrides the defaults."""
        advert = Advert(
            speed=100_000_000,
            capacity=10**10,
            slots=4,
            ask=50,
            uplink=10_000_000,
            forward=10**9,
            until_ms=until_ms,
            tip=self.chain.first_tip if tip else None,
        )
        return replace(advert, **fields)

    def long_advert(self, *, until_ms: int, tip: bool = False, **fields: object) -> LongAdvert:
        """Return the advert of one core of 1 Gfuel/s, at 50 wei a fuel. `fields` overrides those of advert and terms."""
        terms = Terms(fine_ask=50, cores=1000, memory_mib=4096, runtimes=engines_of(0))
        terms = replace(terms, **{name: fields.pop(name) for name in Terms.__struct_fields__ if name in fields})
        defaults = {"speed": 10**9, "capacity": 10**12, "slots": 16, "ask": whole_price(terms.fine_ask), "forward": 1}
        advert = self.advert(until_ms=until_ms, tip=tip, **(defaults | fields))
        return LongAdvert(**asdict(advert), terms=terms)

    def held(self, offer_id: bytes, result_digest: bytes, cipher_digest: bytes, seen_ms: int) -> HeldPart:
        """Return this server's signed statement that it holds a copy of the sealed result."""
        held = Held(offer_id, result_digest, cipher_digest, seen_ms)
        return HeldPart(self.id, seen_ms, self.key.sign(held.digest(self.consortium.ledger_domain)))

    def result(
        self,
        offer_id: bytes,
        *,
        seen_ms: int,
        holders: Iterable[int],
        code: ResultCode = ResultCode.OK,
        fuel_used: int = 5_000_000,
        output: bytes = b"output",
        sealed: bytes | None = None,
        spent: int = 0,
    ) -> ResultHash:
        """Build an executor's RESULT_HASH payload, with the signature of each server in `holders`.

        Pass `sealed` to simulate an executor that seals something other than `output`.
        """
        digest = keccak(offer_id + output)
        cipher = self.cipher_digest(offer_id, output if sealed is None else sealed)
        sellers = self.consortium.sellers
        held = [sellers[i].held(offer_id, digest, cipher, seen_ms) for i in holders]
        if code in SEALED_CODES:
            held.append(self.run_proof(offer_id, output, spent))
        return ResultHash(offer_id, code, digest, fuel_used, cipher, tuple(held))

    def audit(
        self,
        offer_id: bytes,
        *,
        code: ResultCode = ResultCode.OK,
        fuel_used: int = 5_000_000,
        output: bytes = b"output",
        proven: bool = True,
        spent: int = 0,
    ) -> ResultHash:
        """Build an auditor's RESULT_HASH payload.

        `proven` says that the executor filed a proof of its run.
        """
        filing = ResultHash(offer_id, code, keccak(offer_id + output), fuel_used)
        if not proven or code not in SEALED_CODES:
            return filing
        digest = audit_digest(filing.result_digest, self.cipher_digest(offer_id, output))
        return replace(filing, result_digest=digest, held=(self.run_proof(offer_id, output, spent),))

    def run_proof(self, offer_id: bytes, output: bytes, spent: int = 0) -> HeldPart:
        """Return this server's proof that it computed `output`: a signature by a key that only a run reveals."""
        key = SigningKey.derived(f"run {(offer_id + output).hex()}")
        return replace(proof_of_run(key, offer_id, self.id, self.consortium.ledger_domain), seen_ms=spent)

    @staticmethod
    def cipher_digest(offer_id: bytes, output: bytes) -> bytes:
        """Return a stand-in for the digest of a sealed output."""
        return keccak(b"cipher" + offer_id + output)

    def draw(self, market: Market, up_to: int) -> Draw | None:
        """Reveal the next link of the audit hash chain, for the results filed up to block height `up_to`.

        Return None if the market knows no tip of this chain, or no link is left.
        """
        server = market.server(self.id)
        preimage = self.chain.preimage(server.tip) if server is not None and server.tip is not None else None
        return Draw(preimage, up_to) if preimage is not None else None

    def proposal(
        self, market: Market, pairs: Sequence[tuple[int, int]], value: int, policy: str = "test"
    ) -> Allocation:
        """Build a proposal for the open allocation round. `pairs` are (task index, server id); `value` is in wei."""
        round_state = market.round_state()
        assert round_state is not None
        number, digest = round_state.instance.round, round_state.digest
        return Allocation(number, digest, tuple(pairs), to_u128(value), bound=None, policy=policy, solver_ms=5)


@dataclass
class _ChainAccount:
    balance: int = 0
    spent: int = 0
    exit_at_s: int = 0
    """When a requested exit can be paid, or 0 if none is requested."""


@dataclass
class DevChain:
    """A model of the settlement contract. Each state change returns the fact that validators then attest."""

    consortium: Consortium
    facts: list[ChainFact] = field(default_factory=list)
    accounts: dict[bytes, _ChainAccount] = field(default_factory=dict)
    locks: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    """The open locks (money set aside for one task each) by lock key, as (wei, deadline in seconds)."""
    batch_id: int = 0
    """The id of the last settled batch."""
    earned: int = 0
    """The total wei that settlements paid to servers."""

    def _emit(self, fact: Fact) -> ChainFact:
        number = len(self.facts)
        chain_fact = ChainFact(keccak(b"chain block %d" % number), tx_index=number % 7, log_index=0, fact=fact)
        self.facts.append(chain_fact)
        return chain_fact

    def _account(self, ue: bytes) -> _ChainAccount:
        return self.accounts.setdefault(ue, _ChainAccount())

    def register_all(self) -> list[ChainFact]:
        return [self._emit(fact) for fact in self.consortium.registrations()]

    def unbond(self, server: int, when_s: int) -> ChainFact:
        return self._emit(ServerUnbonding(server, when_s))

    def advance_epoch(self, epoch: int, first_height: int) -> ChainFact:
        return self._emit(EpochAdvanced(epoch, first_height))

    def deposit(self, ue: bytes, wei: int) -> ChainFact:
        self._account(ue).balance += wei
        return self._emit(Deposited(ue, to_u96(wei)))

    def open(self, ue: bytes, offer_id: bytes, wei: int, deadline_s: int) -> ChainFact:
        self.locks[lock_key(ue, offer_id)] = (wei, deadline_s)
        return self._emit(OfferOpened(offer_id, ue, to_u96(wei), deadline_s))

    def refund(self, ue: bytes, offer_id: bytes, now_s: int) -> ChainFact | None:
        """Refund a lock. Return None if the contract would revert: there is no lock, or it has not expired."""
        wei, deadline_s = self.locks.get(lock_key(ue, offer_id), (0, 0))
        if not wei or now_s <= deadline_s:
            return None
        del self.locks[lock_key(ue, offer_id)]
        return self._emit(OfferRefunded(offer_id, ue, to_u96(wei)))

    def request_exit(self, ue: bytes, now_s: int) -> ChainFact | None:
        account = self._account(ue)
        if account.exit_at_s:
            return None
        account.exit_at_s = now_s + self.consortium.genesis.market.exit_delay_s
        return self._emit(ExitRequested(ue, account.exit_at_s))

    def finish_exit(self, ue: bytes, now_s: int) -> ChainFact | None:
        account = self._account(ue)
        if not account.exit_at_s or now_s < account.exit_at_s:
            return None
        wei = account.balance
        account.balance = account.exit_at_s = 0
        return self._emit(Exited(ue, to_u96(wei)))

    def settle(self, batch_id: int, task_root: bytes, data: bytes, now_s: int, servers: int = 0) -> ChainFact | None:
        """Pay or skip each lock and section (one UE's tasks) of a batch. Return None if the contract would revert.

        `servers` is the number of registered servers, if others have joined the founders.
        """
        if batch_id != self.batch_id + 1:
            return None
        payload = decode_payload(data, servers or len(self.consortium.sellers))
        self.batch_id = batch_id
        skipped_ues, paid = self._pay_sections(payload, now_s)
        skipped_locks, paid_from_locks = self._pay_locks(payload, now_s)
        paid += paid_from_locks
        self.earned += paid
        return self._emit(BatchSettled(batch_id, task_root, to_u96(paid), tuple(skipped_ues), tuple(skipped_locks)))

    def _pay_locks(self, payload: Payload, now_s: int) -> tuple[list[bytes], int]:
        """Charge the locks. Return the keys of the locks that were skipped, and the wei paid."""
        skipped: list[bytes] = []
        paid = 0
        for key, line in payload.locks:
            wei, deadline_s = self.locks.get(key, (0, 0))
            amount = line_amount(line)
            if not wei or now_s > deadline_s or amount > wei:
                skipped.append(key)
            else:
                paid += amount
                self.locks[key] = (wei - amount, 0)  # deadline 0: the remainder can be refunded at once
                if wei == amount:
                    del self.locks[key]
        return skipped, paid

    def _pay_sections(self, payload: Payload, now_s: int) -> tuple[list[bytes], int]:
        """Charge the vouchers. Return the UEs whose sections were skipped, and the wei paid."""
        skipped: list[bytes] = []
        paid = 0
        for section in payload.sections:
            digest = Voucher(section.cap, section.valid_until).digest(self.consortium.market_domain)
            ue = recover(digest, section.signature)
            account = self._account(ue)
            total = sum(line_amount(line) for line in section.lines)
            if account.spent + total > section.cap or account.balance < total or now_s > section.valid_until:
                skipped.append(ue)
            else:
                account.spent += total
                account.balance -= total
                paid += total
        return skipped, paid
