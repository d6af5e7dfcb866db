"""The rules by which replicas execute a block, as one record for each version.

A consortium starts with the version in its genesis document. It switches to a newer version at a height that a quorum
of its validators approved. Blocks below that height keep their results. So every change to execution results is a new
field of `RuleSet` that a new version turns on. Only the state machine reads the fields up to `WORKING_VERSION`, because
a stored ledger must replay. Everything else takes those rules for granted.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from edgora.wire.errors import OldRules, Refused
from edgora.wire.ledger.blocks import Kind
from edgora.wire.troubles import Trouble


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleSet:
    """One version of the rules (market.md 12). The defaults are those of version 1."""

    changes: str
    """What this version changed, for the operators who approve it."""
    last_kind: Kind = Kind.CANCEL
    """A block holds no transaction of a later kind: nodes of an earlier release would not vote for it."""

    # ---- version 2

    proofs_of_runs: bool = False
    """Executor and auditors prove that they ran the task."""
    patient_audits: bool = False
    """A missing key counts only after a second draw, which lasts a minute and may select the same auditors."""
    live_draws: bool = False
    """A draw selects among live servers only."""
    deterrent_fines: bool = False
    """Fines follow what a lie can gain, and small stakes raise the audit rate. A missing key and an idle auditor cost too."""
    dispute_window: bool = False
    """A result that is not drawn stays DONE until its UE has had time to dispute it."""
    withheld_inputs: bool = False
    """A source that does not forward an input gets neither the task nor its fee."""
    evidence: bool = False
    """Evidence against a validator is executed, and not only ordered."""
    instant_rounds: bool = False
    """A round closes at once if greedy's plan cannot be beaten."""
    short_retention: bool = False
    """Ended tasks leave the state a minute after their deadline."""
    any_server_ids: bool = False
    """The number of live servers is limited, and no longer their ids."""
    changing_validators: bool = False
    work_rounds: bool = False

    # ---- version 3

    long_forms: bool = False
    """Long offers, and adverts with terms."""
    timed_runs: bool = False
    """An assigned task has a `Run`. Slow runs, cancelling and verifying depend on that record."""
    engine_changes: bool = False
    """Nobody is blamed for work that another engine made impossible."""
    exact_pool: bool = False
    """The reward shares a section with the deployer's tasks, and can leave the pool with a shortfall."""
    measured_gas: bool = False
    """Fees and the size of batches follow what validators measure, and a batch that is too large is withdrawn."""
    policy_bytes: bool = False
    """The name of a refused policy is cut by bytes, and not by characters."""

    # ---- version 4

    environments: bool = False
    """Native Python is paid by its signed time, runs only on servers that count, and gets nobody fined."""
    admission: bool = False
    """Only validators and admitted servers witness, audit, hold results, run verified tasks and count towards f + 1."""
    grace: bool = False
    """An audit without a verdict gets a last draw, in which servers have up to half an hour to bring what they owe."""
    fines_follow_asks: bool = False
    """The least fine follows the validators' asks, and `audit_pay` only caps it."""
    prompt_rounds: bool = False
    """Where one policy alone decides, a round closes with its answer, and the next one does not wait."""
    standstills: bool = False
    """The time in which the ledger made no block counts against no server."""
    timings_spare_stakes: bool = False
    """What may follow from a host's speed costs no stake: a refuted claim, or a stop that cannot be repeated exactly."""
    hand_overs: bool = False
    """An executor that has withdrawn its advert gives a task back without blaming the source."""
    second_fetches: bool = False
    """An executor that did not get the input keeps the task once, for the UE to bring it. So no source picks the executor."""
    free_late_retries: bool = False
    """A run that began late, because an earlier server lost the task, is not paid if its deadline stops it."""
    audits_what_few_can_run: bool = False
    """If too few servers can run a task to convict a liar, its result is always audited, so that no lie is paid."""
    channels: bool = False
    """A task may be a pack whose calls go straight to its executor."""
    even_draws: bool = False
    """A draw starts at neither executor nor source, whose neighbour would get their share of the paid audits."""

    # ---- version 5

    paid_audits: bool = False
    """An executor pays the auditors of its sampled results, and the least fine pays for the runs that convict a liar."""
    packs_give_way: bool = False
    """Packs are placed in turns and whatever they bid, and leave room for the tasks that wait."""
    hand_backs: bool = False
    """A crowded executor may stop the call of a pack unasked, and is paid for the pack."""
    soonest_servers: bool = False
    """A task goes to one of the servers on which it would end about soonest."""
    contained_failures: bool = False
    """A task that cannot be run leaves its server live. A ban only counts as a delay, and only for that task's user."""
    shared_tasks: bool = False
    """A task may be several calls of one user, each with its own limits and proof."""
    several_cores: bool = False
    """A native task may buy several cores of one server, and then takes a seat for each."""

    # ---- version 6

    searches_every_block: bool = False
    """Whether a round opens follows from the state alone, and not from what the search of an earlier block found."""
    blank_unconfirmed_leaves: bool = False
    """The leaf of a task with VERIFY has a result's digest only if f + 1 servers have filed that result."""
    accounts_take_turns: bool = False
    """Scarce room goes to the account that holds least, and a full table drops a task of the one that has most."""
    measured_time: bool = False
    """Native work is paid by the time that it took, and a shared task ends before a call that would make it slow."""
    owing_pays_in_full: bool = False
    """All results of an executor that owes its auditors something are audited, and that does not lower their pay."""

    # ---- version 7

    standings: bool = False
    """A server with a recent fault comes last, and a task that a stranger has failed goes to a member."""
    bounded_search: bool = False
    """A block examines a limited number of waiting tasks, and the account that was served longest ago goes first."""
    members_only: bool = False
    """An offer may keep its task from all servers but validators and admitted ones."""
    shared_preference: bool = False
    """Validators may propose equal plans of a sole policy, and f + 1 of its plans close a round."""
    permits: bool = False
    """The founders, and later a quorum, decide who may sell."""

    # ---- version 8

    preferred_duplicates: bool = False
    """The plan of a preferred policy is accepted although a rival has proposed an equal one."""
    turns_under_preference: bool = False
    """Once a task is overdue, accounts take turns under a preferred policy too. The policy still chooses the servers."""

    # ---- version 9

    endings: bool = False
    """The ledger knows when the contract ends, and admits no task that could become payable after that."""
    daily_fine_limit: bool = False
    """Fines count against a limit for a day, and a server that has used it up gets no work."""
    leavers_may_stay: bool = False
    """A validator that is leaving or was fined may stay in the next set, so that several can be replaced in turn."""
    recovery: bool = False
    """A validator can ask for a new epoch to get its vote back. A restart moves older rules to the first that have this."""
    lazy_blocks: bool = False
    """A seal or a timer that nobody waits for gets no block of its own soon. Earlier backups would suspect the primary."""

    # ---- version 10

    prefers_source: bool = False
    """A short call that asks for it goes to its source if that is among the servers on which it would end about soonest."""
    large_batches: bool = False
    """Where gas has a price, a batch waits for thousands of tasks, or until no more fit."""

    # ---- version 11

    checkers: bool = False
    """The block that assigns a verified task names f servers that run it too, so a verified call can be a short call."""
    few_verify_natively: bool = False
    """f + 1 servers of a variant suffice to verify a native task. If so few differ, it is free."""
    crashes_spare_stakes: bool = False
    """Auditors' lack of an input costs no stake where silence hides no lie: in a verified task."""
    faults_lower_reputation: bool = False
    """A lost audit or a late task counts as slower than the server's own record, however slow that is."""
    private_modules: bool = False
    """A user's module serves only accounts that have uploaded it. Nodes of 0.9.0 could not fetch it, or would give it away."""
    caller_time: bool = False
    """The sandbox's clock starts at the time that a task's input names, if the task was opened under this rule."""

    # ---- version 12

    compared_prints: bool = False
    """A server that repeats a native task may file the digests of what it printed, for the user to compare."""
    user_bans: bool = False
    """Bans and late checkers are kept for each user. A server that differs or is far slower than another gets a ban."""
    lean_transfers: bool = False
    """Every node takes raw uploads and request sockets, and SHA-256 as the digest of a large input. No block changes."""

    def has_kind(self, kind: int) -> bool:
        return 1 <= kind <= self.last_kind


