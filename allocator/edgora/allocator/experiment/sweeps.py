"""A whole experiment, from its name to its files. `edgora experiment` and `sweep` both come here."""

import logging
import pkgutil
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Literal, NamedTuple, get_args

import msgspec

from edgora.allocator import papers
from edgora.allocator.experiment.pieces import (
    Settings,
    SettingValue,
    SweepGrid,
    SweepProgress,
    SweepResult,
    Work,
    git_commit,
    run_pieces,
)
from edgora.allocator.experiment.problem import ProblemWork, TrainingWork
from edgora.allocator.experiment.results import Results
from edgora.allocator.formats.files import seed_range
from edgora.allocator.neighbourhoods import TracePositions
from edgora.allocator.registry import versions
from edgora.allocator.reproduce.item import describe_machine
from edgora.foundation.numpy_values import takes_numpy
from edgora.ports.workers import IN_PROCESS, Workers
from edgora.wire.errors import Refused

_log = logging.getLogger(__name__)
Time = Literal["ideal", "virtual", "real"]
_SCENARIO_WORK = "edgora.lab.experiments.sweep:ScenarioWork"
"""Found by name, as a paper is: a platform stands above the allocators, and needs libraries that they do without."""


class Finished(NamedTuple):
    outcome: SweepResult
    results: Results
    shown: Sequence[str]
    """The figures that the tables and the plot have."""
    metadata: Mapping[str, object]
    files: Sequence[str]


class Experiment:
    """Raises NotFound or Refused if `name` is neither a problem nor a scenario, or does not go with the options."""

    def __init__(
        self,
        name: str,
        grid: SweepGrid,
        out: Path,
        places: TracePositions | None = None,
        time: str | None = None,
        *,
        tasks: bool = False,
        rounds: bool = False,
        work: Work | None = None,
    ) -> None:
        """`time` is a `Time`, several with commas, or `all`. Several are swept, as the setting `time`.

        `work` runs the pieces, in place of the one that `name` and `time` would select.
        """
        times = list(get_args(Time)) if time == "all" else [] if time is None else time.split(",")
        if not set(times) <= set(get_args(Time)):
            raise Refused(
                f"time is {time!r}", field="--time", fix="say ideal, virtual or real, several of them, or all"
            )
        if len(times) > 1:
            grid, time = SweepGrid(grid.fixed, {**grid.groups, "time": times}, grid.seeds), times[0]
        self._name, self.grid, self._out, self._tasks, self._rounds = name, grid, out, tasks, rounds
        is_problem = time is None and name in papers.names()
        self._work = work or (self._problem_work(places) if is_problem else self._scenario_work(time))

    def _problem_work(self, places: TracePositions | None) -> Work:
        if self._tasks or self._rounds:
            field = "--tasks" if self._tasks else "--rounds"
            raise Refused(f"{self._name} is a problem, and has no tasks in time", field=field, fix="name a scenario")
        if "algo" not in {*self.grid.fixed, *self.grid.swept}:
            return ProblemWork(self._name, places)
        if places is not None:
            raise Refused("learners learn from drawn slots", field="--data", fix="leave --data out")
        return TrainingWork(self._name, self._out)

    def _scenario_work(self, time: str | None) -> Work:
        name, problems = self._name, ", ".join(papers.names())
        keys = {*self.grid.fixed, *self.grid.swept}
        try:
            work: Work = pkgutil.resolve_name(_SCENARIO_WORK)(
                name, time, tasks=self._tasks, rounds=self._rounds, keys=keys
            )
        except Refused:  # no setting is applied yet, and bundled scenarios are valid
            if Path(name).exists():
                raise
            if name in papers.names():
                raise Refused(f"{name} is a problem, and has no time", field="--time", fix="leave --time out") from None
            fix = f"name one of {problems}; or a scenario, as demo or rush; or a scenario's file"
            raise Refused(f"{name} is neither a problem nor a scenario", field="NAME", fix=fix) from None
        return work

    def run(
        self,
        about: Mapping[str, object],
        show: Sequence[str] = (),
        workers: Workers = IN_PROCESS,
        note: Callable[[SweepProgress], None] = lambda _: None,
        *,
        resume: bool = False,
    ) -> Finished:
        """Run the pieces that the folder lacks, and write all files. `about` goes into their metadata."""
        grid, out = self.grid, self._out
        if isinstance(self._work, TrainingWork):
            self._work.resume = resume
        outcome = run_pieces(self._work, grid, out, note, workers, resume=resume)
        results = Results(grid, outcome.pieces)
        for name in results.without_effect():
            _log.warning("%s has no effect here: all its values gave the same figures", name)
        metadata = {
            "name": self._name,
            **about,
            "set": grid.fixed,
            "sweep": grid.groups,
            "seeds": (grid.seeds[0], grid.seeds[-1]) if grid.seeds else (),
            "version": versions(())["edgora"],
            "commit": git_commit(),
            "machine": describe_machine(),
            "pieces": len(outcome.pieces),
            "of": len(grid),
            "remarks": results.remarks(),
        }
        has_parquet = find_spec("pyarrow") is not None
        files = [results.write(out, metadata)] if has_parquet else []
        files.append(results.write_csv(out))
        if self._tasks:
            files += results.write_tasks(out, metadata if has_parquet else None)
        files += results.write_rounds(out)
        shown = show or [figure for figure in self._work.default_figures if figure in results.numeric_figures()]
        files += results.save_tables(out, self._name, shown)
        files += results.save_plot(out, self._name, results.lines(shown))
        files += results.save_further_tables(out, self._name)
        return Finished(outcome, results, shown, metadata, files)


@takes_numpy
def sweep(
    problem: str,
    fixed: Settings,
    swept: Mapping[str, Sequence[SettingValue]],
    seeds: Iterable[int],
    out: Path | str,
    places: TracePositions | None = None,
    workers: Workers = IN_PROCESS,
    *,
    time: str | None = None,
    tasks: bool = False,
    rounds: bool = False,
    show: Sequence[str] = (),
    resume: bool = False,
) -> Results:
    """Do what `edgora experiment` does, and write the same files into `out`. `problem` may name a scenario too.

    A name in `swept` such as `a,b` sweeps these keys in step.

    Raises Refused if a piece fails, since means of the others would mislead. The finished pieces stay in `out`.
    """
    seeds = seed_range(seeds)
    grid = SweepGrid(fixed, swept, seeds)
    words = ["edgora", "experiment", problem, *(("--time", time) if time else ())]
    for option, settings in (("--set", fixed), ("--sweep", {name: list(values) for name, values in swept.items()})):
        for name, value in settings.items():
            words += [option, f"{name}={msgspec.json.encode(value).decode()}"]
    for name in show:
        words += ["--show", name]
    sources = [] if places is None else list(places.sources)
    for source in sources:
        words += ["--data", source.file]
    words += [
        *("--tasks",) * tasks,
        *("--rounds",) * rounds,
        *("--resume",) * resume,
        "--seeds",
        f"{seeds.start}..{seeds.stop - 1}",
        "--out",
        str(out),
    ]
    experiment = Experiment(problem, grid, Path(out), places, time, tasks=tasks, rounds=rounds)
    finished = experiment.run({"command": shlex.join(words), "data": sources}, show, workers, resume=resume)
    if failed := finished.outcome.failed:
        settings, seed, why = failed[0]
        detail = f"{len(failed)} of {len(experiment.grid)} pieces failed; {settings} with seed {seed}: {why}"
        raise Refused(detail, fix=f"mend that, or leave those settings out; {out} has the other pieces")
    return finished.results
