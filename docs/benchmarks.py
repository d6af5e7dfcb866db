"""Measures all that benchmarks.md shows, and writes its tables: `make benchmarks`.

The page has a comment with a command before each group of tables, and `<!-- end -->` after it. Arguments such as `calls`
choose among the commands. What they printed stays in run/benchmarks, from which `--again` writes the page without measuring.
A further run of the same version widens the figures to ranges, so that nobody picks the better run.
"""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import psutil
from matplotlib.figure import Figure
from ranges import widened

from edgora import __version__
from edgora.lab.benchmarks.work.distance import DistanceRow
from edgora.lab.machine import Machine

DOCS = Path(__file__).parent
PAGE, KEPT = DOCS / "benchmarks.md", DOCS.parent / "run/benchmarks"
SECTION = re.compile(r"<!-- (\w+): ((?:edgora|python) .+?) -->\n.*?<!-- end -->", re.DOTALL)
MOST_ROWS = 8
BUSY_PERCENT = 15
CODE = f"{'after ' * ('## Unreleased' in (DOCS.parent / 'CHANGELOG.md').read_text())}version {__version__}"


def cell(value: object) -> str:
    match value:
        case None:
            return ""
        case int() | float():
            return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
    return str(value)


def table(head: str, rows: Iterable[Iterable[object]]) -> str:
    lines = [" | ".join(map(cell, row)) for row in rows]
    if len(lines) > MOST_ROWS:
        sys.exit(f"the table `{head}` has {len(lines)} rows: draw a plot")
    return "\n".join(f"| {line} |" for line in (head, " | ".join("---" for _ in head.split("|")), *lines))


def columns(rows: Iterable[Any], keys: str) -> list[list[Any]]:
    return [[row[key] for key in keys.split()] for row in rows]


def bars(name: str, unit: str, values: dict[str, int]) -> str:
    figure = Figure(figsize=(8, 0.8 + 0.22 * len(values)), layout="constrained")
    axes = figure.subplots()
    axes.bar_label(axes.barh(list(values), list(values.values()), log=True), fmt="{:,.0f}", padding=3, fontsize=8)
    axes.set(xlabel=unit, xlim=(None, 9 * max(values.values())), ylim=(len(values), -1))
    axes.tick_params(labelsize=8)
    figure.savefig(DOCS / f"images/{name}.png", dpi=100, metadata={"Software": None})
    return f"![{unit}](images/{name}.png)"


def limits(found: Any) -> Iterator[str]:
    yield table("at a function's first use | Edgora", columns(found["limits"], "what edgora"))


def crowds(found: Any) -> Iterator[str]:
    rows = found["crowds"]
    heads = "median of three runs | Edgora | with `verify=False` | Dask | Ray"
    yield table(heads, columns(rows, "what edgora unchecked dask ray"))
    names = {"lone": "in an unbroken row", "concurrent": "200 at once", "clients": "from 32 clients"}
    names |= {"waiting channel": "in a channel", "busy channel": "in a busy channel"}
    kinds = "client", "api", "consensus", "sandbox"
    yield table(
        "processor ms of a call | client | 4 API processes | 4 consensus processes | sandbox workers",
        ([names[row["name"]], *map(row["cpu_ms"].get, kinds)] for row in rows if row["name"] in names),
    )


def rest(found: Any) -> Iterator[str]:
    heads = "a request | median ms | 99th percentile | a second | processor ms | blocks"
    ms = {row["what"]: row["median_ms"] for row in found["rest"]}
    large = [what.removesuffix(", unchecked") for what in ms if what.endswith(", unchecked")]
    small = (row for row in found["rest"] if not row["what"].startswith(tuple(large)))
    yield table(heads, columns(small, "what median_ms p99_ms per_s cpu_ms blocks"))
    times = ((what, ms[what], ms[f"{what}, unchecked"], ms[f"{what}, plain FastAPI"]) for what in large)
    yield table(
        "median ms | Edgora | with `verify=false` | plain FastAPI | unchecked, as a multiple of that",
        ((*row, row[2] / row[3]) for row in times),
    )


