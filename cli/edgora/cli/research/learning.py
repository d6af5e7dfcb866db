"""Commands that train a policy, evaluate a policy, and show the model cards of trained policies.

`train` writes policy.npz with its card, log.jsonl and checkpoint.npz to its output folder. After Ctrl-C or a kill, the
same command resumes from the checkpoint and produces the same policy as an uninterrupted run.

`evaluate` runs a policy.npz, a solver or `module:object` in one environment per seed. It compares the result with the
floor and the bound on the same time slots: the values of the problem's metric that score 0 and 1.

Exit codes: 0 ok (also when stopped by Ctrl-C), 1 failed, 2 bad usage or input.
"""

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from edgora.cli.options import parse_range
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.research.allocate import Seed, Settings, interruptible, progress_limiter, settings_of
from edgora.cli.research.papers import Device, LibraryName, limit_to_one_thread
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.allocator.learn import Progress
    from edgora.allocator.learn.card import PolicyResult


_MAX_SEEDS = 100_000

LearnableProblem = Annotated[str, typer.Argument(metavar="PROBLEM", help="A problem that has learning algorithms.")]


def app_commands(app: typer.Typer) -> None:
    """Register train, evaluate and policies."""
    for command in (train, evaluate, policies):
        app.command()(command)


@cli_command(needs_extra="solve")
def train(
    problem: LearnableProblem,
    algo: Annotated[str, typer.Option("--algo", metavar="NAME", help="One of the problem's learners.")],
    out: Annotated[
        Path, typer.Option("--out", metavar="DIR", help="Folder for the policy, the log and the checkpoint.")
    ],
    seed: Seed = 0,
    settings: Settings = None,
    *,
    library: LibraryName = None,
    device: Device = None,
) -> CommandResult:
    """Train a policy.

    The papers' deep learners train in torch where it is installed, and otherwise in numpy.
    Ctrl-C saves a checkpoint. Run the same command again to resume from it.
    """
    limit_to_one_thread()
    from edgora.allocator import registry
    from edgora.allocator.learn import card as model_cards

    learning = registry.learning(problem)
    overrides = settings_of(settings) | {
        key: value for key, value in (("library", library), ("device", device)) if value
    }
    with interruptible(stoppable=True) as stop:
        trained, card = model_cards.train_with_card(
            learning, algo, out, seed, overrides, _progress_reporter(), stop.is_set
        )
    metrics = ", ".join(f"{name} {value:.4g}" for name, value in trained.figures.items())
    trained_with = [f"trained with {trained.library} on {trained.device}"] if trained.library else []
    if not trained.finished:
        stopped = f"{algo}: stopped after {trained.slots} slots ({metrics}); the same command goes on from here"
        return CommandResult(trained, stopped, *trained_with)
    summary = f"{algo}: {trained.slots} slots, {trained.updates} updates, {trained.cpu_s:.1f} s CPU; {metrics}"
    scores = [] if card is None else [f"score of {_format_score(result)}" for result in card.results]
    document = {**msgspec.to_builtins(trained), "card": card}
    return CommandResult(document, summary, *trained_with, *scores, f"policy written to {trained.policy}")


@cli_command(needs_extra="solve")
def evaluate(
    problem: LearnableProblem,
    policy: Annotated[
        str, typer.Option("--policy", metavar="FILE|NAME", help="A policy.npz, a solver, or module:object.")
    ],
    seeds: Annotated[str, typer.Option("--seeds", metavar="A..B", help="Range of environment seeds, inclusive.")],
    settings: Settings = None,
    trace: Annotated[
        Path | None, typer.Option("--trace", metavar="FILE.npz", help="Write every time slot to this file.")
    ] = None,
) -> CommandResult:
    """Evaluate a policy on layouts of servers and users that were not used in training.

    Shows means with 95 % confidence intervals, and the policy's score on a scale from the floor (0) to the bound (1).
    """
    limit_to_one_thread()
    from edgora.allocator import papers, registry
    from edgora.allocator.learn.problem import format_figure

    papers.add_cwd_to_path()
    seed_numbers = seed_range(seeds)
    overrides = settings_of(settings)
    result = registry.evaluate(
        problem, policy, seed_numbers, settings=overrides, trace=trace, note=_progress_reporter()
    )
    statistics = dict(result.metrics) if result.score is None else {**result.metrics, "score": result.score}
    rows = [
        (
            name,
            format_figure(value.mean),
            " .. ".join(format_figure(x) for x in (value.low, value.high) if x is not None),
        )
        for name, value in statistics.items()
    ]
    rows += [(name, format_figure(value), "") for name, value in result.scale.items()]  # the floor and the bound
    first, last = result.seeds
    table = build_table(
        f"{problem} {result.policy}, seeds {first}..{last}, {result.slots} slots each, "
        f"{result.decision_ms:.3f} ms CPU a decision",
        " | mean | 95 % interval",
        rows,
    )
    if result.trace is None:
        return CommandResult(result, table)
    return CommandResult(result, table, f"trace written to {result.trace}")


@cli_command(needs_extra="solve")
def policies(
    policy: Annotated[
        str | None,
        typer.Argument(
            metavar="POLICY",
            help="A policy.npz, or a bundled policy such as baas:pair-q. Default: all bundled policies.",
            show_default=False,
        ),
    ] = None,
) -> CommandResult:
    """Show the model cards of trained policies.

    A card gives the policy's training data, the command that reproduces it, and its score.
    """
    from edgora.allocator.learn.card import read_card
    from edgora.allocator.registry import shipped_policies

    if policy is None:
        cards = {name: read_card(file) for name, file in shipped_policies().items()}
        rows = [
            (name, card.data, f"{card.slots:,}", *(_format_score(result) for result in card.results))
            for name, card in cards.items()
        ]
        return CommandResult(
            cards, build_table("trained policies", "policy | learnt from | slots | score | baseline", rows)
        )
    card = read_card(shipped_policies().get(policy) or Path(policy))
    return CommandResult(
        card,
        f"{card.problem} {card.algo}, seed {card.seed}, {card.slots:,} slots of {card.data}",
        f"  made by: {card.command}",
        *(f"  score of {_format_score(result)}: {result.command}" for result in card.results),
        f"  settings: {' '.join(f'{name}={value}' for name, value in card.settings.items())}",
        f"  versions: {', '.join(f'{name} {number}' for name, number in card.versions.items())}",
        f"  licence: {card.license or 'not chosen'}",
        f"  sha256: {card.sha256}",
    )


def _format_score(result: "PolicyResult") -> str:
    """Format the policy's name and score. If the problem defines no score, use its first metric."""
    from edgora.allocator.learn.problem import format_figure

    name, value = next(iter(result.metrics.items()))
    if result.score is None:
        return f"{result.policy} {name} {format_figure(value)}"
    return f"{result.policy} {result.score}"


def seed_range(text: str) -> range:
    """Parse an inclusive range of seeds `A..B`, or a single seed. Raises Refused."""
    seeds = parse_range(text, "seeds")
    if len(seeds) > _MAX_SEEDS:
        raise Refused(f"--seeds {text}: must hold 1..{_MAX_SEEDS} seeds", field="--seeds")
    return seeds


def _progress_reporter() -> "Callable[[Progress], None]":
    is_due = progress_limiter()

    def report(update: "Progress") -> None:
        if is_due(at_once=update.done >= update.total):
            metrics = "".join(f"  {name} {value:.4g}" for name, value in update.figures.items())
            percent = 100.0 * update.done / max(update.total, 1)
            progress.print(f"{percent:5.1f} %  {update.done:,} of {update.total:,} slots{metrics}")

    return report