_FIRST = RuleSet(changes="The rules of the first release.")
_SECOND = replace(
    _FIRST,
    changes="A round of allocation closes in the block that opens it if no plan can be worth a thousandth more than the "
    "built-in one. "
    "Ended tasks leave the state a minute after their deadline; nodes keep them in their archives. "
    "Auditors compare what was sealed to the user, too, and prove that they ran the task. "
    "A second draw of auditors waits a minute for an executor that was away, not as long as the longest audit. "
    "A fine follows what the lie could gain; where stakes are small, more is audited. "
    "A user can dispute a result before it is paid. "
    "Evidence against a validator is executed, and it gets no more work. "
    "Tasks of a server that went away go to others as soon as enough validators miss it. "
    "A source that does not forward an input gets neither the task nor its fee. "
    "Validators can be replaced by others, and servers' numbers may pass 63. "
    "A consortium can have work rounds: proof of work finds who may publish a batch first.",
    last_kind=Kind.ABSENT,
    proofs_of_runs=True,
    patient_audits=True,
    live_draws=True,
    deterrent_fines=True,
    dispute_window=True,
    withheld_inputs=True,
    evidence=True,
    instant_rounds=True,
    short_retention=True,
    any_server_ids=True,
    changing_validators=True,
    work_rounds=True,
)
_THIRD = replace(
    _SECOND,
    changes="A longer offer names a runtime, files and processor time, and allows minutes and gigabytes. "
    "Prices and asks have three decimals. "
    "Adverts list cores, memory, limits and runtimes; an engine counts while enough validators have it. "
    "Memory is allocated, and long tasks leave capacity for short ones. "
    "A run that is slow for its fuel is paid by its time if auditors find the same. "
    "A running task can be cancelled, and a user can have a result verified. "
    "Validators measure gas on the chain: fees and the size of batches follow it, and one too large is withdrawn. "
    "A quorum can raise the credit of servers as far as their stakes cover.",
    last_kind=Kind.GAS,
    long_forms=True,
    timed_runs=True,
    engine_changes=True,
    exact_pool=True,
    measured_gas=True,
    policy_bytes=True,
)
_FOURTH = replace(
    _THIRD,
    changes="Only validators, and servers that a quorum has admitted, audit and count towards a verdict. "
    "An executor that owes its auditors something gets no work, and is fined only after a grace of up to half an hour. "
    "The least fine follows the asks. "
    "Channels answer calls in one round trip, and file them in packs. "
    "Where a policy is preferred without a floor, a round closes with its answer. "
    "Validators can approve native environments, whose tasks pay for their signed time. "
    "A task that few servers can run is always audited. "
    "A server that stops hands its tasks over. "
    "An executor whose source withholds the input can get it from the user. "
    "A missed deadline is free if an earlier server had lost the task. "
    "A server that was slow, busy or away pays nothing, and a standstill of the ledger makes no server late.",
    last_kind=Kind.REFUTE,
    channels=True,
    admission=True,
    environments=True,
    grace=True,
    fines_follow_asks=True,
    prompt_rounds=True,
    standstills=True,
    timings_spare_stakes=True,
    hand_overs=True,
    second_fetches=True,
    free_late_retries=True,
    audits_what_few_can_run=True,
    even_draws=True,
)
_FIFTH = replace(
    _FOURTH,
    changes="Auditors of sampled results are paid out of their executors' earnings. "
    "The packs of channels are placed in turns, and leave room for tasks that wait. "
    "A crowded server can give a channel's call back, and is paid for the answers before it. "
    "Within its price, a task goes to a quick and idle server before a slow, busy or unreachable one. "
    "A task that cannot be run keeps no other user's tasks from a server. "
    "Calls that a user makes at the same time can share a task. "
    "A native task can buy several cores.",
    last_kind=Kind.UNREACHED,
    soonest_servers=True,
    contained_failures=True,
    paid_audits=True,
    packs_give_way=True,
    hand_backs=True,
    several_cores=True,
    shared_tasks=True,
)
_SIXTH = replace(
    _FIFTH,
    changes="Every block looks for tasks that can be placed. A verified task shows the chain only a confirmed result. "
    "When room is scarce, accounts take turns. Native work pays for its measured time. "
    "A slow call does not stop the others in its shared task. "
    "An executor that keeps auditors waiting pays its other audits in full.",
    owing_pays_in_full=True,
    accounts_take_turns=True,
    measured_time=True,
    searches_every_block=True,
    blank_unconfirmed_leaves=True,
)
_SEVENTH = replace(
    _SIXTH,
    changes="A server that was late, absent or lost an audit comes last for a while, and a task that a seller has failed "
    "goes to a validator or an admitted server. A user can keep a task from all other servers. "
    "Accounts get their turns whatever others offer, and a block's cost does not grow with the queue. "
    "A quorum decides who may sell, and which policies are preferred. Rounds of a sole policy need no server 0.",
    last_kind=Kind.PREFER,
    shared_preference=True,
    permits=True,
    standings=True,
    bounded_search=True,
    members_only=True,
)
_EIGHTH = replace(
    _SEVENTH,
    changes="A preferred policy wins even if a rival has proposed the same plan first. "
    "Once a task has waited two seconds, accounts take turns under a preferred policy too, unless the servers are paced.",
    preferred_duplicates=True,
    turns_under_preference=True,
)
_NINTH = replace(
    _EIGHTH,
    changes="A consortium that ends takes no task that it could not pay. "
    "A server that has been fined a tenth of its stake gets no work for a day. "
    "Several validators that are leaving can be replaced one after the other. "
    "A restored validator gets its vote back at a new epoch. "
    "A task takes about half as many blocks.",
    lazy_blocks=True,
    recovery=True,
    endings=True,
    daily_fine_limit=True,
    leavers_may_stay=True,
)
_TENTH = replace(
    _NINTH,
    changes="A short call can ask to run on the server that its user sent it to, if that takes its price and is not busy or slow. "
    "Where gas has a price, a batch shares it among up to 2,000 tasks instead of 100.",
    prefers_source=True,
    large_batches=True,
)
_ELEVENTH = replace(
    _TENTH,
    changes="The servers that check a verified task run it at the same time as its executor. "
    "Two alike servers of four can verify a native task. "
    "An executor that is down when a verified task is audited comes last, and is not fined. An absent auditor is replaced. "
    "A lost audit or a late task always lowers a server's reputation. "
    "A user's own module goes only to servers that have a duty for it, and runs only for accounts that have uploaded it. "
    "The clock of a program or script starts at its caller's time.",
    checkers=True,
    few_verify_natively=True,
    crashes_spare_stakes=True,
    faults_lower_reputation=True,
    private_modules=True,
    caller_time=True,
)
_TWELFTH = replace(
    _ELEVENTH,
    changes="Users can compare what a native function has printed on each of its servers. "
    "A server that keeps a user waiting, by a false check or a slow run, comes last for that user at that source. "
    "Inputs travel as raw bytes, and large ones are hashed with SHA-256.",
    compared_prints=True,
    user_bans=True,
    lean_transfers=True,
)
_IN_ORDER = _FIRST, _SECOND, _THIRD, _FOURTH, _FIFTH, _SIXTH, _SEVENTH, _EIGHTH, _NINTH, _TENTH, _ELEVENTH, _TWELFTH
_RULES = dict(enumerate(_IN_ORDER, start=1))

