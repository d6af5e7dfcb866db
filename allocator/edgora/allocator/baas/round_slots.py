"""Converts a live round to the slots that a BaaS policy sees. `rounds` says which quantity stands for which."""

from dataclasses import replace

import numpy as np

from edgora.allocator.baas.model import Params, Slots, latency
from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.live import LiveRound

_OF_TASKS = ("d", "xi", "tau", "rate")
_TRAINING_MEANS = (26.4, 24.0, 5.0)
"""The means of the policies' training data: work in Gcycle, data in Mbit, and server speed in Gcycle/s."""
_BLOCK_KB = 5.5
"""The block size that every server gets in a round of tasks."""
_REFUSED_UPLOAD_FACTOR = 20.0
"""Upload time of a refused pair, as a multiple of the slot's mean computing time."""
_MIN_TIME_S = 1e-6
"""Lower limit on the times in a slot. It keeps the rate finite when an upload takes no time."""


def slot_of(live: LiveRound, tasks: Ints, fits: Bools) -> Slots:
    """Convert `tasks` and all servers to one slot. A pair that `fits` excludes gets a very long upload time."""
    open_tasks = [live.instance.tasks[j] for j in tasks]
    servers = live.instance.servers
    fuel = np.maximum([task.fuel_limit for task in open_tasks], 1.0)
    octets = np.maximum([task.input_octets for task in open_tasks], 1.0)
    speed = np.maximum([server.speed for server in servers], 1.0)
    work, d, f = (
        values * (mean / values.mean()) for values, mean in zip((fuel, octets, speed), _TRAINING_MEANS, strict=True)
    )
    # Every task and server was scaled by the same factors, so the first of each gives the ratio.
    time_scale = work[0] / fuel[0] * speed[0] / f[0]  # seconds of the slot per second of the round
    computing = work[:, None] / f
    upload = np.maximum(time_scale * live.time[:, tasks].T - computing, _MIN_TIME_S)
    upload[~fits[:, tasks].T] = _REFUSED_UPLOAD_FACTOR * max(float(computing.mean()), _MIN_TIME_S)
    desired = time_scale * np.array([task.desired_ms / 1000.0 for task in open_tasks])
    A, B = np.zeros((2, 1, len(f)))
    return Slots(  # `Slots` holds a batch of copies; [None] makes a batch of one
        params=Params(U=len(tasks), M=len(f)),
        d=d[None],
        xi=(work / d)[None],
        tau=np.maximum(desired, _MIN_TIME_S)[None],
        b=np.full((1, len(f)), _BLOCK_KB),
        f=f[None],
        A=A,
        B=B,
        rate=(d[:, None] / upload)[None],
    )


def task_slot(params: Params, whole: Slots, task: int, servers: Ints) -> tuple[Ints, Slots]:
    """Return the M of `servers` that would end a task of `whole` soonest, and the slot with that task and them.

    A server's speed is that at which the task advances there, transfers included.
    """
    seconds = latency(replace(whole, **{name: getattr(whole, name)[:, task : task + 1] for name in _OF_TASKS}))[0, 0]
    shown = filled(params, servers[seconds[servers].argsort(kind="stable")])
    speed = 1.0 / seconds[shown]
    return shown, small_slot(params, whole, task, shown, speed * ((params.f_lo + params.f_hi) / 2.0) / speed.mean())


def filled(params: Params, servers: Ints) -> Ints:
    """Return exactly M servers: the first ones, with the last one repeated if there are too few."""
    return servers[np.minimum(np.arange(params.M), len(servers) - 1)]


def small_slot(params: Params, whole: Slots, task: int, servers: Ints, speed: Floats) -> Slots:
    """Return the part of `whole` with one task and M servers, within the ranges of `params`."""

    def within(name: str, values: Floats) -> Floats:
        return np.clip(values, getattr(params, f"{name}_lo"), getattr(params, f"{name}_hi"))

    d, xi, tau = (within(name, getattr(whole, name)[:, task : task + 1]) for name in ("d", "xi", "tau"))
    b, f = within("b", whole.b[:, servers]), within("f", speed[None])
    return Slots(params, d, xi, tau, b, f, whole.A[:, servers], whole.B[:, servers], rate=None)
