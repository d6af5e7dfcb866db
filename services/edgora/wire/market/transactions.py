"""The market's inputs: offers, signed statements and transaction payloads, with their limits (market.md 2 to 6).

A UE (a user's device) uploads a task's input to a server, the source. The executor computes the task, and auditors may
compute it again. Inputs and results are sealed, that is, encrypted. f is the number of faulty validators that the
ledger tolerates.

`events` has the market's outputs. Integers wider than 64 bits are fixed-length byte strings.
"""

from enum import IntEnum, IntFlag
from typing import TYPE_CHECKING, ClassVar, Self

import msgspec

from edgora.wire.chain.facts import (
    BatchSettled,
    ChainFact,
    Deposited,
    EpochAdvanced,
    Exited,
    ExitRequested,
    Fact,
    Head,
    OfferOpened,
    OfferRefunded,
    ServerMetaChanged,
    ServerRegistered,
    ServerSlashed,
    ServerUnbonding,
)
from edgora.wire.codes import Code, code_name, refusal_numbers, refusal_sentence
from edgora.wire.encoding.codec import B20, B32, B65, U8, U16, U32, U40, U48, U64, U96, U128, WireStruct, either
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.encoding.hashing import keccak
from edgora.wire.tasks.environments import signed_ms
from edgora.wire.tasks.runtimes import CLASSIC, RUNTIMES, RuntimeKind, kind_of
from edgora.wire.units import FINE_PER_WHOLE, Digest, Wei, ceil_div, cost_wei, whole_price

__all__ = [
    "AUDITOR_CODES",
    "DETERMINISTIC_CODES",
    "EXECUTOR_CODES",
    "FILING_COUNTS",
    "FILING_OF_STRANGER",
    "MAX_DEADLINE_MS",
    "MAX_DESIRED_MS",
    "MAX_FILES",
    "MAX_FUEL",
    "MAX_INPUT",
    "MAX_MODULE",
    "MAX_OPEN",
    "MAX_OPEN_PER_UE",
    "MAX_OUTPUT",
    "MAX_PACK_BYTES",
    "MAX_PAGES",
    "MAX_RUN_MS",
    "MAX_SERVERS",
    "PAID_CODES",
    "SEALED_CODES",
    "STOPPED_CODES",
    "Absent",
    "Admit",
    "Advert",
    "Allocation",
    "AnyOffer",
    "BatchSettled",
    "Cancel",
    "ChainFact",
    "Code",
    "Computed",
    "Deposited",
    "Dispute",
    "Draw",
    "EpochAdvanced",
    "ExitRequested",
    "Exited",
    "Fact",
    "FileRef",
    "Head",
    "Held",
    "HeldPart",
    "LiveServer",
    "LongOffer",
    "MarketParams",
    "Offer",
    "OfferFlag",
    "OfferOpened",
    "OfferRefunded",
    "OpenTask",
    "Reason",
    "Refute",
    "ResultCode",
    "ResultHash",
    "RoundInstance",
    "ServerMetaChanged",
    "ServerRegistered",
    "ServerSlashed",
    "ServerUnbonding",
    "SettlementPayload",
    "Silent",
    "Stored",
    "TaskPayload",
    "TaskState",
    "Upload",
    "VoucherPart",
    "audit_digest",
    "code_name",
    "filed_code",
    "needs_confirming",
    "refusal_numbers",
    "refusal_sentence",
]


