"""The sentence for every reason why something is waiting, has ended or was chosen (market.md 7).

A reason is a code with numbers, and only this module turns it into words. The sentences for refused operations are in
`wire.codes`.
"""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import NamedTuple

from edgora.wire.codes import Code, LedgerCode, refusal_sentence
from edgora.wire.market.transactions import Reason
from edgora.wire.troubles import Trouble
from edgora.wire.units import shown_price


class ConsensusWait(NamedTuple):
    """A reason why consensus is waiting: its keyword in /v1/status, and a sentence template with named fields."""

    status: str
    sentence: str


CONSENSUS_WAITS = {
    "idle": ConsensusWait("IDLE", "nothing to order; height {height} is certified"),
    "proposal": ConsensusWait("ORDERING", "waiting for primary {primary} to propose height {height}"),
    "batch": ConsensusWait("ORDERING", "{waiting} transactions wait for the batch delay"),
    "seal": ConsensusWait("ORDERING", "the results of height {height} wait for a header that certifies them"),
    "window": ConsensusWait("ORDERING", "{in_flight} blocks in flight, the window is {window}"),
    "signatures": ConsensusWait("ORDERING", "height {height}: checking transaction signatures"),
    "execution": ConsensusWait(
        "ORDERING", "height {height} names results of {exec_height}, {executed} is executed here"
    ),
    "checkpoint": ConsensusWait("ORDERING", "height {height} is too far above the stable checkpoint {stable}"),
    "prepare": ConsensusWait("PREPARING", "height {height} is being prepared: {have} of {need} votes"),
    "base": ConsensusWait("PREPARING", "view {view} starts by re-proposing height {height}: {have} of {need} votes"),
    "commit": ConsensusWait("COMMITTING", "height {height} is being committed: {have} of {need} votes"),
    "view_change": ConsensusWait("VIEW_CHANGE", "leaving for view {view}: {have} of {need} validators ask for it"),
    "new_view": ConsensusWait(
        "VIEW_CHANGE", "waiting for the new primary {primary} of view {view}, {have} of {need} view changes are here"
    ),
    "syncing": ConsensusWait("SYNCING", "{behind} blocks behind height {target}"),
    "snapshot": ConsensusWait("SYNCING", "fetching the state of height {height}: {have} of {need} buckets"),
    "booting": ConsensusWait("SYNCING", "the log is not read yet"),
    "no_quorum": ConsensusWait("NO_QUORUM", "{connected} of {validators} validators are connected, {need} are needed"),
    "observing": ConsensusWait("OBSERVING", "this replica observes only; height {height}"),
    "first_start": ConsensusWait(
        "FIRST_START",
        "this validator has no log, and asks its peers and the chain whether it voted before; height {height}",
    ),
    "checking": ConsensusWait(
        "CHECKING", "this validator asks its peers and the chain whether its disk was rolled back; height {height}"
    ),
    "lost_log": ConsensusWait(
        "LOST_LOG", "this validator may have lost votes, so it only observes until a new epoch; height {height}"
    ),
    "halted": ConsensusWait("ALARM", "voting has stopped for good at height {height}"),
}
"""What a replica can be waiting for, by the code that it reports."""

