"""Pages of short lists."""

from collections import Counter
from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Final, TypeVar

from edgora.node.view.queries import PAGE, page

__all__ = ["page_if_asked"]

T = TypeVar("T")

_MAX_RANK: Final = 10**13
_MAX_TIES: Final = 10**4
"""Their product fits the 18 digits of a cursor."""


def page_if_asked(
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
