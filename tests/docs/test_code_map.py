"""What docs/code_map.md names exists: its packages, and each function in its file."""

import ast
import re
import tomllib
from importlib.util import find_spec
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PARTS, _, JOURNEY = (ROOT / "docs/code_map.md").read_text().partition("## The journey")
FUNCTIONS = re.findall(r"\| `([\w.]+)` \| `([\w/.]+)` \|$", JOURNEY, re.MULTILINE)


def packages(part):
    [row] = re.findall(rf"^\| {part} \|.*", PARTS, re.MULTILINE)
    return [f"edgora.{name}" for name in re.findall(r"`([\w.]+)`", row)]


def test_every_row_of_the_journey_is_checked():
    assert len(FUNCTIONS) == sum(line.startswith("| ") and "`" in line for line in JOURNEY.splitlines()) >= 20


@pytest.mark.parametrize(("name", "file"), FUNCTIONS)
def test_a_function_is_in_its_file(name, file):
    source = (ROOT / file).read_text()
    if file.endswith(".sol"):
        assert f"function {name}(" in source
        return
    node = ast.parse(source)
    for part in name.split("."):
        [node] = (each for each in node.body if getattr(each, "name", None) == part)
    assert isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)


@pytest.mark.parametrize("part", ["core", "platform", "papers", "add-ons"])
def test_a_parts_packages_exist(part):
    assert packages(part)
    assert [name for name in packages(part) if find_spec(name) is None] == []


def test_the_add_ons_are_behind_the_fence():
    contracts = tomllib.loads((ROOT / "import_rules.toml").read_text())["tool"]["importlinter"]["contracts"]
    [fenced] = (each["protected_modules"] for each in contracts if "add-on" in each["name"])
    assert [name for name in packages("add-ons") if not any(each.startswith(name) for each in fenced)] == []
    assert [each for each in fenced if each.startswith(tuple(packages("core")))] == []
