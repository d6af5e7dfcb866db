"""The exact model of one BaaS time slot (baas.md 1), vectorised over independent copies of the environment.

In each slot a controller observes `Slots` and makes a `Choice`: the UE (user equipment) that each server serves, and
the hash power that each server requests. `play_slot` computes the result.

Array shapes use B for the number of copies, U for UEs and M for servers. As in the paper, u = 0..U-1 is a UE and m =
0..M-1 is a server; -1 means that a server is idle. A pair is one UE and one server.

`play_slot` computes only the pairs that are served. `latency` and `worth` compute all pairs, for use by policies.

The other one-letter names are the paper's symbols. They are explained where `Params` and `Slots` define them. The
field `Slots.B` is one of them, and is unrelated to the B in shapes.
"""

from dataclasses import dataclass, replace
from functools import cached_property
from typing import Annotated, Literal

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import (
    LARGEST,
    Count,
    Floats,
    Ints,
    NotNegative,
    Positive,
    Settings,
    Share,
    StrictStruct,
)
from edgora.allocator.formats.files import checked_number, read_settings
from edgora.wire.errors import Refused

Profile = Literal["paper", "hetero", "wired"]

P_MIN = 20.0
"""Minimum hash power of a server, MHash/s."""
P_MAX = 100.0
"""Maximum hash power of a server, MHash/s."""
P_MEAN = 60.0
"""Default mean hash power of a server, MHash/s."""
LEVELS = (20.0, 40.0, 60.0, 80.0, 100.0)
"""The hash powers that a policy with discrete actions can request, MHash/s."""
PAPER_SPEED = 5.0
"""The speed f of every server in profile `paper`, Gcycle/s."""
_PAPER_LATENCY_PENALTY = 1.0
"""The paper's k_T, token/s: its equation 11 subtracts seconds from tokens."""
SIDE_M = 500.0
"""Side length of the square in which UEs and servers are placed, metres."""
NEAREST_M = 10.0
"""Shorter distances between a UE and a server count as this distance, metres."""
REFERENCE_M = 100.0
"""The distance at which the signal-to-noise ratio is `Params.snr_100`, metres."""

MAX_PAIRS = 5_000_000
"""Upper limit on U * M. Larger sizes are refused so that they cannot exhaust memory."""


class Params(StrictStruct, frozen=True, omit_defaults=True):
    """The scalar parameters of the model. Each `x_lo`, `x_hi` pair is the range from which x is drawn uniformly."""

    profile: Profile = "hetero"
    """`paper` has equal servers and no radio. In `wired` speeds differ, and in `hetero` uplink rates differ too."""
    U: Count = 20
    """Number of UEs."""
    M: Count = 10
    """Number of servers. The servers are also the miners."""
    obs: Literal["full", "paper"] = "full"
    """The observation: `full` has the whole state, `paper` only work per Mbit (xi) and reputation (Y)."""
    horizon: Count = 200
    """Slots per episode. The episode is then truncated; there is no terminal state."""
    d_lo: Positive = 8.0
    """Minimum data size of a task, Mbit."""
    d_hi: Positive = 40.0
    """Maximum data size of a task, Mbit."""
    xi_lo: Positive = 0.6
    """Minimum work per unit of data, Gcycle/Mbit."""
    xi_hi: Positive = 1.6
    """Maximum work per unit of data, Gcycle/Mbit."""
    tau_lo: Positive = 4.0
    """Minimum desired execution time of a task, s."""
    tau_hi: Positive = 12.0
    """Maximum desired execution time of a task, s."""
    f_lo: Positive = 3.0
    """Minimum speed of a server in `hetero` and `wired`, Gcycle/s."""
    f_hi: Positive = 7.0
    """Maximum speed of a server in `hetero` and `wired`, Gcycle/s."""
    b_lo: Positive = 1.0
    """Minimum block size, KB."""
    b_hi: Positive = 10.0
    """Maximum block size, KB."""
    mu: Positive = 0.15
    """Price of computing, token/Gcycle."""
    k_T: NotNegative = 0.5  # noqa: N815  # the paper's symbol, in `--set`
    """Penalty for latency, token/s. As a setting it defaults to the paper's 1 unless servers may idle."""
    R: NotNegative = 30.0
    """Block reward, token."""
    rho: NotNegative = 1.0
    """Transaction fees per unit of block size, token/KB."""
    eta: NotNegative = 1.0 / 600.0
    """Orphaning rate, 1/s."""
    z: NotNegative = 0.5
    """Propagation time of a block, s/KB."""
    p_mean: Annotated[float, msgspec.Meta(ge=P_MIN, le=P_MAX)] = P_MEAN
    """Mean hash power per server, MHash/s. The total hash power of the chain is H = p_mean * M."""
    lambda_r: Share = 0.9
    """Factor by which the history behind a server's reputation decays in each slot."""
    c_r: Positive = 5.0
    """Prior of the reputation, s. It is added to both the desired and the actual seconds."""
    Y_star: Positive = 1.5
    """The reputation at which a server's hash power cap reaches its maximum."""
    B_w: Positive = 20.0
    """Uplink bandwidth of a server in `hetero`, MHz."""
    snr_100: Positive = 100.0
    """Signal-to-noise ratio at 100 m, linear (100 is 20 dB)."""
    a: Annotated[float, msgspec.Meta(ge=0.0, le=10.0)] = 3.5
    """Path loss exponent."""
    theta: NotNegative = 0.015
    """The bonus that the solver `priced` gives a task for each second that it beats its desired time, token/s."""
    idle: bool = True
    """Whether a server may serve nobody while a UE waits. As a setting it defaults to true only in `hetero`."""

    @property
    def H(self) -> float:  # noqa: N802  # the paper's symbol
        """Total hash power of the chain, MHash/s."""
        return self.p_mean * self.M


