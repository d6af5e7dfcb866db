"""Shows what a client does: in one line that updates on a terminal, and in a few lines in a log."""

import time

from rich.control import Control
from rich.segment import ControlType

from edgora.cli.output import print_wrapped, progress
from edgora.client import Tell

_KEPT_STAGES = frozenset(("trust", "resumed", "raised", "repeated", "lost", "stranded", "disputed", "interrupted"))
"""What bears on the user's money or trust. It stays on the screen."""
_LOGGED_STAGES = frozenset(("task", "waiting", "installing", "cancelling", "exit"))
"""A log has these too: the id that cancels a task, and why nothing happens."""
_COUNTING_STAGES = frozenset(("uploading", "running", "downloading"))
_COUNTED_EVERY_S = 30
_COUNTED_VERBOSELY_EVERY_S = 2
_STAGE_WIDTH = 14

_is_open = False
"""Whether the cursor stands in a line that is to be replaced. There is one terminal, however many clients."""


class Timeline:
    """The `on_progress` of a client. `pinned` is the consortium that the user trusts already."""

    def __init__(self, pinned: str | None, *, verbose: bool, quiet: bool = False) -> None:
        self._pinned, self._verbose, self._quiet = pinned, verbose, quiet
        self._counted_s = time.monotonic()
        self._last = ""

    def __call__(self, update: Tell) -> None:
        stage, sentence = update.stage, update.sentence
        already_pinned = stage == "trust" and self._pinned is not None and self._pinned in sentence
        if not sentence or already_pinned or sentence == self._last:
            return
        if self._quiet and stage not in _KEPT_STAGES | {"waiting"}:
            return
        self._last = sentence
        counts = stage in _COUNTING_STAGES
        label = f"{stage}  ".rjust(_STAGE_WIDTH)
        if stage in _KEPT_STAGES or self._quiet or (self._verbose and not counts):
            end_progress()
            print_wrapped(progress, sentence, label)
        elif progress.is_terminal:
            _replace_line(label, sentence)
        elif stage in _LOGGED_STAGES or (counts and self._is_count_due()):
            print_wrapped(progress, sentence, label)

    def _is_count_due(self) -> bool:
        if time.monotonic() - self._counted_s < (_COUNTED_VERBOSELY_EVERY_S if self._verbose else _COUNTED_EVERY_S):
            return False
        self._counted_s = time.monotonic()
        return True


def _replace_line(label: str, sentence: str) -> None:
    global _is_open
    end_progress()
    progress.print(label, style="cyan", end="")
    progress.print(sentence[: max(0, progress.width - len(label) - 1)], highlight=False, end="")
    _is_open = True


def end_progress() -> None:
    """Clear the line of progress, before anything else is printed."""
    global _is_open
    if _is_open:
        progress.control(Control(ControlType.CARRIAGE_RETURN, (ControlType.ERASE_IN_LINE, 2)))
        _is_open = False
