"""Builds the manual as a site with search, in run/manual/site. Needs the extra `docs`.

The site is built from a copy of the pages, with README as its home page and a copy of the experiments' plots. Links in
the pages follow the repository's layout, so they are rewritten in the copy. Formulas are converted to MathML, which
browsers render natively.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from latex2mathml.converter import convert

ROOT = Path(__file__).parent.parent
RESULTS = ROOT / "allocator/experiments/results"
BUILD = ROOT / "run/manual"
CODE_OR_FORMULA = re.compile(r"```.*?```|`[^`\n]+`|\$\$(.+?)\$\$|\$([^$\n]+)\$", re.DOTALL)


def render_formula(match: re.Match[str]) -> str:
    """Return a formula as MathML. Code is matched only to be left alone, because it may contain dollar signs."""
    block, inline = match.groups()
    if block:
        return str(convert(block, display="block"))
    return str(convert(inline)) if inline else match[0]


def main() -> int:
    shutil.rmtree(BUILD, ignore_errors=True)
    pages = BUILD / "docs"
    shutil.copytree(ROOT / "docs", pages, ignore=shutil.ignore_patterns("*.py", "*.toml", "__pycache__"))
    shutil.copytree(RESULTS, pages / "results")
    shutil.copy(ROOT / "docs/zensical.toml", BUILD)
    for source, name in (("README.md", "index.md"), ("CHANGELOG.md", "CHANGELOG.md")):
        (pages / name).write_text(re.sub(r'(\]\(|src=")docs/', r"\1", (ROOT / source).read_text()))
    for page in pages.rglob("*.md"):
        text = page.read_text().replace("](../README.md", "](index.md").replace("../CHANGELOG.md", "CHANGELOG.md")
        text = text.replace("../allocator/experiments/results/", "results/")
        page.write_text(CODE_OR_FORMULA.sub(render_formula, text))
    result = subprocess.run([Path(sys.executable).with_name("zensical"), "build", "--strict"], cwd=BUILD, check=False)
    return result.returncode


if __name__ == "__main__":
    sys.exit(main())