def check(params: Params, prefix: str = "") -> Params:
    """Check the rules that involve more than one field, and return `params`. Raises Refused."""
    if params.U * params.M > MAX_PAIRS:
        detail = f"{prefix}U x {prefix}M is {params.U} x {params.M}: at most {MAX_PAIRS} pairs"
        raise Refused(detail, field=f"{prefix}U")
    for name in ("d", "xi", "tau", "f", "b"):
        checked_number(f"{prefix}{name}_hi", getattr(params, f"{name}_hi"), getattr(params, f"{name}_lo"), LARGEST)
    return params


def read_params(settings: Settings, what: str) -> Params:
    """Parse `--set` pairs into checked params. `what` names the caller in error messages.

    Except in `hetero`, the paper's rules are the default: every server serves a UE, and a second costs a token. The
    defaults of `Params` itself differ, because they say what a file means that leaves a field out.
    """
    params = read_settings(settings, Params, what)
    if "idle" not in settings:
        params = msgspec.structs.replace(params, idle=params.profile == "hetero")
    if "k_T" not in settings and not params.idle:
        params = msgspec.structs.replace(params, k_T=_PAPER_LATENCY_PENALTY)
    return check(params)


def split(settings: Settings) -> tuple[dict[str, object], dict[str, object]]:
    """Split the settings into those that are fields of `Params` and the rest."""
    model_settings = {key: value for key, value in settings.items() if key in Params.__struct_fields__}
    return model_settings, {key: value for key, value in settings.items() if key not in model_settings}


IDLE = -1
"""Stands in place of a UE for a server that serves nobody."""
SLOT_ARRAYS = ("d", "xi", "tau", "b", "f")
"""The fields of `Slots` that describe tasks, blocks and servers in every profile. No action changes them."""


