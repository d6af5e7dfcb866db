"""The port to the EVM chain: one contract, with its calls and its events (contracts.md 7, ledger.md 22).

An implementation is bound to one contract address, which is known before deployment
(`wire.chain.settlement.market_address`). The types are plain: addresses and hashes are bytes, money is wei as int, and
chain time is whole seconds. A UE is a user's device, named by its address. `meta_hash` is the hash of a server's key
document: its URLs and public keys. A region is one consortium's part of a contract that several consortia share. A fact
is an event of the contract, in the form in which the ledger takes it.

A method that sends a transaction signs it with `key`, waits until it is mined, and returns `Mined`. It raises
`wire.errors.RuleRefused` if the contract reverts (`rule` is the Solidity error's name, e.g. SettlementOutOfOrder),
`wire.errors.Unavailable` if the chain is unreachable, and `wire.errors.Unknown` if the wait for the block times out.

After a failure or a restart, the transaction may still be mined. Most calls can simply be made again, because the
contract refuses a second one. Those that take a `nonce` cannot. For them, get it from `wait_for_pending`, then read
whether the call is still needed, and send it. If the earlier transaction is mined after all, it has the same nonce, and
the later one fails with `Unavailable`.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from edgora.crypto.sign import SigningKey
from edgora.wire.chain.development import DEVELOPMENT_CHAIN_ID, GANACHE_CHAIN_ID
from edgora.wire.chain.region import ContractParameters
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Broken, Refused, Unavailable, Unknown
from edgora.wire.ledger.blocks import Certificate, Header, ReceiptProof
from edgora.wire.ledger.members import Handover
from edgora.wire.ledger.pbft import SignedVote
from edgora.wire.market.transactions import ChainFact
from edgora.wire.rest.explorer import ContractCall

__all__ = [
    "DEVELOPMENT_CHAIN_ID",
    "AccountView",
    "Chain",
    "ChainBlock",
    "Creation",
    "EarnedView",
    "EndView",
    "FeeAboveCap",
    "FoundFact",
    "HeadView",
    "HistoryExpired",
    "LockView",
    "LogsMissing",
    "Mined",
    "NeverAccepted",
    "OtherDeployment",
    "ServerView",
    "TotalsView",
    "check_development",
]


class OtherDeployment(Broken):
    """The chain, the contract or our id in it is not the one that the node was given. Restarting does not help."""


class Creation(NamedTuple):
    """The transaction that created a contract."""

    block: int
    input: bytes


class HistoryExpired(Unavailable):
    """The Ethereum node has dropped this old block, or its logs (EIP-4444). Asking it again does not help."""


class LogsMissing(Unavailable):
    """The provider does not give logs that exist, or cannot show that there are none. Ask again later."""


class NeverAccepted(Unknown):
    """The chain could estimate a transaction, but has answered each sending of it with an error."""


class FeeAboveCap(Unavailable):
    """The chain answers, but its gas costs more than the sender has agreed to pay. Nothing was sent."""


class ChainBlock(NamedTuple):
    number: int
    hash: bytes
    time_s: int
    parent: bytes = b""
    """The hash of the parent block; empty if the adapter does not provide it."""


class Mined(NamedTuple):
    """A transaction that is in a block and did not revert."""

    tx_hash: bytes
    block_number: int
    block_hash: bytes
    tx_index: int
    gas_used: int
    contract: bytes | None
    """The address of the new contract, if the transaction is a deployment."""
    gas_price: int | None = None
    """The wei paid for each unit of gas; None if the receipt does not say."""


class AccountView(NamedTuple):
    """A UE's deposit. `balance` and `spent` are in wei. `exit_at_s` is 0 while no exit (payout) is pending."""

    balance: int
    spent: int
    """The running total that vouchers have paid from this deposit. An exit does not reset it."""
    exit_at_s: int
    exit_nonce: int
    """The number of exit and move requests so far. A signed request covers it, which prevents a replay."""


class LockView(NamedTuple):
    """Money locked for one task.

    An `amount` of 0 means that there is no lock. A `deadline_s` of 0 marks the remainder after payment, which is
    refundable at once.
    """

    amount: int
    deadline_s: int


class EarnedView(NamedTuple):
    """A server's withdrawable balance in wei, and its reputation: the desired and actual times of its tasks, summed."""

    balance: int
    desired_ms: int
    actual_ms: int
    tasks: int


class HeadView(NamedTuple):
    """The contract's progress: the last settled batch and the current validator set."""

    page: bytes
    """The address of the data contract whose code holds the validators' addresses."""
    epoch: int
    batch_id: int


class ServerView(NamedTuple):
    """A registered server. `stake` is in wei. `unbond_at_s` is 0 unless the server is leaving."""

    owner: bytes
    stake: int
    signer: bytes
    unbond_at_s: int
    meta_hash: bytes