VERSIONS: Mapping[int, str] = {version: rules.changes for version, rules in _RULES.items()}
"""What each version changed."""

NEWEST_VERSION = max(VERSIONS)

WORKING_VERSION = 10
"""The oldest rules under which this release runs tasks. Below them, a node executes blocks and approves these."""


def rules_of(version: int) -> RuleSet:
    """Return a version's rules. A client can meet a version that is newer than its release, and gets the newest."""
    return _RULES[min(version, NEWEST_VERSION)]


def check_version(version: int, height: int = 0) -> None:
    """Raise Refused if this release does not support `version`, which applies from `height` on."""
    if version not in VERSIONS:
        raise Refused(
            f"from block {height} on, this consortium follows version {version} of the rules; this release knows "
            f"versions 1 to {NEWEST_VERSION}",
            field="version",
            fix=f"install the newest release of Edgora; version {version} must be one that it knows",
        )


def check_working(version: int) -> None:
    """Raise OldRules if a consortium that follows `version` can take no task."""
    if version < WORKING_VERSION:
        raise OldRules(
            f"this consortium follows version {version} of the rules, and new tasks need version {WORKING_VERSION}",
            field="rules",
            fix="try again once its operators have upgraded their nodes",
        )


def rules_trouble(version: int, height: int | None = None) -> Trouble | None:
    """Return what an operator should know if a ledger follows `version`, or None if that is new enough.

    A node at `height` 0 knows only the version of the genesis document, which the ledger may have left long ago.
    """
    if version >= WORKING_VERSION or height == 0:
        return None
    return Trouble(
        f"the ledger follows version {version} of the rules, and this release works only from version {WORKING_VERSION} on",
        "run this release on a quorum of validators, which then approve that version by themselves",
    )
