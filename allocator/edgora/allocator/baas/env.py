"""The Gymnasium environment `edgora/BaaS-v0`, in a single and a vectorised form.

    import gymnasium, edgora.allocator.envs                           # importing it registers the id
    env = gymnasium.make("edgora/BaaS-v0", U=30, profile="paper")     # any field of `model.Params`
    envs = gymnasium.make_vec("edgora/BaaS-v0", num_envs=512, vectorization_mode="vector_entry_point")

There are U UEs and M servers. In each time slot, a server may compute one UE's task and asks for hash power to mine.
With `obs=full` the observation has these arrays, in the units of `model.Slots`:

    per UE       data size d, work per Mbit xi, desired time tau
    per server   reputation Y, maximum hash power cap, block size b, speed f
    per pair     uplink rate (only in profile `hetero`)

With `obs=paper` it has only xi and Y. A policy then sees neither the demand nor the block sizes, so it cannot match
hash power to the blocks.

The action is a dict. `assign` has a UE or -1 (idle) for each server, and `request` has the hash power that each
server asks for, in MHash/s. With `action="levels"` the action is one MultiDiscrete: M entries that choose idle (0) or a
UE (1..U), then M entries that choose one of the five hash power levels. `flat_env` offers a Discrete action space,
which any library accepts. Where servers may not idle, as in profile `paper`, a server without a UE gets the first one
that nobody serves.

An episode is truncated after `horizon` slots (200 by default) and never terminates. The vectorised form resets in the
same step and returns the observation to bootstrap from in `infos["final_obs"]`. An integer seed gives one random
generator that all copies share (baas.md 2). `info` holds the slot's `revenue` from computing, its `mining` income, the
summed task latency `ecl`, the number of tasks `served`, and the `assign` and `hash` power that took effect.
"""

from typing import Any, Literal

import gymnasium
import numpy as np
from gymnasium import spaces
from gymnasium.vector import AutoresetMode, VectorEnv
from gymnasium.vector.utils import batch_space
from numpy.typing import NDArray

import edgora.allocator.envs  # noqa: F401  # registers the id
from edgora.allocator.baas.instance import Batch, Source, Stream, Streams
from edgora.allocator.baas.model import IDLE, LEVELS, P_MAX, P_MIN, Choice, Params, Slots, read_params
from edgora.allocator.baas.recorded import batch_of, read_environment
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.foundation.numpy_values import takes_numpy
from edgora.wire.errors import Refused

ID = "edgora/BaaS-v0"

Observation = dict[str, Floats]
Action = dict[str, NDArray[Any]] | Ints
ActionForm = Literal["dict", "levels"]
"""The two forms of an action that the module docstring describes."""


class BaaSVectorEnv(VectorEnv[Observation, Action, NDArray[Any]]):
    """`num_envs` copies of the environment that step in lockstep."""

    metadata = {"render_modes": [], "autoreset_mode": AutoresetMode.SAME_STEP}

    @takes_numpy
    def __init__(self, num_envs: int = 1, action: ActionForm = "dict", **settings: object) -> None:
        """`settings` are fields of `Params`, or `instance`, a file. Raises Refused for an invalid setting."""
        self.params, self._recording, unknown = read_environment(settings, ID)
        read_params(unknown, ID)  # it refuses them, and lists the keys
        self.num_envs = num_envs
        space = _observation_space(self.params, is_drawn=self._recording is None)
        self.single_observation_space = space
        self._observation_keys = tuple(space)
        self.single_action_space = _action_space(self.params, action)
        self.observation_space = batch_space(space, num_envs)
        self.action_space = batch_space(self.single_action_space, num_envs)
        self._batch: Batch | None = None

    @takes_numpy
    def reset(
        self, *, seed: int | list[int | None] | None = None, options: dict[str, Any] | None = None
    ) -> tuple[Observation, dict[str, Any]]:
        """Start an episode. An integer seeds one generator for all copies; a list seeds one generator per copy."""
        super().reset(seed=None if isinstance(seed, list) else seed, options=options)
        if self._batch is None or seed is not None:
            self._batch = batch_of(self._random_source(seed), self._recording)
        elif self._batch.clock > 0:  # at clock 0 a new episode has already started
            self._batch.reset()
        return self._observe(self._batch.slots), {}

    def step(self, actions: Action) -> tuple[Observation, NDArray[Any], NDArray[Any], NDArray[Any], dict[str, Any]]:
        if self._batch is None:
            raise gymnasium.error.ResetNeeded("call reset before step")
        result = self._batch.step(self._parse_action(actions))
        info = {name: getattr(result, name) for name in ("revenue", "mining", "ecl", "served", "assign", "hash")}
        # `final` is an episode's last state. It is set only in the step that ends the episode.
        truncated = np.full(self.num_envs, self._batch.final is not None)
        if self._batch.final is not None:
            final_obs = self._observe(self._batch.final)
            rows = [{name: values[copy] for name, values in final_obs.items()} for copy in range(self.num_envs)]
            info |= {"final_obs": np.array(rows, dtype=object), "_final_obs": truncated}  # Gymnasium's mask
        return self._observe(self._batch.slots), result.reward, np.zeros_like(truncated), truncated, info

    def _random_source(self, seed: int | list[int | None] | None) -> Source:
        if not isinstance(seed, list):
            return Stream(self.params, self.np_random, self.num_envs)
        seeds = [entry for entry in seed if entry is not None]
        if len(seeds) != self.num_envs or len(seed) != self.num_envs:
            raise Refused(f"seed must be one integer or {self.num_envs} of them", field="seed")
        return Streams(self.params, seeds)

    def _observe(self, slots: Slots) -> Observation:
        """Return the observation. It shares its arrays with the environment, so do not modify them."""
        return {name: getattr(slots, name) for name in self._observation_keys}

    def _parse_action(self, action: Action) -> Choice:
        U, M = self.params.U, self.params.M
        if isinstance(action, dict):
            assign = np.asarray(action["assign"], dtype=np.int64).reshape(-1, M)
            choice = Choice(assign, np.asarray(action["request"], dtype=np.float64).reshape(-1, M))
        else:
            entries = np.asarray(action, dtype=np.int64).reshape(-1, 2 * M)
            levels = entries[:, M:]
            if levels.min() < 0 or levels.max() >= len(LEVELS):
                raise Refused(f"a level must be within 0..{len(LEVELS) - 1}", field="action")
            choice = Choice(entries[:, :M] - 1, np.asarray(LEVELS)[levels])  # entry 0 becomes IDLE
        low, high = choice.assign.min(), choice.assign.max()
        if low < IDLE or high >= U:
            detail = f"users are {low}..{high}: must be within 0..{U - 1}, or {IDLE} for an idle server"
            raise Refused(detail, field="action")
        return choice


