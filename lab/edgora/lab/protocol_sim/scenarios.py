"""Short simulations that drop exactly the messages that make a view change hard (ledger.md 19).

Random loss almost never produces these cases. A scenario has three to six views, and each view has a `Stage`. The stage
says which replicas receive the votes of each height, which are cut off, and which restart. After `STAGE_MS`, all
proposals and votes of the view are dropped, which forces a view change. At the end the network heals, the withheld
messages may arrive, and the chain and the clients' answers are checked as after a long run.

The victim is the replica that a scenario singles out. Twins are two machines that run with one Byzantine key.
"""

import random

import msgspec

from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.machines.transport import Envelope
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import KeyRegistry, StubRegistry
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.load import CounterLoad
from edgora.lab.protocol_sim.world import Report, World
from edgora.ledger.config import Params
from edgora.wire.ledger import pbft

HEIGHTS = 4
"""The number of relative heights that a stage distinguishes. Votes for higher ones use the mask of the last."""

STAGE_MS = 40
"""The time for which the proposals and votes of a view can be delivered."""

TIMEOUT_MS = 100
"""The view timeout."""
LIMIT_MS = 6_000
"""The maximum virtual time that a scenario waits for its last view before it heals."""


class Stage(msgspec.Struct, frozen=True, array_like=True):
    """The delivery rules for one view. Masks are bit sets of replica indices.

    Heights are relative: 0 is the block above the shortest chain of a correct replica when the view starts.
    """

    txs: int
    """The number of transactions that are pending when the view starts."""
    propose_up_to: tuple[int, ...]
    """For each receiver, the number of heights whose proposals it receives."""
    prepare_to: tuple[int, ...]
    """For each height, the mask of the replicas that receive PREPARE votes."""
    commit_to: tuple[int, ...]
    """For each height, the mask of the replicas that receive COMMIT votes."""
    cut: int
    """The replicas that are cut off during the first `STAGE_MS` of the view."""
    mute: int
    """The replicas that are cut off after that, during the view change."""
    new_view_to: int
    """The replicas that receive the NEW_VIEW that starts this view."""
    view_change_to: int
    """The replicas that receive VIEW_CHANGE messages during this view."""
    sync: bool
    """Whether catch-up messages are delivered during this stage."""
    restart: int
    """The replicas that crash and restart when the next view starts."""
    twin_sides: int
    """The mask of the peers that each twin talks to (see `transport.twin_talks_to`)."""


class Scenario(msgspec.Struct, frozen=True, kw_only=True):
    number: int
    n: int
    """The number of validators."""
    window: int
    """The maximum number of uncommitted blocks that a primary may have in flight."""
    stages: tuple[Stage, ...]
    byzantine: int | None
    """The index of the validator that misbehaves as `behaviours` says, if any."""
    behaviours: tuple[str, ...]
    block_txs: int
    late: bool
    """Whether the withheld messages are delivered after healing."""
    load_first: bool
    """Whether a few blocks are committed before the first stage starts."""


def _draw_mask(rng: random.Random, n: int, victim: int) -> int:
    """Return a random mask of receivers. It often holds only `victim`, the replica to single out, or all but it."""
    everyone = (1 << n) - 1
    single = 1 << (victim if rng.random() < 0.6 else rng.randrange(n))
    return rng.choice((0, single, single, everyone & ~single, everyone, everyone, rng.randrange(1 << n)))


