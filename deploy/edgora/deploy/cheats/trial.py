"""One trial: the user runs its program under some deviations, until the chain has paid everything."""

import asyncio
import logging
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from typing import Literal

from msgspec.structs import replace

from edgora.client.keys.trust import Untrusted
from edgora.client.programs.results import ProgramFailed, Result
from edgora.deploy.cheats import steps
from edgora.deploy.cheats.draws import Branch, DrawKind, compose_block, kinds_of_draws
from edgora.deploy.cheats.forks import in_fork
from edgora.deploy.cheats.pauses import pause_s
from edgora.deploy.cheats.program import CALLS, FUEL_LIMIT, NATIVE_ENGINES, RIGHT_STDOUT, ProgramRunner, program
from edgora.deploy.cheats.scenes import FAULTY, GRACE_S, SERVERS, VALIDATORS, Scene
from edgora.deploy.cheats.script import USER, Deviation, Script
from edgora.deploy.cheats.seams import FaultyServer, UsersTransport, offer_steps
from edgora.deploy.scenario import Scenario
from edgora.deploy.simulated import IdleTimeLoop, SimulatedPlatform
from edgora.deploy.simulated.disks import scratch_folder
from edgora.deploy.simulated.platform import ADVERT
from edgora.market.model.records import UNFINISHED
from edgora.node.host.settings import NodeSettings
from edgora.node.view.member import wait_at_most
from edgora.wire.chain.settlement import BURN, decode_payload, line_amount, split
from edgora.wire.encoding.codec import from_u96
from edgora.wire.errors import EdgoraError
from edgora.wire.market import events
from edgora.wire.market.transactions import OfferFlag, Reason, ResultCode, TaskState

__all__ = ["Outcome", "Trials", "trials_of"]

_LOWEST_ASK = Decimal("0.015")
"""It is far enough below the default to outweigh the source's share."""
_SHORTER_TIMES = {"exit_delay_s": 4 * GRACE_S, "audit_max_ms": 64_000, "margin_ms": 53_000}
"""The first decides the grace. All are the same fraction of their defaults."""
_LONGEST_S = 3_600
"""Several times as long as a voucher lasts."""
_DEPOSIT_WEI = 10**18
_CHANNEL_BUDGET_WEI = 10**13
_ADVERT_S = 0.5
"""The time for adverts out of turn to reach the ledger."""


@dataclass
class Outcome:
    """What a trial came to. Money is in wei, and by server."""

    reached: frozenset[str] = frozenset()
    deviants: frozenset[int] = frozenset()
    crashed: frozenset[int] = frozenset()
    executor: int | None = None
    """The last one."""
    draws: list[list[DrawKind]] = field(default_factory=list)
    """For each audit, the kind of its first draw under each rotation."""
    by_witness: set[bool] = field(default_factory=set)
    """What witnesses have drawn: whether a result is audited."""
    was_audited: bool = False
    earned: Counter[int] = field(default_factory=Counter)
    fees: Counter[int] = field(default_factory=Counter)
    """The part of `earned` that needs no computing: that of a source."""
    fined: Counter[int] = field(default_factory=Counter)
    runs_s: dict[int, list[float]] = field(default_factory=dict)
    """The processor time of each run."""
    worth: int = 0
    """The price of the task's fuel limit."""
    signed: int = 0
    """The most that the user was told that the run can cost."""
    bill: int = 0
    paid_tasks: int = 0
    got: Literal["right", "false", "stopped", "nothing"] = "nothing"
    is_resolved: bool = True
    was_warned: bool = False
    """Whether a channel has told its user that answers were wrong."""
    paid_fuel: int = 0
    """What the packs have filed that were paid, were not stopped, and were no audit."""
    story: Sequence[str] = ()


