"""The model card of a trained policy: its training data, the commands to retrain and evaluate it, and its score.

The card of `policy.npz` is `policy.card.json` in the same folder, and it records the policy's digest. `train` writes
the card when a training finishes. The card's commands are meant to be run from the parent of the training folder.
"""

import hashlib
import shlex
from collections.abc import Mapping
from contextlib import suppress
from importlib.metadata import version
from pathlib import Path

import msgspec

from edgora.allocator.formats.arrays import Settings, StrictStruct
from edgora.allocator.formats.files import write_atomically
from edgora.allocator.learn.problem import Learning, Note, Progress, Statistic, Stopped, Trained, Trial
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused


class PolicyResult(msgspec.Struct, frozen=True, kw_only=True):
    """The evaluation result of a policy on layouts (such as positions of servers and UEs) not seen in training."""

    policy: str
    score: Statistic | None
    """The problem's metric, scaled so that its floor is 0 and its bound is 1 (`Evaluation.score`)."""
    metrics: Mapping[str, float]
    """The mean of each metric."""
    command: str
    """The command that repeats the evaluation."""


class ModelCard(StrictStruct, frozen=True, kw_only=True):
    """The contents of `policy.card.json`."""

    problem: str
    algo: str
    sha256: str
    """The digest of the policy file."""
    data: str
    """A description of the training data. `settings` has the details."""
    seed: int
    slots: int  # the environment steps that the training took
    updates: int  # its gradient steps or table updates
    settings: Settings
    """The settings of the environment and the algorithm, including defaults."""
    command: str
    """The command that retrains the policy. With the same `versions`, the result has the same digest."""
    versions: Mapping[str, str]
    results: tuple[PolicyResult, ...] = ()
    """The policy's result, then a baseline's on the same layouts. Empty if the evaluation was interrupted."""
    license: str | None = None
    """An SPDX licence identifier, or null if the policy's author has not chosen one."""


def train_with_card(
    learning: Learning, algo: str, out: Path, seed: int, settings: Settings, note: Note, stopped: Stopped
) -> tuple[Trained, ModelCard | None]:
    """Run `Learning.train` and write the policy's card. The returned card is None if the training is unfinished."""
    trained = learning.train(algo, out, seed, settings, note, stopped)
    if trained.policy is None or not hasattr(learning, "trial"):  # a paper need not offer one (`papers`)
        return trained, None
    policy = Path(trained.policy)
    with suppress(Refused):  # a missing or invalid card is written anew
        card = read_card(policy)
        if card.results:  # an earlier call left a complete card
            return trained, card
    card = _build_card(learning, trained, policy, settings, stopped)
    write_atomically(_card_path(policy), msgspec.json.format(msgspec.json.encode(card)) + b"\n")
    return trained, card


def read_card(policy: Path) -> ModelCard:
    """Read the card of a policy file. Raises Refused if the card is missing, unreadable, or has another digest."""
    path = _card_path(policy)
    fix = "rerun the training command: it writes the card without training again"
    try:
        digest = hashlib.sha256(policy.read_bytes()).hexdigest()
    except OSError as error:
        raise Refused(f"policy {policy} cannot be read: {error}", field="policy") from None
    try:
        card = msgspec.json.decode(path.read_bytes(), type=prepared(ModelCard))
    except FileNotFoundError:
        raise Refused(f"policy {policy} has no card {path.name} beside it", field="policy", fix=fix) from None
    except (OSError, msgspec.DecodeError) as error:
        raise Refused(f"card {path} cannot be read: {error}", field="policy", fix=fix) from None
    if card.sha256 != digest:
        detail = f"card {path} is that of a policy {card.sha256[:16]}, and {policy.name} is {digest[:16]}"
        raise Refused(detail, field="policy", fix=fix)
    return card


def _card_path(policy: Path) -> Path:
    return policy.with_suffix(".card.json")


def _build_card(learning: Learning, trained: Trained, policy: Path, settings: Settings, stopped: Stopped) -> ModelCard:
    trial = learning.trial(settings)
    out = policy.parent.name
    return ModelCard(
        problem=trained.problem,
        algo=trained.algo,
        sha256=hashlib.sha256(policy.read_bytes()).hexdigest(),
        data=trial.data,
        seed=trained.seed,
        slots=trained.slots,
        updates=trained.updates,
        settings=trained.settings,
        command=_command("train", trained.problem, settings, algo=trained.algo, seed=trained.seed, out=out),
        versions={name: version(name) for name in ("edgora", "numpy", trained.library or "numpy")},
        results=_run_trial(learning, trained, policy, trial, stopped),
    )


def _run_trial(
    learning: Learning, trained: Trained, policy: Path, trial: Trial, stopped: Stopped
) -> tuple[PolicyResult, ...]:
    """Evaluate the policy and its baseline on the trial's layouts. Return () if the evaluation is stopped."""

    def abort_if_stopped(_: Progress) -> None:
        if stopped():
            raise _Aborted

    results = []
    seeds = f"{trial.seeds[0]}..{trial.seeds[-1]}"
    policies = {  # for each name, the policy as `evaluate` takes it and as the card's command spells it
        trained.algo: (str(policy), f"{policy.parent.name}/{policy.name}"),
        trial.baseline: (trial.baseline, trial.baseline),
    }
    try:
        for name, (source, argument) in policies.items():
            evaluation = learning.evaluate(source, trial.seeds, trial.settings, None, abort_if_stopped)
            metrics = {key: value.mean for key, value in evaluation.metrics.items()}
            command = _command("evaluate", trained.problem, trial.settings, policy=argument, seeds=seeds)
            results.append(PolicyResult(policy=name, score=evaluation.score, metrics=metrics, command=command))
    except _Aborted:
        return ()
    return tuple(results)


class _Aborted(Exception):
    """Raised from the progress callback to abort an evaluation."""


def _command(verb: str, problem: str, settings: Settings, **options: object) -> str:
    argv = ["edgora", verb, problem]
    for name, value in options.items():
        argv += [f"--{name}", str(value)]
    for name, value in settings.items():
        argv += ["--set", f"{name}={value if isinstance(value, str | Path) else msgspec.json.encode(value).decode()}"]
    return shlex.join(argv)
