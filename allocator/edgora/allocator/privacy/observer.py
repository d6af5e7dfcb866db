"""How often the best observer guesses a miner's channel, for one miner with one stream (privacy.md 6).

The observer knows the policy, and sees in each slot whether data are sent, and how many. It does not time uploads. Both
states of the channel are equally likely, so a share of 0.5 means that it learns nothing.

A policy is its probability of offloading in each state of `exact.MinerTables`. The observer's belief is a distribution
over what it cannot see: the buffer, the channel and the load, in the order of those tables' afterstates.
"""

import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.allocator.privacy.exact import MinerTables

_SLOTS = 4_000
_MAX_CELLS = 20_000_000
"""The most states x slots of a history, so that a fine grid shortens it."""


def guessed_from_decision(tables: MinerTables, policy: Floats) -> float:
    """Return the exact share of right guesses from a slot's decision alone."""
    table = tables.table(policy)
    by_channel = (tables.occupancy(table)[:, None] * table).reshape(*tables.shape, 2).sum(axis=(0, 1, 3))
    return float(by_channel.max(axis=0).sum())


def guessed_from_history(tables: MinerTables, policy: Floats) -> float:
    """Return the share from all decisions and sizes of one simulated run, by the forward-backward algorithm."""
    table, hidden = tables.table(policy), tables.afterstates
    sizes = tables.instance.constants.grid_steps(tables.states.D0 + tables.states.D1).reshape(-1, 1)
    seen = sizes * np.arange(2)  # by state and action; keeping the data shows 0
    ways = {}  # for each sight: the hidden states that can give it, their afterstates, and its probability there
    for sight in np.unique(seen).tolist():
        states, actions = np.nonzero((seen == sight) & (table > 0.0))
        ways[sight] = states % hidden, tables.after[states, actions], table[states, actions]

    belief = tables.occupancy(table).reshape(-1, hidden).sum(axis=0)
    history = []
    draws = np.random.default_rng(0).random((min(_SLOTS, _MAX_CELLS // len(table)), 3))
    for for_data, for_hidden, for_action in draws.tolist():
        state = int(for_data * tables.shape[0]) * hidden + belief.cumsum().searchsorted(for_hidden)
        before, after, chance = way = ways[seen[state, int(for_action < table[state, 1])]]
        history.append((belief, way))
        belief = (np.bincount(after, belief[before] * chance, hidden).reshape(-1, 6) @ tables.moves).ravel()
        belief /= belief.sum()

    is_good = tables.states.g[:hidden, 0]
    later: Floats = np.ones(hidden)
    right = 0.0
    for belief, (before, after, chance) in reversed(history):
        likelihood = np.bincount(before, (later.reshape(-1, 6) @ tables.moves.T).ravel()[after] * chance, hidden)
        later = likelihood / likelihood.max()
        good = float((belief * later) @ is_good / (belief @ later))
        right += max(good, 1.0 - good)
    return right / len(history)