class EndView(NamedTuple):
    """What is known of a consortium's end. `notice_at_s` and `ends_at_s` are 0 unless one is scheduled."""

    serial: int
    """The number of requests, answers and orders so far."""
    requested_at_s: int
    """The time of the last request, also if it was answered; 0 if there was none."""
    notice_at_s: int
    """From then on, the end cannot be cancelled."""
    ends_at_s: int
    votes: int = 0
    """How many validators have voted for the end within 30 days."""


class TotalsView(NamedTuple):
    """All that the contract tells without being given a user's address."""

    users_wei: int
    """Its ether less stakes, earnings and burnt fines: the deposits, the locks, and what was forced on it."""
    head: HeadView
    servers: Mapping[int, ServerView]
    earned_wei: int = 0
    """What the servers have earned and not withdrawn."""
    burnt_wei: int = 0


class FoundFact(NamedTuple):
    """A fact and the number of its block. The `ChainFact` itself identifies the block only by hash."""

    block_number: int
    fact: ChainFact


class Chain(Protocol):
    market: bytes
    """Address of the contract."""

    @property
    def block_ms(self) -> int:
        """The estimated interval between blocks; 0 until `latest` has seen a few blocks."""
        ...

    # ---- the chain itself

    async def chain_id(self) -> int: ...

    async def latest(self) -> ChainBlock: ...

    async def time_s(self) -> int:
        """The chain's time. On a development chain, which makes no block while it is idle, that of its next block."""
        ...

    async def block(self, number: int) -> ChainBlock | None:
        """The canonical block of that number; None if there is none yet.

        For a block that the Ethereum node has dropped, some clients raise HistoryExpired and others give None.
        """
        ...

    async def finalised_block(self) -> int | None:
        """The number of the newest finalised block; None if the chain says that it has none. Raises Unavailable.

        An error that may pass is never None: the caller would trust blocks that can still be replaced. Call `latest`
        first, whose header shows whether each block is final at once.
        """
        ...

    async def is_development(self) -> bool:
        """Whether the chain answers as a development chain. This is the provider's word; see `Genesis.is_development`."""
        ...

    async def has_push0(self) -> bool:
        """Whether the chain follows the rules of the Shanghai fork or later, which the contract needs."""
        ...

    async def balance(self, address: bytes) -> int:
        """The balance of an address in wei."""
        ...

    async def gas_price(self) -> int:
        """The current price of one unit of gas in wei; 0 on an in-process chain."""
        ...

    async def gas_cap(self) -> int:
        """The most gas that one transaction can use now."""
        ...

    async def settle_gas(
        self, batch_id: int, task_root: bytes, payload: bytes, proof: ReceiptProof, block: int | None = None
    ) -> int | None:
        """Estimate `settle` after `block`, by default the latest. None on an in-process chain, whose rules are fixed.

        Raises RuleRefused as `settle` would. Its `rule` is "OutOfGas" if no transaction has enough gas.
        """
        ...

    async def code_hash(self, address: bytes) -> bytes | None:
        """The keccak hash of the runtime code at `address`; None if there is no contract.

        For a region, the hash covers the region's own code followed by the code of the shared contract.
        """
        ...

    async def creation_block(self, address: bytes, block_hint: int = 0) -> int:
        """The block that created the contract at `address`, or another that none of its events is older than.

        `block_hint` is as for `creation`; for a region it is that of the shared contract.
        """
        ...

    async def creation(self, address: bytes, block_hint: int = 0, *, is_patient: bool = False) -> Creation | None:
        """The transaction that created the contract at `address`; None if none is found, as when a contract did it.

        The search begins at `block_hint`, if that is given. A wrong hint only costs time. Where old states are gone, a
        patient search may read thousands of blocks.
        """
        ...

    async def events(self, from_block: int, to_block: int) -> Sequence[FoundFact]:
        """The contract's facts in this inclusive block range, in chain order. Blocks (`Head` facts) are left out.

        A provider may cut this list short without an error.
        """
        ...

    async def block_events(self, number: int) -> Sequence[FoundFact] | None:
        """The facts of one block, checked against its header; None if there is no such block. Raises LogsMissing."""
        ...

    async def other_calls(self, from_block: int, to_block: int) -> Sequence[tuple[bytes, int]]:
        """The positions of the range's transactions that left a log, but for batches and users' transfers."""
        ...

    async def mined_at(self, block_hash: bytes, tx_index: int) -> Mined | None:
        """The transaction at the position of a fact; None if the provider does not have it."""
        ...

    async def call_of(self, mined: Mined) -> ContractCall | None:
        """The sender, function, arguments and events of a transaction; None if the provider does not have it."""
        ...

    async def storage_root(self, block: ChainBlock) -> bytes | None:
        """The hash of the contract's whole storage after a block; None if the provider does not tell it."""
        ...

    # ---- transactions

    async def deploy(self, key: SigningKey, initcode: bytes, nonce: int | None = None) -> Mined: ...

    async def create_region(self, key: SigningKey, shared: bytes, parameters: ContractParameters) -> Mined:
        """Create a region in the shared contract at the address `shared`."""
        ...

    async def wait_for_pending(self, sender: bytes) -> int:
        """Wait until the sender has no pending transaction, and return its next nonce. Raises Unknown on timeout."""
        ...

    async def transfer(self, key: SigningKey, to: bytes, wei: int) -> Mined:
        """Send ether to an address."""
        ...

    async def deposit_for(self, key: SigningKey, ue: bytes, wei: int, nonce: int | None = None) -> Mined: ...

    async def open(self, key: SigningKey, offer: bytes, deadline_s: int, wei: int) -> Mined:
        """Lock money for the task whose offer id is `offer`. A client's `open_lock` callback must make this call."""
        ...

    async def refund(self, key: SigningKey, ue: bytes, offer: bytes) -> Mined:
        """Return the money of an expired lock to its UE."""

    async def request_exit_for(self, key: SigningKey, ue: bytes, valid_until_s: int, signature: bytes) -> Mined:
        """Submit an exit request that the UE has signed."""
        ...

    async def request_move_for(
        self, key: SigningKey, ue: bytes, region: bytes, valid_until_s: int, signature: bytes
    ) -> Mined:
        """Submit a UE's signed request to move its deposit to another region of the same contract."""
        ...

    async def finish_exit(self, key: SigningKey, ue: bytes) -> Mined:
        """Pay out a UE's deposit once the exit delay has passed. After a move request, pay it into the other region."""
        ...

    async def register(self, key: SigningKey, owner: bytes, meta_hash: bytes, stake: int) -> Mined: ...

    async def set_meta(self, key: SigningKey, server: int, meta_hash: bytes, nonce: int | None = None) -> Mined:
        """Set the hash of a server's new key document. `key` must belong to the server's owner."""
        ...

    async def settle(
        self, key: SigningKey, batch_id: int, task_root: bytes, payload: bytes, proof: ReceiptProof
    ) -> Mined:
        """Pay a certified batch. Votes beyond a quorum are left out, because the contract requires exactly a quorum."""
        ...

    async def slash(self, key: SigningKey, first: SignedVote, second: SignedVote) -> Mined:
        """Slash a validator for two conflicting votes. The sender earns a tenth of the stake; the rest is burnt."""

    async def advance_epoch(self, key: SigningKey, handover: Handover) -> Mined:
        """Install the next validator set in the contract, which then rejects certificates of the old set."""
        ...

    async def answer_end(self, key: SigningKey, header: Header, certificate: Certificate) -> Mined:
        """Cancel a request to end the consortium, with a certified header that is not older than the request."""
        ...

    # ---- views

    async def totals(self, block: int) -> TotalsView:
        """The state after `block`. Here and below it must be a recent one, because providers prune old states."""
        ...

    async def account(self, ue: bytes, block: int | None = None) -> AccountView: ...

    async def lock_of(self, key: bytes, block: int | None = None) -> LockView:
        """The lock under `key`, which is a `wire.chain.settlement.lock_key`, not a signing key."""
        ...

    async def earned(self, server: int) -> EarnedView: ...

    async def head(self) -> HeadView: ...

    async def ending(self) -> EndView | None:
        """None if the contract is of release 0.7.0 or earlier, and so cannot end."""
        ...

    async def validators(self) -> tuple[bytes, ...]:
        """The addresses of the validators whose certificates the contract accepts now, in index order."""
        ...

    async def server(self, server: int) -> ServerView | None: ...

    async def server_of(self, signer: bytes) -> int | None:
        """Id of the server with this signer; None if it never registered."""
        ...

    async def offered_id(self, signer: bytes, stake: int) -> int:
        """The id that this signer would get if it registered now. Raises RuleRefused if it cannot."""
        ...

    async def burnt_wei(self) -> int:
        """The total of burnt fines in wei. This money stays in the contract."""
        ...

    async def close(self) -> None: ...


async def check_development(chain: Chain, genesis: Genesis) -> None:
    """Raise Refused if the document was made for ganache, and this is a real chain with the same id."""
    if genesis.chain_id == GANACHE_CHAIN_ID and genesis.is_development and not await chain.is_development():
        raise Refused(
            f"the genesis document is for play money on ganache, and this chain with id {genesis.chain_id} is no ganache",
            field="rpc",
            fix="give ganache's URL, or make a new document for this chain with `edgora genesis --rpc URL`",
        )