class MarketParams(WireStruct, frozen=True):
    """The market parameters of the consortium (market.md 9). All times are measured in ledger time."""

    # A round assigns the open tasks to servers. A proposal is a plan for it, found by a validator's allocator.
    round_ms: int = 200
    """Minimum time from the close of a round that took proposals to the opening of the next round that takes them."""
    proposal_ms: int = 150
    """How long a round takes proposals."""
    solve_ms: int = 60
    """How much of `proposal_ms` an allocator may spend on solving."""
    slack_ms: int = 500
    """Safety margin that is added to a task's expected duration before it is checked against the deadline."""
    file_ms: int = 20_000  # to file is to report a result to the ledger
    """How long after a task's deadline its result may still be filed."""
    batch_ms: int = 60_000  # freezing a batch fixes which tasks one transaction on the chain pays
    """Longest time that an ended task waits for a batch to be frozen."""
    floor_bps: int = 10_000
    """Minimum value of a proposal, in 1/10,000 of the value of the built-in greedy plan."""
    prefer: str = ""
    """Name of a policy whose valid proposals win even against plans of higher value."""
    credit0: int = 2_000_000_000
    """Fuel that a server without history may hold at once."""
    probe: int = 100_000_000
    """Minimum credit: fuel that a server may hold at once, however often it was late."""
    audit_bps: int = 500
    """Share of the tasks that are audited, in 1/10,000."""
    auditors: int = 2
    """Number of servers that are drawn to compute a sampled task again. Beyond f, they race for the pay."""
    audit_max_ms: int = 60_000
    """Longest time that an auditor gets. A server whose advertised speed is too low for this limit is not drawn."""
    draw_ms: int = 2_000  # a task's witness is a server other than its executor and its source
    """How long a witness may take to draw whether a task is audited."""
    audit_pay: int = 10**15
    """The most that auditors get of a fine, in wei."""
    keep_ms: int = 3_600_000
    """How long ended tasks and their inputs and results are kept."""
    lambda_bps: int = 1_000  # the source is the server that the UE uploaded to
    """Share of a payment that the source gets, in 1/10,000."""
    margin_ms: int = 600_000
    """Safety margin for the difference between ledger time and chain time."""
    exit_delay_s: int = 7_200
    """Delay between requesting a deposit back and being able to withdraw it."""

    @property
    def gas_price(self) -> int:
        """Always 0, so settling is free. `wire.market.gas.PricedParams` overrides this."""
        return 0


# ---- limits ----------------------------------------------------------------------------------------------------------

# Each runtime has its own limits on sizes and fuel. These four are those of the classic one, and so of an `Offer`.
MAX_FUEL = RUNTIMES[CLASSIC].fuel
MAX_OUTPUT = RUNTIMES[CLASSIC].output_bytes
MAX_MODULE = RUNTIMES[CLASSIC].module_bytes
MAX_PAGES = RUNTIMES[CLASSIC].memory_pages
MAX_INPUT = 16 * 1024 * 1024
"""The largest sealed input, in bytes. Servers hold it in memory; anything larger travels as a file."""
MAX_PACK_BYTES = 64 * 1024 * 1024
"""The largest output limit of a channel's pack. Its executor holds calls and answers in memory."""
MAX_FILES = 64
"""The most files of an offer, which every node keeps in its state. A folder of any size is one file."""
MAX_RUN_MS = 600_000
"""The most processor time of a run. With two audits after it, it must end before the longest voucher does."""
MAX_DESIRED_MS = 3_600_000
MAX_DEADLINE_MS = 3_600_000
"""How far in the future a deadline or an advert's expiry may be."""
MAX_OPEN = 10_000
"""The most tasks in state OPEN."""
MAX_OPEN_PER_UE = 256
MAX_SERVERS = 64
"""The most servers that can be live at once. Under version 1 of the rules, server ids are also below this number."""

# ---- enumerations ----------------------------------------------------------------------------------------------------


class ResultCode(IntEnum):
    """How a run ended."""

    OK = 0
    TRAP = 1
    OUT_OF_FUEL = 2
    MEMORY = 3
    """The run needed more memory than the offer allows."""
    OUTPUT = 4
    """The output was longer than the offer allows."""
    WALL = 5
    """The run exceeded its wall-clock time."""
    BAD_INPUT = 6
    BAD_MODULE = 7
    UNAVAILABLE = 8
    """The server could not run the task, e.g. because it could not fetch the input or the module."""
    NO_KEY = 9
    """A server did not get the input, its key, the files or the module. No task ends with this code."""
    SLOW = 10
    """The run was stopped, because it had used its processor time."""
    CANCELLED = 11
    """The run was stopped, because its device asked for that."""


PAID_CODES = frozenset((ResultCode.OK, ResultCode.TRAP, ResultCode.OUT_OF_FUEL, ResultCode.MEMORY, ResultCode.OUTPUT))
"""The codes for which an executor is paid. They are deterministic, so the runs can be audited."""