@dataclass(frozen=True, eq=False)
class Slots:
    """The state of one time slot in each copy, before the decision."""

    params: Params
    d: Floats
    """Data size of each UE's task, Mbit (B,U)."""
    xi: Floats
    """Work per unit of data, Gcycle/Mbit (B,U)."""
    tau: Floats
    """Desired execution time, s (B,U)."""
    b: Floats
    """Block sizes, KB (B,M)."""
    f: Floats
    """Server speeds, Gcycle/s (B,M)."""
    A: Floats
    """Decayed sum of the desired times of the tasks that each server has served, s (B,M)."""
    B: Floats
    """Decayed sum of the actual latencies of the same tasks, s (B,M)."""
    rate: Floats | None
    """Uplink rates, Mbit/s (B,U,M). None except in profile `hetero`: uploads then take no time."""

    @property
    def copies(self) -> int:
        return len(self.d)

    @cached_property
    def Y(self) -> Floats:  # noqa: N802  # the paper's symbol
        """Reputation at the start of the slot (B,M)."""
        return reputation(self.params, self.A, self.B)

    @cached_property
    def cap(self) -> Floats:
        """The maximum hash power that each server can be granted, MHash/s (B,M)."""
        return caps(self.params, self.Y)

    def select(self, copy: int | Ints) -> "Slots":
        """Select one copy, or several, by index."""
        chosen = np.atleast_1d(copy)
        arrays = {name: getattr(self, name)[chosen] for name in (*SLOT_ARRAYS, "A", "B")}
        return replace(self, rate=None if self.rate is None else self.rate[chosen], **arrays)


@dataclass(frozen=True, slots=True, eq=False)
class Choice:
    """An action for each copy."""

    assign: Ints
    """The UE that each server is to serve, or IDLE (B,M)."""
    request: Floats
    """Requested hash power, MHash/s (B,M)."""


@dataclass(frozen=True, slots=True, eq=False)
class SlotResult:
    """The result of a choice."""

    assign: Ints
    """The assignment after `drop_duplicates` has removed duplicate UEs, and after `fill_idle` if it applies (B,M)."""
    rep: Floats
    """Reputation before the slot (B,M)."""
    hash: Floats
    """Granted hash power, MHash/s (B,M)."""
    worth: Floats
    """Worth w (revenue minus latency penalty) of each server's task, 0 if idle, token (B,M)."""
    seconds: Floats
    """Latency T of each server's task, 0 if idle, s (B,M)."""
    income: Floats
    """Mining income of each server, token (B,M)."""
    revenue: Floats
    """Total revenue from computing, token (B,)."""
    mining: Floats
    """Total mining income, token (B,)."""
    ecl: Floats
    """Sum of the latencies of the served tasks, s (B,). The paper calls it ECL."""
    served: Ints
    """Number of served tasks (B,)."""
    reward: Floats
    """Mining income plus the worth of the served tasks, token (B,). The paper calls it utility."""
    A: Floats
    """`Slots.A` for the next slot (B,M)."""
    B: Floats
    """`Slots.B` for the next slot (B,M)."""


def latency(slots: Slots) -> Floats:
    """Return the latency T_um of every pair: computing time plus upload time, s (B,U,M)."""
    seconds = (slots.d * slots.xi)[:, :, None] / slots.f[:, None, :]
    if slots.rate is not None:
        seconds += slots.d[:, :, None] / slots.rate
    return seconds


def worth(slots: Slots, theta: float = 0.0) -> Floats:
    """Return the worth of every pair, token (B,U,M): w_um = mu W_u - k_T T_um + theta (tau_u - T_um).

    W_u = d_u xi_u is the work of the task. `theta` is a bonus for each second that the task finishes early.
    """
    params = slots.params
    seconds = latency(slots)
    worths = (params.mu * (slots.d * slots.xi))[:, :, None] - params.k_T * seconds
    if theta:
        worths += theta * (slots.tau[:, :, None] - seconds)
    return worths


def mining_value(params: Params, b: Floats) -> Floats:
    """Return the expected value of a block of size b, token: v_m = (R + rho b) exp(-eta z b)."""
    return (params.R + params.rho * b) * np.exp(-params.eta * params.z * b)


def reputation(params: Params, A: Floats, B: Floats) -> Floats:
    """Return the reputation Y = (A + c_r) / (B + c_r). It exceeds 1 if tasks took less than their desired time."""
    return (A + params.c_r) / (B + params.c_r)


def caps(params: Params, Y: Floats) -> Floats:
    """Return the maximum hash power that reputation Y allows, MHash/s."""
    share: Floats = np.minimum(Y / params.Y_star, 1.0)
    return P_MIN + (P_MAX - P_MIN) * share


