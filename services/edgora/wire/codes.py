"""All receipt codes, each with its sentence (market.md 3 and 8).

A refused operation uses up its sequence number, unless its code is in NOT_EXECUTED, and changes nothing else. Its
receipt holds the code, and the receipt's output holds the numbers for the sentence. The sentence says what was wrong,
with which value, and what to do. Amounts of money are in whole gwei.
"""

from enum import IntEnum, unique
from typing import Self

from edgora.wire.encoding.codec import decode
from edgora.wire.errors import WireError
from edgora.wire.troubles import Trouble
from edgora.wire.units import shown_price


class _ReceiptCode(IntEnum):
    """A code with templates for its cause and its fix. The receipt's numbers fill {0}, {1} and so on."""

    trouble: Trouble
    sentence: str

    def __new__(cls, number: int, cause: str = "", fix: str = "") -> Self:  # a lookup passes only the number
        code = int.__new__(cls, number)
        code._value_ = number
        code.trouble = Trouble(cause, fix)
        code.sentence = str(code.trouble)
        return code


@unique
class LedgerCode(_ReceiptCode):
    """The codes of the ledger itself: 0 to 15."""

    OK = 0, "done"
    DUPLICATE = 1, "this sequence number of the lane was executed already", "nothing to do"
    SEQ_GAP = 2, "a lower sequence number of the lane is missing", "send that one first"
    UNKNOWN_SENDER = 3, "the ledger knows no server, deposit or lock of this address", "deposit or register first"
    TOO_MANY_LANES = 4, "this sender has 16 lanes", "use one of them"
    BAD_PAYLOAD = 5, "the payload does not decode as its kind demands", "build it with the SDK"
    UPGRADE_OLD = (
        6,
        "version {0} of the rules is not newer than version {1}, which a quorum has approved",
        "nothing to do",
    )
    EPOCH_OTHER = 7, "the set is for epoch {0}, the next one is {1}", "start from the present validators"
    EPOCH_DECIDED = 8, "other validators take over at block {0}", "wait for that block"
    SET_INVALID = 9, "a set has 4 to 64 validators, each with an address, server id and link key of its own"
    SET_TOO_DIFFERENT = (
        10,
        "{0} validators would join and {1} leave, at most {2} may at a time",
        "change them one after the other",
    )
    MEMBER_UNFIT = (
        11,
        "server {0} has no stake at the contract under this address, or leaves",
        "put another one in its place",
    )
    ENDPOINT_UNKNOWN = 12, "the endpoint of server {0} is not host:port", "say where the others reach its links"
    RETURN_TOO_SOON = (
        13,
        "this validator has caused too many epochs",
        "it votes from the next one, or asks again at {0} ms",
    )


