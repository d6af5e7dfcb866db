"""A mining UE. In each time slot, a policy decides whether to offload a puzzle or solve it locally (privacy.md).

New data arrives in each slot. The policy observes the new data, the queued data, the radio's state and the server's
advertised load. Then a real puzzle over the data is solved in one of two ways:

    sent    all data goes to the platform as one `hashpuzzle` task, which is sealed, run, audited and paid as usual
    kept    the UE's own sandbox processes as much data as fits into one slot; the rest stays queued

A slot's privacy, cost, energy and latency come from the paper's model (`allocator.fleet.mining`), because
energy cannot be measured here. The puzzle's time is measured, and so is what the decisions tell about the channel.
A policy that learns is told that time.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

import msgspec
import numpy as np

from edgora.allocator import papers
from edgora.allocator.fleet.mining import Miner, MinerFactory, PlayedSlot, SlotObservation, guessed_share, take_ended
from edgora.allocator.registry import PolicyError
from edgora.client import Order
from edgora.client.kernels import order_for_kernel
from edgora.kernels.bundled import verify_output
from edgora.ue.plan import Mining
from edgora.wire.errors import EdgoraError

PUZZLE_KERNEL = "hashpuzzle"
_OCTETS_PER_KB = 125
"""A kb is 10^3 bits, as in the paper."""
_DEFAULT_PAPER = "privacy"
"""The paper that is assumed when a policy's name has no `PAPER:` prefix."""


class MinedSlot(msgspec.Struct, kw_only=True):
    """The record of one time slot of one UE. privacy.md 1 defines privacy, cost and reward."""

    ue: int
    number: int
    at_ms: int
    """The time since the UE began to mine."""
    new_kb: float
    waiting_kb: float
    """The data that was queued before this slot."""
    good: bool
    """Whether the radio had its full rate."""
    level: int
    """The server's load level, from 0 to 2."""
    sent: bool
    """Whether the data was sent to a server instead of kept."""
    privacy: float
    cost: float
    reward: float
    energy_mj: float
    latency_ms: float
    puzzle_kb: float = 0.0
    """The amount of data in the puzzle, whether it was sent or solved locally."""
    met_ms: float | None = None
    """The measured time from the decision to the solved puzzle; null if no puzzle ran or it failed."""
    task: str | None = None  # the task's id, if the platform solved the puzzle
    amount: int = 0
    """Wei paid."""
    verified: bool | None = None  # whether the solution passed the UE's own check; None without a solution
    error: str | None = None
    baseline_reward: float | None = None
    """The reward of the paper's baseline with the same data, channel and load, and with a queue of its own."""


class PolicyMeans(msgspec.Struct, kw_only=True):
    """The means per slot of one policy, over all slots of all mining UEs."""

    policy: str
    slots: int
    sent: float
    """The share of slots in which the data was sent to a server."""
    reward: float
    privacy: float
    cost: float
    energy_mj: float
    latency_ms: float
    guessed: float | None = None
    """The share of slots in which an observer of the decisions guesses the channel. Chance gives 0.5."""


class Puzzle(NamedTuple):
    plaintext: bytes
    order: Order


class SolvedPuzzle(NamedTuple):
    """A puzzle that the platform has solved."""

    task: str
    """The task's id, in hex."""
    amount: int
    """Wei paid."""
    output: bytes


class MiningUe(Protocol):
    """What `mine` needs from a UE: its radio, its servers and its processor."""

    def fade(self, share: float) -> None:
        """Scale the radio's rate by `share` from now on."""
        ...

    async def load(self) -> float:
        """Return the load that the nearest live server reports, from 0 to 1."""
        ...

    async def send(self, puzzle: Puzzle) -> SolvedPuzzle:
        """Solve the puzzle as a task on the platform. Raises EdgoraError."""
        ...

    async def compute(self, puzzle: Puzzle) -> bytes:
        """Solve the puzzle on the UE's own processor. Raises EdgoraError."""
        ...


def draw_puzzle(kb: float, bits: int, seed: int) -> Puzzle:
    """Return a puzzle over `kb` of random data that needs `bits` leading zero bits. `seed` determines the data."""
    rng = np.random.default_rng([seed, 7])  # the constant separates this stream from the seed's other streams
    header = rng.bytes(max(1, round(kb * _OCTETS_PER_KB)))
    order = order_for_kernel(PUZZLE_KERNEL, header, {"bits": bits})
    return Puzzle(order.plaintext, order)


