"""Renders `edgora top` for a terminal of any size.

Each panel is a table. On a narrow terminal, each row takes two lines instead. If the terminal is too short, the longest
panels are truncated and show how many lines are hidden. Colour is never the only way that information is shown.

A `Picture` holds the result of one poll of the nodes. Its text is untrusted, so it is sanitised before display.
"""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from edgora.cli.observe.top_model import (
    ENDED,
    Panel,
    Picture,
    RoundRow,
    ServerRow,
    format_tokens,
    round_rows,
    server_rows,
    short_hex,
    task_rows,
    voter_rows,
)
from edgora.cli.output import format_gwei, sanitise
from edgora.client.tools import format_ms
from edgora.wire import rest
from edgora.wire.tasks.classes import short_name
from edgora.wire.units import shown_price

PANEL_BY_KEY: Mapping[str, Panel] = {"t": Panel.TASKS, "r": Panel.ROUNDS, "l": Panel.LEDGER, "s": Panel.SERVERS}
NARROW_COLUMNS = 84
"""On a terminal with fewer columns than this, each row takes two lines."""
MIN_PANEL_LINES = 4
"""The minimum height of a truncated panel: title, header, one row, and the count of hidden lines."""
_SHOWN_FAILOVERS = 2
_SHOWN_ENDED_TASKS = 5
_STATE_STYLES = {"OPEN": "yellow", "ASSIGNED": "cyan", "SETTLED": "green", "CERTIFIED": "green", "FINAL": "green"}

_Lines = list[list[Segment]]


class Screen:
    """The whole display, laid out for the terminal's current size on every render."""

    def __init__(self, panels: Collection[Panel], *, whole: bool) -> None:
        """If `whole` is true, render all lines regardless of the terminal's height, and omit the footer."""
        self.panels = set(panels)
        self.whole = whole
        self.picture: Picture | None = None
        self.trouble: str | None = None
        """The error of the last poll, or None if it succeeded."""

    def toggle(self, panel: Panel) -> None:
        """Show or hide a panel. The last visible panel cannot be hidden."""
        toggled = self.panels ^ {panel}
        if toggled:
            self.panels = toggled

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        def render(content: RenderableType) -> _Lines:
            return console.render_lines(content, options.update(height=None), pad=False)

        head = render(Group(*self._header()))
        visible = [panel for panel in Panel if panel in self.panels]
        panels: list[_Lines] = []
        if self.picture is not None:
            narrow = options.max_width < NARROW_COLUMNS
            groups = [Group(*_PANELS[panel](self.picture, narrow)) for panel in visible]
            panels = [render(group) for group in groups]
        foot = [] if self.whole else render(self._footer())[:1]
        # One blank line goes above each panel.
        free_lines = None if self.whole else max(0, options.size.height - len(head) - len(foot) - len(panels))
        heights = _panel_heights([len(panel_lines) for panel_lines in panels], free_lines)
        lines = list(head)
        for panel_lines, height in zip(panels, heights, strict=True):
            lines += [[], *_truncate(panel_lines, height)]
        lines += foot
        for number, line in enumerate(lines if self.whole else lines[: options.size.height]):
            if number:
                yield Segment.line()
            yield from line
        if self.whole:
            yield Segment.line()

    def _header(self) -> Iterable[Text]:
        picture = self.picture
        if picture is not None:
            answering = sum(probe.status is not None for probe in picture.nodes)
            title = Text(f"edgora top  server {picture.info.server} at {sanitise(picture.node)}  ", style="bold")
            title.append(
                f"height {picture.info.height:,}  ledger {_format_clock(picture.info.header_time_ms)}  "
                f"here {_format_clock(_now_ms())}  {answering} of {len(picture.nodes)} nodes answer",
                style="not bold",
            )
            yield title
            for failover in list(picture.says)[-_SHOWN_FAILOVERS:]:
                yield Text(f"! {sanitise(failover)}", style="yellow")
        if self.trouble is not None:
            yield Text(f"!! {sanitise(self.trouble)}", style="bold red")
            if picture is not None:
                yield Text(f"!! the data below is from {_format_clock(picture.info.time_ms)}", style="red")
        elif picture is None:
            yield Text("asking ...")

    def _footer(self) -> Text:
        hints = "  ".join(
            f"[{key}] {'hide' if panel in self.panels else 'show'} {panel}" for key, panel in PANEL_BY_KEY.items()
        )
        return Text(f"{hints}  [q] quit", style="dim", no_wrap=True, overflow="ellipsis")


