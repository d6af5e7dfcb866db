"""How far a map is, and the bar that shows it."""

import sys
from dataclasses import dataclass

from edgora.client.amounts import format_money, format_ms


@dataclass(frozen=True, slots=True, kw_only=True)
class MapProgress:
    """How far a map is, and what it has cost."""

    done: float = 0
    """The items whose results are there. A picture counts by its tiles."""
    total: int | None = None
    """None until it is known."""
    seconds: float = 0
    seconds_left: float | None = None
    cost: int = 0
    """What the ended tasks cost, in wei, without settlement fees. It includes those of an interrupted run."""
    tasks: int = 0
    repeated: int = 0
    """The tasks that repeat a lost one, or were started beside a straggler."""
    wasted: int = 0
    """The part of `cost` for tasks that gave no result: double work, and attempts that met a limit."""

    def __str__(self) -> str:
        parts = [f"{int(self.done):,}" + ("" if self.total is None else f" of {self.total:,}")]
        if self.done == self.total:
            parts.append(f"in {format_ms(round(1000 * self.seconds))}")
        elif self.seconds_left is not None:
            parts.append(f"{format_ms(1000 * round(self.seconds_left))} left")
        parts.append(f"{format_money(self.cost)} spent")
        if self.repeated:
            parts.append(f"{self.repeated:,} of {self.tasks:,} tasks repeated")
        if self.wasted:
            parts.append(f"{format_money(self.wasted)} for nothing")
        return ", ".join(parts)


def has_screen() -> bool:
    """Whether somebody would see a bar: on a terminal, or in a notebook."""
    return "ipykernel" in sys.modules or (sys.stderr is not None and sys.stderr.isatty())


class Bar:
    """A progress bar on standard error. It appears at the first update."""

    def __init__(self, name: str) -> None:
        from rich.console import Console
        from rich.progress import BarColumn, Progress, TextColumn

        self._bar = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(20),
            TextColumn("{task.fields[text]}", markup=False),
            console=Console(stderr=True),
            refresh_per_second=4,
            redirect_stdout=sys.stdout is not None and sys.stdout.isatty(),  # a pipe must keep what is printed
        )
        self._row = self._bar.add_task("".join(filter(str.isprintable, name)), total=None, text="")

    def __call__(self, progress: MapProgress) -> None:
        self._bar.update(self._row, completed=progress.done, total=progress.total, text=str(progress))
        self._bar.start()

    def close(self) -> None:
        if self._bar.live.is_started:
            self._bar.stop()
