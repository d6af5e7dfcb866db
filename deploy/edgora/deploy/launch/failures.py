"""The exceptions that algorithms have raised on an embedded platform, which goes on without their answers."""

from collections.abc import Callable

_MAX_KEPT = 8


class Failures:
    """The first few failures, as sentences. Any thread may add one."""

    def __init__(self) -> None:
        self.sentences: list[str] = []
        self.report: Callable[[str], None] = lambda _: None
        """Called with each sentence that is kept."""

    def add(self, what: str) -> None:
        sentence = f"an algorithm raised an exception: {what}"
        if len(self.sentences) < _MAX_KEPT and sentence not in self.sentences:
            self.sentences.append(sentence)
            self.report(sentence)
