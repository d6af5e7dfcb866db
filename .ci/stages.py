"""Runs targets of make as the stages of CI, and reports on them. The table of stages comes on standard input.

A row is `STAGE [vital] [nice] [shown] [after STAGE...]`. Nothing runs after a `vital` stage that has failed, a `nice`
one leaves the processors to others, and the log of a `shown` one is printed even if it passes.
tests/support/plugins/events.py writes the events of tests that are read here.
This runs before anything is installed, so it uses only the standard library.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

REPORTS = Path("run/ci")
_POLL_S = 0.2
_NICENESS = "10"
_GRACE_S = 45.0
"""How long an interrupted stage may take to write its JUnit file, and to stop what it has started."""
_SHOWN_LINES = 120
_SHOWN_FILES = 25


@dataclass
class Stage:
    """A target of make, and what is known of its run."""

    name: str
    after: list[str]
    is_vital: bool
    is_nice: bool
    is_shown: bool
    state: str = "waiting"
    """Later "running", and then "passed", "FAILED" or "not run"."""
    process: subprocess.Popen[bytes] = field(init=False, repr=False, compare=False)
    began: float = 0.0
    wall_s: float = 0.0
    processor_s: float = 0.0
    events_read: int = 0
    running_tests: set[str] = field(default_factory=set)
    outcomes: dict[str, str] = field(default_factory=dict)
    processor_s_by_file: defaultdict[str, float] = field(default_factory=lambda: defaultdict(float))

    @property
    def log(self) -> Path:
        return REPORTS / f"{self.name}.log"

    @property
    def has_ended(self) -> bool:
        return self.state not in {"waiting", "running"}

    def start(self) -> None:
        command = [*(["nice", "-n", _NICENESS] if self.is_nice else []), "make", self.name]
        environment = {**os.environ, "TEST_REPORTS": str(REPORTS.resolve() / self.name)}
        # A shell's background job ignores these, which the tests' processes would inherit.
        command = ["env", "--default-signal=INT,QUIT", *command]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        # Linux shares the processors among sessions first. So a sandbox, which has a low priority, does not starve
        # beside another stage, but a nice stage needs a nice session too.
        if self.is_nice:
            with suppress(OSError):
                Path(f"/proc/{self.process.pid}/autogroup").write_text(_NICENESS, "ascii")
        self.state, self.began = "running", time.monotonic()

    def poll(self) -> None:
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        self.wall_s = time.monotonic() - self.began
        if pid:
            self.process.returncode = os.waitstatus_to_exitcode(status)
            self.state, self.processor_s = "FAILED" if status else "passed", usage.ru_utime + usage.ru_stime

    def send(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def read_events(self) -> list[tuple[str, str]]:
        """Take in what the tests have reported since the last call. Return each new failure's test and text."""
        if not (path := self.log.with_suffix(".jsonl")).exists():
            return []
        with path.open("rb") as file:
            file.seek(self.events_read)
            lines = [line for line in file.read().splitlines(keepends=True) if line.endswith(b"\n")]
        self.events_read += sum(map(len, lines))
        failures = []
        for event in map(json.loads, lines):
            test, kind = event["test"], event["event"]
            if kind == "began":
                self.running_tests.add(test)
            elif kind == "ended":
                self.running_tests.discard(test)
                self.processor_s_by_file[test.partition("::")[0]] += event["processor_s"]
            elif self.outcomes.get(test) != "failed":
                self.outcomes[test] = kind
            if kind == "failed":
                failures.append((test, event["text"]))
        return failures


def read_table(text: str) -> dict[str, Stage]:
    stages: dict[str, Stage] = {}
    for line in text.splitlines():
        head, _, after = line.partition("#")[0].partition(" after ")
        if head.strip():
            name, *options = head.split()
            if unknown := (set(options) - {"vital", "nice", "shown"}) | (set(after.split()) - set(stages)):
                sys.exit(f"the row of {name} has {', '.join(sorted(unknown))}, which is no option or earlier stage")
            stages[name] = Stage(name, after.split(), "vital" in options, "nice" in options, "shown" in options)
    return stages


def one_by_one(stages: dict[str, Stage], names: Sequence[str]) -> dict[str, Stage]:
    """Return the first stage and the named ones, in a row: side by side, each would install what it lacks."""
    if unknown := set(names) - set(stages):
        sys.exit(f"there is no stage {', '.join(sorted(unknown))}; the stages are {', '.join(stages)}")
    row = [name for place, name in enumerate(stages) if place == 0 or name in names]
    return {name: replace(stages[name], after=row[:place]) for place, name in enumerate(row)}


def _machine_busy_s() -> float:
    """Return the processor time of all processes since the machine's start, or 0 outside Linux."""
    with suppress(OSError):
        user, nice, system = map(int, Path("/proc/stat").read_text("ascii").split()[1:4])
        return (user + nice + system) / os.sysconf("SC_CLK_TCK")
    return 0.0


