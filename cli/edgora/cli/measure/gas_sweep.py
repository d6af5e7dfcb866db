"""`edgora gas --sweep` and `--check`: the gas of batches of the sizes that a user names."""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.cli.options import parse_pairs
from edgora.cli.output import CommandResult, build_table, progress
from edgora.gas.batches import COLUMNS, BatchSize, combinations, read_csv, table_rows, write_csv
from edgora.gas.measure import measure_batches
from edgora.wire.errors import Refused


def gas_sweep(
    sweep: list[str] | None, out: Path | None, check: Path | None, tolerance: float, url: str
) -> CommandResult:
    """Measure the swept batches, or else those of `check`. `tolerance` is in per cent."""
    before = read_csv(check) if check else {}
    asked = combinations(parse_pairs(sweep, "sweep", field="--sweep")) if sweep else list(before)
    left_out = {str(size): why for size in asked if (why := size.why_impossible)}
    sizes = [size for size in asked if str(size) not in left_out]
    notes = [f"left out {size}: {why}" for size, why in left_out.items()]
    if not sizes or (left_out and not sweep):  # a check must not pass without one of its rows
        raise Refused("; ".join(map(": ".join, left_out.items())), field="--sweep" if sweep else "--check")
    if check and (new := [str(size) for size in sizes if size not in before]):
        raise Refused(f"{check} has no row for {', '.join(new)}", field="--check", fix="leave out --sweep")
    if out:
        if check and check.resolve() == (out / "gas.csv").resolve():
            raise Refused(f"--out would overwrite {check}", field="--out", fix="give another folder, or none")
        out.mkdir(parents=True, exist_ok=True)
    with progress.status(f"measuring {len(sizes):,} batches"), ExitStack() as stack:
        gas = asyncio.run(measure_batches(url or stack.enter_context(start_anvil()).url, sizes))
    if out:
        write_csv(out / "gas.csv", gas)
        notes.append(f"{', '.join(['gas.csv', *_plot(out, gas)])} written to {out}")
    grown = [size for size in sizes if check and 100 * (gas[size] - before[size]) > tolerance * before[size]]
    notes += [f"grown: {s}, from {before[s]:,} to {gas[s]:,} ({gas[s] / before[s] - 1:+.2%})" for s in grown]
    if check and not grown:
        notes.append(f"no row has grown by more than {tolerance:g} % since {check}")
    rows = table_rows(gas)
    document = {
        "rows": [dict(zip(COLUMNS, row, strict=True)) for row in rows],
        "left_out": left_out,
        "grown": list(map(str, grown)),
    }
    table = build_table("gas of a batch", COLUMNS, ([f"{value:,}" for value in row] for row in rows))
    return CommandResult(document, table, *notes, success=not grown)


def _plot(out: Path, gas: Mapping[BatchSize, int]) -> list[str]:
    """The x axis is the first key that varies, and the others name the curves."""
    from matplotlib.ticker import StrMethodFormatter

    from edgora.allocator.experiment import plots
    from edgora.allocator.reproduce import item

    is_one_each = all(size.users == size.tasks for size in gas)
    keys = [key for key in BatchSize._fields if not (is_one_each and key == "users")]
    x_key = next((key for key in keys if len({getattr(size, key) for size in gas}) > 1), "tasks")
    curves = defaultdict[str, list[BatchSize]](list)
    for size in sorted(gas):
        curves[", ".join(f"{key}: {getattr(size, key)}" for key in keys if key != x_key)].append(size)
    drawing, (per_batch, per_task) = item.figure(2)
    for number, sizes in enumerate(curves.values()):
        xs = [getattr(size, x_key) for size in sizes]
        per_batch.plot(xs, [gas[size] for size in sizes], marker=".", **plots.look(number))
        per_task.plot(xs, [gas[size] / size.tasks for size in sizes], marker=".", **plots.look(number))
    for axis, label in ((per_batch, "gas per batch"), (per_task, "gas per task")):
        if x_key != "validators":
            axis.set_xscale("log", base=2)
        axis.set(xlabel=x_key if x_key == "validators" else f"{x_key} in the batch", ylabel=label, ylim=(0, None))
        for ticks in (axis.xaxis, axis.yaxis):
            ticks.set_major_formatter(StrMethodFormatter("{x:,.10g}"))
    plots.add_legend(drawing, per_batch.lines, list(curves))
    drawing.suptitle("Gas of settling a batch" + ", with a user for each task" * is_one_each, fontsize=9)
    return plots.save(out, "gas", drawing)