DETERMINISTIC_CODES = PAID_CODES | {ResultCode.BAD_INPUT, ResultCode.BAD_MODULE}
"""The codes with which an auditor judges the task. Any other code only says that the auditor could not run it."""

STOPPED_CODES = frozenset((ResultCode.SLOW, ResultCode.CANCELLED))
"""The codes of runs without an output. Their filing says how far the program gets, which is audited and paid."""

SEALED_CODES = PAID_CODES | STOPPED_CODES
"""The codes that are filed with a sealed result, its holders, and the proof of the run."""

AUDITOR_CODES = frozenset(ResultCode) - STOPPED_CODES  # each of those is allowed only where a run can have it
EXECUTOR_CODES = AUDITOR_CODES - {ResultCode.NO_KEY}


class TaskState(IntEnum):
    """The state of a task. SETTLED and REFUNDED are the two terminal states.

    A paid task goes from OPEN to SETTLED in order. The states from EXPIRED to UNPAYABLE end a task without pay, and
    lead to REFUNDED.
    """

    OPEN = 0
    ASSIGNED = 1
    DONE = 2
    """The executor has filed a result, which may still be audited."""
    FINAL = 3
    """The result stands, and the task waits to be paid."""
    CERTIFIED = 4
    """A quorum has certified the batch that pays the task."""
    SETTLED = 5
    EXPIRED = 6
    CANCELLED = 7
    LATE = 8
    FAILED = 9
    DISPUTED = 10
    UNPAYABLE = 11
    REFUNDED = 12


class OfferFlag(IntFlag):
    AUDITABLE = 1
    BY_LOCK = 2
    """The task is paid from money locked for it alone. Otherwise a signed voucher pays it from the UE's deposit."""
    VERIFY = 4
    """The result is always audited, at once, and the UE pays the auditors. Only a `LongOffer` can ask for that."""
    DEAR_GAS = 8
    """The UE reserves more for settling, because the chain charges more gas than the model says (since version 3)."""
    AT_SOURCE = 16
    """Only the source may run the task, as when it repeats one that another server delays. Only for a `LongOffer`."""
    CHANNEL = 32
    """The task is a pack of a channel: its inputs go straight to the executor, one by one (since version 4)."""
    SHARED = 64
    """The task is several calls, each with its own limits (`tasks.shares`). Only in a sandbox (since version 5)."""
    MEMBERS = 128
    """Only validators and admitted servers may be the task's source or executor (since version 7)."""

    # A test of a flag gives a plain number. `IntFlag` would make a member of it, in seven calls.
    __and__ = __rand__ = int.__and__  # type: ignore[assignment]


_CHANNEL, _SHARED = int(OfferFlag.CHANNEL), int(OfferFlag.SHARED)


# ---- signed structures -----------------------------------------------------------------------------------------------