def _draw_stage(rng: random.Random, n: int, victim: int, was_alone: bool) -> Stage:
    """Draw a stage. `was_alone` says that some votes of the previous stage reached only the victim."""
    everyone = (1 << n) - 1
    last_height = rng.choice((0, 0, 1)) if was_alone else rng.randrange(HEIGHTS)  # no votes pass above it
    # The top one to three heights are critical: they share one pair of masks. Lower votes are delivered more often.
    first_critical = last_height + 1 - rng.choice((1, 1, 2, 2, 3))
    prepare_mask = everyone if was_alone and rng.random() < 0.6 else _draw_mask(rng, n, victim)
    commit_mask = _draw_mask(rng, n, victim) if rng.random() < 0.6 else 0
    prepare, commit = [0] * HEIGHTS, [0] * HEIGHTS
    for height in range(last_height + 1):
        if height < first_critical:
            prepare[height] = everyone if rng.random() < 0.9 else _draw_mask(rng, n, victim)
            commit[height] = everyone if rng.random() < 0.4 else _draw_mask(rng, n, victim)
        else:
            prepare[height], commit[height] = prepare_mask, commit_mask
    propose = [last_height + 1 if rng.random() < 0.85 else rng.randint(0, HEIGHTS) for _ in range(n)]
    cut = mute = 0
    if rng.random() < (0.7 if was_alone else 0.2):
        cut = 1 << (victim if rng.random() < 0.9 else rng.randrange(n))
    if 1 << victim in {prepare_mask, commit_mask}:  # some votes of the critical heights reach only the victim
        mute = 1 << victim if rng.random() < 0.7 else 0
    elif rng.random() < 0.5:
        mute = 1 << rng.choice([i for i in range(n) if i != victim])  # so that the victim's VIEW_CHANGE counts
    return Stage(
        txs=rng.choice((1, last_height + 1, HEIGHTS, HEIGHTS)),
        propose_up_to=tuple(propose),
        prepare_to=tuple(prepare),
        commit_to=tuple(commit),
        cut=cut,
        mute=mute,
        new_view_to=everyone if rng.random() < 0.9 else _draw_mask(rng, n, victim),
        view_change_to=everyone if rng.random() < 0.9 else _draw_mask(rng, n, victim),
        sync=rng.random() < 0.2,
        restart=rng.choice((0, 0, 0, 1 << rng.randrange(n), rng.randrange(1 << n))),
        twin_sides=rng.getrandbits(2 * n),
    )


def _draw_fork_stages(rng: random.Random, n: int) -> list[Stage]:
    """Draw three stages: one replica alone gets the highest certificates, the others go on without it, it rejoins."""
    everyone = (1 << n) - 1
    victim = rng.randrange(n)
    other = rng.choice([i for i in range(n) if i != victim])
    shared_blocks = rng.randint(0, 2)
    branch_blocks = rng.randint(1, HEIGHTS - shared_blocks)

    def make_stage(prepare: list[int], commit: list[int], *, cut: int, mute: int) -> Stage:
        padding = [0] * HEIGHTS
        return Stage(
            txs=HEIGHTS,
            propose_up_to=(len(prepare),) * n,
            prepare_to=tuple((prepare + padding)[:HEIGHTS]),
            commit_to=tuple((commit + padding)[:HEIGHTS]),
            cut=cut,
            mute=mute,
            new_view_to=everyone,
            view_change_to=everyone,
            sync=False,
            restart=rng.choice((0, 0, 1 << rng.randrange(n))),
            twin_sides=rng.getrandbits(2 * n),
        )

    commit_masks = (0, 0, 1 << other, everyone)
    first = make_stage(
        [everyone] * shared_blocks + [1 << victim] * branch_blocks,
        [rng.choice((0, 1 << victim, everyone))] * shared_blocks + [rng.choice((0, 1 << victim))] * branch_blocks,
        cut=0,
        mute=1 << victim,
    )
    height = rng.randint(1, max(1, shared_blocks + branch_blocks - 1))
    second = make_stage(
        [everyone] * height, [rng.choice(commit_masks)] * height, cut=1 << victim, mute=rng.choice((1 << other, 0))
    )
    height = rng.randint(1, HEIGHTS)
    third = make_stage(
        [everyone] * height,
        [rng.choice(commit_masks)] * height,
        cut=rng.choice((1 << other, 0)),
        mute=rng.choice((1 << other, 0)),
    )
    return [first, second, third]


def _draw_stages(rng: random.Random, n: int) -> tuple[Stage, ...]:
    victim = rng.randrange(n)
    was_alone = False
    stages = _draw_fork_stages(rng, n) if rng.random() < 0.4 else []
    extra_stages = rng.randint(0, 2) if stages else rng.randint(3, 6)
    for _ in range(extra_stages):
        stages.append(_draw_stage(rng, n, victim, was_alone))
        was_alone = 1 << victim in {*stages[-1].prepare_to, *stages[-1].commit_to}
    return tuple(stages)


