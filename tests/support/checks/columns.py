"""Whether the reference explains the columns of an experiment's files."""

import re
from collections.abc import Iterable
from pathlib import Path

_STUDIES = Path(__file__).parents[3] / "docs/reference/studies.md"


def unexplained(columns: Iterable[str], section: str) -> list[str]:
    """Return the columns that no table of this section has in a row's first cell."""
    text = _STUDIES.read_text().split(f"\n## {section}\n")[1].split("\n## ")[0]
    names = re.findall(r"`(.+?)`", " ".join(re.findall(r"^\|(.+?)\|", text, re.MULTILINE)))
    pattern = "|".join(
        re.escape(name).replace("GROUP", ".+").replace("TYPE", "[a-z_]+").replace("N", r"\d+") for name in names
    )
    return [column for column in columns if not re.fullmatch(pattern, column)]