def grant(params: Params, request: Floats, cap: Floats) -> Floats:
    """Return the hash power that is granted for the requests.

    Each request is clipped to P_MIN..cap. If the sum exceeds the chain's total H, the parts above P_MIN are scaled down
    by a common factor.
    """
    extra: Floats = np.minimum(np.maximum(request, P_MIN), cap) - P_MIN
    max_extra = params.H - P_MIN * params.M
    # The factor is at most 1. 1e-300 avoids 0 / 0 when the chain has nothing above the minimum.
    extra *= (max_extra / np.maximum(_sum(extra), max(max_extra, 1e-300)))[..., None]
    return P_MIN + extra


def grant_all(params: Params, request: Floats, cap: Floats) -> Floats:
    """Like `grant`, but hand out the rest of H too, in proportion to each server's room below its cap."""
    granted = grant(params, request, cap)
    room = cap - granted
    share: Floats = np.clip((params.H - _sum(granted)) / np.maximum(_sum(room), 1e-9), 0.0, 1.0)
    return granted + room * share[..., None]


def drop_duplicates(assign: Ints) -> Ints:
    """Return the assignment without duplicates.

    If several servers choose the same UE, the first of them serves it and the others stay idle.
    """
    copies, M = assign.shape
    width = int(assign.max(initial=IDLE)) + 2  # one entry per UE, and one for IDLE
    # Each (copy, chosen UE) gets its own cell in one flat array, which records the first server that chose it.
    cell = (assign + (1 + width * np.arange(copies))[:, None]).ravel()
    server_ids = np.arange(copies * M)
    first_server = np.empty(copies * width, dtype=np.int64)
    first_server[cell[::-1]] = server_ids[::-1]  # written in reverse, so the lowest server index wins
    return np.where((first_server[cell] == server_ids).reshape(copies, M), assign, IDLE)


def fill_idle(assign: Ints, U: int) -> Ints:
    """Give the UEs that nobody serves to the idle servers, both in index order. `assign` must have no duplicates."""
    is_idle = assign == IDLE
    if not is_idle.any():
        return assign
    copies = np.arange(len(assign))[:, None]
    is_served = np.zeros((len(assign), U + 1), dtype=bool)
    is_served[copies, assign] = True  # IDLE marks the extra last column
    waiting_first = is_served[:, :U].argsort(axis=1, kind="stable")
    turn = is_idle.cumsum(axis=1) - 1
    waiting_count = U - np.count_nonzero(~is_idle, axis=1, keepdims=True)
    return np.where(is_idle & (turn < waiting_count), waiting_first[copies, np.minimum(turn, U - 1)], assign)


def play_slot(slots: Slots, choice: Choice) -> SlotResult:
    """Apply a choice and return the result. The hash power caps use the reputation from before the slot."""
    params = slots.params
    assign = drop_duplicates(choice.assign)
    if not params.idle:
        assign = fill_idle(assign, params.U)
    served = assign != IDLE
    # Indices into the flattened (B,U) arrays. An idle server reads UE 0, and `served` then zeroes the values.
    task_index = np.maximum(assign, 0) + params.U * np.arange(slots.copies)[:, None]
    data = slots.d.take(task_index) * served
    work = slots.xi.take(task_index) * data
    seconds = work / slots.f
    if slots.rate is not None:
        seconds += data / slots.rate.take(task_index * params.M + np.arange(params.M))
    granted = grant(params, choice.request, slots.cap)
    income = mining_value(params, slots.b) * granted / params.H
    served_worth = params.mu * work - params.k_T * seconds
    mining = _sum(income)
    return SlotResult(
        assign=assign,
        rep=slots.Y,
        hash=granted,
        worth=served_worth,
        seconds=seconds,
        income=income,
        revenue=params.mu * _sum(work),
        mining=mining,
        ecl=_sum(seconds),
        served=np.count_nonzero(served, axis=1),
        reward=mining + _sum(served_worth),
        A=params.lambda_r * slots.A + slots.tau.take(task_index) * served,
        B=params.lambda_r * slots.B + seconds,
    )


def _sum(rows: Floats) -> Floats:
    """Sum over the last axis. This is twice as fast as `sum` on short rows."""
    return rows @ np.ones(rows.shape[-1])
