"""Each benchmark prints the tables that its section of docs/benchmarks.md has. The results here are made up."""

import json
import re
import runpy
from importlib import import_module
from itertools import count
from pathlib import Path

import msgspec
import pytest
from msgspec import inspect
from typer.testing import CliRunner

from edgora.cli import app
from edgora.cli.output import console

DOCS = Path(__file__).parents[2] / "docs"
SECTIONS = {
    name: (command, text)
    for name, command, text in re.findall(
        r"<!-- (\w+): edgora (bench .+?) -->\n(.*?)<!-- end -->", (DOCS / "benchmarks.md").read_text(), re.DOTALL
    )
}
KINDS = dict.fromkeys(("allocators", "api", "client", "consensus", "sandbox"), 1.5)
NUMBERS = count(2)


def made_up(kind):
    """Return a value of this type, whose numbers all differ."""
    match kind:
        case inspect.StructType():
            return kind.cls(**{field.name: made_up(field.type) for field in kind.fields})
        case inspect.UnionType():
            return made_up(kind.types[0])
        case inspect.ListType():
            return [made_up(kind.item_type), made_up(kind.item_type)]
        case inspect.TupleType():
            return tuple(map(made_up, kind.item_types))
        case inspect.DictType():
            return {key: made_up(kind.value_type) for key in KINDS}
        case inspect.StrType() | inspect.LiteralType():
            return f"name {next(NUMBERS)}"
    return next(NUMBERS)


def row(path, **fields):
    module, _, name = path.rpartition(".")
    kind = getattr(import_module(module if module.startswith("edgora") else f"edgora.lab.benchmarks.{module}"), name)
    return msgspec.structs.replace(made_up(inspect.type_info(kind)), **fields)


def rest_rows():
    loads = "tasks", "blur", "blur, unchecked", "blur, plain FastAPI"
    return [row("work.rest.RestRow", what=what) for what in loads]


def models():
    rows = [row("work.models.Row", pays_from={"weak": 3, "4G": 2, "Wi-Fi": 1})]
    return row("work.models.ModelsResult", rows=rows)


def loops():
    baseline = re.search(r"as a multiple of (.+?) \|", SECTIONS["loops"][1])[1]
    return row("work.loops.Loops", baseline=baseline)


RESULTS = {
    "crowds": {"work.crowds.bench_crowds": lambda: [row("work.crowds.CrowdRow", name="lone", release=None)]},
    "rest": {"work.rest.bench_rest": rest_rows},
    "overload": {"work.overload.bench_overload": lambda: [row("work.overload.OverloadRow")]},
    "limits": {"work.limits.bench_limits": lambda: [row("work.limits.LimitRow", release=None)]},
    "calls": {"work.calls.bench_calls": lambda: row("work.calls.CallsResult")},
    "loops": {"work.loops.bench_loops": loops},
    "link": {"work.link.bench_link": lambda: [row("work.link.LinkRow")]},
    "distance": {"work.distance.bench_distance": lambda: [row("work.distance.DistanceRow")]},
    "layouts": {"work.layouts.bench_layouts": lambda: [row("work.layouts.LayoutRow")]},
    "offload": {"work.offload.bench_offload": lambda: [row("work.offload.OffloadRow")]},
    "packages": {"work.packages.bench_packages": lambda: [row("work.packages.PackageRow") for _ in range(2)]},
    "data": {"work.large_data.bench_data": lambda: [row("work.large_data.DataRow", release=None)]},
    "models": {"work.models.bench_models": models},
    "chat": {"work.generation.bench_generation": lambda: [row("work.generation.GenerationRow")]},
    "programs": {"work.programs.bench_programs": lambda: row("work.programs.ProgramsResult")},
    "tasks": {"load.bench_load": lambda: row("load.LoadResult")},
    "queue": {"waiting_tasks.bench_queue": lambda: row("waiting_tasks.QueueResult")},
    "ledger": {"ledger.bench_ledger": lambda: row("ledger.LedgerResult")},
    "recovery": {"recovery.bench_recovery": lambda: row("recovery.RecoveryResult")},
    "virtual": {
        "virtual.bench_virtual": lambda: row("virtual.VirtualSpeed", share=None),
        "virtual.bench_deciders": lambda: iter([row("virtual.VirtualSpeed", servers=1_000, phones=10_000)]),
    },
    "solvers": {
        "edgora.allocator.goals.comparison.compare_solvers": lambda: [
            row("edgora.allocator.goals.comparison.Compared") for _ in range(2)
        ]
    },
    "agreement": {
        "edgora.lab.experiments.agreement.measure_agreement": lambda: row(
            "edgora.lab.experiments.agreement.Agreement", problems=[]
        )
    },
}


@pytest.fixture
def printed(monkeypatch):
    """printed(command, results) is what the command prints if these functions return these results."""
    monkeypatch.setattr(console, "_width", 1_000)
    # The limit would stay in force for the tests that follow.
    monkeypatch.setattr("edgora.cli.research.papers.limit_to_one_thread", lambda: None)
    monkeypatch.setattr("edgora.cli.measure.bench_work.limit_to_one_thread", lambda: None)

    def run(command, results):
        for path, result in results.items():
            target = path if path.startswith("edgora") else f"edgora.lab.benchmarks.{path}"
            monkeypatch.setattr(target, lambda *_, result=result, **__: result())
        done = CliRunner().invoke(app, command.split(), catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.stdout

    return run


@pytest.fixture
def printed_tables(monkeypatch):
    monkeypatch.syspath_prepend(DOCS)
    return runpy.run_path(str(DOCS / "benchmarks.py"))["printed_tables"]


@pytest.mark.slow  # the benchmarks import Dask and onnxruntime
@pytest.mark.parametrize("name", SECTIONS)
def test_a_command_prints_the_headings_of_its_section(name, printed, printed_tables):
    command, text = SECTIONS[name]
    heads = [table.splitlines()[0] for table in printed_tables(printed(command, RESULTS[name]))]
    assert heads == re.findall(r"^(\|.*)\n\| ---", text, re.MULTILINE)


@pytest.mark.slow
def test_figures_are_rounded_and_what_was_not_measured_is_left_out(printed, printed_tables):
    rows = [
        row("work.large_data.DataRow", what="an array", edgora=1234.5678, release=None, joblib=0.86812),
        row("work.large_data.DataRow", what="a search", edgora=0, release=None, joblib=None),
    ]
    results = {"work.large_data.bench_data": lambda: rows}
    (table,) = printed_tables(printed("bench calls --part data", results))
    assert table.splitlines()[2:] == ["| an array | 1,235 | 0.868 |", "| a search | 0 |  |"]
    first, _ = json.loads(printed("bench calls --part data --json", results))["data"]
    assert first == {"what": "an array", "edgora": 1234.5678, "release": None, "joblib": 0.86812}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "function", "kind", "line"),
    [
        ("spine", "spine.bench_spine", "spine.SpineResult", "| kernel | direct ms |"),
        ("growth", "growth.bench_growth", "growth.GrowthResult", "| consortia | servers |"),
        ("history", "history.bench_history", "history.HistoryResult", "| to store it |"),
        ("retention", "retention.bench_retention", "retention.RetentionResult", "| days | tasks |"),
        ("journal", "work.journal.bench_journal", "work.journal.JournalResult", "| ended tasks | start |"),
    ],
)
def test_a_benchmark_without_a_section_prints_its_tables(command, function, kind, line, printed):
    assert line in " ".join(printed(f"bench {command}", {function: lambda: row(kind)}).split())
