"""Programs written against a release keep working: its modules, names, arguments, commands, flags and routes.

names_398c6e2.json lists what that release offered. A name that moved needs an alias: a module in `edgora.renamed`, a
class or function beside its new name.
"""

import ast
import importlib
import inspect
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import typer.main

from edgora import renamed

RELEASED = json.loads(Path(__file__).with_name("names_398c6e2.json").read_text())
ROOT = Path(__file__).parents[2]
SOURCES = {
    ".".join(source.relative_to(ROOT).with_suffix("").parts[1:]).removesuffix(".__init__"): source
    for source in ROOT.glob("*/edgora/**/*.py")
}

WITHDRAWN = {
    "edgora.allocator.allocd.child": "what the service and a process of its own said to each other",
    "edgora.allocator.allocd.frames": "as child",
    "edgora.allocator.allocd.jobs_child": "as child",
    "edgora.allocator.allocd.plan_child": "as child",
    "edgora.allocator.baas.checkpointing": "what a learner writes down of its own environment, for itself",
    "edgora.allocator.baas.features": "what learned policies read, in units that only their weights know",
    "edgora.allocator.baas.learned.BlockScorer": "as features",
    "edgora.allocator.baas.learned.PairScorer": "as features",
    "edgora.allocator.conic.cone_data": "a map inside conic.program, in cvxpy's own arrays",
    "edgora.allocator.learn.run.Tally": "a sum that a training loop kept for itself",
    "edgora.allocator.learn.shallow": "a network with one layer that a learner could train; learn.network has any number",
    "edgora.allocator.learn.torch_state": "weights taken out of torch, which no learner uses any more",
    "edgora.allocator.mta.blocks": "lists of bit sets inside the solver of mta, in arrays that only it could make",
    "edgora.allocator.mta.branch": "a tree search over such arrays; others of the solver's steps do what it did",
    "edgora.allocator.mta.descent": "a step of merging",
    "edgora.allocator.mta.lagrange.losses": "a loop over scratch space of the solver",
    "edgora.allocator.mta.lagrange.tables": "that scratch space",
    "edgora.allocator.mta.merging": "a step inside the solver `exact`, which ends with the same proofs without it",
    "edgora.allocator.mta.nearby": "as branch",
    "edgora.allocator.mta.prices.refined": "as `colder`, from another temperature",
    "edgora.allocator.mta.selection": "as branch",
    "edgora.allocator.mta.subsets": "as blocks",
    "edgora.allocator.privacy.coupling.alone": "a step of the search that decides for all miners together",
    "edgora.allocator.privacy.problem.trainable": "whether torch was installed, which no learner uses any more",
    "edgora.allocator.tcr.newton": "steps inside the solver of tcr.resources, in arrays that only it could make",
    "edgora.cli.allocate.registry_for": "an import with a message, of the command line's own verbs",
    "edgora.node.api.node.Node": "routes are made from the parts that they use; there is no object of all parts",
    "edgora.node.api.node.NodeApi": "as Node",
    "edgora.node.api.tx.OPENAPI_PATHS": "a part of /openapi.json, which a node serves whole",
    "edgora.node.api.tx.SCHEMAS": "as OPENAPI_PATHS",
    "edgora.node.ledger_reads": "as Node: a route and its answer are one function",
    "edgora.node.service.Parts": "as Node",
}
"""Modules, or names in them, that no program could use for itself and that have no successor; each with the reason."""


def test_every_module_can_be_imported_and_has_its_names():
    missing = []
    for module, names in RELEASED["names"].items():
        if module in WITHDRAWN:
            continue
        found = importlib.import_module(module)
        missing += [f"{module}.{name}" for name in names.split() if not hasattr(found, name)]
    missing = [name for name in missing if name not in WITHDRAWN]
    assert missing == []


def test_a_module_that_moved_can_be_imported_from_its_old_package():
    moved = [module for module in RELEASED["names"] if renamed.today(module) and module not in WITHDRAWN]
    program = "\n".join("from {} import {}".format(*module.rsplit(".", 1)) for module in moved)
    assert "from edgora.lab import cluster" in program
    subprocess.run([sys.executable, "-c", program], check=True)  # here, earlier imports would have named them already


def test_an_alias_hides_no_module_of_today():
    assert "edgora.deploy.scenario" in SOURCES
    assert [module for module in SOURCES if renamed.today(module)] == []


def test_old_names_are_for_old_programs_alone():
    """The source has one word for one thing. It imports an old name only to offer it where a release did."""
    old = {
        (module, name)
        for module, source in SOURCES.items()
        for names in re.findall(r"^(\w.*) = .*# released name", source.read_text(), re.MULTILINE)
        for name in re.findall(r"\w+", names)
    }
    assert ("edgora.wire.market", "Instance") in old
    used = [
        f"{module}: {imported.name}"
        for module, source in SOURCES.items()
        for line in ast.walk(ast.parse(source.read_text()))
        if isinstance(line, ast.ImportFrom)
        for imported in line.names
        if (line.module, imported.name) in old and imported.name not in RELEASED["names"].get(module, "").split()
    ]
    assert used == []


def test_an_old_module_name_hides_no_function():
    program = """
from edgora.allocator.dpe import reproduction
import edgora.lab.reproduce.dpe.table2
assert callable(reproduction.table2)
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_documented_functions_and_classes_take_the_same_arguments():
    refused = []
    for place, arguments in RELEASED["arguments"].items():
        module, _, path = place.partition(":")
        found = importlib.import_module(module)
        for part in path.split("."):
            found = getattr(found, part)
        taken = inspect.signature(found).parameters
        if not any(parameter.kind is inspect.Parameter.VAR_KEYWORD for parameter in taken.values()):
            refused += [f"{place}({name})" for name in arguments.split() if name not in taken]
    assert refused == []


def test_every_command_has_its_flags():
    from edgora.cli import app

    def flags(command, path):
        yield path, {flag for parameter in command.params for flag in (*parameter.opts, *parameter.secondary_opts)}
        for name, below in getattr(command, "commands", {}).items():
            yield from flags(below, f"{path} {name}")

    today = dict(flags(typer.main.get_command(app), "edgora"))
    assert {path for path in RELEASED["commands"] if path not in today} == set()
    assert {
        f"{p} {f}" for p, given in RELEASED["commands"].items() for f in given.split() if f not in today[p]
    } == set()


def test_every_route_takes_the_same_parameters():
    served = json.loads((Path(__file__).parents[1] / "api/openapi.json").read_text())  # held to the server by tests/api
    today = {
        f"{method.upper()} {path}": {parameter["name"] for parameter in operation.get("parameters", ())}
        for path, methods in served["paths"].items()
        for method, operation in methods.items()
    }
    assert {route for route in RELEASED["routes"] if route not in today} == set()
    assert {f"{r} {p}" for r, given in RELEASED["routes"].items() for p in given.split() if p not in today[r]} == set()


def test_an_alias_is_the_same_module():
    import edgora.deploy.scenario
    import edgora.lab.scenario

    assert edgora.lab.scenario is edgora.deploy.scenario
    with pytest.raises(ModuleNotFoundError, match=r"edgora\.lab\.nothing_of_this_name"):
        importlib.import_module("edgora.lab.nothing_of_this_name")
