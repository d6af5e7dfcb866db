"""A program that follows the manual of 0.10.0 keeps working: its names, arguments, commands, flags, routes and keys."""

import subprocess
import sys
from types import SimpleNamespace

import pytest

import edgora
from released.reference import ROOT
from released.signatures import WORDS, difference, read

RELEASE = "761fd3a18"
SHOWN = read(RELEASE)


@pytest.mark.slow
@pytest.mark.timeout(300)  # it imports most modules
def test_every_name_member_and_argument_is_there():
    program = f"from released.signatures import print_differences; print_differences({RELEASE!r})"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT / "tests", capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stdout.splitlines()) == (0, []), done.stderr


@pytest.mark.parametrize("part", WORDS)
def test_every_command_route_and_key_is_there(part):
    today = WORDS[part]()
    assert SHOWN[part].keys() - today.keys() == set()
    gone = [(at, word) for at, words in SHOWN[part].items() for word in words.split() if word not in today[at]]
    assert gone == []


@pytest.mark.parametrize(
    ("function", "why"),
    [
        (lambda a, b=0, c=0, *, d=0: None, None),
        (lambda a, b=0, **more: None, "got an unexpected keyword argument 'd'"),
        (lambda a, b, *, d=0: None, "argument: 'b'"),
        (lambda a, b=0, *, c, d=0: None, "argument: 'c'"),
        (lambda a, *, b=0, d=0: None, "too many positional arguments"),
        (lambda a, c=0, b=0, *, d=0: None, "takes c in the place of b"),
        (7, "is not callable"),
    ],
)
def test_a_changed_signature_is_noticed(function, why):
    found = difference(SimpleNamespace(f=function), "f", "a b= * d=")
    assert found is None if why is None else found.endswith(why)


@pytest.mark.parametrize("path", ["Nothing", "Nothing.price", "Order.nothing"])
def test_a_missing_name_or_member_is_noticed(path):
    assert difference(edgora, path, None) == "is gone"


@pytest.mark.slow
@pytest.mark.parametrize("program", ["edgora.node.app", "edgora.node.consensus_app"])
def test_a_nodes_processes_do_not_load_the_laboratory(program):
    done = subprocess.run([sys.executable, "-v", "-m", program, "-h"], check=True, capture_output=True, text=True)
    assert {name for name in ("market", "lab") if f"import 'edgora.{name}'" in done.stderr} == {"market"}