def _panel_heights(wanted: Sequence[int], free_lines: int | None) -> list[int]:
    """Return the height of each panel, shrinking the longest panels first to fit `free_lines` (None: no limit)."""
    heights = list(wanted)
    if free_lines is None or not heights:
        return heights
    while sum(heights) > free_lines:
        longest = max(range(len(heights)), key=heights.__getitem__)
        if heights[longest] <= MIN_PANEL_LINES:
            break
        heights[longest] -= 1
    return heights


def _truncate(lines: _Lines, height: int) -> _Lines:
    if len(lines) <= height:
        return lines
    shown = height - 1  # the last line counts the hidden ones
    return [*lines[:shown], [Segment(f"... {len(lines) - shown} more lines")]]


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _format_clock(ms: int) -> str:
    """Format a Unix time in milliseconds as local time of day."""
    return time.strftime("%H:%M:%S", time.localtime(ms / 1000))


# ---- panels ----------------------------------------------------------------------------------------------------------


Cell = str | Text


def _render_rows(columns: str, rows: Iterable[Sequence[Cell]], narrow: bool, right_aligned: str = "") -> RenderableType:
    """Render rows as a borderless table. If `narrow`, put each row's last column on a second line.

    `columns` holds the column names, separated by " | ". `right_aligned` holds the names of the columns to align
    right, separated by spaces.
    """
    names = columns.split(" | ")
    if narrow:
        lines = [Text("  ".join(names), style="bold")]
        for *cells, last in rows:
            lines += [Text("  ").join(Text.assemble(cell) for cell in cells), Text.assemble("  ", last)]
        return Group(*lines)
    table = Table(box=None, pad_edge=False, header_style="bold", expand=True)
    for name in names[:-1]:
        table.add_column(Text(name), justify="right" if name in right_aligned.split() else "left", no_wrap=True)
    table.add_column(Text(names[-1]), ratio=1, overflow="fold")
    for row in rows:
        table.add_row(*(Text(cell) if isinstance(cell, str) else cell for cell in row))
    return table


def _title(panel: Panel, text: str) -> Text:
    return Text.assemble((panel.upper(), "bold reverse"), "  ", text)


def _tasks_panel(picture: Picture, narrow: bool) -> Iterable[RenderableType]:
    now_ms = picture.info.time_ms
    recent_tasks = picture.lately
    under_way = task_rows(picture.under_way, now_ms)
    ended = task_rows((task for task in recent_tasks if task.state in ENDED), now_ms)
    waiting = f"{len(under_way)} under way" + (f", oldest since {format_ms(under_way[0].age_ms)}" if under_way else "")
    yield _title(Panel.TASKS, f"{waiting}; {len(ended)} of the newest {len(recent_tasks)} have ended")
    if not under_way and not ended:
        yield Text("no task yet: `edgora submit FILE --kernel sobel` makes one", style="dim")
        return
    cells = [
        (
            short_hex(row.id),
            Text(row.state, style=_STATE_STYLES.get(row.state, "red" if row.state in ENDED else "magenta")),
            format_ms(row.age_ms),
            row.kernel,
            f"{row.source}>{'?' if row.executor is None else row.executor}",
            f"{row.fuel_limit:,}",
            str(shown_price(row.fine_price)),
            row.why,
        )
        for row in [*under_way, *ended[:_SHOWN_ENDED_TASKS]]
    ]
    columns = "task | state | age | kernel | from>to | fuel limit | gwei/Mfuel | why"
    yield _render_rows(columns, cells, narrow, right_aligned="age gwei/Mfuel")


def _format_bound(row: RoundRow) -> str:
    """Format the winning plan's value as a share of the proven upper bound on the value of any plan."""
    if row.value_wei is None or row.bound_wei is None:
        return "no bound"
    bound, value = int(row.bound_wei), int(row.value_wei)
    return "optimal" if value >= bound else f"{100 * value / bound:.2f} % of bound"


def _gain_over_greedy(row: RoundRow) -> str:
    """Format the winning plan's gain over the greedy plan as a percentage."""
    if row.value_wei is None or row.greedy_wei is None:
        return "-"
    greedy = int(row.greedy_wei)
    return f"{100 * (int(row.value_wei) - greedy) / greedy:+.2f} %" if greedy else "+0.00 %"


