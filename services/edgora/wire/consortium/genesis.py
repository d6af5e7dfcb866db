"""The genesis document: everything that a consortium agrees on before it starts (ledger.md 22).

Its hash is part of the ledger's and the market's signing domains. The consensus parameters exist only in this document,
so all nodes use the same ones.

A document may also set a gas price that users pay, enable work rounds (proof-of-work races for the first turn to
settle), or make the consortium a region: one of several that share a contract.
"""

from functools import cached_property
from typing import Self

import msgspec

from edgora.wire.chain.development import has_approved_mark, is_for_development
from edgora.wire.chain.region import ContractParameters, region_address
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.codec import B20, B32, U8, U16, U32, U64, decode, encode
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused, WireError
from edgora.wire.ledger.blocks import Epoch, validators_hash
from edgora.wire.market.gas import PricedParams
from edgora.wire.market.transactions import MarketParams
from edgora.wire.market.work import WorkParams
from edgora.wire.units import Address, Digest
from edgora.wire.versions import rules_of


class ConsensusParams(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Parameters of the ledger."""

    window: int = 4
    """Maximum number of blocks in flight, W (ledger.md 7)."""
    block_txs: int = 500
    """Maximum number of transactions in a block."""
    block_octets: int = 512 * 1024
    """Maximum size of a block, in bytes."""
    block_gap_ms: int = 25
    """Minimum time between two proposals under load, unless a block is full.

    While commits are slow, the primary waits up to four times as long, and eight if near validators are overloaded.
    """
    first_tx_delay_ms: int = 0
    """Minimum time that the primary waits for more transactions before it proposes a block that is not full."""
    seal_delay_ms: int = 50
    """How long the primary waits before it proposes an empty block. A later block certifies the results that have no
    attestation, so an idle ledger needs one (ledger.md 3).
    """
    timeout_ms: int = 1_000
    """Time without progress after which a replica suspects the primary, T (ledger.md 10).

    The primary waits at most a quarter of it before a block, whatever the three settings above say.
    """
    timeout_cap_ms: int = 16_000
    """Upper limit for the exponential backoff of `timeout_ms`."""
    checkpoint_every: int = 128
    """Blocks between two checkpoints, K (ledger.md 9)."""
    valid_blocks: int = 5_000
    """Maximum number of blocks for which a transaction stays valid, V_max (ledger.md 8)."""
    clock_skew_ms: int = 2_000
    """How far a header's time may be from a replica's clock (ledger.md 3)."""


class GenesisValidator(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    address: B20
    link_key: bytes
    """SPKI DER of its TLS key."""


class GenesisServer(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A server. Its id is its validator's index."""

    id: U16
    signer: B20
    meta_hash: B32
    """The hash of the server's `key_document.ServerMetadata`."""


class LinkEndpoint(msgspec.Struct, frozen=True, array_like=True):
    """The address at which a validator listens for links. It is not part of the genesis document."""

    host: str
    port: U16

    @classmethod
    def parse(cls, text: str, field: str) -> Self:
        """Read `host:port`. Raises Refused."""
        host, _, port = text.rpartition(":")
        if not host or not port.isdecimal() or int(port) >= 2**16:
            raise Refused(f"{text!r} is not host:port", field=field)
        return cls(host.strip("[]"), int(port))


class Genesis(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, dict=True):
    version: U8
    """The version of the rules that the consortium starts with (`wire.versions`)."""
    consortium_id: U64
    chain_id: U64
    validators: tuple[GenesisValidator, ...]
    servers: tuple[GenesisServer, ...]
    deployer: B20
    """The account that deploys the contract. The contract's address follows from it."""
    consensus: ConsensusParams
    market: MarketParams
    engine: str
    """Version and configuration of the WASM engine. All servers run the same, because fuel depends on it."""
    time_ms: U64 = 0
    """Header time of block 0."""
    min_stake_gwei: U32 = 0
    """The least stake with which a server can register in the contract."""
    unbond_delay_s: U32 = 14_400
    """How long a server that leaves must wait for its stake."""

    @classmethod
    def from_bytes(cls, document: bytes) -> "Genesis":
        """Decode a genesis document, with or without a gas price, work rounds or a shared contract.

        Raises WireError.
        """
        # The number of fields selects the class. Try it without a gas price, then with one.
        field_count = document[0] - 0x90 if document else 0  # a short MessagePack array starts with 0x90 + its length
        plain_class, priced_class = _BY_FIELD_COUNT.get(field_count, (Genesis, _PricedGenesis))
        try:
            return decode(document, plain_class)
        except WireError as error:
            try:
                genesis = decode(document, priced_class)
            except WireError:
                raise error from None
        # The priced class serves only for decoding. The plain one keeps the gas price in its `market`.
        return plain_class(**msgspec.structs.asdict(genesis))

    @cached_property
    def id(self) -> Digest:
        return keccak(encode(self))

    @property
    def is_development(self) -> bool:
        """Whether the consortium was founded on a development chain, so that its money has no value."""
        return is_for_development(self.chain_id, self.consortium_id)

    @property
    def is_open(self) -> bool:
        """Whether anybody with a stake may sell, until a quorum decides otherwise."""
        return not (has_approved_mark(self.consortium_id) and rules_of(self.version).permits)

    @cached_property
    def addresses(self) -> tuple[Address, ...]:
        return tuple(Address(v.address) for v in self.validators)

    @property
    def params_hash(self) -> Digest:
        """The hash of the consensus, market and work parameters, the WASM engine and the link keys."""
        work = work_params(self)
        rules: list[object] = [self.consensus, self.market]
        if work is not None:
            rules.append(work)
        return keccak(encode([rules, self.engine, [v.link_key for v in self.validators]]))

    @property
    def contract_parameters(self) -> ContractParameters:
        """The parameters with which the contract is deployed."""
        return ContractParameters(
            validators=self.addresses,
            consortium_id=self.consortium_id,
            genesis_id=self.id,
            lambda_bps=self.market.lambda_bps,
            exit_delay_s=self.market.exit_delay_s,
            min_stake=self.min_stake_gwei * 10**9,
            unbond_delay_s=self.unbond_delay_s,
        )

    @property
    def market_address(self) -> Address:
        return market_address(self.deployer)

    @cached_property
    def _domains(self) -> tuple[Domain, Domain]:
        return Domain.ledger(self.consortium_id, self.id), Domain.market(self.chain_id, self.market_address, self.id)

    def ledger_domain(self) -> Domain:
        return self._domains[0]

    def market_domain(self) -> Domain:
        return self._domains[1]

    def epoch(self) -> Epoch:
        """Return the first epoch: number 0, which begins at height 1."""
        return Epoch(0, 1, validators_hash(self.addresses), self.params_hash)


class _PricedGenesis(Genesis, frozen=True):
    """For decoding a document whose market parameters include a gas price."""

    market: PricedParams


class WorkGenesis(Genesis, frozen=True, forbid_unknown_fields=True):
    """The genesis document of a consortium with work rounds.

    It has one extra field. Consortia without work rounds use `Genesis`, so their encoding and hash are unaffected.
    """

    work: WorkParams = WorkParams()


class _PricedWorkGenesis(WorkGenesis, frozen=True):
    market: PricedParams


class RegionGenesis(Genesis, frozen=True, forbid_unknown_fields=True):
    """The genesis document of a consortium that shares a contract with others. It has two extra fields."""

    work: WorkParams | None = None
    regions: B20 = bytes(20)
    """Address of the shared contract."""

    @property
    def market_address(self) -> Address:
        return region_address(self.regions, self.contract_parameters)


class _PricedRegionGenesis(RegionGenesis, frozen=True):
    market: PricedParams


_BY_FIELD_COUNT = {
    len(plain.__struct_fields__): (plain, priced)
    for plain, priced in ((WorkGenesis, _PricedWorkGenesis), (RegionGenesis, _PricedRegionGenesis))
}
"""The (unpriced, priced) classes of the longer documents, by their number of fields."""


def with_work_rounds(genesis: Genesis, work: WorkParams) -> WorkGenesis:
    """Return a copy of `genesis` with work rounds enabled."""
    return WorkGenesis(**{name: getattr(genesis, name) for name in Genesis.__struct_fields__}, work=work)


def as_region(genesis: Genesis, shared_contract: Address) -> RegionGenesis:
    """Return a copy of `genesis` as a region of the shared contract at address `shared_contract`."""
    base = {name: getattr(genesis, name) for name in Genesis.__struct_fields__}
    return RegionGenesis(**base, work=work_params(genesis), regions=shared_contract)


def work_params(genesis: Genesis) -> WorkParams | None:
    """Parameters of work rounds; None in a consortium without them."""
    return genesis.work if isinstance(genesis, WorkGenesis | RegionGenesis) else None