# The sentence template of each `Reason.code`. {0}, {1}, ... are the reason's numbers, and {rest} is all but the first.
SENTENCES = {
    # why a task ("it") waits
    "NO_ADVERT": "no server has a live advert",
    "EVERY_ASK_ABOVE_PRICE": "every ask is above its price of {0:,} gwei/Mfuel, the lowest is {1:,}",
    "EVERY_FINE_ASK_ABOVE_PRICE": "every ask is above its price of {0:price} gwei/Mfuel, the lowest is {1:price}",
    "NO_ENGINE": "too few servers could audit it: {0} validators have the same engine for its runtime, {1} are needed",
    "NO_ROOM_YET": "no server has capacity for {0:,} fuel now",
    "ROOM_EXPECTED": "no server has capacity for {0:,} fuel now, the first is expected to have it at {1:unix_ms}",
    "NOTHING_FITS": "no live server may take it: price, time, its source or an earlier failure forbid each",
    "ROUND_OPEN": "round {0} has been open for {1:,} ms, with {2} proposals",
    "NEXT_ROUND": "the next round opens within {0:,} ms",
    "RUNNING": "server {0} has it, and may use up to {2:,} fuel",
    "CANCELLING": "it is cancelled, and server {0} has until {1:unix_ms} to file what the run used",
    "DRAW_AWAITED": "server {0} draws by {1:unix_ms} whether it is audited",
    "DRAW_BY_BLOCK": "the next block after {0:unix_ms} decides by whom it is audited",
    "DISPUTABLE": "its device may dispute the result until {0:unix_ms}",
    "AUDIT": "it is audited by server {rest} until {0:unix_ms}",
    "AUDIT_ENDS": "no live server could be drawn to audit it; this is decided again at {0:unix_ms}",
    "GRACE": "its audit waits for server {rest}, which has until {0:unix_ms} to bring what it owes",
    "BATCH_WAITS": "its receipt is one of {0:,} that wait for a batch, at the latest at {1:unix_ms}",
    "BATCH_BEFORE": "its receipt waits for batch {0} to be settled first",
    "BATCH_FROZEN": "batch {0} is frozen and waits for its certificate",
    "BATCH_ON_ITS_WAY": "batch {0} is certified and waits for the chain",
    "REFUND_AWAITED": "its lock waits for the refund, possible after {0:unix_s}",
    "CHAIN_NOT_SEEN_SINCE": "the validators have not seen the chain since {0:unix_ms}",
    "NOT_ORDERED": "not ordered yet: {0} of {1} votes",
    "INPUT_NOT_FETCHED": "its input is not fetched yet: {0:,} of {1:,} bytes",
    "RESULT_HELD": "its result is held by {0} of {1} servers",
    "PACED": "it is paced to {0:,} fuel/s, its device's share of this server, which advertises {1:,} a slot",
    "PACED_FULL": "it is paced to the advertised {0:,} fuel/s: its device's share, {1:,}, is more than a slot gives",
    "PACED_UP": "it is paced to {0:,} fuel/s: at its device's share, {1:,}, it would not be filed in time",
    # how a task ended
    "SETTLED": "paid by batch {0}",
    "EXPIRED": "expired: no server could have met the deadline of {0:unix_ms} any more at {1:unix_ms}",
    "DISPLACED": "dropped from a full table: with {0:,} open tasks, its account had the most for its deposit",
    "CANCELLED": "cancelled by its device",
    "DONE_LATE": "late: server {0} was done {1:,} ms after the deadline",
    "DEADLINE_SHORT": "late: its deadline left server {0} less time than a busy server may take; set a later one",
    "ENGINE_CHANGED": "server {0} changed its engine",
    "NOT_REPEATABLE": "disputed: {1} auditors gave up its run after several times the processor time that server {0} had",
    "UNVERIFIABLE": "too few servers still have the engine of server {0} to verify its result, so it runs again",
    "OUTVOTED": "other servers agree on another native result than that of server {0}, so it runs again",
    "RESULTS_DIFFER": "disputed: its native result differs between server {0} and the few others that can run it, nobody is charged",
    "STOP_REFUTED": "disputed: server {0} stopped it as slow, and the auditors found that it is not",
    "NOTHING_FILED": "late: server {0} filed nothing in time",
    "OVERDUE": "server {0} filed nothing in the time that it needed",
    "HANDED_OVER": "server {0} was stopped, and gave it back",
    "ABSENT": "server {0} went away",
    "NO_KEY": "disputed: {1} auditors did not get input, key, files or module from server {0}",
    "NO_VERDICT": "disputed: the audit of server {0}'s result came to no verdict, nobody is charged",
    "AUDIT_OWED": "disputed: server {rest} did not audit the result of server {0} within the grace, nobody is charged",
    "STANDSTILL": "the ledger stood still while server {0} had it, which is not that server's fault",
    "LOST_DISPUTE": "disputed: the auditors found another result than server {0}",
    "UNPAYABLE": "batch {0} could not be paid: voucher, deposit or lock had run out",
    "WALL": "failed: server {0} ran out of wall time",
    "BAD_INPUT": "failed: server {0} could not open the input",
    "BAD_MODULE": "failed: server {0} could not load the module",
    "UNAVAILABLE": "failed: server {0} could not fetch input or module, or run that module",
    # why a server did not get the task
    "EXCLUDED": "a rule kept server {0} from the task; this node has not recorded which",
    "FINE_ASK_ABOVE_PRICE": "its ask of {0:price} is above the price of {1:price} gwei/Mfuel",
    "SOURCE_NOT_LIVE": "source {0} has no live advert, so nothing is known of its uplink",
    "ASK_ABOVE_PRICE": "its ask of {0:,} is above the price of {1:,} gwei/Mfuel",
    "TOO_SLOW": "it would be done at {0:unix_ms}, after the deadline of {1:unix_ms}",
    "NO_ROOM": "it had too little capacity free for the task",
    "LESS_VALUE": "worth {0:,} gwei there, {1:,} gwei where it went",
    "ROOM_TAKEN": "the plan gave its free capacity to other tasks",
    "NOT_CHOSEN": "worth {0:,} gwei there, the winning plan left it out",
    # how an allocation round ended
    "WORTH_MORE": "worth {0:,} gwei, the built-in greedy {1:,}",
    "AS_GOOD": "worth no more than the built-in greedy's {0:,} gwei, but it places more tasks",
    "PREFERRED": "the consortium prefers its policy: worth {0:,} gwei, the built-in greedy {1:,}",
    "EQUAL_TO_GREEDY": "greedy counts as first: no accepted proposal, of {0}, is worth more than its {1:,} gwei",
    "PROPOSALS_REFUSED": "each of {0} proposals was refused",
    "PROPOSALS_LATE": "every proposal, {0} in all, was ordered after the round had closed",
    "NO_PROPOSAL": "no proposed plan reached the ledger before the round closed",
    "UNBEATABLE": "no plan could be worth a thousandth more than the built-in greedy's {0:,} gwei",
    # reputation in work rounds
    "TRUST_KEPT": "took {0:,} ms, {1:,} ms were desired",
    "TRUST_LOST": "late or wrong, which counts as {0:,} ms where {1:,} ms were desired",
    # why a batch was formed
    "FULL": "{0:,} ended tasks waited",
    "AGE": "the oldest of {0:,} ended tasks had waited long enough",
    "EXPIRY": "the money behind one of {0:,} ended tasks was about to expire",
    "IDLE": "nothing else was under way, {0:,} ended tasks waited",
    "WORTH": "settling {0:,} ended tasks costs at most a tenth of what they pay",
    "TOO_LARGE": "it is empty, and replaces a batch of {0:,} gas: the chain has capacity for {1:,}",
}
_CAME_LAST = "it comes last, because "
CAUSE_SENTENCES = {
    "BOUND": "the task may run only on its source",
    "FAILED_IT": "an earlier attempt at this task has ruled it out",
    "UNTRUSTED": "this task may run only on validators and admitted servers",
    "LACKS_RUNTIME": "it does not offer the task's runtime",
    "TOO_LARGE": "the task is beyond its limits",
    "BANNED": "it has lately failed a task that came from the same source",
    "BANNED_DIFFERED": "its result for an earlier task of this user has lately differed from that of the others",
    "BANNED_SLOW": "it has lately taken far longer than another server for two tasks of this user",
    "LAST_LATE": _CAME_LAST + "it was late",
    "LAST_ABSENT": _CAME_LAST + "the validators missed it",
    "LAST_LOST_AUDIT": _CAME_LAST + "it lost an audit",
    "LAST_UNPROVEN": _CAME_LAST + "it is new, and other new servers have failed",
    "LAST_ATTEMPT": "a task's last attempt goes to validators and admitted servers",
    "SLOW_ADVERT": "its advert would allow it far more time than any trusted server's",
    "NOT_NEAREST": "a channel goes to the nearest server that has capacity",
    "NOT_SOURCE": "a short call stays on the server that its user sent it to, unless that is busy or slow",
    "UNREACHED": "the validators get no answer at its URL",
    "FULL": "it was full with other tasks",
    "FULL_TAKEN": "the plan has filled it with other tasks",
    "CLAIMED": "other tasks of this round came first for its free capacity",
    "RESERVED": "its capacity was reserved for a task that had waited longer",
    "ENDS_LATER": "the task would have ended later there",
    "FUEL": "the task needs {0:,} fuel, and it had capacity for {1:,}",
    "FUEL_TAKEN": "the task needs {0:,} fuel, and the plan left it capacity for {1:,}",
    "MEMORY": "the task needs {2:,} MiB of memory, for which it had no capacity free",
    "MEMORY_TAKEN": "the task needs {2:,} MiB of memory, for which the plan left it no capacity",
    "CORE": "it had no core free for a long run",
    "CORE_TAKEN": "the plan gave its free cores to other tasks",
}
"""The one cause behind EXCLUDED, NO_ROOM or ROOM_TAKEN, by the reason's subject (`market.obstacles`)."""
_CODES_WITH_CAUSES = frozenset(("EXCLUDED", "NO_ROOM", "ROOM_TAKEN"))
STANDING_SENTENCES = {
    "LATE": "one of its tasks was late",
    "REOPENED": "one of its tasks went back to OPEN",
    "DRAW_MISSED": "it missed a draw",
    "AUDIT_MISSED": "it missed an audit",
    "OWES": "it owes its auditors what they need to repeat a run",
    "FINED": "its recent fines have reached a tenth of its stake",
    "DONE": "a task done in time",
    "RAISED": "a quorum raised the credit of all servers",
    "RECOVERED": "ten minutes without a fault",
    "GUILTY": "as a validator it signed contradictory messages",
    "WALL": "it ran out of wall time",
    "LOST_DISPUTE": "a verdict stands against what it filed",
    "CHAIN_NOT_SEEN_SINCE": "the validators have not seen the chain yet",
    "NEXT_ROUND": "the next round is due, and waits for a block",
}
"""The sentences for changes of a server's standing, or of its credit: the fuel that it may hold at once.

These reasons have no numbers.
"""
_LAST = "it comes last until {0:unix_ms}, because "
_HINDRANCES = {
    "NOT_BONDED": Trouble(
        "it has no bonded stake", "a registration counts once its block is final, and unbonding is for good"
    ),
    "NOT_APPROVED": Trouble(
        "the consortium has not approved it",
        "ask the validators to run `edgora consortium sellers --approve` with its number or its wallet",
    ),
    "REMOVED": Trouble(
        "a quorum has removed it", "unbond it to get its stake back, or ask the validators to approve its number"
    ),
    "NO_ADVERT": Trouble("it has filed no advert", "start its node"),
    "WITHDRAWN": Trouble("it has withdrawn its advert", "start its node, or ask that node with `edgora doctor`"),
    "ADVERT_EXPIRED": Trouble("its advert expired at {0:unix_ms}", "start its node"),
    "ADVERT_AWAITED": Trouble(
        "it has failed since its last advert", "its node files a new one once it owes its auditors nothing"
    ),
    "FINED_OUT": Trouble(
        "its fines have reached a tenth of its stake, so it gets no work until {0:unix_ms}",
        "check its hardware and its runtimes",
    ),
    "ENDS": Trouble("the consortium ends at {0:unix_s}", "from then on, `edgora server stake` takes each stake out"),
    "LAST_LATE": Trouble(
        _LAST + "it was late (recent faults: {1})", "check that it has the cores and memory that it sells"
    ),
    "LAST_ABSENT": Trouble(
        _LAST + "the validators missed it (recent faults: {1})", "check its network, and stop it by SIGTERM"
    ),
    "LAST_LOST_AUDIT": Trouble(_LAST + "it lost an audit (recent faults: {1})", "check its hardware and its runtimes"),
    "LAST_UNPROVEN": Trouble(_LAST + "it is new and other sellers have failed (recent faults: {1})", "keep it running"),
    "LAST_UNREACHED": Trouble("it comes last, because the validators get no answer at its URL", "open its REST port"),
}
"""Why a server gets no work, or only what the others leave, and what to do."""
HINDRANCE_SENTENCES = {code: str(trouble) for code, trouble in _HINDRANCES.items()}
SKIPPED_SENTENCES = {
    "SUPERSEDED": "round {1} was open already when it came to round {0}",
    "LATE_ARRIVAL": "it heard of the round {1:,} ms after it was sent, {2:,} ms were allowed for everything",
    "BUSY": "it had been busy with an earlier round for {1:,} ms",
    "LATE": "it had no answer within {1:,} ms",
    "EMPTY": "none of {1} tasks fits any of {2} servers",
    "BELOW_FLOOR": "its plan is worth {1:,} ppm of the built-in greedy's, {2:,} ppm are needed",
    "NOT_ALLOWED": "its plan breaks a rule of the round",
    "FAILED": "it failed",
    "SEEN_LATE": "this node saw the round {1:,} ms after its end",
    "ROUND_OVER": "its plan came when the round was over",
    "NOT_SENT": "its plan was not sent, since the ledger would refuse it",
}
"""The sentences for why an allocator made no proposal. The first number is the round.

The last three reasons come from the node, the others from the allocator.
"""