def _rounds_panel(picture: Picture, narrow: bool) -> Iterable[RenderableType]:
    rows = round_rows(picture.rounds)
    refused = sum(len(row.refused) for row in rows)
    yield _title(Panel.ROUNDS, f"the newest {len(rows)}; {refused} proposals refused" if rows else "none yet")
    if not rows:
        return
    cells = []
    for row in rows:
        proposer = "built-in" if row.winner_validator is None else f"validator {row.winner_validator}"
        cells.append(
            (
                str(row.round),
                f"{row.placed}/{row.tasks}",
                row.winner or "open",
                "-" if row.winner is None else proposer,
                "-" if row.value_wei is None else f"{format_gwei(row.value_wei)} gwei",
                _gain_over_greedy(row),
                _format_bound(row),
                ("; " if narrow else "\n").join((row.verdict, *row.refused, *row.skipped)),
            )
        )
    yield _render_rows(
        "round | placed | winner | by | worth | vs greedy | bound | why", cells, narrow, right_aligned="round"
    )


def _ledger_panel(picture: Picture, narrow: bool) -> Iterable[RenderableType]:
    status = picture.status
    prefix = ""
    if status is not None:
        prefix = f"height {status.committed_height:,}, view {status.view}, primary {status.primary}, "
        prefix += f"{status.votes} of {status.quorum} votes for {status.next_height:,}: "
    yield _title(Panel.LEDGER, prefix + picture.sentence)
    for warning in picture.chain_warnings:
        yield Text(warning, style="yellow")
    for batch in picture.batches[:1]:
        yield Text(f"batch {batch.id} of {batch.lines} receipts is {batch.state}: {sanitise(batch.reason.sentence)}")
    cells = [
        (
            str(row.index),
            Text("primary" if row.primary else "backup") if row.connected else Text("silent", style="bold red"),
            "yes" if row.voted else "no",
            "-" if row.heard_ms is None else format_ms(row.heard_ms),
            f"{row.height:,}",
            str(row.view),
            row.waits_for,
        )
        for row in voter_rows(picture)
    ]
    if cells:
        yield _render_rows(
            "validator | is | voted | heard | height | view | its own word", cells, narrow, right_aligned="height"
        )


def _format_load(used: int, room: int | None) -> str:
    if room is None:
        return "no advert"
    return f"{100 * used // room} %" if room else "full"


def _describe_supply(row: ServerRow, runtimes: Sequence[rest.Runtime]) -> str:
    """Say what a server sells, and for which runtimes its engine is not the one that counts."""
    if row.speed is None:
        return "-"
    parts = [f"{row.speed:,} fuel/s per slot"]
    if row.cores is not None:
        parts = [f"{row.cores:g} cores at {row.speed / 1e9:.1f} Gfuel/s, {row.memory_mib:,} MiB"]
    for runtime in runtimes:
        own = row.runtimes.get(runtime.name)
        if row.runtimes and (own is None or own != runtime.engine):
            parts.append(f"no {sanitise(short_name(runtime.name))} tasks: it has {own or 'no such engine'}")
    return "; ".join(parts)


def _servers_panel(picture: Picture, narrow: bool) -> Iterable[RenderableType]:
    rows = server_rows(picture.servers.items)
    yield _title(Panel.SERVERS, f"{sum(row.live for row in rows)} of {len(rows)} take work")
    cells = [
        (
            str(row.id),
            "yes" if row.live else "no",
            str(row.tasks) if row.slots is None else f"{row.tasks}/{row.slots}",
            _format_load(row.used, row.room),
            str(shown_price(row.fine_ask)) if row.fine_ask else "-",
            format_tokens(row.earned_wei),
            "-" if row.score is None else f"{row.score:.2f}",
            *map(str, (row.done, row.late, row.failed, row.disputed)),
            _describe_supply(row, picture.info.runtimes),
        )
        for row in rows
    ]
    numeric_columns = "tasks load ask earned score done late failed disputed"
    yield _render_rows(
        " | ".join(["server", "live", *numeric_columns.split(), "sells"]), cells, narrow, right_aligned=numeric_columns
    )


_PANELS: Mapping[Panel, Callable[[Picture, bool], Iterable[RenderableType]]] = {
    Panel.TASKS: _tasks_panel,
    Panel.ROUNDS: _rounds_panel,
    Panel.LEDGER: _ledger_panel,
    Panel.SERVERS: _servers_panel,
}