def overload(found: Any) -> Iterator[str]:
    heads = (
        "task | capacity, a second | patience, s | load | sent | answered in time | refused | goodput | gateway, MiB"
    )
    keys = "task capacity_per_s patience_s load sent answered refused goodput gateway_mib"
    yield table(heads, columns(found["overload"], keys))


def solvers(found: Any) -> Iterator[str]:
    rows = found["solvers"]
    cells = [[f"`{row['solver']}`", round(row["gap_percent"], 2) or 0, row["cpu_s"]] for row in rows]
    yield table(
        "paper | its algorithm | gap, % | seconds | our solver | gap, % | seconds | gap to",
        (
            [row["problem"], *theirs, *ours, "a proven bound" if row["is_proven"] else "the better plan"]
            for row, theirs, ours in zip(rows[::2], cells[::2], cells[1::2], strict=True)
        ),
    )


def calls(found: Any) -> Iterator[str]:
    """A lone call, and the rates of plain calls, Dask and Ray, stand under `crowds`."""
    channels = [(re.sub(r", \d+ plain clients", "", row["what"]), row["channel"]) for row in found["channels"]]
    yield table("in a channel | Edgora", channels)
    yield table("as tasks | Edgora | Dask", columns(found["rows"][1:], "what edgora dask"))


def offload(found: Any) -> Iterator[str]:
    heads = (
        "mean latency in ms | always here | always away | `offload` | over the best choice | with `within` | late, %"
    )
    yield table(heads, columns(found["offload"], "link here_ms away_ms offload_ms ratio within_ms late_percent"))


def link(found: Any) -> Iterator[str]:
    yield table("over a slow link | Edgora | plain HTTP", columns(found["link"], "what edgora http"))


def distance(found: Any) -> Iterator[str]:
    rows = msgspec.convert(found["distance"], list[DistanceRow])
    yield table("near one of four servers | Python | JavaScript", ([r.what, r.python, r.javascript] for r in rows))


def layouts(found: Any) -> Iterator[str]:
    heads = "servers | users | median ms | the messages alone, ms | calls a second | blocks a call | one consensus process, ms"
    yield table(heads, columns(found["layouts"], "layout users median_ms least_ms per_s blocks consensus_ms"))


def loops(found: Any) -> Iterator[str]:
    yield table(f"in the sandbox | as a multiple of {found['baseline']}", found["multiples"].items())


def packages(found: Any) -> Iterator[str]:
    """A lone call stands under `crowds`, and a large array under `data`."""
    rows = columns(found["packages"][1:], "what edgora_s joblib_s dask_s")
    named = [[what.replace("the same with", "a trivial call with"), *times] for what, *times in rows]
    yield table("median seconds | Edgora | joblib | Dask", [row for row in named if "there and back" not in row[0]])


def models(found: Any) -> Iterator[str]:
    head = "median ms | runtime | onnxruntime | channel | task"
    yield table(head, columns(found["rows"], "model runtime alone_ms channel_ms ms"))
    yield table(
        "sentences to `embed` | onnxruntime, s | Edgora, s", columns([found["bulk"]], "sentences alone_s seconds")
    )
    head = " | ".join(
        ["how many times slower a device must be to gain from a task | runtime", *found["rows"][0]["pays_from"]]
    )
    yield table(head, ([row["model"], row["runtime"], *row["pays_from"].values()] for row in found["rows"]))


def chat(found: Any) -> Iterator[str]:
    head = "model | median | onnxruntime-genai | Edgora"
    yield table(head, columns(found["generating"], "model what alone edgora"))


def programs(found: Any) -> Iterator[str]:
    yield table(
        "seconds | native | sandbox alone | first run | second run",
        columns(found["programs"], "program native_s sandbox_s first_s again_s"),
    )
    yield table(
        "a file's bytes | `sha256sum`, s | upload, s | upload and run, s | second run, s",
        columns([found["file"]], "bytes sha256sum_s upload_s first_s again_s"),
    )
    idle, busy = columns([found["small_idle"], found["small_busy"]], "p50_ms p99_ms")
    yield table("a small task, ms | median | p99", [["alone", *idle], ["beside two long runs and an upload", *busy]])


def tasks(found: Any) -> Iterator[str]:
    head = " | ".join(["results a second", *(f"{part}, processor ms" for part in found["cpu_ms"])])
    yield table(head, [[found["delivered_per_s"], *found["cpu_ms"].values()]])


