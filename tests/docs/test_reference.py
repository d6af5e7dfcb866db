"""The pages of docs/reference are those that the code makes, and no page names a verb or option that is not there."""

import importlib.util
import re
from itertools import takewhile
from pathlib import Path
from types import ModuleType

import pytest

from edgora.gas.break_even import break_even_rows

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


@pytest.fixture(scope="module")
def reference() -> ModuleType:
    spec = importlib.util.spec_from_file_location("reference", ROOT / "docs/reference.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.mark.slow
def test_pages_made_from_the_code_are_current(reference: ModuleType) -> None:
    """If this fails: `python docs/reference.py`, and commit what it wrote."""
    assert [path.name for path, text in reference.pages().items() if path.read_text() != text] == []


def commands(page: Path) -> list[str]:
    """What a page says after `edgora`, in blocks and in sentences."""
    text = page.read_text().replace("\\\n", " ")
    return re.findall(r"(?:^|[`\s/])(?<!--entrypoint )edgora ((?:[a-z]+ ?)+[^`\n#|]*)", text, re.MULTILINE)


def test_verbs_and_options_on_pages_are_there(reference: ModuleType) -> None:
    verbs = {name.removeprefix("edgora "): command for name, command in reference.all_verbs().items()}
    unknown = []
    for page in PAGES:
        for command in commands(page):
            words = [*takewhile(lambda word: word != "--", command.split())]  # the rest is a program's own
            named = [*takewhile(lambda word: re.fullmatch(r"[a-z]+", word), words)]
            verb = next((" ".join(named[:n]) for n in range(len(named), 0, -1) if " ".join(named[:n]) in verbs), None)
            options = {word.partition("=")[0].rstrip(".,;:)") for word in words if re.match(r"-{1,2}[a-z]", word)}
            if options and verb is None:
                unknown.append(f"{page.name}: edgora {command}")
            elif verb is not None:
                known = {option for given in verbs[verb].params for option in [*given.opts, *given.secondary_opts]}
                unknown += [f"{page.name}: edgora {verb} {option}" for option in options - known - {"--help"}]
    assert not unknown


def test_the_least_tasks_of_the_manual_are_those_that_the_ledger_takes() -> None:
    """If this fails: `edgora gas --least-task`, and write its table into the page."""
    page = (ROOT / "docs/reference/limits.md").read_text().splitlines()
    start = next(number for number, line in enumerate(page) if line.startswith("| gas costs"))
    told = [[cell.strip() for cell in line.split("|")[1:-1]] for line in takewhile(bool, page[start + 2 :])]
    pays = [[f"{row.gas_gwei:g} gwei", f"{row.pays_gwei:,} gwei"] for row in break_even_rows()]
    assert [line[:2] for line in told] == pays
    assert [line[-1] for line in told] == [f"{row.alone_gwei:,} gwei" for row in break_even_rows()]
    assert [[float(cell[1:]) for cell in line[2:-1]] for line in told] == [
        list(row.dollars) for row in break_even_rows()
    ]
