"""The one rule by which tables match names: those of columns, tasks, servers and senders."""

import re
import unicodedata

from edgora.wire.errors import Refused

_WHOLE_NUMBER = re.compile(r"\+?0*(\d+)([.,]0{1,2})?")


def name_key(name: str) -> str:
    """Return what two spellings of a name have in common.

    Letter case, the amount of white space and Unicode's forms do not count. Nor does what a spreadsheet does to a
    number, which writes 007 as 7 or 7.0.
    """
    name = " ".join(unicodedata.normalize("NFKC", name).casefold().split())
    return number[1] if (number := _WHOLE_NUMBER.fullmatch(name)) else name


def check_spellings(one: str, other: str, where: str, field: str) -> None:
    """Raise Refused if two names with one `name_key` may be two things, as the generated ids `aB3x` and `Ab3X` are."""
    names = [" ".join(unicodedata.normalize("NFKC", name).split()) for name in (one, other)]
    is_plain = all(name in {name.lower(), name.upper(), name.title(), name.capitalize()} for name in names)
    if not is_plain and names[0] != names[1]:
        detail = f"{where}: {one!r:.40} and {other!r:.40} differ only in letter case, and may be one name or two"
        raise Refused(detail, field=field, fix="spell them alike, or rename one")
