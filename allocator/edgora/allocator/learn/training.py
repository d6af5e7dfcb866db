"""The base class of all learning agents, the training loop, and the folder of a training run.

An algorithm is one module with its options and an `Agent`, such as `baas.ddqn`, or a program that iterates over a
`Loop`, such as `baas.dqn_torch`. The folder of a run contains

    policy.npz       the trained policy; written only when the run finishes
    log.jsonl        one line per log entry
    checkpoint.npz   all state needed to resume the run

A checkpoint is written atomically and records the length of the log. A resumed run truncates the log to that length and
restores the random generators. So it ends with the same weights as an uninterrupted run.

A folder belongs to one run: a different algorithm, seed or setting is refused. A finished run is not trained again.
"""

import json
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import msgspec
import numpy as np
from numpy.typing import ArrayLike, NDArray

from edgora.allocator.formats.arrays import Settings
from edgora.allocator.learn.network import Arrays, read, with_prefix, write
from edgora.allocator.learn.problem import Note, Progress, Stopped, Trained
from edgora.wire.errors import Refused

CHECKPOINT_S = 5.0
"""CPU seconds between two checkpoints."""


class Checkpoint(NamedTuple):
    arrays: dict[str, NDArray[Any]]
    state: dict[str, Any]
    """The counters and the states of the random generators, as JSON data."""


StateGetter = Callable[[], tuple[Arrays, Mapping[str, object]]]
"""A callback that returns all state needed to resume the run, as arrays and JSON data."""


class Run:
    """The folder of one training run. Writes the log, the checkpoints and the final policy."""

    def __init__(
        self,
        out: Path,
        problem: str,
        algo: str,
        seed: int,
        settings: Settings,
        total: int,
        note: Note,
        stopped: Stopped,
        *,
        tensorboard: bool = False,
        checkpoint_s: float = CHECKPOINT_S,
        library: str = "numpy",
        device: str = "cpu",
        implied: Settings | None = None,
    ) -> None:
        """`settings` must include the defaults. `total` is the number of slots (environment steps) to train for.

        `note` receives progress reports, and `stopped` tells whether to stop early. `implied` has the values of the
        settings that a checkpoint lacks if it is older than they are.

        Raises Refused if the folder is not writable or holds another run.
        """
        self.total = total
        self._out = out
        self._note = note
        self._stopped = stopped
        self._checkpoint_s = checkpoint_s
        self._implied = dict(implied or {})
        self._identity = {"problem": problem, "algo": algo, "seed": seed, "settings": dict(settings)}
        self._record: dict[str, Any] = {"done": 0, "updates": 0, "figures": {}, "log": 0, "cpu_s": 0.0}
        """The progress that a checkpoint stores. `done` counts slots, and `log` is the log's length in bytes.

        `updates` is `Agent.updates`. `figures` are the values of the last log entry, such as reward and loss.
        """
        self.finished = False
        self.checkpoint: Checkpoint | None = None
        try:
            out.mkdir(parents=True, exist_ok=True)
            if (out / "checkpoint.npz").exists():
                self._resume_from(Checkpoint(*read(out / "checkpoint.npz", "checkpoint", "--out")))
            elif (out / "policy.npz").exists():
                raise Refused(f"--out {out} holds a policy of another run: choose an empty folder", field="--out")
            uses_tensorboard = tensorboard and not self.finished
            self._tensorboard = _TensorBoardLog(out / "tensorboard", self._record["done"]) if uses_tensorboard else None
            self._log = (out / "log.jsonl").open("ab")
        except OSError as error:
            raise Refused(f"--out {out} cannot be written: {error}", field="--out") from None
        if not self.finished:
            self._record |= {"library": library, "device": device}
        self._log.truncate(self._record["log"])
        self._log.seek(self._record["log"])  # otherwise `tell` would return the length before truncation
        self._last_save_s = time.process_time()
        self._began_s: float = self._last_save_s - self._record["cpu_s"]  # counts earlier resumptions too

    def _resume_from(self, checkpoint: Checkpoint) -> None:
        identity = json.loads(json.dumps(self._identity))  # as a checkpoint would hold it: tuples become lists
        record = checkpoint.state.get("run", {})
        stored = record.get("identity", {})
        settings = self._implied | stored.get("settings", {})
        if {**stored, "settings": settings} != identity:
            changed = [key for key, value in identity["settings"].items() if settings.get(key) != value]
            detail = f"--out {self._out} holds a run of {stored.get('algo')} with seed {stored.get('seed')}"
            if changed:
                detail += f" and other settings ({', '.join(changed)})"
            raise Refused(f"{detail}: choose another folder", field="--out")
        self.checkpoint = checkpoint
        self._record = record
        self.finished = bool(record["finished"]) and (self._out / "policy.npz").exists()

    def log(self, done: int, updates: int, figures: Mapping[str, float]) -> None:
        """Append a log entry and report progress. `done` is the number of slots played so far."""
        self._record |= {"done": done, "updates": updates, "figures": dict(figures)}
        line = {"slot": done, "updates": updates, **figures, "cpu_s": self._cpu_s()}
        self._log.write(msgspec.json.encode(line) + b"\n")
        self._log.flush()
        if self._tensorboard is not None:
            self._tensorboard.add(done, figures)
        self._note(Progress(done, self.total, dict(figures)))

    def should_stop(self, done: int, updates: int, save: StateGetter) -> bool:
        """Return whether the run was asked to stop. Writes a checkpoint periodically, and before stopping.

        The training loop calls this at every step.
        """
        self._record |= {"done": done, "updates": updates}
        stopped = self._stopped()
        if stopped or time.process_time() - self._last_save_s >= self._checkpoint_s:
            self._write_checkpoint(save)
        return stopped

    def finish(
        self, done: int, updates: int, arrays: Arrays, header: Mapping[str, object], save: StateGetter
    ) -> Trained:
        """Write the final checkpoint, then the policy, whose header records the run that produced it.

        If the process is killed between the two writes, the next run resumes from the checkpoint and writes the policy.
        """
        self._record |= {"done": done, "updates": updates}
        self.finished = True
        self._write_checkpoint(save)
        header = {"problem": self._identity["problem"], **header, "run": self._identity}
        write(self._out / "policy.npz", arrays, header)
        return self.trained()

    def trained(self) -> Trained:
        """Close the logs and return a summary of the run."""
        self._log.close()
        if self._tensorboard is not None:
            self._tensorboard.close()
        return Trained(
            **self._identity,  # type: ignore[arg-type]  # fields by name
            slots=self._record["done"],
            updates=self._record["updates"],
            finished=self.finished,
            policy=str(self._out / "policy.npz") if self.finished else None,
            cpu_s=self._cpu_s(),
            figures=self._record["figures"],
            library=self._record.get("library", "numpy"),  # older checkpoints name neither
            device=self._record.get("device", "cpu"),
        )

    def _cpu_s(self) -> float:
        return round(time.process_time() - self._began_s, 3)

    def _write_checkpoint(self, save: StateGetter) -> None:
        arrays, state = save()
        # A resumed run keeps the identity that it began with, so that `implied` applies to it the next time too.
        identity = self._record.get("identity", self._identity)
        info = {"identity": identity, "finished": self.finished, "log": self._log.tell(), "cpu_s": self._cpu_s()}
        write(self._out / "checkpoint.npz", arrays, {**state, "run": {**self._record, **info}})
        self._last_save_s = time.process_time()


