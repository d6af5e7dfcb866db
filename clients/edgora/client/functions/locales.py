"""Finds code that depends on the locale. That is set in the C library, where a run cannot be watched."""

import locale
import re
from collections.abc import Collection, Iterator

from edgora.client.functions.imports import COMPUTED, Mentions
from edgora.client.programs.findings import Difference

_NAMES_IN_DATES = re.compile(r"%[-^#]?[aAbBchprxX]")
_LOCAL_NUMBER = re.compile(r"^(.?[<>=^])?[-+ z#\d.]*n$|:(.?[<>=^])?[-+ z#\d.]*(\{\w*\}[.\d]*)*n\}")
"""The format `n`, alone or in a field."""


def locale_differences(code: Mentions, libraries: Collection[str]) -> Iterator[Difference]:
    """`offload` and channels ask before each call, so what is usual must be quick."""
    if locale.setlocale(locale.LC_ALL) == "C":
        return

    def formats(pattern: re.Pattern[str]) -> bool:
        return COMPUTED in code.formats or any(map(pattern.search, code.formats))

    def is_used(category: int) -> bool:
        if "locale" in libraries or "_locale" in libraries:
            return True
        if category == locale.LC_TIME:
            has_times = "time" in libraries or "datetime" in libraries
            is_passed_on = has_times and any(map(_NAMES_IN_DATES.search, code.texts))
            return is_passed_on or "calendar" in libraries or formats(_NAMES_IN_DATES)
        return category == locale.LC_NUMERIC and formats(_LOCAL_NUMBER)

    for category in (locale.LC_NUMERIC, locale.LC_COLLATE, locale.LC_MONETARY, locale.LC_TIME):
        chosen = locale.setlocale(category)
        # A script has not run at home, but it would take the locale that Python has taken for its characters.
        chosen = locale.setlocale(locale.LC_CTYPE) if code.has_call("setlocale") and chosen == "C" else chosen
        if chosen.partition(".")[0] not in {"C", "POSIX"} and is_used(category):
            yield Difference(f"depends on the locale, and a task's is C, not {chosen}", "format the result at home")
            return
