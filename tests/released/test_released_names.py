"""Programs written against a release keep working: its modules, names, arguments, commands, flags and routes.

names_COMMIT.json lists what a release offered, and signatures_COMMIT.json the arguments and class members. Whatever
today's code does not offer by itself comes from `edgora.compat`. The exceptions, all of 398c6e2, are in withdrawn.toml.
"""

import ast
import importlib
import inspect
import pkgutil
import subprocess
import sys
from types import SimpleNamespace

import pytest

from edgora.compat.modules import TAKEN_BY_ROOMS, today
from edgora.compat.names import NAMES
from released import missing, reference
from released.signatures import calls_of, commands, difference, routes, sources

SOURCES = sources()
each_release = pytest.mark.parametrize("offered", missing.OFFERED.values(), ids=missing.OFFERED)


def run(*arguments):
    """In a new process, because here earlier imports have loaded and named many modules."""
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.timeout(300)  # it imports every module
def test_every_module_name_member_and_argument_is_there():
    run(missing.__file__)


def test_a_withdrawal_has_a_reason_and_spares_what_was_documented():
    assert all(group["reason"] for group in missing.GROUPS)
    documented = {f"{place}{call}" for place in missing.OFFERED["398c6e2"]["arguments"] for call in ("", "()")}
    assert missing.WITHDRAWN & (documented | {place.partition(":")[0] for place in documented}) == set()


@pytest.mark.parametrize(
    ("function", "why"),
    [
        (lambda a, b=0, c=0, *, d=0: None, None),
        (lambda a, b=0, **more: None, "got an unexpected keyword argument 'd'"),
        (lambda a, b, *, d=0: None, "now needs b"),
        (lambda a, b=0, *, c, d=0: None, "now needs c"),
        (lambda a, *, b=0, d=0: None, "too many positional arguments"),
        (lambda a, c=0, b=0, *, d=0: None, "takes c in the place of b"),
    ],
)
def test_a_changed_signature_is_noticed(function, why):
    assert difference(SimpleNamespace(f=function), "f", "a b= * d=") == why


def test_an_alias_hides_no_module_of_today():
    assert "edgora.compat.modules" in SOURCES
    assert [module for module in SOURCES if today(module)] == []


@pytest.mark.slow
def test_old_names_are_for_old_programs_alone():
    """The source has one word for one thing. mypy refuses old attributes too, because it cannot see them."""
    used = []
    for module, source in SOURCES.items():
        for line in ast.walk(ast.parse(source.read_text())):
            if isinstance(line, ast.ImportFrom) and (line.module or "").startswith("edgora"):
                used += [
                    f"{module}: {line.module}.{imported.name}"
                    for imported in line.names
                    if today(f"{line.module}.{imported.name}") or imported.name in NAMES.get(line.module, ())
                ]
    assert used == []


@pytest.mark.slow
def test_an_old_module_name_hides_no_function():
    program = """
from edgora.allocator.dpe import reproduction
import edgora.lab.reproduce.dpe.table2
assert callable(reproduction.table2)
"""
    run("-c", program)


def test_documented_functions_and_classes_take_the_same_arguments():
    refused = []
    for place, arguments in missing.OFFERED["398c6e2"]["arguments"].items():
        module, _, path = place.partition(":")
        owner, _, last = path.rpartition(".")
        calls = calls_of(pkgutil.resolve_name(f"{module}:{owner}"), last)  # none for a protocol or an enum
        taken = {parameter.name: parameter for call in calls for parameter in call}
        if calls and not any(parameter.kind is inspect.Parameter.VAR_KEYWORD for parameter in taken.values()):
            refused += [f"{place}({name})" for name in arguments.split() if name not in taken]
    assert refused == []


@each_release
def test_every_command_has_its_flags(offered):
    flags = commands()
    assert offered["commands"].keys() - flags.keys() == set()
    assert {f"{p} {f}" for p, given in offered["commands"].items() for f in given.split() if f not in flags[p]} == set()


@each_release
def test_every_route_takes_the_same_parameters(offered):
    served = routes()
    assert offered["routes"].keys() - served.keys() == set()
    assert {f"{r} {p}" for r, given in offered["routes"].items() for p in given.split() if p not in served[r]} == set()


@pytest.mark.parametrize("release", [release for release, offered in missing.OFFERED.items() if "keys" in offered])
def test_every_setting_and_reason_is_still_listed(release):
    today = reference.keys()
    listed = missing.OFFERED[release]["keys"].items()
    assert [(place, key) for place, keys in listed for key in keys.split() if key not in today.get(place, ())] == []


def test_an_alias_is_the_same_module():
    import edgora.deploy.scenario
    import edgora.lab.scenario

    assert edgora.lab.scenario is edgora.deploy.scenario
    with pytest.raises(ModuleNotFoundError, match=r"edgora\.lab\.nothing_of_this_name"):
        importlib.import_module("edgora.lab.nothing_of_this_name")


@pytest.mark.parametrize(("room", "module"), TAKEN_BY_ROOMS.items())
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


@pytest.mark.slow
def test_the_consensus_process_starts_by_its_released_name():
    done = subprocess.run([sys.executable, "-m", "edgora.node.consensus", "-h"], check=True, capture_output=True)
    assert b"--config" in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("program", ["edgora.node.app", "edgora.node.consensus_app"])
def test_a_nodes_processes_load_neither_old_names_nor_the_laboratory(program):
    done = subprocess.run([sys.executable, "-v", "-m", program, "-h"], check=True, capture_output=True, text=True)
    loaded = {name for name in ("market", "compat", "lab") if f"import 'edgora.{name}'" in done.stderr}
    assert loaded == {"market"}