@unique
class Code(_ReceiptCode):
    """Why the market refused an operation: 16 and above."""

    # Servers and their adverts. The tip is the last revealed number of a server's hash chain for audit draws.
    NOT_A_SERVER = 16, "only a registered server may send this", "use the server's signer key"
    NOT_A_VALIDATOR = 17, "only a validator may send this", "use the validator's signer key"
    SERVER_UNREGISTERED = 18, "server {0} is not registered on the chain yet", "register it and wait for the validators"
    SERVER_UNBONDING = 19, "server {0} is leaving: its stake is unbonding or was slashed", "it cannot sell any more"
    ADVERT_ZERO = 20, "speed, slots, ask and uplink must all be above 0", "set capacity 0 to withdraw"
    ADVERT_UNTIL = 21, "until_ms {0} is not within the hour after ledger time {1}", "choose an instant in between"
    ADVERT_TOO_SOON = 22, "this server's last advert is {0} ms old", "wait until 100 ms have passed"
    TIP_MISSING = 23, "a server's first advert must commit the tip of its audit chain", "add tip"
    TIP_BUSY = 24, "{0} results wait for this server's draw", "file DRAW first, then renew the tip"
    SERVERS_FULL = (
        25,
        "{0} other servers sell already, and the rest of the 64 places is reserved for validators",
        "try again later",
    )

    ADVERT_TERMS = 26, "ask must be the fine ask rounded up, {0}, and each runtime may be listed once"
    ENGINE_DROPPED = 27, "this server gave up work when it dropped that engine", "list it again in {0} ms"
    RAISE_LOW = 28, "credit {0} is not above the present {1}", "nothing to do"
    RAISE_UNCOVERED = (
        29,
        "the stakes do not cover a credit of {0} at the present asks",
        "vote for at most {1}, or ask less",
    )

    # Offers and their payment. A Stored is a server's signed statement that it has the input.
    WRONG_UE = 32, "the offer names another device than the sender", "sign the transaction with the offer's ue key"
    OFFER_SEEN = 33, "this very offer is on the ledger already", "use a new nonce for a new task"
    FUEL_LIMIT = 34, "fuelLimit {0} is not within 1..{1}", "choose one that is"
    DESIRED_TIME = 35, "desiredMs {0} is not within 1..3,600,000", "choose one that is"
    INPUT_SIZE = 36, "inputOctets {0} is not within 1..16,777,216", "send a smaller input"
    OUTPUT_SIZE = 37, "outputOctets {0} is above 16,777,216", "ask for less output"
    MEMORY = 38, "memoryPages {0} is above 1,024", "ask for less memory"
    DEADLINE_TOO_SOON = (
        39,
        "deadlineMs {0} cannot be met: the fastest server would be done at {1}",
        "choose a later one",
    )
    DEADLINE_TOO_FAR = 40, "deadlineMs {0} is more than an hour after ledger time", "choose at most {1}"
    FLAGS = 41, "flags {0} has unknown bits, or some that this offer or these rules do not allow", "see market.md 2"
    SOURCE_UNKNOWN = 42, "no registered server has id {0}", "name the server that the input was uploaded to"
    STORED_INVALID = (
        43,
        "server {0} did not sign the Stored for this offer",
        "upload the input there and use its answer",
    )
    TASKS_FULL = 44, "{0} tasks are open, the limit is 10,000", "try again later"
    UE_TASKS_FULL = (
        45,
        "{0} tasks of this device are open, the limit is 256",
        "wait for some to be assigned or cancel them",
    )
    SETTLEMENT_BEHIND = (
        46,
        "the oldest finished task has waited {0} ms for settlement",
        "try again when the chain has caught up",
    )
    CHAIN_NOT_SEEN = 47, "the validators have not seen the chain for {0} ms", "try again when they have"
    EXIT_PENDING = 48, "this account's exit is pending until {0} s", "use a lock, or finish the exit and deposit again"
    DEPOSIT_SHORT = 49, "the deposit is {0} gwei, {1} gwei are needed", "deposit the difference"
    VOUCHER_MISSING = 50, "payment by voucher needs a voucher", "add it, or set flag 2 and open a lock"
    VOUCHER_SIGNATURE = (
        51,
        "the voucher is not signed by the offer's device",
        "sign cap and validUntil in the market domain",
    )
    VOUCHER_SHORT = 52, "the voucher covers {0} gwei until {1} s, {2} gwei until {3} s are needed", "sign a new one"
    VOUCHER_TOO_EARLY = 53, "the voucher ends at {0} s, the task may be payable until {1} s", "sign a later validUntil"
    VOUCHER_TOO_LATE = (
        54,
        "the voucher ends at {0} s, after an exit could be over, as when a clock is ahead",
        "sign a validUntil of at most {1} s",
    )
    VOUCHER_UNEXPECTED = 55, "payment by lock takes no voucher", "leave it out or clear flag 2"
    LOCK_UNKNOWN = 56, "the validators have seen no lock for this offer", "open it and wait for the confirmations"
    LOCK_SHORT = 57, "the lock holds {0} gwei, {1} gwei are needed", "use a new offer with a larger lock"
    LOCK_DEADLINE = 58, "the lock ends at {0} s, at least {1} s is needed", "use a new offer with a later lock"
    PRICE_TOO_LOW = 59, "price {0} is below every server's ask", "{1} gwei/Mfuel is the least that can be placed"
    FUEL_TOO_LARGE = 60, "fuelLimit {0} fits no live server", "at most {1} fits now"
    NOT_AUDITABLE = 61, "{0} servers could audit this in time, {1} are needed", "lower fuelLimit or clear flag 1"
    OVERFLOW = 62, "a sum in this operation overflows", "use smaller amounts"
    TASK_TOO_SMALL = (
        63,
        "it pays {0} gwei at most, and settling takes {1} in a batch of 100",
        "offer {2} gwei/Mfuel, or more work at once",
    )
    LOCK_UNPRICED = 64, "users pay for settling here, and a lock cannot", "pay from a deposit, and clear flag 2"

    # The long offer.
    RUNTIME_UNKNOWN = 65, "no validator has the runtime that the offer names", "choose one that servers list"
    RUN_TIME = 66, "runMs {0} is not within 1..{1}", "choose one that is"
    RUNS = 67, "the reserve covers {0} runs, {1} are needed so that auditors can be paid", "raise runs"
    MODULE_SIZE = 68, "the module has {0} bytes, this runtime takes {1}", "strip it or split the work"
    FILE_COUNT = 69, "the offer names {0} files, at most {1} are allowed", "send them as one folder"
    FILES_SIZE = 70, "the files have {0} bytes, this runtime takes {1}", "send less"
    OUTPUT_ABOVE = 71, "an output of {0} bytes is above this runtime's {1}", "ask for less output"
    MEMORY_ABOVE = 72, "{0} x 64 KiB of memory are above this runtime's {1} x 64 KiB", "ask for less memory"
    PRICE_FORM = 73, "price {0} is not the fine price rounded up", "set it to {1}"
    VERIFY_FLAGS = 74, "a verified task must allow audits and be paid from a deposit", "set flag 1 and clear flag 2"
    FINE_PRICE_TOO_LOW = (
        75,
        "price {0:price} is below every server's ask",
        "{1:price} gwei/Mfuel is the least that can be placed",
    )
    NO_SERVER_FITS = (
        76,
        "{0} servers allow this much fuel, time, memory, output, module and files, {1} are needed",
        "see their limits",
    )
    NATIVE_FORM = (
        77,
        "a native task has {0} fuel for each ms of runMs, and flag 1 only with flag 4",
        "set runMs to {1}, and check the flags",
    )
    NATIVE_FEW = (
        78,
        "{0} servers could run this native task, {1} are needed to verify it",
        "clear flags 1 and 4, as verify=False does",
    )
    NATIVE_FUEL = 79, "fuel_used {0} is not the signed {1}, which a native run files whatever it used"

    # Proposals in a round, which allocates the open tasks to servers.
    NO_ROUND = 80, "no round is open", "wait for the next one"
    WRONG_ROUND = 81, "the proposal is for round {0}, open is round {1}", "propose for that one"
    WRONG_DIGEST = 82, "the proposal names another instance than that of the open round", "take it from RoundOpened"
    TOO_MANY_TRIES = 83, "this validator has used its {0} tries in this round", "wait for the next one"
    ALREADY_ACCEPTED = 84, "this validator has an accepted proposal in this round", "wait for the next one"
    POLICY_NAME = 85, "the policy's name has {0} bytes", "use 1..64"
    TASK_INDEX = 86, "task index {0} is out of range, the instance has {1} tasks"
    TASK_TWICE = 87, "task index {0} is there twice", "place every task at most once"
    PAIRS_UNSORTED = 88, "the pairs are not ascending at task index {0}", "sort them"
    SERVER_NOT_IN_ROUND = 89, "server {0} is not in the instance"
    PAIR_NOT_OK = (
        90,
        "task index {0} may not go to server {1}: price, capacity, time, source or an exclusion forbids it",
    )
    ROOM_EXCEEDED = 91, "the plan puts weight {1} on server {0}, which has capacity for {2}"
    VALUE_WRONG = 92, "the claimed value is not the plan's", "recompute it in integers"
    BELOW_FLOOR = 93, "the plan's value {0} gwei is below the floor of {1} gwei that greedy sets"
    DUPLICATE_PLAN = 94, "an equal plan was accepted from server {0}", "nothing to do"

    # Results and audits. A Held is another server's signed statement that it has the sealed result.
    TASK_UNKNOWN = 112, "no task of this offer id is on the ledger, or it has left the state"
    NOT_YOURS = 113, "server {0} is neither this task's executor nor drawn to audit it"
    RESULT_GIVEN = 114, "server {0} has filed for this task already", "nothing to do"
    RESULT_CODE = (
        115,
        "result code {0} is unknown here",
        "executors file 0..8, auditors 0..9, and both 10 or 11 for a stopped run",
    )
    FUEL_OVER = 116, "fuel_used {0} is above the offer's limit {1}"
    HELD_SHORT = (
        117,
        "{0} valid Held by other validators or admitted servers, {1} are needed",
        "spread the sealed result further",
    )
    AUDIT_FORM = (
        118,
        "an executor files cipherDigest, Held of others and the proof of its run",
        "an auditor the last alone",
    )
    FILING_CLOSED = 119, "filing for this task closed at {0}"
    AUDIT_CLOSED = 120, "the audit of this task is over, or this server's deadline for it has passed"
    GRACE_RUNS = 121, "the executor has until {0} to hand over what the audit needs", "keep asking for it"
    CHANNEL_FORM = (
        122,
        "a channel's pack is auditable unless in an environment, is paid from a deposit, names a runtime, and has at most {0} bytes",
    )
    NOT_ABANDONED = (
        123,
        "the task is not a channel's pack that runs although it was cancelled, or this was reported already",
    )
    NOT_REFUTED = 124, "no verified pack has other answers to these calls than a server has signed"
    REFUTED_ALREADY = 125, "server {0} has been fined for this pack, or the time for that ended at {1}"

    # Settlement of a batch of finished tasks. A batch is frozen once its tasks are fixed.
    NO_BATCH = 128, "no batch is frozen", "wait for one"
    WRONG_BATCH = 129, "the frozen batch is {0} and has another hash or number", "recompute it from the state"
    BATCH_CERTIFIED = 130, "batch {0} is certified in this epoch already", "settle it on the chain"

    # Chain facts: events of the contract, which validators attest.
    FACT_GIVEN = 136, "this validator has attested this fact already", "nothing to do"
    FACT_CONFLICT = (
        137,
        "this validator has attested something else for the same place of the chain",
        "that is evidence against it",
    )
    FACT_UNFIT = 138, "the fact does not fit the state: it names an unknown, closed or out-of-range thing"

    # DRAW: a server reveals the next number of its hash chain, which decides the audits of results up to `up_to`.
    BAD_PREIMAGE = 144, "the preimage does not open this server's audit tip", "use the next one of its chain"
    UP_TO = 145, "up_to {0} is not below this block's height {1}", "use the executed height"

    NOT_YOUR_TASK = 152, "only the task's device may cancel or dispute it"
    NOT_OPEN = 153, "the task is no longer open, so it cannot be cancelled"
    NOT_DISPUTABLE = 154, "the task cannot be disputed now", "that is possible only for a short time after its result"

    DISPUTE_UNPAID = (
        155,
        "a wrong dispute of yours left its auditors unpaid",
        "wait until a minute after that task's deadline",
    )

    EVIDENCE_WEAK = 156, "the two items do not convict a server: both signed by one, and never both by a correct one"
    GUILTY_ALREADY = 157, "server {0} stands convicted since block {1}", "nothing to do"

    NOTHING_TO_MOVE = 158, "server {0} has no task that another one could take", "nothing to do"
    ABSENCE_TOLD = 159, "this validator has just reported server {0}", "nothing to do"

    KIND_UNSUPPORTED = 160, "kind {0} is not executed by this version"
    CANCEL_GIVEN = 161, "the task's server has been told to stop already", "nothing to do"

    ADMIT_UNKNOWN = 162, "the ledger knows no registered server {0}", "start its node, which registers, and vote again"

    # Work rounds: races by proof of work for the first turn to publish a batch. A grant is a server's hash power.
    NO_WORK_ROUND = 168, "no work round is open", "the next one opens when a batch freezes"
    WRONG_WORK_ROUND = 169, "the proof is for another work round than {0}, or names another batch or winner before it"
    NO_GRANT = 170, "server {0} has no hash power in work round {1}", "wait for the next one"
    TOO_MANY_HASHES = 171, "try {0} counts {1} ms from now: tries are equally fast for all servers", "wait"
    WORK_WEAK = 172, "the proof is not below the target that a grant of {0} allows", "go on with the next try"
    WORK_GIVEN = 173, "server {0} has a valid proof in work round {1} already", "nothing to do"
    WORK_ORPHANED = 174, "server {0} was faster in work round {1}", "the proof counts as an orphan"

    GRANTS_ROUND = 176, "the grants are for work round {0}", "those for round {1} are taken now"
    GRANTS_MINERS = (
        177,
        "the grants must name each of {0} servers once, by ascending id",
        "take them from WorkRoundOpened",
    )
    GRANT_LIMIT = 178, "server {0} may be granted {1} to {2} by its reputation, not {3}"
    GRANTS_BUDGET = 179, "the grants add up to {0}, the budget is {1}"
    GRANTS_GIVEN = 180, "this validator has proposed grants for work round {0} already", "wait for the next one"
    NOT_THE_POOL = 181, "only the contract's deployer may fund rewards", "use the deployer's key"
    POOL_SPENT = 182, "the voucher covers {0} gwei, {1} gwei are spent already", "sign a larger one"

    # Votes on who sells, and on the preferred policies.
    MAY_NOT_SELL = 184, "the consortium does not let server {0} sell", "ask its validators to approve it"
    SOURCE_BARRED = 185, "the consortium does not let server {0} sell", "upload the input to a live server"
    VALIDATOR_SELLS = 186, "server {0} may sell because it is a validator", "remove it from the validators first"
    WALLET_VOTES = 187, "this validator has {0} undecided votes on wallets", "take one back first"
    ENDORSEMENT_INVALID = 188, "the wallet has not signed the key of server {0} for this consortium", "sign it again"
    FLOOR_RANGE = 189, "floor_bps {0} is above 10,000", "choose one within 0..10,000"
    NO_WORK_ROUNDS = 190, "this consortium has no work rounds", "prefer no policy for grants"

    # The end of a consortium.
    CONSORTIUM_ENDS = (
        192,
        "this consortium ends at {0} s, too soon to pay this task",
        "take your deposit out with `edgora wallet exit`",
    )
    BEYOND_NOTICE = (
        193,
        "the task may be payable {0} ms longer than a notice of the end lasts",
        "choose an earlier deadline",
    )


