"""Each promise about money in threats.md names tests that exist."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_every_promise_names_a_test_that_is_in_its_file() -> None:
    section = (ROOT / "docs/protocol/threats.md").read_text().split("## Promises about money\n")[1].split("\n## ")[0]
    _header, *rows = re.findall(r"^\| .*", section, re.MULTILINE)
    assert rows
    for row in rows:
        named = re.findall(r"`([\w/]+\.py)::(\w+)`", row)
        assert named, row
        for path, name in named:
            assert f"def {name}(" in (ROOT / "tests" / path).read_text(), f"{path}::{name}"