class BaaSEnv(gymnasium.Env[Observation, Action]):
    """A single copy of the environment."""

    metadata = {"render_modes": []}

    @takes_numpy
    def __init__(self, action: ActionForm = "dict", render_mode: str | None = None, **settings: object) -> None:
        """`settings` are fields of `Params`, or `instance`, a file. Raises Refused for an invalid setting.

        `render_mode` has no effect. It is accepted because some libraries pass it to every environment.
        """
        self.render_mode = render_mode
        self._vector_env = BaaSVectorEnv(1, action, **settings)
        self.params = self._vector_env.params
        self.observation_space: spaces.Space[Any] = self._vector_env.single_observation_space
        self.action_space = self._vector_env.single_action_space

    @takes_numpy
    def reset(
        self, *, seed: int | None = None, options: dict[str, Any] | None = None
    ) -> tuple[Observation, dict[str, Any]]:
        super().reset(seed=seed, options=options)
        observation, _ = self._vector_env.reset(seed=seed)
        return _unbatch(observation), {}

    def step(self, action: Action) -> tuple[Observation, float, bool, bool, dict[str, Any]]:
        observation, reward, _, truncated, info = self._vector_env.step(action)
        if truncated[0]:  # the vectorised form has reset already, but a single environment returns the last observation
            observation = {name: values[None] for name, values in info.pop("final_obs")[0].items()}
            del info["_final_obs"]
        return _unbatch(observation), float(reward[0]), False, bool(truncated[0]), _unbatch(info)


def _observation_space(params: Params, *, is_drawn: bool) -> spaces.Dict:
    """Build the observation space. Its keys are attribute names of `Slots`."""
    per_ue, per_server = (params.U,), (params.M,)
    boxes = {
        "d": (params.d_lo, params.d_hi, per_ue),
        "xi": (params.xi_lo, params.xi_hi, per_ue),
        "tau": (params.tau_lo, params.tau_hi, per_ue),
        "Y": (0.0, np.inf, per_server),
        "cap": (P_MIN, P_MAX, per_server),
        "b": (params.b_lo, params.b_hi, per_server),
        "f": (0.0, np.inf, per_server),
        "rate": (0.0, np.inf, (params.U, params.M)),
    }
    if not is_drawn:  # a file need not keep to the ranges of a draw
        boxes = {name: (0.0, np.inf, shape) for name, (_, _, shape) in boxes.items()}
    if params.profile != "hetero":
        del boxes["rate"]
    names = ("xi", "Y") if params.obs == "paper" else tuple(boxes)
    return spaces.Dict({name: spaces.Box(*boxes[name], np.float64) for name in names})


def _action_space(params: Params, form: ActionForm) -> spaces.Space[Any]:
    U, M = params.U, params.M
    if form == "levels":
        return spaces.MultiDiscrete([U + 1] * M + [len(LEVELS)] * M)
    if form != "dict":
        raise Refused(f"action is {form!r}: use dict or levels", field="action")
    assign = spaces.MultiDiscrete([U + 1] * M, start=[IDLE] * M)
    return spaces.Dict({"assign": assign, "request": spaces.Box(P_MIN, P_MAX, (M,), np.float64)})


def _unbatch(batched: dict[str, NDArray[Any]]) -> dict[str, Any]:
    """Return the arrays of the first environment in the batch, copied.

    Speeds and rates are fixed for an episode, so without copying, successive observations would share those arrays.
    """
    return {name: values[0].copy() for name, values in batched.items()}