def ledger(found: Any) -> Iterator[str]:
    yield table("writes | a second | p99 at half that rate, ms", columns(found["rates"], "what per_s half_p99_ms"))


def queue(found: Any) -> Iterator[str]:
    head = "waiting tasks | empty block, ms | with a result, ms | with a changed advert, ms"
    yield table(head, columns(found["rows"], "waiting empty_ms result_ms advert_ms"))


def recovery(found: Any) -> Iterator[str]:
    yield table(
        "pause after the leader is killed | median ms | longest", columns(found["gaps"], "what median_ms longest_ms")
    )


def virtual(found: Any) -> Iterator[str]:
    yield table(
        "case | servers | phones | tasks | tasks a second | MiB",
        columns((row for row in found if row["share"] is None), "case servers phones tasks tasks_per_s peak_mib"),
    )
    rows = [row for row in found if row["share"] is not None]
    yield table(
        "{servers:,} servers, {phones:,} phones | tasks a second | %".format_map(rows[0]),
        ([row["case"], row["tasks_per_s"], 100 * row["share"]] for row in rows),
    )


def agreement(found: Any) -> Iterator[str]:
    rows = [
        [row["scenario"], time, 100 * row[time]["missed_share"], row[time]["utility"], row[time]["latency_p50_ms"]]
        for row in found["rows"]
        for time in ("virtual", "real")
    ]
    yield table("scenario | time | missed deadlines, % | utility, gwei | median ms", rows)


def gas(found: Any) -> Iterator[str]:
    yield bars("gas", "gas of each function", {name.replace("_", " "): used for name, used in found.items()})


def data(found: Any) -> Iterator[str]:
    yield table("median | Edgora | joblib", columns(found["data"], "what edgora joblib"))


def trades(found: Any) -> Iterator[str]:
    yield bars("trades", "gas of one trade", {f"{row['system']}: {row['way']}": row["gas"] for row in found})


def newcomer(found: Any) -> Iterator[str]:
    yield table("what | seconds | processor seconds", (map(row.get, ("what", "seconds", "cpu_s")) for row in found))


TABLES: dict[str, Callable[[Any], Iterator[str]]] = {
    each.__name__: each
    for each in (
        crowds,
        limits,
        rest,
        overload,
        solvers,
        calls,
        link,
        distance,
        layouts,
        loops,
        offload,
        packages,
        data,
        models,
        chat,
        programs,
        tasks,
        ledger,
        queue,
        recovery,
        virtual,
        agreement,
        gas,
        trades,
        newcomer,
    )
}


def measure(name: str, command: str) -> None:
    if all(psutil.cpu_percent(2) > BUSY_PERCENT for _ in range(10)):
        sys.exit(f"the machine is busy; end other work, and go on with `python docs/benchmarks.py {name}`")
    print(command, flush=True)
    machine = Machine.measure()
    with (KEPT / f"{name}.log").open("w") as log:
        program, *arguments = command.split()
        words = [str(Path(sys.executable).with_name(program)), *arguments, "--json"]
        printed = subprocess.run(
            words, stdout=subprocess.PIPE, stderr=log, check=False
        ).stdout  # a miss may exit with 1
    if not printed or "error" in json.loads(printed):
        sys.exit(f"it failed: see {log.name}")
    (KEPT / f"{name}.json").write_bytes(printed)
    (KEPT / f"{name}.machine.json").write_bytes(msgspec.json.encode(machine))


def section(name: str, command: str) -> str:
    found = json.loads((KEPT / f"{name}.json").read_bytes())
    source = f"`{command}`, {CODE}"
    if not command.startswith("edgora gas"):
        machine = json.loads((KEPT / f"{name}.machine.json").read_bytes())
        source += ", on {what}, where a signature check took {check_us:.0f} us".format_map(machine)
    return "\n\n".join([f"<!-- {name}: {command} -->\n{source}:", *TABLES[name](found), "<!-- end -->"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=list(TABLES))
    parser.add_argument("--again", action="store_true")
    options = parser.parse_args()
    if unknown := set(options.names) - TABLES.keys():
        parser.error(f"{', '.join(sorted(unknown))} is not among {', '.join(TABLES)}")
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
