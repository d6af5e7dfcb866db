"""Shares: whoever comes, nobody holds more than half, and there is never more than the room."""

from collections import Counter
from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from edgora.node.limits.fair_share import FairShare
from edgora.wire.errors import TooMany


@given(st.integers(1, 40), st.lists(st.tuples(st.sampled_from("abc"), st.integers(1, 9), st.booleans()), max_size=80))
def test_nobody_holds_more_than_half_and_all_together_no_more_than_there_is(
    room: int, calls: Sequence[tuple[str, int, bool]]
) -> None:
    shares, held = FairShare(room, "things"), Counter[str]()
    for who, count, back in calls:
        if back and held[who] >= count:
            shares.release(who, count)
            held[who] -= count
        else:
            try:
                shares.acquire(who, count)
            except TooMany:
                assert held[who] + count > room - held.total(), "refused though as much is left"
                continue
            held[who] += count
        assert shares.in_use == held.total() <= room
        assert all(2 * own <= room + 9 for own in held.values()), "half, but for the last 9 at most"
