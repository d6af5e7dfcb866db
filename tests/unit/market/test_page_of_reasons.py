"""docs/reference/troubles.md explains every state, and says what to do about every reason to wait."""

import re
from pathlib import Path

from edgora.wire import reasons
from edgora.wire.market.transactions import TaskState

PAGE = (Path(__file__).resolve().parents[3] / "docs" / "reference/troubles.md").read_text()
WAITS = [
    line.strip("| ").split(" | ")
    for line in PAGE.partition("\n## While it waits\n")[2].partition("\n## ")[0].splitlines()
    if line[:3] == "| `"
]


def test_a_wait_is_there_word_for_word_and_says_what_to_do() -> None:
    ended = list(reasons.SENTENCES).index("SETTLED")
    waits = {code: re.sub(r"\{\w+[^}]*\}", "…", words) for code, words in list(reasons.SENTENCES.items())[:ended]}
    assert {code.strip("`"): words for code, words, _ in WAITS} == waits
    assert all(len(advice) > 5 for _, _, advice in WAITS)


def test_every_state_is_explained() -> None:
    _, _, table = PAGE.partition("| state | what happens")
    named = set(re.findall(r"`([A-Z]+)`", table.partition("\n## ")[0]))
    assert named == {state.name for state in TaskState} | {"UNORDERED"}
