"""Programs written against a release keep working: its modules, names, arguments, commands, flags and routes.

names_398c6e2.json lists what that release offered, and signatures_398c6e2.json the arguments and class members. A name
that moved needs an alias: a module in `edgora.renamed`, a class or function beside its new name. Changed arguments need
a shim from `edgora.released`. The exceptions are in withdrawn.toml.
"""

import ast
import importlib
import inspect
import json
import pkgutil
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest
import typer.main

from edgora import renamed
from released.signatures import difference

RELEASED = json.loads(Path(__file__).with_name("names_398c6e2.json").read_text())
ROOT = Path(__file__).parents[2]
SOURCES = {
    ".".join(source.relative_to(ROOT).with_suffix("").parts[1:]).removesuffix(".__init__"): source
    for source in ROOT.glob("*/edgora/**/*.py")
}

SIGNATURES = json.loads(Path(__file__).with_name("signatures_398c6e2.json").read_text())
GROUPS = tomllib.loads(Path(__file__).with_name("withdrawn.toml").read_text())["group"]
WITHDRAWN = {
    f"edgora.{module}" if name == "*" else f"edgora.{module}:{name}"
    for group in GROUPS
    for module, names in group.items()
    if module != "reason"
    for name in names.split()
}
FORWARDED = {
    "edgora.allocator.dpe.association:associate": "edgora.allocator.dpe.association:StepOptions",
    "edgora.allocator.privacy.evaluation:score": "edgora.allocator.privacy.evaluation:play",
    "edgora.allocator.privacy.instance:make": "edgora.allocator.privacy.model:SystemSettings",
    "edgora.node.consensus:ConsensusNode": "edgora.node.consensus:ConsensusNode",
}
"""The callables that take released arguments as `**kwargs`, each with the callable that they pass them on to."""


def test_every_name_member_and_argument_is_there_or_withdrawn():
    differences = {}
    for place, names in RELEASED["names"].items():
        if place in WITHDRAWN:
            continue
        module = importlib.import_module(place)
        differences |= {f"{place}:{name}": "is gone" for name in names.split() if not hasattr(module, name)}
        for path, released in SIGNATURES.get(place, {}).items():
            if not hasattr(module, path.partition(".")[0]):
                continue
            target = FORWARDED.get(f"{place}:{path}")
            if why := difference(module, path, released, target and pkgutil.resolve_name(target)):
                differences[f"{place}:{path}" + ("" if why == "is gone" else "()")] = why
    assert [f"{name} {why}" for name, why in differences.items() if name not in WITHDRAWN] == []
    assert {name for name in WITHDRAWN if ":" in name} - differences.keys() == set(), "these are not withdrawn"


def test_a_withdrawal_has_a_reason_and_spares_what_was_documented():
    assert all(group["reason"] for group in GROUPS)
    documented = {f"{place}{call}" for place in RELEASED["arguments"] for call in ("", "()")}
    assert WITHDRAWN & (documented | {place.partition(":")[0] for place in documented}) == set()


@pytest.mark.parametrize(
    ("today", "why"),
    [
        (lambda a, b=0, c=0, *, d=0: None, None),
        (lambda a, b=0, **more: None, "no longer takes d"),
        (lambda a, b, *, d=0: None, "now needs b"),
        (lambda a, c=0, b=0, *, d=0: None, "takes (a c b) by position, not (a b)"),
    ],
)
def test_a_changed_signature_is_noticed(today, why):
    assert difference(SimpleNamespace(f=today), "f", "a b= * d=") == why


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
    texts = {module: source.read_text() for module, source in SOURCES.items()}
    old = {
        (module, name)
        for module, text in texts.items()
        if "kept for users' code" in text
        for names in re.findall(r"^(\w.*) = .*kept for users' code", text, re.MULTILINE)
        for name in re.findall(r"\w+", names)
    }
    assert ("edgora.wire.market.transactions", "Instance") in old
    offered = {
        (renamed.today(place) or renamed.TAKEN_BY_ROOMS.get(place, place), name)
        for place, names in RELEASED["names"].items()
        for name in names.split()
    }
    used = [
        f"{module}: {imported.name}"
        for module, text in texts.items()
        if any(f"from {place} import" in text and name in text for place, name in old)
        for line in ast.walk(ast.parse(text))
        if isinstance(line, ast.ImportFrom)
        for imported in line.names
        if (line.module, imported.name) in old and (module, imported.name) not in offered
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


@pytest.mark.parametrize(("room", "module"), renamed.TAKEN_BY_ROOMS.items())
def test_a_room_offers_the_names_of_the_module_whose_name_it_took(room, module):
    offered = {}
    exec(f"from {room} import *", offered)
    moved = importlib.import_module(module)
    assert [name for name in moved.__all__ if offered.get(name) is not getattr(moved, name)] == []


def test_a_room_loads_that_module_only_for_its_names():
    program = """
import sys
from edgora.node.consensus import inbox
assert "edgora.node.consensus_app" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_the_consensus_process_starts_by_its_released_name():
    done = subprocess.run([sys.executable, "-m", "edgora.node.consensus", "-h"], check=True, capture_output=True)
    assert b"--config" in done.stdout