class _TensorBoardLog:
    """Writes the log as TensorBoard events."""

    def __init__(self, folder: Path, done: int) -> None:
        """`done` is the slot count of the checkpoint. TensorBoard discards any old events logged after that slot."""
        try:
            from tensorboard.compat.proto import event_pb2, summary_pb2
            from tensorboard.summary.writer.event_file_writer import EventFileWriter
        except ModuleNotFoundError:
            detail = "tensorboard=true needs the library tensorboard"
            raise Refused(detail, field="tensorboard", fix="pip install tensorboard") from None
        self._event, self._summary = event_pb2.Event, summary_pb2.Summary
        self._writer = EventFileWriter(str(folder))
        self.close = self._writer.close
        restarted = event_pb2.SessionLog(status=event_pb2.SessionLog.START)
        self._writer.add_event(self._event(step=done + 1, session_log=restarted))

    def add(self, slot: int, metrics: Mapping[str, float]) -> None:
        values = [self._summary.Value(tag=name, simple_value=value) for name, value in metrics.items()]
        self._writer.add_event(self._event(step=slot, wall_time=time.time(), summary=self._summary(value=values)))


@dataclass(frozen=True, slots=True)
class LinearSchedule:
    """A schedule for epsilon: linear from `first` to `last` over the first `over` slots, then constant."""

    first: float
    last: float
    over: float

    def at(self, slot: int) -> float:
        if slot >= self.over:
            return self.last
        return self.first + (self.last - self.first) * slot / self.over


class Checkpointable(Protocol):
    """A component whose state goes into checkpoints, such as a network, a replay buffer or an environment."""

    def arrays(self) -> Arrays:
        """Return the state arrays themselves, not copies. Resuming a run overwrites them in place.

        A component that can return only copies also has a method `load_arrays(arrays)`, which is called instead.
        """
        ...


class CheckpointArrays(dict[str, NDArray[Any]]):
    """A `Checkpointable` that is just a dict of arrays, which are updated in place."""

    def arrays(self) -> Arrays:
        return self


