"""Every link and anchor of README and manual leads somewhere, and so does every page that a comment cites."""

import re
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest
from markdown_it import MarkdownIt

ROOT = Path(__file__).parents[2]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
SOURCES = ("services", "allocator", "clients", "cli", "deploy", "lab", "contracts", "tests", "docs", ".ci")
KINDS = {".py", ".js", ".css", ".html", ".sol", ".wat", ".toml", ".yml", ".env", ".txt", ".tpl"}
NUMBERS = r"\d+(?:\.\d+)*(?:(?:, | and )\d+(?:\.\d+)*)*(?![\w%-])|F\d+(?:, F\d+)*"
CITATION = re.compile(rf"(?<![\w/.*-])([\w./-]*\w\.md)(?:#([\w-]+)| ({NUMBERS}))?")


@cache
def headings(page: Path) -> list[str]:
    tokens = MarkdownIt().parse(page.read_text())
    return [text.content for tag, text in pairwise(tokens) if tag.type == "heading_open"]


@cache
def anchors(page: Path) -> set[str]:
    """As GitHub and the site make them."""
    plain = (re.sub(r"[`*]", "", heading).lower() for heading in headings(page))
    return {re.sub(r"[^\w\s-]", "", heading).strip().replace(" ", "-") for heading in plain}


def links(page: Path) -> list[str]:
    tokens = [part for token in MarkdownIt().enable("table").parse(page.read_text()) for part in token.children or []]
    return [
        str(part.attrs.get("href", part.attrs.get("src"))) for part in tokens if part.type in {"link_open", "image"}
    ]


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_of_a_page_leads_somewhere(page: Path) -> None:
    lost = []
    for link in links(page):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, anchor = link.partition("#")
        target = (page.parent / path).resolve() if path else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            lost.append(link)
    assert not lost


def cited(name: str, source: Path) -> list[Path]:
    """The pages that a comment can mean by this name."""
    if name == "index.md":
        return [ROOT / "README.md"]  # the site's first page
    if name.lstrip("/") == "docs/walkthrough.md":  # where a node serves it
        return [ROOT / "docs/protocol/walkthrough.md"]
    if name == "README.md" or (source.parent / name).exists():
        return [source.parent / name]
    return [page for page in PAGES if str(page).endswith(f"/{name.removeprefix('../')}")]


@pytest.mark.slow
def test_every_page_and_section_that_the_source_cites_is_there() -> None:
    files = [
        file for folder in SOURCES for file in (ROOT / folder).rglob("*.*") if file.suffix in KINDS and file.is_file()
    ]
    lost = []
    for file in [
        *files,
        ROOT / "docker-compose.yml",
        ROOT / "pyproject.toml",
        ROOT / "Makefile",
        ROOT / ".ci/targets.mk",
    ]:
        for name, anchor, numbers in CITATION.findall(file.read_text()):
            match cited(name, file):
                case [page]:
                    text = page.read_text() if page.exists() else ""
                    found = all(
                        f"**{number}**" in text
                        if number[0] == "F"
                        else re.search(rf"^## {number}\. ", text, re.MULTILINE)
                        for number in re.findall(r"(?<![\w.])(?:F\d+|\d+)", numbers)
                    )
                    if not found or (anchor and anchor not in anchors(page)):
                        lost.append(f"{file.relative_to(ROOT)}: {name} {anchor}{numbers}")
                case pages:
                    lost.append(f"{file.relative_to(ROOT)}: {name} is {len(pages)} pages")
    assert not lost, "\n".join(lost)


def test_every_test_that_a_page_names_is_there() -> None:
    tests = [file for file in (ROOT / "tests").rglob("*.py") if file != Path(__file__)]
    known = {file.name for file in tests}
    known |= {name for file in tests for name in re.findall(r"def (test_\w+)", file.read_text())}
    named = {name for page in PAGES for name in re.findall(r"`(test_\w+(?:\.py)?)`", page.read_text())}
    assert named <= known, named - known