class FileRef(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A file that a task reads. Its path and key are in the sealed input."""

    TYPE = "File(bytes32 id,uint64 size)"
    id: B32
    size: U64


class Offer(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """What a UE wants computed and what it pays. Its digest in the market domain is the offer's id."""

    TYPE = (
        "Offer(address ue,uint64 nonce,bytes32 moduleDigest,bytes32 inputDigest,uint32 inputOctets,uint32 outputOctets,"
        "uint16 memoryPages,uint48 fuelLimit,uint32 price,uint32 desiredMs,uint48 deadlineMs,bytes32 resultKey,"
        "bytes32 keyCommit,uint16 source,uint8 flags)"
    )
    ue: B20
    nonce: U64
    module_digest: B32
    input_digest: B32
    input_octets: U32
    output_octets: U32
    memory_pages: U16
    fuel_limit: U48
    price: U32
    """Gwei per Mfuel."""
    desired_ms: U32
    """How long the UE wants the task to take. The executor's reputation is measured against it."""
    deadline_ms: U48
    """Unix time."""
    result_key: B32
    """Digest of the RSA key that the result is sealed to."""
    key_commit: B32
    """The commitment to the key that encrypts the input (`crypto.seal`)."""
    source: U16
    """The id of the server that the input was uploaded to."""
    flags: U8
    """The bits of `OfferFlag`."""

    LINE_FUEL: ClassVar[int] = 1
    """The fuel that one unit stands for in the contract's line."""

    # The fields of a `LongOffer`, as this form implies them.

    @property
    def fine_price(self) -> int:
        return FINE_PER_WHOLE * self.price

    @property
    def run_ms(self) -> int:
        return 0

    @property
    def runs(self) -> int:
        return 1

    @property
    def module_bytes(self) -> int:
        return 0

    @property
    def runtime(self) -> str:
        return CLASSIC

    @property
    def runtime_kind(self) -> RuntimeKind:
        return kind_of(self.runtime)

    @property
    def cores(self) -> int:
        """A native task asks for several cores by signing the fuel of several for its `run_ms`."""
        return max(1, signed_ms(self.fuel_limit) // max(1, self.run_ms)) if self.runtime_kind.is_paid_by_time else 1

    @property
    def files(self) -> tuple[FileRef, ...]:
        return ()

    @property
    def file_bytes(self) -> int:
        return sum(file.size for file in self.files) if self.files else 0

    @property
    def is_channel(self) -> bool:
        return bool(self.flags & _CHANNEL)

    @property
    def is_shared(self) -> bool:
        return bool(self.flags & _SHARED)

    @property
    def call_bytes(self) -> int:
        """The most that an auditor fetches of a channel's calls and answers."""
        return 2 * self.output_octets * self.is_channel

    def line(self, fuel: int) -> tuple[int, int]:
        """Return the fuel and the price of the contract's line that pays for `fuel`."""
        return fuel, self.price

    def cost(self, fuel: int) -> Wei:
        return cost_wei(*self.line(fuel))

    @property
    def max_cost(self) -> Wei:
        """The most that executor and auditors can get together."""
        return Wei(self.runs * self.cost(self.fuel_limit))


class LongOffer(Offer, frozen=True):
    """The offer of version 3 of the rules. `price` is `fine_price` rounded up, for readers that know only that."""

    TYPE = (
        f"Long{Offer.TYPE[:-1]},uint32 finePrice,uint32 runMs,uint8 runs,uint32 moduleBytes,string runtime,"
        f"File[] files){FileRef.TYPE}"
    )
    fine_price: U32
    """Wei per fuel."""
    run_ms: U32
    """The most processor time of a run."""
    runs: U8
    """How many runs the reserve covers: the executor's, and those of auditors that confirm a slow or verified run."""
    module_bytes: U32
    runtime: str
    files: tuple[FileRef, ...]

    LINE_FUEL: ClassVar[int] = FINE_PER_WHOLE

    @classmethod
    def of(
        cls,
        offer: Offer,
        *,
        fine_price: int,
        run_ms: int,
        runs: int,
        module_bytes: int,
        runtime: str = CLASSIC,
        files: tuple[FileRef, ...] = (),
    ) -> Self:
        """Extend `offer`, whose own price is ignored."""
        fields = {name: getattr(offer, name) for name in Offer.__struct_fields__}
        fields["price"] = whole_price(fine_price)
        # mypy cannot count the unpacked fields.
        return cls(*fields.values(), fine_price, run_ms, runs, module_bytes, runtime, files)  # type: ignore[call-arg]

    def line(self, fuel: int) -> tuple[int, int]:
        return ceil_div(fuel, self.LINE_FUEL), self.fine_price


if TYPE_CHECKING:
    AnyOffer = Offer
else:
    AnyOffer = either(Offer, LongOffer)


def needs_confirming(flags: int, code: int | None) -> bool:
    """Whether f + 1 servers must file this result. A stopped run has none, but a stopped pack has its earlier answers."""
    return bool(flags & OfferFlag.VERIFY) and (code not in STOPPED_CODES or bool(flags & _CHANNEL))


def filed_code(offer: Offer, code: ResultCode) -> ResultCode:
    """Return the code as it is filed, digested and sealed. Clients that sign a short offer may not know SLOW."""
    return ResultCode.WALL if code == ResultCode.SLOW and not isinstance(offer, LongOffer) else code


class Stored(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The source's statement that it stores the sealed input."""

    TYPE = "Stored(bytes32 offerId)"
    offer_id: B32


class Held(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The statement of a server other than the executor that it stores the sealed result."""

    TYPE = "Held(bytes32 offerId,bytes32 resultDigest,bytes32 cipherDigest,uint64 seenMs)"
    offer_id: B32
    result_digest: B32
    cipher_digest: B32
    """The digest of the sealed result."""
    seen_ms: U64
    """When the server received the sealed result, in Unix time."""


class Computed(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A server's proof that it ran the task. Only running the task yields the key that signs this structure."""

    TYPE = "Computed(bytes32 offerId,uint16 server)"
    offer_id: B32
    server: U16


class Upload(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An account's claim to an upload, so that the node attributes the upload to it. It never goes on the ledger."""

    TYPE = "Upload(bytes32 content)"
    content: B32
    """A module's digest, or the id of the offer that an input is for."""


# ---- payloads of transactions ----------------------------------------------------------------------------------------


class Advert(WireStruct, frozen=True):
    """The capacity that a server sells until `until_ms`, and its terms. A capacity of 0 withdraws the advert."""

    speed: U48
    """Fuel per second for each slot."""
    capacity: U48
    """The fuel that the server takes on at once."""
    slots: U16
    """The number of tasks that the server runs in parallel."""
    ask: U32
    """The lowest price that the server accepts, in gwei per Mfuel."""
    uplink: U40
    """Bytes per second."""
    forward: U64
    """Wei per KiB forwarded."""
    until_ms: U48
    tip: B32 | None = None
    """The tip of a new audit hash chain (see `Draw`), if the server starts one."""


class TaskPayload(WireStruct, frozen=True):
    """The payload of TASK. `voucher` is None if the task is paid by lock."""

    offer: AnyOffer
    stored: B65
    """The source's signature over `Stored`."""
    voucher: "VoucherPart | None" = None


class VoucherPart(WireStruct, frozen=True):
    """The fields of a `settlement.Voucher`, with the UE's signature over it."""

    cap: U96
    valid_until_s: U40
    signature: B65


class Allocation(WireStruct, frozen=True):
    """A proposal for the open round: a plan that assigns its tasks to servers."""

    round: U64
    digest: B32
    """The hash of the round's `RoundInstance`, which lists its tasks and servers."""
    pairs: tuple[tuple[U16, U16], ...]
    """Pairs of (task index in the instance, server id), in ascending order."""
    value: U128
    """The plan's value, in wei."""
    bound: U128 | None
    """The claimed upper bound on the value of any plan, if the policy has one."""
    policy: str
    solver_ms: U32


class ResultHash(WireStruct, frozen=True):
    """The payload of RESULT_HASH: the result that an executor or an auditor files.

    The executor includes `cipher_digest` and f+1 `Held` signatures in `held`. An auditor includes neither. From version
    2 of the rules on, both add one more part to `held`: their own server id, 0, and their signature over `Computed`.
    From version 3 on, the worth of their run's processor time (`times.spent_fuel`) takes the place of the 0.
    From version 12 on, a server that repeats a native task may add a last part, with `prints_digests` as its signature.
    """

    offer_id: B32
    code: U8
    """A `ResultCode`."""
    result_digest: B32
    """From version 2 of the rules on, an auditor files `audit_digest(...)` here."""
    fuel_used: U48
    cipher_digest: B32 | None = None
    """The digest of the sealed result."""
    held: tuple["HeldPart", ...] = ()


FILING_COUNTS, FILING_OF_STRANGER = b"\x01", b"\x00"
"""The output in the receipt of a RESULT_HASH since version 4 of the rules: whether its sender counts towards f + 1.

A quorum certifies receipts, so a client learns this without knowing which servers were admitted when.
"""


def audit_digest(result_digest: bytes, cipher_digest: bytes) -> Digest:
    """Return the digest that an auditor files. It covers the result and its sealed form, so auditors compare both.

    A filing proves a result to the UE through its `cipher_digest` field. An auditor leaves that field empty, so its
    filing cannot be passed off as the result.
    """
    return keccak(result_digest + cipher_digest)


class HeldPart(WireStruct, frozen=True):
    """One server's signature over `Held`, with the `seen_ms` that it signed."""

    server: U16
    seen_ms: U64
    signature: B65


class SettlementPayload(WireStruct, frozen=True):
    """The payload of SETTLEMENT, which identifies the frozen batch: the closed set of tasks to be paid together."""

    batch_id: U64
    batch_hash: B32


class Draw(WireStruct, frozen=True):
    """A witness (a server that draws whether results are audited) reveals the next preimage of its audit hash chain.

    The preimage is the randomness for the results that were filed in blocks up to height `up_to`.
    """

    preimage: B32
    up_to: U64


class Cancel(WireStruct, frozen=True):
    offer_id: B32


class Dispute(WireStruct, frozen=True):
    """A UE asks for an audit of its task, because it cannot open the result or doubts it."""

    offer_id: B32


class Absent(WireStruct, frozen=True):
    """A validator reports that it has lost contact with a server that has tasks assigned."""

    server: U16


class Silent(WireStruct, frozen=True):
    """A validator reports that the executor of a channel's cancelled pack does not answer it."""

    offer_id: B32


class Refute(WireStruct, frozen=True):
    """Shows that a server has signed wrong answers in a channel: a verified pack has others for the same calls."""

    offer: LongOffer
    """The pack in which it answered."""
    calls: B32
    answers: B32
    signature: B65
    """The server's, over `Answered`."""
    repeat: B32
    """The verified pack. The other fields open the digest of its result."""
    salt: B32
    count: U32
    right_answers: B32


class Admit(WireStruct, frozen=True):
    """A validator votes that a server may audit as validators do, or that it may not."""

    server: U16
    admitted: bool


# ---- reasons ---------------------------------------------------------------------------------------------------------


class Reason(msgspec.Struct, frozen=True, array_like=True):
    """Why something was refused, is waiting or was chosen. `wire.reasons` turns a reason into a sentence."""

    code: str
    subject: str = ""
    numbers: tuple[int, ...] = ()
    """The values for the sentence. Amounts of money are in whole gwei."""


class OpenTask(msgspec.Struct, frozen=True, array_like=True):
    """An open task in a round's instance."""

    offer_id: B32
    ue: B20
    source: U16
    """The server that the input was uploaded to."""
    fuel_limit: U48
    price: U32
    """Gwei per Mfuel."""
    input_octets: U32
    output_octets: U32
    desired_ms: U32
    """How long the UE wants the task to take."""
    deadline_ms: U48
    """Unix time."""
    excluded: tuple[U16, ...]
    """The servers that must not get this task."""

    # The fields of `instances.LongOpenTask`, as this form implies them.

    @property
    def fine_price(self) -> int:
        return FINE_PER_WHOLE * self.price

    @property
    def run_ms(self) -> int:
        return 0

    @property
    def memory_mib(self) -> int:
        return 0

    @property
    def file_bytes(self) -> int:
        return 0

    @property
    def kept(self) -> tuple[tuple[int, int], ...]:
        return ()

    @property
    def cores(self) -> int:
        return 1


class LiveServer(msgspec.Struct, frozen=True, array_like=True):
    """A live server in a round's instance. The fields from `speed` to `forward` are those of its `market.Advert`."""

    id: U16
    speed: U48
    capacity: U48
    slots: U16
    ask: U32
    uplink: U40
    forward: U64
    credit: U48
    """The fuel that the server may hold at once, given its record so far."""
    used: U64
    """The fuel that the server's current tasks and audits take up."""

    # The fields of `instances.LongLiveServer`, as this form implies them.

    @property
    def fine_ask(self) -> int:
        return FINE_PER_WHOLE * self.ask

    @property
    def cores(self) -> int:
        return 0

    @property
    def memory_mib(self) -> int:
        return 0


class RoundInstance(msgspec.Struct, frozen=True, array_like=True):
    """The input of an allocation round: the open tasks and the live servers."""

    round: U64
    now_ms: U48
    """When the round closes."""
    slack_ms: U32
    """The safety margin that is added to a task's expected duration (`MarketParams.slack_ms`)."""
    tasks: tuple[OpenTask, ...]
    servers: tuple[LiveServer, ...]
