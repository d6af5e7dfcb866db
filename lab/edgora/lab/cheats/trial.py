"""One trial: the users run their programs under some deviations, until the chain has paid everything."""

import asyncio
import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from decimal import Decimal
from functools import partial
from typing import Literal

from msgspec.structs import replace

from edgora.client.keys.trust import Untrusted
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, Result
from edgora.deploy.scenario import Scenario
from edgora.lab.cheats import steps
from edgora.lab.cheats.draws import Branch, compose_block
from edgora.lab.cheats.early_seams import MEASURING_S, DistantDelays, EarlySeams
from edgora.lab.cheats.forks import in_fork
from edgora.lab.cheats.neighbours import ACCOUNTS, HEAD_START_S, NEIGHBOUR, Neighbours
from edgora.lab.cheats.outcomes import Observer, Outcome
from edgora.lab.cheats.pauses import pause_s
from edgora.lab.cheats.program import (
    CALLS,
    NATIVE_ENGINES,
    RIGHT_STDOUT,
    SHORT_FUEL,
    ProgramRunner,
    program,
    short_call,
)
from edgora.lab.cheats.scenes import FAULTY, GRACE_S, SERVERS, SIZES, VALIDATORS, Scene
from edgora.lab.cheats.script import USER, Deviation, Script, do_nothing
from edgora.lab.cheats.seams import FaultyServer, UsersTransport, WatchedTaskRunner, offer_steps, watch_keys
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.idle_time import ForkableLoop
from edgora.lab.platform_sim.memory_disks import MemoryDisks
from edgora.lab.platform_sim.platform import ADVERT, Hooks
from edgora.lab.protocol_sim.market.restarts import ComparedMarket
from edgora.market.model.records import UNFINISHED
from edgora.node.api.routes.lazy import LazyRoute
from edgora.node.host.settings import AdvertSettings, NodeSettings
from edgora.node.view.member import wait_at_most
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Broken, EdgoraError
from edgora.wire.market.transactions import ResultCode

_LOWEST_ASK = Decimal("0.015")
"""It is far enough below the default to outweigh the source's share."""
_SHORT_PRICE, _DEAR_ASK = Decimal("0.03"), Decimal("0.06")
"""What a short call offers, which is above the default ask, and an ask that sends it away from its source."""
_DELAY_MS = 20
_SHORTER_TIMES = {"exit_delay_s": 4 * GRACE_S, "audit_max_ms": 64_000, "margin_ms": 53_000}
"""The first decides the grace. All are the same fraction of their defaults."""
_LONGEST_S = 3_600
"""Several times as long as a voucher lasts."""
_DEPOSIT_WEI = 10**18
_CHANNEL_BUDGET_WEI = 10**13
_ADVERT_S = 0.5
"""The time for adverts out of turn to reach the ledger."""
_rehearsed = set[bool]()
"""The values of `Scene.channel` for which this process has filled its caches."""


