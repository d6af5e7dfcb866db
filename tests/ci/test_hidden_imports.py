"""`make layers` sees only import statements, so this holds imports by a string to the same order of packages."""

import ast
import re
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
IMPORTERS = ("import_module", "__import__", "resolve_name")
ALLOWED = {("allocator/edgora/allocator/experiment/sweeps.py", "lab")}
"""A sweep finds a scenario's work by name, as it finds a paper."""


def packages_from_the_top():
    contracts = tomllib.loads((ROOT / "import_rules.toml").read_text(encoding="utf-8"))["tool"]["importlinter"][
        "contracts"
    ]
    (layers,) = (each["layers"] for each in contracts if each["name"] == "packages import downwards only")
    return list(dict.fromkeys(re.findall(r"edgora\.(\w+)", " ".join(layers))))


def packages_named_in(source):
    """Return the packages whose modules a source names by a string, if it can import by one."""
    if not any(importer in source for importer in IMPORTERS):
        return set()
    texts = (node.value for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Constant))
    names = (re.fullmatch(r"edgora\.(\w+)[\w.:]*", text) for text in texts if isinstance(text, str))
    return {name[1] for name in names if name}


@pytest.mark.parametrize(
    "source",
    [
        'import_module("edgora.client.offload.settings").OffloadSettings',
        'importlib.import_module(f"edgora.client.{name}")',
        'HOME = "edgora.client"\n__import__(HOME)',
    ],
)
def test_an_import_by_a_string_is_found(source):
    assert packages_named_in(source) == {"client"}


@pytest.mark.slow
def test_no_package_imports_upwards_by_a_string():
    order = packages_from_the_top()
    assert order.index("client") < order.index("city")
    upwards = {
        (path.relative_to(ROOT).as_posix(), named)
        for place, package in enumerate(order)
        for pattern in (f"*/edgora/{package}.py", f"*/edgora/{package}/**/*.py")
        for path in ROOT.glob(pattern)
        for named in packages_named_in(path.read_text(encoding="utf-8"))
        if named in order[:place]
    }
    assert upwards == ALLOWED