class Trials:
    """A platform that is ready for a scene. Each trial goes on from here, in a copy."""

    def __init__(self, loop: IdleTimeLoop, scene: Scene, seed: int, version: int) -> None:
        self._loop, self.scene = loop, scene
        self._runners: list[tuple[int, ProgramRunner]] = []
        cheap = ADVERT.model_copy(update={"ask": _LOWEST_ASK})
        self.platform = SimulatedPlatform(
            seed=seed,
            validators=VALIDATORS,
            strangers=SERVERS - VALIDATORS,
            version=version,
            params=replace(Scenario().market_params(), **_SHORTER_TIMES),
            adverts=[cheap if index == scene.executor else ADVERT for index in range(SERVERS)],
            runner=self._new_runner,
        )
        for index in range(SERVERS) if scene.is_native else ():
            self.platform.engines[index] = {**self.platform.engines[index], **NATIVE_ENGINES}
        self._script = Script(self.platform)
        self._faulty = [FaultyServer(self._script, index) for index in sorted(FAULTY)]
        self.platform.hooks.update({server.index: server.hooks() for server in self._faulty})
        self.salt = 0
        """It changes the task's id, and with that its witness."""

    def _new_runner(self, settings: NodeSettings) -> ProgramRunner:
        self._runners.append((settings.index, ProgramRunner(settings.index, self._script.has_cores)))
        return self._runners[-1][1]

    async def prepare(self) -> None:
        """Do what all trials would do alike."""
        platform = await self.platform.__aenter__()
        wrap = partial(UsersTransport, self._script, platform.urls[self.scene.source])
        self._user = platform.user(self.scene.source, wrap=wrap)
        await self._user.fund(_DEPOSIT_WEI)
        for client in platform.clients:
            await client.get("/v1/no-such-route")  # the first search for a route builds them all
        platform.disks.close()

    def run(
        self, deviations: Sequence[Deviation], branch: Branch, *, until_drawn: bool = False, pauses: bool = True
    ) -> Outcome:
        """`until_drawn` ends the trial once auditors are drawn. Without `pauses`, nodes poll through every wait."""
        with scratch_folder() as folder:

            def in_copy() -> Outcome:
                self.platform.disks.move_to_copy(folder)
                if pauses:
                    self._loop.pause_s = lambda idle_s: pause_s(self._script, [r for _, r in self._runners], idle_s)
                return self._loop.run_until_complete(self._run(deviations, branch, until_drawn=until_drawn))

            return in_fork(in_copy)

    def rehearse(self) -> None:
        """Use up this platform for a trial, so that no later copy of the process must fill Python's and FastAPI's caches."""
        self._loop.run_until_complete(self._run((), Branch(audited=True, rotation=0), until_drawn=False))

    async def _run(self, deviations: Sequence[Deviation], branch: Branch, *, until_drawn: bool) -> Outcome:
        platform, script, outcome = self.platform, self._script, Outcome()
        script.begin(deviations)
        platform.ledger.compose = partial(compose_block, platform, branch)
        platform.ledger.listeners += [
            partial(self._observe, outcome),
            partial(offer_steps, script, self._user, self._faulty),
        ]
        for server in self._faulty:
            server.advertise(steps.ADVERT)
        await asyncio.sleep(_ADVERT_S)
        using = asyncio.create_task(self._use(outcome))
        while not (outcome.was_audited if until_drawn else using.done() and self._is_settled()):
            platform.check_nodes()
            script.check()
            if self._loop.time() - script.began_s > _LONGEST_S:
                outcome.is_resolved = False
                break
            await wait_at_most(1, platform.ledger.changed.wait())
        if using.done():
            using.result()
        self._count_money(outcome)
        outcome.reached, outcome.story = frozenset(script.reached), script.story
        outcome.deviants, outcome.crashed = frozenset(script.deviants), frozenset(script.crashed)
        return outcome

    async def _use(self, outcome: Outcome) -> None:
        script, scene, user = self._script, self.scene, self._user
        user.skip_entropy(self.salt)
        kind = script.take_at_once(steps.FUNCTION if scene.is_native else steps.PROGRAM, USER, "ordinary")
        if scene.channel:
            await self._use_channel(outcome, kind)
            return
        wanted = program(
            kind,
            scene.source,
            script.take_at_once(steps.DEADLINE, USER, None),
            verify=scene.verify,
            is_native=scene.is_native,
        )
        try:
            plan = await user.plan(wanted)
            outcome.signed = plan.maximum
            result = await user.run(wanted, plan)
        except EdgoraError as error:
            script.tell(f"the user gets an error: {error.detail}")
        else:
            outcome.got = _judge(result)
            script.tell(f"the user's result is {outcome.got}, from the servers {list(result.servers)}")

    async def _use_channel(self, outcome: Outcome, kind: str) -> None:
        script, wanted = self._script, program(kind, self.scene.source, None, verify=False, for_channel=True)
        results, outcome.signed = [], _CHANNEL_BUDGET_WEI
        try:
            async with self._user.channel(wanted, max_cost=outcome.signed) as near:
                for _ in range(CALLS):
                    results.append(await near([]))
                    script.tell(f"the user's answer is {_judge(results[-1])}, from server {near.server}")
                if script.take_at_once(steps.DOUBT, USER, message=False):
                    await near.audit()
        except ProgramFailed as failed:
            results.append(failed.result)
        except EdgoraError as error:
            outcome.was_warned = isinstance(error, Untrusted)
            script.tell(f"the user gets an error: {error.detail}")
        outcome.got = next((got for got in ("false", "stopped", "right") if got in map(_judge, results)), "nothing")

    def _is_settled(self) -> bool:
        market = self.platform.ledger.market
        is_paid = not any(market.tasks(*UNFINISHED)) and not any(market.queue()) and market.batch() is None
        return is_paid and all(accident.done() for accident in self._script.accidents)

    def _observe(self, outcome: Outcome, told: Sequence[object]) -> None:
        for event in told:
            if not isinstance(event, events.TaskForgotten) and hasattr(event, "offer_id"):
                self._script.tell(_describe(event))
            match event:
                case events.TaskOpened(offer=offer):
                    outcome.worth = max(outcome.worth, offer.cost(FUEL_LIMIT if offer.is_channel else offer.fuel_limit))
                case events.TaskAssigned(executor=executor):
                    outcome.executor = executor
                case events.AuditDrawn(witness=witness, audited=audited, auditors=auditors):
                    if witness is not None:
                        outcome.by_witness.add(audited)
                    outcome.was_audited |= audited
                    if audited and event.number == 1:
                        outcome.draws.append(kinds_of_draws(self.platform, event.offer_id, len(auditors)))
                case events.TaskSettled(paid=paid) if from_u96(paid):
                    outcome.paid_tasks += 1
                case events.TaskFinal(offer_id=offer_id) if self.scene.channel:
                    task = self.platform.ledger.market.execution.state.tasks[offer_id]
                    if (
                        task.result is not None
                        and task.code == ResultCode.OK
                        and not task.offer.flags & OfferFlag.VERIFY
                    ):
                        outcome.paid_fuel += task.result.filing.fuel_used

    def _count_money(self, outcome: Outcome) -> None:
        """Count what the chain has moved, and not what the ledger says of it."""
        platform = self.platform
        for packed in platform.chain.payloads:
            payload = decode_payload(packed, SERVERS)
            ids = [row.id for row in payload.servers]
            for line in (line for section in payload.sections for line in section.lines):
                fee, pay = split(line_amount(line), platform.genesis.market.lambda_bps)
                source, executor = ids[line[0]], ids[line[1]]
                outcome.earned[source] += fee
                outcome.earned[executor] += pay
                outcome.fees[source] += fee * (source == self.scene.source)
            for penalty in payload.penalties:
                outcome.fined[penalty.server] += penalty.wei
                if penalty.beneficiary != BURN:
                    outcome.earned[ids[penalty.beneficiary]] += penalty.wei
        outcome.bill = platform.chain.dev.accounts[self._user.session.wallet.address].spent
        for server, runner in self._runners:
            outcome.runs_s.setdefault(server, []).extend(runner.runs_s)