class Trials:
    """A platform that is ready for a scene. Each trial goes on from here, in a copy."""

    def __init__(self, loop: ForkableLoop, scene: Scene, seed: int) -> None:
        self._loop, self.scene = loop, scene
        self._runners: list[tuple[int, ProgramRunner]] = []
        params = replace(Scenario().market_params(), **_SHORTER_TIMES)
        self.platform = SimulatedPlatform(
            seed=seed,
            validators=VALIDATORS,
            strangers=SERVERS - VALIDATORS,
            params=params,
            adverts=[_advert_of(scene, index) for index in range(SERVERS)],
            runner=self._new_runner,
            market=self._new_market,
            delay_ms=_DELAY_MS,
        )
        if scene.is_ahead:
            self.platform.ledger.delays = DistantDelays(seed, _DELAY_MS)
        for index in range(SERVERS) if scene.is_native else ():
            self.platform.engines[index] = {**self.platform.engines[index], **NATIVE_ENGINES}
        self.disks = MemoryDisks(self.platform.clock)
        self.platform.open_disk = self.disks.open
        self._script = Script(self.platform, loop, excludes_strangers=scene.excludes_strangers)
        self._faulty = [FaultyServer(self._script, index) for index in sorted(FAULTY)]
        self.platform.hooks.update({server.index: server.hooks() for server in self._faulty})
        for index in set(range(SERVERS)) - FAULTY:
            self.platform.hooks[index] = Hooks(
                answers=partial(watch_keys, self._script), task_runner=partial(WatchedTaskRunner, self._script, index)
            )
        self.salt = 0
        """It changes the task's id, and with that its witness."""

    def _new_market(self, genesis: Genesis) -> ComparedMarket:
        self._market = ComparedMarket(genesis)
        return self._market

    def _new_runner(self, settings: NodeSettings) -> ProgramRunner:
        runner = ProgramRunner(settings.index, settings.advert.cores or 1, self._script.has_cores)
        runner.has_compiled = self.scene.is_ahead and settings.index == self.scene.source
        self._runners.append((settings.index, runner))
        return self._runners[-1][1]

    async def prepare(self) -> None:
        """Do what all trials would do alike."""
        platform = await self.platform.__aenter__()
        wrap = partial(UsersTransport, self._script, platform.urls[self.scene.source])
        self._user = platform.user(self.scene.named or self.scene.source, wrap=wrap)
        self._script.user = self._user.session.wallet.address
        self._user.session.unchecked.is_kept = False  # a trial judges its results itself
        self._neighbours = [platform.user(self.scene.source) for _ in range(ACCOUNTS * self.scene.is_shared)]
        for user in (self._user, *self._neighbours):
            await user.fund(_DEPOSIT_WEI)
        if self.scene.is_ahead:
            await asyncio.sleep(MEASURING_S)
        for client in platform.clients:
            await client.get("/v1/no-such-route")  # the first request builds the middleware
        for route in (route for node in platform.nodes for route in node.app.routes):
            if isinstance(route, LazyRoute):
                route.build()

    def run(
        self, deviations: Sequence[Deviation], branch: Branch, *, until_drawn: bool = False, pauses: bool = True
    ) -> Outcome:
        """`until_drawn` ends the trial once auditors are drawn. Without `pauses`, nodes poll through every wait."""
        begin = partial(self._begin, deviations, branch, until_drawn=until_drawn, pauses=pauses)
        return in_fork(lambda: self._loop.run_until_complete(begin()))

    def run_with_each(
        self, deviations: Sequence[Deviation], branch: Branch, further: Mapping[Deviation, int]
    ) -> dict[Deviation, Outcome]:
        """Try the deviations with each further one. Until its step comes these trials are alike, so that part runs once.

        `further` has the round in which each step is expected. A trial is left out if its step comes earlier, or if it fails.
        """

        def go_on(trial: asyncio.Task[Outcome], deviation: Deviation) -> Outcome:
            self._script.chosen[deviation.step] = deviation.way
            return self._loop.run_until_complete(trial)

        def branch_out() -> dict[Deviation, Outcome]:
            trial, outcomes = self._begin(deviations, branch), {}
            for deviation in sorted(further, key=further.__getitem__):
                self._loop.run_until_before(further[deviation])
                if deviation.step not in self._script.reached and not trial.done():
                    with suppress(Broken):
                        outcomes[deviation] = in_fork(partial(go_on, trial, deviation))
            return outcomes

        return in_fork(branch_out)

    def rehearse(self) -> None:
        """Use up this platform for a trial, so that no later copy of the process must fill Python's and FastAPI's caches."""
        self._loop.run_until_complete(self._begin((), Branch((True,) * self.scene.tasks, rotation=0), pauses=False))

    def _begin(
        self, deviations: Sequence[Deviation], branch: Branch, *, until_drawn: bool = False, pauses: bool = True
    ) -> asyncio.Task[Outcome]:
        if pauses:
            self._loop.pause_s = lambda idle_s: pause_s(self._script, [r for _, r in self._runners], idle_s)
        self._script.begin(deviations)
        return self._loop.create_task(self._run(branch, until_drawn=until_drawn))

    async def _run(self, branch: Branch, *, until_drawn: bool) -> Outcome:
        platform, script, observer = self.platform, self._script, Observer(self._script, self.scene)
        outcome = observer.outcome
        platform.ledger.compose = partial(compose_block, script, branch)
        platform.ledger.listeners += [observer.see_block, partial(offer_steps, script, self._user, self._faulty)]
        early = EarlySeams(script, outcome, self._faulty[0].submit_tx) if self.scene.is_ahead else None
        if early is not None:
            outcome.fuel_limit = SHORT_FUEL
        for server in self._faulty:
            server.advertise(steps.ADVERT)
        await asyncio.sleep(_ADVERT_S)
        using = asyncio.create_task(self._use_beside_others(outcome) if self.scene.is_shared else self._use(outcome))
        while not (outcome.audited if until_drawn else using.done() and self._is_settled()):
            platform.check_nodes()
            script.check()
            if self._loop.time() - script.began_s > _LONGEST_S:
                outcome.is_resolved = False
                break
            await wait_at_most(1, platform.ledger.changed.wait())
        if using.done():
            using.result()
        observer.count_money()
        if early is not None:
            await early.count_copies()
        if script.excludes_strangers:
            outcome.forbidden_readers = frozenset(script.readers.difference(range(VALIDATORS)))
        outcome.restart_differences = self._market.differences
        outcome.got = next((got for got in ("false", "stopped", "right") if got in outcome.results), "nothing")
        for server_id, runner in self._runners:
            outcome.runs_s.setdefault(server_id, []).extend(runner.runs_s)
        outcome.reached, outcome.story = dict(script.rounds), script.story
        outcome.deviants, outcome.crashed = frozenset(script.deviants), frozenset(script.crashed)
        outcome.deviated_at = frozenset(script.chosen.keys() & script.reached.keys())
        return outcome

    async def _use_beside_others(self, outcome: Outcome) -> None:
        async def use() -> None:
            await asyncio.sleep(HEAD_START_S)
            for position in range(self.scene.tasks):
                self._script.position = position
                await self._use(outcome)

        await asyncio.gather(
            self._script.take(NEIGHBOUR, USER, Neighbours(self._neighbours, self.scene.source), do_nothing), use()
        )

    async def _use(self, outcome: Outcome) -> None:
        script, scene, user = self._script, self.scene, self._user
        user.skip_entropy(self.salt)
        kind = script.take_at_once(steps.FUNCTION if scene.is_native else steps.PROGRAM, USER, "ordinary")
        if scene.channel:
            await self._use_channel(outcome, kind)
            return
        wanted = _program_of(scene, kind, script.take_at_once(steps.DEADLINE, USER, None))
        try:
            plan = await user.plan(wanted)
            outcome.signed += plan.maximum
            result = await user.run(wanted, plan)
        except EdgoraError as error:
            script.tell(f"the user gets an error: {error.detail}")
        else:
            outcome.results.append(_judge(result))
            outcome.got_for[script.position] = _judge(result)
            if _judge(result) == "false":
                outcome.false.add(script.position)
            script.tell(f"the user's result is {_judge(result)}, from the servers {list(result.servers)}")

    async def _use_channel(self, outcome: Outcome, kind: str) -> None:
        script = self._script
        wanted = program(kind, None, None, verify=False, for_channel=True, for_members=self.scene.for_members)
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
            outcome.was_warned = vars(near)["_calls"].has_failed  # in its log
        except EdgoraError as error:
            outcome.was_warned = isinstance(error, Untrusted)
            script.tell(f"the user gets an error: {error.detail}")
        outcome.results += map(_judge, results)

    def _is_settled(self) -> bool:
        market = self.platform.ledger.market
        is_paid = not any(market.tasks(*UNFINISHED)) and not any(market.queue()) and market.batch() is None
        return is_paid and all(accident.done() for accident in self._script.accidents)