NODE_REASON_CODES = ("NOT_ORDERED", "INPUT_NOT_FETCHED", "RESULT_HELD", "PACED", "PACED_FULL", "PACED_UP")
"""The codes in SENTENCES that come from a node, not from the market. They describe what only one server can see."""


def reason_sentence(reason: Reason) -> str:
    """Return the reason as a sentence."""
    code, numbers = reason.code, reason.numbers
    if code in _CODES_WITH_CAUSES and reason.subject in CAUSE_SENTENCES:
        return _fill(CAUSE_SENTENCES[reason.subject], reason)
    # Some codes are in both tables. For those, STANDING_SENTENCES applies if the reason has no numbers.
    template = SENTENCES.get(code) if numbers else (STANDING_SENTENCES.get(code) or SENTENCES.get(code))
    template = template or HINDRANCE_SENTENCES.get(code)
    if template is not None:
        return _fill(template, reason)
    refusal = Code.__members__.get(code) or LedgerCode.__members__.get(code)
    return _raw_text(reason) if refusal is None else refusal_sentence(refusal, numbers)


def reason_trouble(reason: Reason) -> Trouble:
    """Return a server's hindrance as cause and fix. Any other reason has only a cause."""
    if (template := _HINDRANCES.get(reason.code)) is None:
        return Trouble(reason_sentence(reason))
    return Trouble(_fill(template.cause, reason), _fill(template.fix, reason))