NOT_EXECUTED = frozenset(
    (LedgerCode.DUPLICATE, LedgerCode.SEQ_GAP, LedgerCode.UNKNOWN_SENDER, LedgerCode.TOO_MANY_LANES)
)
"""The codes of transactions that are on the ledger but were not executed, and so used up no sequence number."""


def _lookup(code: int) -> LedgerCode | Code:
    return LedgerCode(code) if code < Code.NOT_A_SERVER else Code(code)  # NOT_A_SERVER is the lowest `Code`


def code_name(code: int) -> str:
    """Stable name of a receipt's code."""
    try:
        return _lookup(code).name
    except ValueError:
        return f"CODE_{code}"


def refusal_numbers(output: bytes) -> tuple[int, ...]:
    """Decode the numbers in a refused receipt's output. The caller must first strip the leading uint16 kind."""
    try:
        return decode(output, tuple[int, ...]) if output else ()
    except WireError:
        return ()


class _Number(int):
    def __format__(self, form: str) -> str:
        return f"{shown_price(self) if form == 'price' else int(self):,}"


def refusal_sentence(code: int, numbers: tuple[int, ...] = ()) -> str:
    """Return the code's sentence, filled with `numbers`."""
    return str(refusal_trouble(code, numbers))


def refusal_trouble(code: int, numbers: tuple[int, ...] = ()) -> Trouble:
    """Return the code's cause and fix, filled with `numbers`."""
    shown = [*map(_Number, numbers)]
    try:
        template = _lookup(code).trouble
        return Trouble(template.cause.format(*shown), template.fix.format(*shown))
    except ValueError, IndexError:
        return Trouble(f"refused with code {code}")