def _program_of(scene: Scene, kind: str, deadline_s: float | None) -> Program:
    if scene.is_ahead:
        return short_call(kind, scene.source, deadline_s, _SHORT_PRICE, verify=scene.verify)
    source = None if scene.named else scene.source
    return program(
        kind, source, deadline_s, verify=scene.verify, is_native=scene.is_native, for_members=scene.for_members
    )


def _advert_of(scene: Scene, server: int) -> AdvertSettings:
    cores, gib = SIZES[server]
    changes: dict[str, object] = {"cores": cores, "memory": gib * 2**30} if scene.is_shared else {}
    if scene.is_ahead and server == scene.source:
        changes["ask"] = _DEAR_ASK
    return ADVERT.model_copy(update=changes | ({"ask": _LOWEST_ASK} if server == scene.executor else {}))


def _judge(result: Result) -> Literal["right", "false", "stopped"]:
    if result.code in {ResultCode.SLOW, ResultCode.CANCELLED}:
        return "stopped"
    if not (result.ok or result.ticket.offer.runtime_kind.is_repeatable):  # it met a limit, or its servers disagree
        return "stopped"
    return "right" if result.ok and result.stdout == RIGHT_STDOUT else "false"


@contextmanager
def trials_of(scene: Scene, seed: int) -> Iterator[Trials]:
    if scene.channel not in _rehearsed:
        with _started(scene, seed) as spare:
            spare.rehearse()
        _rehearsed.add(scene.channel)
    with _started(scene, seed) as trials:
        yield trials


@contextmanager
def _started(scene: Scene, seed: int) -> Iterator[Trials]:
    async def create(loop: ForkableLoop) -> Trials:
        trials = Trials(loop, scene, seed)
        await trials.prepare()
        return trials

    silenced = logging.root.manager.disable
    logging.disable()  # nodes warn of every deviation
    try:
        with asyncio.Runner(loop_factory=ForkableLoop) as runner:
            loop = runner.get_loop()
            assert isinstance(loop, ForkableLoop)
            trials = runner.run(create(loop))
            try:
                yield trials
            finally:
                runner.run(trials.platform.__aexit__(None, None, None))
                trials.disks.close()
    finally:
        logging.disable(silenced)
