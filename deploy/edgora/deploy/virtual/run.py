"""Joins the parts of a run in virtual time, and runs them from one round of allocation to the next."""

from collections.abc import Callable

from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.allocator.view import Surroundings
from edgora.deploy.accounts import Accounts
from edgora.deploy.scenario import Scenario
from edgora.deploy.virtual.allocators import Allocators
from edgora.deploy.virtual.chain import Chain
from edgora.deploy.virtual.errands import errands_of
from edgora.deploy.virtual.ledger import START_MS, Ledger, address_of
from edgora.deploy.virtual.miners import Miners
from edgora.deploy.virtual.phones import Phones
from edgora.deploy.virtual.plans import Plans
from edgora.deploy.virtual.races import Races
from edgora.deploy.virtual.servers import Servers
from edgora.deploy.virtual.timeline import Timeline
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import RoundClosed, RoundOpened
from edgora.wire.market.transactions import Allocation, RoundInstance

__all__ = ["VirtualRun", "run_virtual"]

_SETUP_MS = 120_000
"""The platform starts this long before the run: time to order the deposits of any fleet over any links."""


def run_virtual(scenario: Scenario) -> RunOutcome:
    """Run a scenario in virtual time, until every task has its result or has none to expect.

    Raises Refused or NotFound for a model or a policy that cannot be made, and PolicyError if `scenario.policy` fails.
    """
    run = VirtualRun(scenario)
    allocators = Allocators(scenario, run.survey)
    while (instance := run.next_round()) is not None:
        for server, proposal in allocators.proposals(instance):
            run.propose(proposal, server)
    return run.outcome()


class VirtualRun:
    """A run that stops at each round which takes proposals, so that its caller can decide the round."""

    def __init__(self, scenario: Scenario) -> None:
        self._scenario = scenario
        city = self.city = scenario.build_city()
        errands = self._errands = errands_of(scenario, city)
        timeline = self._timeline = Timeline(-_SETUP_MS)
        ledger = self._ledger = Ledger(scenario, timeline)
        self.market = ledger.market
        addresses = [address_of(f"phone {ue}") for ue in range(city.ues)]
        self._ue_of: dict[bytes, int] = {address: ue for ue, address in enumerate(addresses)}
        self._accounts = Accounts(scenario, city)
        plans = self._plans = Plans(scenario, city, ledger, timeline, errands, addresses)
        phones = self._phones = Phones(scenario, city, self._accounts, ledger, timeline, plans, addresses)
        phones.servers = Servers(scenario, ledger, timeline, phones.work_of, plans.pace_of, len(errands))
        self._figures: list[Callable[[], dict[str, float | None]]] = [plans.figures]
        if (work := scenario.work_params()) is not None:
            self._figures.append(Races(scenario, work, ledger, timeline).figures)
        self._arrived = self._rounds = self._rounds_decided = 0
        self._open_round: RoundInstance | None = None
        """The round that waits for the caller."""
        ledger.on(RoundOpened, self._on_opened)
        ledger.on(RoundClosed, self._on_closed)
        Chain(ledger, timeline).open(addresses, scenario.fleet.deposit_gwei * 10**9)
        timeline.at(-_SETUP_MS / 2, phones.servers.advertise)
        timeline.at(0.0, plans.begin)
        self._miners: Miners | None = None
        if scenario.fleet.mining.policy:
            self._miners = Miners(scenario, city, ledger, timeline, phones, errands)
            self._figures.append(self._miners.figures)
        if errands:
            timeline.at(errands[0].job.at_ms, self._arrive)

    @property
    def now_ms(self) -> float:
        return self._timeline.now_ms

    @property
    def tasks(self) -> int:
        """How many tasks the run has."""
        return len(self._errands)

    @property
    def ended(self) -> list[TaskOutcome]:
        """The tasks whose fate is known so far, in the order in which it became known."""
        return self._phones.ended

    def next_round(self) -> RoundInstance | None:
        """Run until a round takes proposals, and return it. Return None once the run is over."""
        self._open_round = None
        self._timeline.run_until(self._must_stop)
        return self._open_round

    def propose(self, proposal: Allocation, server: int = 0) -> None:
        """Have a server file a proposal, once it has seen the round and has thought for `proposal.solver_ms`."""
        wait_ms = self._ledger.commit_ms[server] + proposal.solver_ms
        self._timeline.after(wait_ms, self._ledger.file, server, Kind.ALLOCATION, proposal)

    def survey(self, instance: RoundInstance) -> Surroundings:
        servers, ues = [server.id for server in instance.servers], [self._ue_of[task.ue] for task in instance.tasks]
        return self._accounts.surroundings(instance.now_ms - START_MS, servers, ues)

    def outcome(self) -> RunOutcome:
        """Return the record of the run, which must be over."""
        self._phones.warn_of_refusals()
        outcome = RunOutcome(
            policy=self._scenario.policy,
            tasks=sorted(self.ended, key=lambda task: task.task),
            rounds=self._rounds,
            rounds_decided=self._rounds_decided,
            more={name: value for figures in self._figures for name, value in figures().items()},
        )
        return self._accounts.close(outcome)

    def _must_stop(self) -> bool:
        if self._open_round is not None:
            return True
        is_mining = self._miners is not None and self._miners.slots_left > 0
        return not self._phones.under_way and self._arrived == len(self._errands) and not is_mining

    def _arrive(self) -> None:
        self._plans.replan_if_due(self._arrived)
        self._phones.send(self._errands[self._arrived])
        self._arrived += 1
        if self._arrived < len(self._errands):
            self._timeline.at(self._errands[self._arrived].job.at_ms, self._arrive)

    def _on_opened(self, event: RoundOpened) -> None:
        round_ = self.market.execution.state.round
        if round_ is not None and round_.instance.round == event.instance.round:  # else it has closed at once
            self._open_round = event.instance

    def _on_closed(self, event: RoundClosed) -> None:
        self._rounds += 1
        self._rounds_decided += event.winner is not None and event.policy == self._scenario.policy