def skipped_sentence(reason: Reason) -> str:
    """Return the sentence for why an allocator made no proposal. `reason.subject` names the policy or failure."""
    template = SKIPPED_SENTENCES.get(reason.code)
    if template is None:
        return reason_sentence(reason)
    text = _fill(template, reason)
    return f"{text}: {reason.subject}" if reason.code in {"FAILED", "NOT_SENT"} else text


class _Number(int):
    """An integer with extra format specs: `unix_ms` and `unix_s` show a UTC date and time, `price` a fine price."""

    def __format__(self, form: str) -> str:
        if form == "price":
            return f"{shown_price(self):,}"
        if form not in {"unix_ms", "unix_s"}:
            return super().__format__(form)
        try:
            since_epoch = timedelta(seconds=self) if form == "unix_s" else timedelta(milliseconds=self)
            return f"{datetime(1970, 1, 1, tzinfo=UTC) + since_epoch:%Y-%m-%d %H:%M:%S} UTC"
        except OverflowError:  # a deadline after the year 9999
            return f"{self:d}"


_GWEI = 10**9
_WORTH_CODES = frozenset(
    ("LESS_VALUE", "NOT_CHOSEN", "WORTH_MORE", "AS_GOOD", "PREFERRED", "EQUAL_TO_GREEDY", "UNBEATABLE")
)
"""The reasons whose numbers end with `worth_numbers`."""


def worth_numbers(*wei: int) -> tuple[int, ...]:
    """Return values in whole gwei. If that would hide what they are, the same values in wei follow."""
    gwei = tuple(value // _GWEI for value in wei)
    return (*gwei, *wei) if any(wei) and all(0 <= value < 10 for value in gwei) else gwei


def _fill(template: str, reason: Reason) -> str:
    """Format a template. Its field {rest} lists all numbers but the first."""
    numbers: list[int | str] = [*map(_Number, reason.numbers)]
    if reason.code in _WORTH_CODES and (wei := reason.numbers[template.count("{") :]):
        is_tiny = max(wei) < _GWEI // 1_000  # clients and the board show such amounts in wei
        template = template.replace(":,}", "}").replace(" gwei", " wei" if is_tiny else " gwei")
        numbers[-2 * len(wei) :] = (f"{value:,}" if is_tiny else f"{Decimal(value) / _GWEI:f}" for value in wei)
    try:
        return template.format(*numbers, rest=", ".join(map(str, reason.numbers[1:])))
    except IndexError:
        return _raw_text(reason)


def _raw_text(reason: Reason) -> str:
    """Return the raw code and numbers of a reason that this release cannot word, e.g. one from another release."""
    return f"{reason.code} {reason.numbers}"
