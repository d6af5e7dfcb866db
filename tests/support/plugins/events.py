"""With `--events FILE`, tells CI (.ci/stages.py) at once which test begins, how it ends, and what it has cost."""

import json
import os
import time
from contextlib import suppress
from pathlib import Path

import pytest


def pytest_addoption(parser):
    parser.addoption("--events", type=Path, metavar="FILE", help="append a line of JSON for each event of a test")


def pytest_configure(config):
    if config.option.events:
        config.pluginmanager.register(Meter())
        if not hasattr(config, "workerinput"):  # xdist's workers send their reports to this process
            config.pluginmanager.register(Writer(config.option.events))


def _ticks_of_descendants(process="self"):
    """Of those that still run, with what they have waited for. Only Linux lists them."""
    ticks = 0
    with suppress(OSError):
        for thread in Path(f"/proc/{process}/task").iterdir():
            with suppress(OSError):  # it has ended meanwhile
                for child in (thread / "children").read_text().split():
                    times = Path(f"/proc/{child}/stat").read_bytes().rpartition(b")")[2].split()[11:15]
                    ticks += sum(map(int, times)) + _ticks_of_descendants(child)
    return ticks


def _processor_s():
    ended = os.times()
    running_s = _ticks_of_descendants() / os.sysconf("SC_CLK_TCK")
    return time.process_time() + ended.children_user + ended.children_system + running_s


class Meter:
    """Gives each test the property `processor_s`, which includes its fixtures and child processes."""

    def pytest_collection_finish(self):
        self._before_s = _processor_s()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_makereport(self, item, call):
        if call.when == "teardown":  # an orphan takes its time with it, so the sum can fall
            before_s, self._before_s = self._before_s, _processor_s()
            item.user_properties.append(("processor_s", round(max(0, self._before_s - before_s), 3)))


class Writer:
    def __init__(self, path):
        self._file = path.open("a", buffering=1)

    def _write(self, test, event, **more):
        self._file.write(json.dumps({"test": test, "event": event, **more}) + "\n")

    def _write_outcome(self, report):
        printed = [line for title, text in report.sections for line in (f"-- {title}", *text.splitlines()[-15:])]
        text = "\n".join([*printed, report.longreprtext]) if report.failed else ""
        self._write(report.nodeid, report.outcome, text=text)

    def pytest_collectreport(self, report):
        if not report.passed:
            self._write_outcome(report)

    def pytest_runtest_logstart(self, nodeid):
        self._write(nodeid, "began")

    def pytest_runtest_logreport(self, report):
        if report.when == "call" or not report.passed:
            self._write_outcome(report)
        if report.when == "teardown":
            self._write(report.nodeid, "ended", processor_s=dict(report.user_properties).get("processor_s", 0))

    def pytest_unconfigure(self):
        self._file.close()