def draw_scenario(number: int) -> Scenario:
    """Return the scenario that `number` seeds."""
    rng = random.Random(f"scenario:{number}")
    n = rng.choices((4, 5, 7), weights=(8, 1, 1))[0]
    byzantine: int | None = None
    behaviours: tuple[str, ...] = ()
    if rng.random() < 0.3:
        byzantine = rng.randrange(n)
        behaviours = rng.choice(
            (("twin",), ("twin",), ("equivocate",), ("stale_view_change",), ("forged_view_change",))
        )
    return Scenario(
        number=number,
        n=n,
        window=rng.choice((1, 2, 4, 4, 4, 8)),
        stages=_draw_stages(rng, n),
        byzantine=byzantine,
        behaviours=behaviours,
        block_txs=rng.choice((1, 1, 1, 2)),
        late=rng.random() < 0.5,
        load_first=rng.random() < 0.3,
    )


class ScenarioWorld(World):
    def __init__(self, scenario: Scenario, registry: KeyRegistry | None = None) -> None:
        self.scenario = scenario
        self._delivers_all = False
        """Whether the stages' rules are off: while the first blocks are committed, and after healing."""
        self._stage_start_ms: dict[int, int] = {}
        """When the stage of each view started. Before the first stage it is empty, and all messages pass."""
        self._base_height: dict[int, int] = {}
        """By view: the height of the shortest correct chain when its stage started."""
        self._withheld: list[tuple[Host, int, pbft.Message]] = []
        """The blocked messages, as (receiver, sender's index, message)."""
        options = Schedule(
            seed=scenario.number,
            n=scenario.n,
            window=scenario.window,
            block_txs=scenario.block_txs,
            timeout_ms=TIMEOUT_MS,
            timeout_cap_ms=2 * TIMEOUT_MS,
            delay_ms=(1, 3),
            sync_ms=(0, 0),
            clients=HEIGHTS,
            byzantine=scenario.byzantine,
            behaviours=scenario.behaviours,
            safety_ms=LIMIT_MS,
        )
        super().__init__(options, registry or StubRegistry())
        assert isinstance(self.load, CounterLoad)
        self._clients: CounterLoad = self.load
        self._view: int = 0

    def parameters(self) -> Params:
        return msgspec.structs.replace(
            super().parameters(),
            batch_delay_ms=1,
            block_gap_ms=1,
            seal_delay_ms=10,
            fetch_timeout_ms=100,
            resend_view_change_ms=150,
            status_interval_ms=200,
        )

    # ---- the filter --------------------------------------------------------------------------------------------------

    def _stage(self, view: int) -> Stage:
        return self.scenario.stages[min(view, len(self.scenario.stages) - 1)]

    def _enter_stage(self, view: int) -> None:
        """Start the stage of `view`, and restart the machines that the previous stage names."""
        self._view = view
        self._stage_start_ms[view] = self.now
        self._base_height[view] = min(host.height for host in self.correct)
        self.note("stage", view)
        restart_mask = self._stage(view - 1).restart if view else 0
        for host in self.hosts:
            if restart_mask >> host.index & 1 and host.up:
                self.at(self.now, self.misfortunes.crash, host, self.rng.randint(0, 30))
        missing_txs = self._stage(view).txs - len(self._clients.unfinished())
        self._clients.invoke(max(0, missing_txs))

    def passes(self, host: Host, receiver: Host, message: pbft.Message) -> bool:
        """Whether the current stage lets a message through.

        Blocked messages, except gossip and STATUS, are saved so that `heal` can deliver them late.
        """
        allowed = self._allows(host, receiver, message)
        if not allowed and not isinstance(message, pbft.TxGossip | pbft.Status):
            self._withheld.append((receiver, host.index, message))
        return allowed

    def _allows(self, host: Host, receiver: Host, message: pbft.Message) -> bool:
        if self._delivers_all or not self._stage_start_ms:
            return True
        if isinstance(message, pbft.TxGossip):
            return False  # not needed: clients send each transaction to every machine
        stage = self._stage(self._view)
        stage_over = self.now - self._stage_start_ms[self._view] > STAGE_MS
        cut_off = stage.mute if stage_over else stage.cut
        link_is_cut = cut_off & (1 << receiver.index | 1 << host.index)
        if link_is_cut and not self._is_overdue():
            return False
        match message:
            case pbft.PrePrepare() | pbft.Prepare() | pbft.Commit():
                return self._vote_passes(receiver, message)
            case pbft.ViewChange():
                return bool(stage.view_change_to >> receiver.index & 1) or self._is_overdue()
            case pbft.NewView():
                if message.view not in self._stage_start_ms and message.view < len(self.scenario.stages):
                    self._enter_stage(message.view)  # a view's first NEW_VIEW starts its stage
                return bool(self._stage(message.view).new_view_to >> receiver.index & 1) or self._is_overdue()
            case pbft.Status(suspects=True):
                return True  # replicas need these to leave a stalled view
            case _:
                return stage.sync

    def _is_overdue(self) -> bool:
        """Whether the view has lasted so long that cuts are lifted and all view change messages pass."""
        return self.now - self._stage_start_ms.get(self._view, 0) > 6 * TIMEOUT_MS

    def _vote_passes(self, receiver: Host, message: pbft.PrePrepare | pbft.Prepare | pbft.Commit) -> bool:
        view = message.view
        if view not in self._stage_start_ms or self.now - self._stage_start_ms[view] > STAGE_MS:
            return False
        stage = self._stage(view)
        height = message.header.height if isinstance(message, pbft.PrePrepare) else message.height
        relative = max(0, height - self._base_height[view] - 1)
        if isinstance(message, pbft.PrePrepare):
            return relative < stage.propose_up_to[receiver.index]
        masks = stage.prepare_to if isinstance(message, pbft.Prepare) else stage.commit_to
        return bool(masks[min(relative, HEIGHTS - 1)] >> receiver.index & 1)

    def twin_sides(self) -> int:
        return -1 if self._delivers_all else self._stage(self._view).twin_sides  # -1 has all bits set: every peer

    # ---- the run -----------------------------------------------------------------------------------------------------

    def _run(self) -> None:
        self.start()
        if self.scenario.load_first:
            self._delivers_all = True
            self.run_until(when_ms=10)
            self._clients.invoke(count=3)
            self.run_until(when_ms=120)
            self._delivers_all = False
        self._enter_stage(0)
        last_view = len(self.scenario.stages) - 1
        self.run_until(self.now + LIMIT_MS, lambda: last_view in self._stage_start_ms)
        self.run_until(self.now + STAGE_MS)
        self.heal()
        self._check_liveness()
        self.check_end()

    def start(self) -> None:
        for host in self.hosts:
            host.boot()
        self.post.start(first_ms=50)  # the transport begins the Byzantine machine's unsolicited messages
        self._clients.attach(self)

    def heal(self) -> None:
        self._delivers_all = True
        super().heal()
        self.rng.shuffle(self._withheld)
        if self.scenario.late:
            for receiver, source, message in self._withheld:
                envelope = Envelope.from_bytes(pbft.encode_message(message))
                self.at(self.now + self.rng.randint(1, 60), self.post.deliver, receiver, source, envelope)
        self._withheld = []

    def _check_liveness(self) -> None:
        """Check liveness (property P5): every invoked operation must be answered, and all machines must catch up."""
        self.run_until(self.now + 70)  # the withheld messages arrive within 60 ms of healing
        self._clients.invoke(count=1)
        timeout_ms = 20 * self.options.timeout_cap_ms
        if not self.run_until(self.now + timeout_ms, lambda: not self.load.unfinished() and self.settled):
            heights = {host.name: host.height for host in self.live}
            detail = f"{len(self.load.unfinished())} answers are missing {timeout_ms} ms later; heights {heights}"
            raise Violation("P5", detail)


def play(number: int, registry: KeyRegistry | None = None) -> Report:
    """Run one scenario."""
    return ScenarioWorld(draw_scenario(number), registry).run()