def _judge(result: Result) -> Literal["right", "false", "stopped"]:
    if result.code in {ResultCode.SLOW, ResultCode.CANCELLED}:
        return "stopped"
    if not (result.ok or result.ticket.offer.runtime_kind.is_repeatable):  # it met a limit, or its servers disagree
        return "stopped"
    return "right" if result.ok and result.stdout == RIGHT_STDOUT else "false"


def _describe(event: object) -> str:
    """Name an event with those of its fields that say who did what."""
    words = [type(event).__name__]
    for name in (
        "executor",
        "server",
        "witness",
        "auditor",
        "auditors",
        "agreeing",
        "against",
        "code",
        "state",
        "reason",
    ):
        value = getattr(event, name, None)
        if isinstance(value, Reason):
            value = value.code
        elif isinstance(value, tuple):
            value = [getattr(item, "server", item) for item in value]
        elif value is not None and name in {"code", "state"}:
            value = (ResultCode if name == "code" else TaskState)(value).name
        if value is not None:
            words.append(f"{name}={value}")
    return " ".join(words)


@contextmanager
def trials_of(scene: Scene, seed: int, version: int) -> Iterator[Trials]:
    with _started(scene, seed, version) as spare:
        spare.rehearse()
    with _started(scene, seed, version) as trials:
        yield trials


@contextmanager
def _started(scene: Scene, seed: int, version: int) -> Iterator[Trials]:
    async def create(loop: IdleTimeLoop) -> Trials:
        trials = Trials(loop, scene, seed, version)
        await trials.prepare()
        return trials

    silenced = logging.root.manager.disable
    logging.disable()  # nodes warn of every deviation
    try:
        with asyncio.Runner(loop_factory=IdleTimeLoop) as runner:
            loop = runner.get_loop()
            assert isinstance(loop, IdleTimeLoop)
            trials = runner.run(create(loop))
            try:
                yield trials
            finally:
                runner.run(trials.platform.__aexit__(None, None, None))
    finally:
        logging.disable(silenced)
