"""Measures all that benchmarks.md shows, and writes its tables: `make benchmarks`.

The page has a comment with a command before each group of tables, and `<!-- end -->` after it. `edgora bench` prints its
tables as Markdown, and the page takes those before the details. Arguments such as `calls` choose among the commands.
What they printed stays in run/benchmarks, from which `--again` writes the page without measuring.
A further run of the same version widens the figures to ranges, so that nobody picks the better run.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any

import msgspec
import psutil
from matplotlib.figure import Figure
from ranges import widened

from edgora import __version__
from edgora.cli.measure.tables import DETAILS, cell
from edgora.lab.machine import Machine

DOCS = Path(__file__).parent
PAGE, KEPT = DOCS / "benchmarks.md", DOCS.parent / "run/benchmarks"
SECTION = re.compile(r"<!-- (\w+): ((?:edgora|python) .+?) -->\n.*?<!-- end -->", re.DOTALL)
MOST_ROWS = 8
BUSY_PERCENT = 15
CODE = f"{'after ' * ('## Unreleased' in (DOCS.parent / 'CHANGELOG.md').read_text())}version {__version__}"


def table(head: Sequence[str], *rows: Sequence[str]) -> str:
    if len(rows) > MOST_ROWS:
        sys.exit(f"the table `{head[0]}` has {len(rows)} rows: draw a plot")
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, ["---"] * len(head), *rows))


def printed_tables(printed: str) -> Iterator[str]:
    """Yield the tables that `edgora bench` printed before its details, without their padding."""
    for lines in re.findall(r"(?:^\|.*\n)+", printed.partition(DETAILS)[0], re.MULTILINE):
        head, _rule, *rows = ([text.strip() for text in line.split("|")[1:-1]] for line in lines.splitlines())
        yield table(head, *rows)


def bars(name: str, unit: str, values: dict[str, int]) -> str:
    figure = Figure(figsize=(8, 0.8 + 0.22 * len(values)), layout="constrained")
    axes = figure.subplots()
    axes.bar_label(axes.barh(list(values), list(values.values()), log=True), fmt="{:,.0f}", padding=3, fontsize=8)
    axes.set(xlabel=unit, xlim=(None, 9 * max(values.values())), ylim=(len(values), -1))
    axes.tick_params(labelsize=8)
    figure.savefig(DOCS / f"images/{name}.png", dpi=100, metadata={"Software": None})
    return f"![{unit}](images/{name}.png)"


def gas(found: Any) -> str:
    return bars("gas", "gas of each function", {name.replace("_", " "): used for name, used in found.items()})


def trades(found: Any) -> str:
    return bars("trades", "gas of one trade", {f"{row['system']}: {row['way']}": row["gas"] for row in found})


def policies(found: Any) -> str:
    """Plot the cases with many loads, and give each case's range in a table."""
    cases = {case: list(rows) for case, rows in groupby(found, itemgetter("case"))}
    plotted = [case for case, rows in cases.items() if len(rows) > 2]
    figure = Figure(figsize=(8, 3.2), layout="constrained")
    for axes, case in zip(figure.subplots(1, len(plotted), sharey=True), plotted, strict=True):
        loads = [row["load"] for row in cases[case]]
        for policy, style in {"bound": "k--", "adaptive": "o-", "default": "s-", "qlearning": "^-"}.items():
            axes.plot(loads, [row["utility"][policy] for row in cases[case]], style, label=policy, markersize=4)
        axes.set(title=f"rush: {case}", xlabel="rate of short tasks, times the usual one", ylabel="utility, gwei")
    figure.axes[0].set_ylim(0)
    figure.axes[0].legend()
    figure.savefig(DOCS / "images/policies.png", dpi=100, metadata={"Software": None})

    def shares(rows: Any, *others: str) -> str:
        return ", ".join(f"{r['utility']['adaptive'] / max(r['utility'][p] for p in others):.2f}" for r in rows)

    rivals = [policy for policy in found[0]["utility"] if policy not in {"adaptive", "bound"}]
    head = ["case", "loads", "`adaptive` / best other", "`adaptive` / `default`", "`adaptive` / `bound`"]
    lines = (
        [case, ", ".join(str(row["load"] or 1) for row in rows)]
        + [shares(rows, *others) for others in (rivals, ["default"], ["bound"])]
        for case, rows in cases.items()
    )
    return f"![Utility against load](images/policies.png)\n\n{table(head, *lines)}"


def newcomer(found: Any) -> str:
    rows = ([cell(row.get(key)) for key in ("what", "seconds", "cpu_s")] for row in found)
    return table(["what", "seconds", "processor seconds"], *rows)


FROM_JSON: dict[str, Callable[[Any], str]] = {"gas": gas, "trades": trades, "newcomer": newcomer, "policies": policies}
"""What writes the sections whose command is not `edgora bench`."""


def measure(name: str, command: str) -> None:
    if all(psutil.cpu_percent(2) > BUSY_PERCENT for _ in range(10)):
        sys.exit(f"the machine is busy; end other work, and go on with `python docs/benchmarks.py {name}`")
    print(command, flush=True)
    machine = Machine.measure()
    with (KEPT / f"{name}.log").open("w") as log:
        program, *arguments = command.split()
        words = [str(Path(sys.executable).with_name(program)), *arguments, *["--json"] * (name in FROM_JSON)]
        unwrapped = os.environ | {"COLUMNS": "1000", "TTY_COMPATIBLE": "0"}
        ended = subprocess.run(words, stdout=subprocess.PIPE, stderr=log, env=unwrapped, text=True, check=False)
    # `bench agreement` prints its table and exits with 1 if the runs differ.
    if ended.returncode and not any(printed_tables(ended.stdout)):
        sys.exit(f"it failed: see {log.name}\n{ended.stdout}")
    (KEPT / f"{name}.out").write_text(ended.stdout)
    (KEPT / f"{name}.machine.json").write_bytes(msgspec.json.encode(machine))


def section(name: str, command: str) -> str:
    printed = (KEPT / f"{name}.out").read_text()
    tables = [FROM_JSON[name](json.loads(printed))] if name in FROM_JSON else printed_tables(printed)
    source = f"`{command}`, {CODE}"
    if not command.startswith("edgora gas"):
        machine = json.loads((KEPT / f"{name}.machine.json").read_bytes())
        source += ", on {what}, where a signature check took {check_us:.0f} us".format_map(machine)
    return "\n\n".join([f"<!-- {name}: {command} -->\n{source}:", *tables, "<!-- end -->"])


def main() -> None:
    names = [name for name, _ in SECTION.findall(PAGE.read_text())]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=names)
    parser.add_argument("--again", action="store_true")
    options = parser.parse_args()
    if unknown := set(options.names) - set(names):
        parser.error(f"{', '.join(sorted(unknown))} is not among {', '.join(names)}")
    KEPT.mkdir(parents=True, exist_ok=True)
    for old in SECTION.finditer(PAGE.read_text()):
        if old[1] in options.names:
            if not options.again:
                measure(*old.groups())
            new = section(*old.groups())
            if f"`{old[2]}`, {CODE}" in old[0]:
                new = widened(old[0], new)
            PAGE.write_text(PAGE.read_text().replace(old[0], new))


if __name__ == "__main__":
    main()
