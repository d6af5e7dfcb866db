"""The paper's algorithm 2 on mining devices: a trained DRLO goes on learning while it decides.

All devices of a fleet share the network, as the paper's miners do. Its options are those with which it was trained.
"""

import threading
from collections.abc import Mapping
from typing import Any

import numpy as np

from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import read_settings
from edgora.allocator.learn.libraries import choose_library, library_defaults, network_class
from edgora.allocator.learn.network import Arrays, Perceptron
from edgora.allocator.privacy.deep_q import Drlo, DrloAgent
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.slot import Bits, State
from edgora.allocator.privacy.trained import build_policy
from edgora.wire.errors import Refused

_VIEWS = {"stream-network": "stream", "network": "miner"}
"""DRLO's option `view` for each kind of policy file."""


class OnlineDrlo:
    """A `policies.Policy` for one miner with one stream. Live devices call it from several threads."""

    def __init__(
        self, instance: Instance, arrays: Arrays | None, header: Mapping[str, Any], settings: Settings
    ) -> None:
        """`settings` may choose the `library`. Raises Refused unless the weights are DRLO's."""
        if arrays is None or header.get("kind") not in _VIEWS:
            raise Refused("learn is true, but only DRLO learns live", field="learn", fix="name DRLO, or its policy.npz")
        build_policy(arrays, header, instance)  # it refuses weights that do not fit
        self._library = choose_library("DRLO", settings, has_torch_program=True)[0].name
        stated = {**header.get("run", {}).get("settings", {}), "view": _VIEWS[header["kind"]]}
        options = read_settings({key: stated[key] for key in Drlo.__struct_fields__ if key in stated}, Drlo, "policy")
        self._agent = DrloAgent(options, instance, seed=0, slots=options.replay)
        self._agent.network = network_class(self._library)(Perceptron.of(arrays, "q").weights, options.polyak)
        self._lock = threading.Lock()

    def act(self, state: State) -> Bits:
        agent = self._agent
        with self._lock:  # at the training's last slot, it explores as little as it did then
            return agent.view.offloaded(agent.choose(agent.view.observe(state)[0], slot=agent.slots)[None])

    def learn(self, state: State, reward: float, after: State, *, offloaded: bool) -> None:
        view = self._agent.view
        with self._lock, library_defaults(self._library):
            action = np.full((1, 1), int(offloaded))
            self._agent.learn(view.observe(state)[0], action, np.array([reward]), view.observe(after)[0])
