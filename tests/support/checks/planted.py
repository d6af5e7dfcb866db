"""What the three `mutants.py` share: bugs planted into modules as they are imported, hunted in fresh processes."""

import multiprocessing
import os
import runpy
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, ProcessPoolExecutor, as_completed
from functools import cache, reduce
from importlib.machinery import PathFinder, SourceFileLoader
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

JOBS = os.cpu_count() or 1
_names_in = cache(runpy.run_path)


class Edit(NamedTuple):
    """Replace this text, which stands in the module exactly once."""

    module: str
    old: str
    new: str


def edited(source: str, edit: Edit) -> str:
    """The source with the bug. Raises ValueError if its place is not there exactly once."""
    if source.count(edit.old) != 1:
        raise ValueError(f"{edit.module}: the text to change stands {source.count(edit.old)} times: {edit.old!r}")
    return source.replace(edit.old, edit.new)


def check_places(edits: Sequence[Edit]) -> None:
    """Raises ValueError if an edit no longer fits its module."""
    for name in {edit.module for edit in edits}:
        _Loader(name, find_spec(name).origin, edits).text()


class _Loader(SourceFileLoader):
    def __init__(self, name: str, path: str, edits: Sequence[Edit]) -> None:
        super().__init__(name, path)
        self._edits = [edit for edit in edits if edit.module == name]

    def text(self) -> str:
        return reduce(edited, self._edits, Path(self.path).read_text("utf-8"))

    def get_code(self, fullname: str):
        return self.source_to_code(self.text(), self.path)  # never from a cache


class _Finder:
    def __init__(self, edits: Sequence[Edit]) -> None:
        self._edits = edits

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None):
        if all(edit.module != name for edit in self._edits):
            return None
        spec = PathFinder.find_spec(name, path)
        spec.loader = _Loader(name, spec.origin, self._edits)
        return spec


def plant(edits: Sequence[Edit]) -> None:
    """From now on this process imports the edited modules. None of them may have been imported before."""
    assert not {edit.module for edit in edits} & set(sys.modules)
    sys.meta_path.insert(0, _Finder(edits))


def processes(jobs: int = JOBS) -> ProcessPoolExecutor:
    """Each call runs in a process of its own, in which no module of ours was imported before."""
    context = multiprocessing.get_context("spawn")  # a fork server would outlive the pool
    return ProcessPoolExecutor(jobs, context, max_tasks_per_child=1)


def call_in_file(path: str, function: str, *arguments: object) -> object:
    """Lets another process call a function of a test module, which it cannot import by pytest's name for it."""
    return _names_in(path)[function](*arguments)


def results[T](running: Mapping[Future[T], str], told: Callable[[T], str]) -> dict[str, T]:
    """What each hunt found, in the order in which they were begun. A line is printed as each ends."""
    for count, done in enumerate(as_completed(running), 1):
        print(f"[{count}/{len(running)}] {running[done]}: {told(done.result())}", flush=True)
    return {name: done.result() for done, name in running.items()}


def hunt_all[T](
    names: Iterable[str], hunt: Callable[[str], T], told: Callable[[T], str], jobs: int = JOBS
) -> dict[str, T]:
    with processes(jobs) as pool:
        return results({pool.submit(hunt, name): name for name in names}, told)
