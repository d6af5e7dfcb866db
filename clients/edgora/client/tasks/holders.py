"""Decides whether a task goes to a server that holds its files already, or the files go to the nearest server.

A holder that is about as near always wins. A farther one wins while the upload would take longer than its extra round
trips. Nobody knows how often files will be used, so the client expects a few more uses than it has seen.
"""

from collections.abc import Sequence
from functools import partial

from edgora.client.account.sellers import Seller
from edgora.client.account.session import Session, source_url
from edgora.client.account.source_choice import nearest_first
from edgora.client.files import LocalFile
from edgora.client.files.transfer import in_thread
from edgora.client.files.upload import find_holder
from edgora.client.network.nearness import is_clearly_nearer
from edgora.client.network.steps import Flow
from edgora.client.network.surveys import measure
from edgora.wire.tasks.files import CHUNK_BYTES

_TASK_TRIPS, _PACK_TRIPS = 3, 100
"""The round trips of a task, and of the calls in one pack of a channel."""
_EXPECTED_USES = 10
_ASSUMED_RATE = 2_500_000
"""The bytes a second of a link that has not been measured."""


def choose_holder(
    session: Session,
    files: Sequence[LocalFile],
    sellers: Sequence[Seller],
    *,
    for_members: bool,
    is_channel: bool = False,
) -> Flow[int | None]:
    """Return the seller that should be the source because it has these files, or None if none should."""
    sellers = [each for each in sellers if source_url(session, each.server) not in {None, *session.demoted}]
    if not (large := [file for file in files if file.size > CHUNK_BYTES]):
        return None
    given = yield from nearest_first(session, sellers)
    numbers = {source_url(session, each.server) or "": each.id for each in (*given, *sellers)}
    if not given or not session.follows_nearest:
        holder, _ = yield from find_holder(session, files, list(numbers), for_members=for_members)
        return numbers.get(holder or "")
    nearest, name = next(iter(numbers)), max(large, key=lambda file: file.size).fingerprint

    def extra_ms(url: str) -> int | None:
        """Return by how much a server is clearly farther, or None if it has not been measured."""
        near_ms, ms = session.link.round_trip_ms(nearest), session.link.round_trips().get(url)
        return None if ms is None else (ms - near_ms) * is_clearly_nearer(near_ms, ms)

    size = sum(file.size for file in large)
    near = [url for url in numbers if url == nearest or extra_ms(url) == 0]
    holder, held = yield from find_holder(session, files, near, for_members=for_members)
    if held >= size:
        return numbers[holder or nearest]
    uses = yield from in_thread(partial(session.files.far_uses, name))
    trips = (_EXPECTED_USES + uses) * (_PACK_TRIPS if is_channel else _TASK_TRIPS)

    def wins(url: str, spared_bytes: int) -> bool:
        return trips * (extra_ms(url) or 0) < 1000 * spared_bytes / (session.link.up_rate or _ASSUMED_RATE)

    if others := [url for url in numbers if url not in near and wins(url, size - held)]:
        other, more = yield from find_holder(session, files, others, for_members=for_members)
        if other is not None and more > held and not wins(other, more - held):
            yield from measure(session, other)  # its only sample may include a handshake
        if other is not None and wins(other, more - held):
            holder = other
            if extra_ms(other):
                yield from in_thread(partial(session.files.count_far_use, name))
    return numbers.get(holder or "")
