"""Fails a test that leaves a thread or a process behind.

A fixture that outlasts the test may own them. They then have to end with that fixture, and the test that is its last fails.
"""

import gc
import inspect
import os
import threading
import time
from contextlib import suppress
from typing import NamedTuple

import psutil
import pytest

ENDING_S = 20.0
"""How long something may take to end that was told to. Only a leak uses this up."""
LIFELONG = (
    "edgora-watchdog",  # interrupts the runs of all sandboxes
    "kill -TERM 0",  # the guard of `default_group`
    "the process sleep 40",  # a guard whose owner was killed, before it ends its group and itself
    "edgora.compute.runtimes.wasi.worker",  # all sandboxes share the idle workers
    "edgora-idle-workers",  # ends those that are too many
    "multiprocessing.resource_tracker",
    "multiprocessing.forkserver",
    "AnyIO worker thread",  # the pool behind Starlette, whose threads end after ten idle seconds
    "tqdm_monitor",
    "the thread patience",
)
"""Parts of the names of what a process starts on first use, and keeps by design until it exits."""
_MARK = "TEST_STARTED_BY"
"""A variable of the environment, by which a process is recognised that has lost its parent."""


class Started(NamedTuple):
    what: threading.Thread | psutil.Process
    test: str
    owners: set

    def name(self):
        """Return None if it has ended."""
        if isinstance(self.what, threading.Thread):
            return f"the thread {self.what.name}" if self.what.is_alive() else None
        with suppress(psutil.Error):
            if self.what.is_running() and self.what.status() != psutil.STATUS_ZOMBIE:
                return f"the process {' '.join(self.what.cmdline())}"
        return None

    def is_left(self):
        return (name := self.name()) is not None and not any(part in name for part in LIFELONG)


def _threads():
    """Python never learns of the end of a thread that C has started."""
    return {thread for thread in threading.enumerate() if not isinstance(thread, threading._DummyThread)}


def _ours(pids):
    for pid in pids:
        with suppress(psutil.Error):
            process = psutil.Process(pid)
            if process.ppid() == os.getpid() or process.environ().get(_MARK) == str(os.getpid()):
                yield process


def _still_left(started):
    began, has_collected = time.monotonic(), False
    while (started := [each for each in started if each.is_left()]) and time.monotonic() < began + ENDING_S:
        if not has_collected and time.monotonic() > began + 1:
            has_collected = True
            gc.collect()  # a pool's threads end with its last reference
        time.sleep(0.01)
    return started


class Leaks:
    def __init__(self):
        self._threads, self._pids, self._started = set(), set(), []
        self._shared = set()
        """The fixtures that are set up now, outlast a test, and have an end."""

    def pytest_collection_finish(self):
        os.environ[_MARK] = str(os.getpid())
        self._threads, self._pids = _threads(), set(psutil.pids())

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_fixture_setup(self, fixturedef):
        has_end = inspect.isgeneratorfunction(fixturedef.func) or inspect.isasyncgenfunction(fixturedef.func)
        if fixturedef.scope != "function" and has_end:
            self._shared.add(fixturedef)
        return (yield)

    def pytest_fixture_post_finalizer(self, fixturedef):
        if fixturedef in self._shared:
            self._shared.remove(fixturedef)
            for each in self._started:
                each.owners.discard(fixturedef)

    def _owners_of_ancestors(self, what):
        with suppress(psutil.Error):
            ancestors = what.parents() if isinstance(what, psutil.Process) else []
            return {owner for each in self._started if each.what in ancestors for owner in each.owners}
        return set()

    def _note_what_is_new(self, item):
        used = item._request.fixturenames  # the item's own list lacks those of `getfixturevalue`
        owners = {each for each in self._shared if each.argname in used}
        for each in self._started:  # a fixture's threads can start more during a test that does not use it
            if isinstance(each.what, threading.Thread) and each.is_left():
                owners |= each.owners
        threads, pids = _threads(), set(psutil.pids())
        new = [*(threads - self._threads), *_ours(pids - self._pids)]
        self._started += [Started(each, item.nodeid, owners | self._owners_of_ancestors(each)) for each in new]
        self._threads, self._pids = threads, pids

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item):
        try:
            yield
        finally:
            self._note_what_is_new(item)
            unowned = [each for each in self._started if not each.owners]
            self._started = [each for each in self._started if each.owners]
        if left := _still_left(unowned):
            pytest.fail("\n".join(f"{each.test} has left behind {each.name()}" for each in left), pytrace=False)


def pytest_configure(config):
    config.pluginmanager.register(Leaks())