def _find_miners(policy: str) -> tuple[MinerFactory, str]:
    """Return the miner factory of the policy's paper, and the policy's name in it. Raises UnusablePaper or Refused."""
    paper, name = papers.split_policy_name(policy, _DEFAULT_PAPER)
    if paper not in papers.names():
        raise papers.UnusablePaper(f"{paper} is not installed", field="fleet.mining.policy")
    miners: MinerFactory = papers.load_part(paper, "mining", "fleet.mining.policy")
    return miners, name


def load_miner(mining: Mining) -> Miner:
    """Load the model and the policy that all mining UEs of a fleet share.

    Raises UnusablePaper if the policy's paper is not installed. May also raise NotFound or Refused.
    """
    miners, name = _find_miners(mining.policy)
    return miners.create_miner(name, mining.beta)


def load_baseline(mining: Mining) -> Miner | None:
    """Load the baseline of the policy's paper. It is only shown, so None stands for one that would hold up the run."""
    miners, _ = _find_miners(mining.policy)
    name = papers.paper(papers.split_policy_name(mining.policy, _DEFAULT_PAPER)[0]).baseline
    if not name or (hasattr(miners, "needs_training") and miners.needs_training(name, mining.beta)):
        return None
    try:
        return miners.create_miner(name, mining.beta)
    except EdgoraError:
        return None


async def mine(
    mining: Mining,
    miner: Miner,
    ue: int,
    seed: int,
    site: MiningUe,
    enough: asyncio.Event,
    on_slot: Callable[[MinedSlot], None] = lambda _: None,
    baseline: Miner | None = None,
) -> list[MinedSlot]:
    """Run one UE's slots and return their records once every puzzle has ended.

    `ue` is the UE's index, and `site` the UE itself.

    A puzzle's failure is stored in its slot's `error`. `on_slot` is called with each slot as soon as the policy has
    decided. Once `enough` is set, no further slot begins. `baseline` gives each slot its `baseline_reward`.

    Raises PolicyError if the policy fails.
    """
    rng = np.random.default_rng([seed, ue, 11])  # the constant separates this stream from the seed's other streams
    channel_good = bool(rng.integers(0, 2))
    waiting_kb = baseline_kb = 0.0
    start = time.monotonic()
    slots: list[MinedSlot] = []
    unlearnt: list[PlayedSlot] = []
    solving: list[asyncio.Task[None]] = []
    try:
        for number in range(mining.slots):
            if number:  # the first slot begins at once
                slot_start = start + number * mining.slot_ms / 1000.0
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(max(0.0, slot_start - time.monotonic())):
                        await enough.wait()
            if enough.is_set():
                break
            site.fade(1.0 if channel_good else miner.bad_rate_share)
            new_kb = miner.draw_new_kb(rng)
            level = min(2, int(3.0 * await site.load()))  # the load in thirds: 0, 1 or 2
            observation = SlotObservation(new_kb, waiting_kb, channel_good=channel_good, load_level=level)
            sent = await _decide(mining.policy, miner, observation, take_ended(unlearnt, observation))
            unlearnt.append(played := PlayedSlot(observation, sent))
            slot, left_kb = _model_slot(miner, observation, sent=sent)
            if baseline is not None:
                own = observation._replace(waiting_kb=baseline_kb)
                payoff = miner.payoff(own, offloaded=baseline.should_offload(own))
                slot.baseline_reward, baseline_kb = payoff.reward, payoff.left_kb
            slot.ue, slot.number = ue, number
            slot.at_ms = int(1000.0 * (time.monotonic() - start))
            slot.puzzle_kb = round(new_kb + waiting_kb - left_kb, 6)
            slots.append(slot)
            on_slot(slot)
            if slot.puzzle_kb > 0.0:
                puzzle_seed = seed * 1_000_003 + ue * 1_009 + number  # the primes keep runs and UEs apart
                slot_puzzle = draw_puzzle(slot.puzzle_kb, mining.bits, puzzle_seed)
                solving.append(asyncio.create_task(_solve(slot, played, site, slot_puzzle)))
            else:
                played.met_ms = 0.0
            waiting_kb = left_kb
            if miner.draw_channel_flip(rng):
                channel_good = not channel_good
        await asyncio.gather(*solving)
    finally:
        for task in solving:
            task.cancel()
        site.fade(1.0)
        await asyncio.gather(*solving, return_exceptions=True)
    return slots


