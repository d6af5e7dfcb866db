"""What the routes of lists share: pages of short lists, and the refusal of unknown query parameters."""

from collections import Counter
from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Final, TypeVar

from fastapi import Request, params

from edgora.node.view.queries import PAGE, page
from edgora.wire.errors import Refused

__all__ = ["PAGING", "known_query", "page_if_asked"]

T = TypeVar("T")

PAGING: Final = ("cursor", "limit")
_MAX_RANK: Final = 10**13
_MAX_TIES: Final = 10**4
"""Their product fits the 18 digits of a cursor."""


def known_query(*only_with: str) -> list[params.Depends]:
    """Return the dependencies with which a route refuses, by name, a query parameter that it does not take.

    Version 0.4 ignored those, and its requests keep their answers. So a route of that version checks only a request
    that has one of the newer parameters `only_with`.
    """

    async def check(request: Request) -> None:
        given = request.query_params
        if only_with and not any(name in given for name in only_with):
            return
        known = [parameter.alias for parameter in request.scope["route"].dependant.query_params]
        for name in given:
            if name not in known:
                detail = f"this list takes no parameter {name[:60]!r}"
                raise Refused(detail, field=f"query.{name[:60]}", fix=f"use {', '.join(known)}")

    return [params.Depends(check)]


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
