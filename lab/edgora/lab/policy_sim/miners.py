"""Mining phones in virtual time: the real policy decides each slot, from the same random numbers as in `ue.miner`."""

import statistics
from collections.abc import Sequence
from functools import partial

import numpy as np

from edgora.allocator.fleet.mining import PlayedSlot, SlotObservation, SlotPayoff, guessed_share, take_ended
from edgora.allocator.outcomes import TaskOutcome, mean_of_known
from edgora.city.city import City
from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.errands import CountedTask, errand_of
from edgora.lab.policy_sim.phones import Phones
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.policy_sim.trips import Platform
from edgora.ue.miner import PUZZLE_KERNEL, draw_puzzle, learn_and_decide, load_miner
from edgora.ue.plan import Arrival


class Miners:
    """The phones that mine. A puzzle that one sends is a task like any other, but is not counted among them."""

    def __init__(
        self,
        scenario: Scenario,
        city: City,
        platform: Platform,
        timeline: Timeline,
        phones: Phones,
        errands: Sequence[CountedTask],
    ) -> None:
        self._scenario, self._city, self._platform, self._timeline = scenario, city, platform, timeline
        self._phones, self._mining = phones, scenario.fleet.mining
        self._miner = load_miner(self._mining)
        self._payoffs: list[SlotPayoff] = []
        self._decisions: list[tuple[int, int, bool, bool]] = []
        """The phone, the slot, whether it sent, and whether its channel was good."""
        self.played: list[PlayedSlot] = []
        """The slots of all phones, in the order in which they began."""
        senders = (errand.job.ue for errand in errands if scenario.workloads or errand.job.workload == PUZZLE_KERNEL)
        ues = list(dict.fromkeys(senders))[: self._mining.ues]
        self.slots_left = len(ues) * self._mining.slots
        self._unlearnt: dict[int, list[PlayedSlot]] = {ue: [] for ue in ues}
        for ue in ues:
            rng = np.random.default_rng([scenario.seed, ue, 11])
            timeline.at(0.0, self._play_slot, ue, rng, 0, bool(rng.integers(0, 2)), 0.0)

    def figures(self) -> dict[str, float | None]:
        met = {"mining_met_reward": mean_of_known(self.met_rewards())}
        return (
            met
            | {
                f"mining_{name}": statistics.fmean(getattr(slot, name) for slot in self._payoffs)
                if self._payoffs
                else None
                for name in ("reward", "privacy", "cost")
            }
            | {"mining_guessed": guessed_share(*np.array(sorted(self._decisions)).T[2:]) if self._decisions else None}
        )

    def met_rewards(self) -> list[float]:
        """Return the reward of each slot that was `played`, with its measured time, if the policy's paper has one."""
        miner = self._miner
        return [miner.met_reward(slot) for slot in self.played] if hasattr(miner, "met_reward") else []

    def _play_slot(self, ue: int, rng: np.random.Generator, number: int, is_good: bool, waiting_kb: float) -> None:
        if number == self._mining.slots:
            self._phones.fading[ue] = 1.0
            return
        miner, seed = self._miner, self._scenario.seed
        self._phones.fading[ue] = 1.0 if is_good else miner.bad_rate_share
        new_kb = miner.draw_new_kb(rng)
        observation = SlotObservation(new_kb, waiting_kb, channel_good=is_good, load_level=self._load_level(ue))
        is_sent = learn_and_decide(miner, observation, take_ended(self._unlearnt[ue], observation))
        played = PlayedSlot(observation, is_sent)
        self.played.append(played)
        self._unlearnt[ue].append(played)
        payoff = miner.payoff(observation, offloaded=is_sent)
        self._payoffs.append(payoff)
        self._decisions.append((ue, number, is_sent, is_good))
        puzzle_kb = round(new_kb + waiting_kb - payoff.left_kb, 6)
        if puzzle_kb > 0:
            order = draw_puzzle(puzzle_kb, self._mining.bits, seed * 1_000_003 + ue * 1_009 + number).order
            margin = self._scenario.fleet.margin[0]
            arrival = Arrival(int(self._timeline.now_ms), ue, PUZZLE_KERNEL, 0, margin, "settle")
            errand = errand_of(self._scenario, arrival, order)
            if is_sent:
                self._phones.send(errand, partial(self._note_end, played))
            else:
                played.met_ms = 1000 * errand.fuel_used / self._mining.clock
        else:
            played.met_ms = 0.0
        is_good ^= miner.draw_channel_flip(rng)
        self.slots_left -= 1
        self._timeline.pause()  # the run may be over
        self._timeline.after(self._mining.slot_ms, self._play_slot, ue, rng, number + 1, is_good, payoff.left_kb)

    def _note_end(self, played: PlayedSlot, outcome: TaskOutcome) -> None:
        played.met_ms, played.has_failed = self._timeline.now_ms - outcome.arrival_ms, outcome.latency_ms is None

    def _load_level(self, ue: int) -> int:
        """Return the load of the phone's server in thirds: 0, 1 or 2."""
        return min(2, int(3 * self._platform.load(self._city.serving(ue, self._timeline.now_ms))))