def learn_and_decide(miner: Miner, observation: SlotObservation, ended: list[PlayedSlot]) -> bool:
    """Tell the policy how earlier slots have ended, and return whether it offloads now."""
    if hasattr(miner, "learn"):
        for slot in ended:
            miner.learn(slot)
    return miner.should_offload(observation)


async def _decide(policy: str, miner: Miner, observation: SlotObservation, ended: list[PlayedSlot]) -> bool:
    try:
        return await asyncio.to_thread(learn_and_decide, miner, observation, ended)
    except PolicyError:
        raise
    except Exception as error:  # a policy may raise anything
        detail = error.detail if isinstance(error, EdgoraError) else f"{type(error).__name__}: {error}"
        raise PolicyError(f"policy {policy} failed: {detail}", field="fleet.mining.policy") from error


async def _solve(slot: MinedSlot, played: PlayedSlot, site: MiningUe, slot_puzzle: Puzzle) -> None:
    """Solve the puzzle where the slot's decision says, and write the result or the error into `slot`."""
    start = time.monotonic()
    try:
        if slot.sent:
            result = await site.send(slot_puzzle)
            slot.task, slot.amount, output = result.task, result.amount, result.output
        else:
            output = await site.compute(slot_puzzle)
        slot.met_ms = round(1000.0 * (time.monotonic() - start), 2)
        slot.verified = await asyncio.to_thread(verify_output, PUZZLE_KERNEL, slot_puzzle.plaintext, output)
    except EdgoraError as error:
        slot.error = error.detail
    played.has_failed = not slot.verified
    played.met_ms = slot.met_ms or 1000.0 * (time.monotonic() - start)


def _model_slot(miner: Miner, observation: SlotObservation, *, sent: bool) -> tuple[MinedSlot, float]:
    """Return a slot record with the model's metrics for a decision, and the kb that stay queued.

    The record's `ue`, `number` and `at_ms` are 0; the caller sets them if it needs them.
    """
    outcome = miner.payoff(observation, offloaded=sent)
    slot = MinedSlot(
        ue=0,
        number=0,
        at_ms=0,
        sent=sent,
        good=observation.channel_good,
        level=observation.load_level,
        new_kb=observation.new_kb,
        waiting_kb=observation.waiting_kb,
        privacy=outcome.privacy,
        cost=outcome.cost,
        reward=outcome.reward,
        energy_mj=outcome.energy_mj,
        latency_ms=outcome.latency_ms,
    )
    return slot, outcome.left_kb


def compare_policies(mining: Mining, slots: Sequence[MinedSlot]) -> list[PolicyMeans]:
    """Return the means of the run's policy, followed by those of its paper's baseline policies.

    Each baseline is replayed on the same data, channel states and load levels, with a queue that follows from its own
    decisions.
    """
    if not slots:
        return []
    miners, _ = _find_miners(mining.policy)
    means = [_means(mining.policy, slots)]
    for name in miners.baselines:
        miner = miners.create_miner(name, mining.beta)
        replayed: list[MinedSlot] = []
        for ue in sorted({slot.ue for slot in slots}):
            waiting_kb = 0.0
            for slot in (slot for slot in slots if slot.ue == ue):
                observation = SlotObservation(slot.new_kb, waiting_kb, channel_good=slot.good, load_level=slot.level)
                baseline_slot, waiting_kb = _model_slot(miner, observation, sent=miner.should_offload(observation))
                replayed.append(baseline_slot)
        means.append(_means(name, replayed))
    return means


def _means(policy: str, slots: Sequence[MinedSlot]) -> PolicyMeans:
    names = ("reward", "privacy", "cost", "energy_mj", "latency_ms", "sent")
    means: Mapping[str, float] = {name: float(np.mean([getattr(slot, name) for slot in slots])) for name in names}
    by_ue = sorted(slots, key=lambda slot: slot.ue)
    guessed = guessed_share([slot.sent for slot in by_ue], [slot.good for slot in by_ue])
    return PolicyMeans(policy=policy, slots=len(slots), guessed=guessed, **means)