class TrainingState:
    """What a checkpoint stores of a learning algorithm, and the values that it logs."""

    updates = 0
    """The number of gradient steps or table updates so far."""
    first_slot = 0
    """The slot number at which training starts. Negative slots are a warm-up that does not count towards the total."""

    def __init__(self, copies: int, *generators: np.random.Generator, **parts: Checkpointable) -> None:
        """`copies` is the number of parallel environments. All random numbers must come from `generators`.

        A checkpoint stores the state of the generators and of the `parts`.
        """
        self.copies, self.generators, self.parts = copies, generators, parts
        self.log_sums: dict[str, tuple[float, int]] = {}
        """The sum and count of each logged value since the last log entry."""

    def log_values(self, **figures: ArrayLike) -> None:
        """Accumulate values for the next log entry, which reports their means."""
        for name, values in figures.items():
            total, count = self.log_sums.get(name, (0.0, 0))
            self.log_sums[name] = total + float(np.asarray(values).sum()), count + np.size(values)

    def pop_log_means(self, previous_slot: int, slot: int) -> dict[str, float]:  # noqa: ARG002  # subclasses use them
        """Return the next log entry's means and reset the sums. The last step went from `previous_slot` to `slot`."""
        sums, self.log_sums = self.log_sums, {}
        return {name: total / max(count, 1) for name, (total, count) in sums.items()}


class Agent(TrainingState, ABC):
    """Base class of a learning algorithm, which chooses actions and learns from their results."""

    @abstractmethod
    def step(self, slot: int) -> None:
        """Play a slot in every copy of the environment, and learn from it. `slot` counts the slots of all copies."""

    @abstractmethod
    def policy_arrays(self) -> Arrays:
        """Return the arrays to store in the policy file."""


class Loop:
    """Yields the first slot of each step that a run has left. Between steps it writes the log and the checkpoints."""

    def __init__(self, state: TrainingState, run: Run, log_every: int) -> None:
        """Restore `state` from the run's checkpoint, if there is one. A log entry is due every `log_every` slots."""
        self._state, self._run, self._log_every = state, run, log_every
        self._slot = state.first_slot
        if run.checkpoint is not None:
            try:
                self._restore(run.checkpoint)
            except KeyError as missing:
                detail = f"--out holds an unfinished run of another release (no {missing}): choose another folder"
                raise Refused(detail, field="--out") from None

    def __iter__(self) -> Iterator[int]:
        state, run = self._state, self._run
        while not self.is_complete and not run.should_stop(max(self._slot, 0), state.updates, self._snapshot):
            slot = self._slot
            yield slot
            self._slot += state.copies
            if self.logs_after(slot):
                run.log(self._slot, state.updates, state.pop_log_means(slot, self._slot))

    def logs_after(self, slot: int) -> bool:
        """Return whether the step that begins at `slot` ends with a log entry."""
        end = slot + self._state.copies
        return end > 0 and (end // self._log_every > slot // self._log_every or end >= self._run.total)

    @property
    def is_complete(self) -> bool:
        """Whether all slots are played. False after a run was stopped early."""
        return self._slot >= self._run.total

    def finish(self, policy: Arrays, header: Mapping[str, object]) -> None:
        """Write the last checkpoint and the policy file."""
        self._run.finish(self._slot, self._state.updates, policy, header, self._snapshot)

    def _snapshot(self) -> tuple[Arrays, dict[str, object]]:
        state = self._state
        arrays: dict[str, NDArray[Any]] = {}
        for name, part in state.parts.items():
            arrays |= with_prefix(name, part.arrays())
        generators = [rng.bit_generator.state for rng in state.generators]
        return arrays, {"slot": self._slot, "updates": state.updates, "sums": state.log_sums, "generators": generators}

    def _restore(self, checkpoint: Checkpoint) -> None:
        state = self._state
        saved, counters = checkpoint
        for name, part in state.parts.items():
            prefix = f"{name}."
            if hasattr(part, "load_arrays"):
                part.load_arrays({key.removeprefix(prefix): saved[key] for key in saved if key.startswith(prefix)})
            else:
                for key, array in part.arrays().items():
                    array[...] = saved[prefix + key]
        self._slot, state.updates, state.log_sums = (counters[name] for name in ("slot", "updates", "sums"))
        for rng, rng_state in zip(state.generators, counters["generators"], strict=True):
            rng.bit_generator.state = rng_state


def train_agent(agent: Agent, run: Run, log_every: int, header: Mapping[str, object]) -> None:
    """Train the agent until the run finishes or is stopped, resuming from the run's checkpoint if there is one.

    A log entry is written every `log_every` slots. `header` goes into the policy file.
    """
    loop = Loop(agent, run, log_every)
    for slot in loop:
        agent.step(slot)
    if loop.is_complete:
        loop.finish(agent.policy_arrays(), header)
