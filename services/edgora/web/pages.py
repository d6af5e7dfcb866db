"""Pages of lists."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from operator import itemgetter
from typing import Final

PAGE = 50
"""The default number of items on a page of a list."""
MAX_PAGE = 200
_MAX_RANK: Final = 10**13
_MAX_TIES: Final = 10**4
"""Their product fits the 18 digits of a cursor."""


def page[T](items: Iterable[tuple[int, T]], cursor: str | None, limit: int) -> tuple[list[T], str | None]:
    """Return up to `limit` items numbered below `cursor`, and the cursor of the next page (None on the last page).

    `items` yields (number, item), newest first.
    """
    below_cursor = ((number, item) for number, item in items if cursor is None or number < int(cursor))
    entries = list(islice(below_cursor, limit + 1))  # one more, to learn whether there is a next page
    next_cursor = str(entries[limit - 1][0]) if len(entries) > limit else None
    return [item for _, item in entries[:limit]], next_cursor


def page_if_asked[T](
    items: Sequence[T], rank: Callable[[T], int], cursor: str | None, limit: int | None, *, reverse: bool = False
) -> tuple[list[T], str | None]:
    """Return a page of `items` in the order of `rank`, and the next cursor. Without `cursor` and `limit`, return all.

    A cursor holds a rank, so it stays valid while items come and go. `reverse` turns the order round.
    """
    if cursor is None and limit is None:
        return list(reversed(items) if reverse else items), None
    ties: Counter[int] = Counter()
    numbered = []
    for item in items:
        ties[place := rank(item)] += 1
        number = place * _MAX_TIES + ties[place]
        numbered.append((number if reverse else _MAX_RANK * _MAX_TIES - number, item))  # `page` counts down
    return page(sorted(numbered, key=itemgetter(0), reverse=True), cursor, limit or PAGE)