def _last_lines(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.splitlines()[-_SHOWN_LINES:])


class Run:
    """One run of some stages."""

    def __init__(self, stages: dict[str, Stage]) -> None:
        self.stages = stages
        self.failures: list[str] = []
        self._began, self._busy_before_s = time.monotonic(), _machine_busy_s()
        self._stop_reason = ""

    def run(self, minutes: float) -> None:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self._on_signal)
        while not all(stage.has_ended for stage in self.stages.values()):
            if self._stop_reason or time.monotonic() - self._began > 60 * minutes:
                self._stop(self._stop_reason or f"the limit of {minutes:g} minutes")
                return
            self._start_what_may()
            self._watch()

    def _on_signal(self, number: int, _frame: object) -> None:
        self._stop_reason = signal.Signals(number).name

    def _in_state(self, state: str) -> list[Stage]:
        return [stage for stage in self.stages.values() if stage.state == state]

    def _say(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._began), 60)
        print(f"== {minutes}:{seconds:02} {text}", flush=True)

    def _fail(self, what: str, details: str) -> None:
        self.failures.append(f"FAILED {what}\n{_last_lines(details)}")
        self._say(self.failures[-1])

    def _start_what_may(self) -> None:
        for stage in self._in_state("waiting"):
            earlier = [self.stages[name] for name in stage.after]
            if any(each.state == "not run" or (each.is_vital and each.state == "FAILED") for each in earlier):
                stage.state = "not run"
            elif all(each.has_ended for each in earlier):
                stage.start()
                self._say(f"{stage.name} begins")

    def _watch(self) -> None:
        time.sleep(_POLL_S)
        for stage in self._in_state("running"):
            stage.poll()
            for test, text in stage.read_events():
                self._fail(f"{stage.name}: {test}", text)
            if stage.has_ended:
                self._say(f"{stage.name} {stage.state} after {stage.wall_s:.0f} s")
            if stage.state == "passed" and stage.is_shown:
                print(_last_lines(stage.log.read_text("utf-8", "replace")), flush=True)
            if stage.state == "FAILED" and "failed" not in stage.outcomes.values():
                self._fail(f"{stage.name}, whose whole log is {stage.log}", stage.log.read_text("utf-8", "replace"))

    def _stop(self, reason: str) -> None:
        self._watch()
        running = self._in_state("running")
        names = (" ".join([stage.name, *sorted(stage.running_tests)]) for stage in running)
        self._fail(f"by {reason}. Still running:", "\n".join(names))
        for stage in self._in_state("waiting"):
            stage.state = "not run"
        for number, within_s in ((signal.SIGINT, _GRACE_S), (signal.SIGKILL, 5.0)):
            for stage in running:
                stage.send(number)
            deadline = time.monotonic() + within_s
            while self._in_state("running") and time.monotonic() < deadline:
                self._watch()

    def report(self) -> None:
        """Write times.txt, and print its beginning, the failures again, and the count of tests."""
        stages = self.stages.values()
        outside_s = max(0, _machine_busy_s() - self._busy_before_s - sum(stage.processor_s for stage in stages))
        by_stage = [
            f"{'stage':20}{'':8}{'wall s':>8}{'processor s':>13}{'tests':>7}",
            *(f"{s.name:20}{s.state:8}{s.wall_s:8.0f}{s.processor_s:13.0f}{len(s.outcomes) or '':7}" for s in stages),
            f"{'containers, and other processes':36}{outside_s:13.0f}",
            "\nprocessor s by test file",
        ]
        files = [(used_s, stage.name, file) for stage in stages for file, used_s in stage.processor_s_by_file.items()]
        by_file = [f"{used_s:8.1f}  {name:20}{file}" for used_s, name, file in sorted(files, reverse=True)]
        (REPORTS / "times.txt").write_text("\n".join([*by_stage, *by_file, ""]), "utf-8")
        self._say(f"done; the logs, JUnit files and times.txt are in {REPORTS}")
        print(*by_stage, *by_file[:_SHOWN_FILES], "", *self.failures, sep="\n")
        counts = Counter(outcome for stage in stages for outcome in stage.outcomes.values())
        print(f"tests: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
        if bad := [f"{stage.name} {stage.state}" for stage in stages if stage.state != "passed"]:
            print(f"stages: {', '.join(bad)}")


def main() -> int:
    parser = argparse.ArgumentParser(".ci/run")
    parser.add_argument("--minutes", type=float, required=True, help="the time after which the run fails")
    parser.add_argument("names", nargs="*", metavar="STAGE", help="all by default; .ci/run lists them")
    asked = parser.parse_args()
    stages = read_table(sys.stdin.read())
    run = Run(one_by_one(stages, asked.names) if asked.names else stages)
    shutil.rmtree(REPORTS, ignore_errors=True)
    REPORTS.mkdir(parents=True)
    run.run(asked.minutes)
    run.report()
    return 1 if run.failures else 0


if __name__ == "__main__":
    sys.exit(main())
