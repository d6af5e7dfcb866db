"""Who stores how much: the room is kept, what is needed stays, and a flood costs others nothing."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.node.data.quota import DISK_BLOCK_OCTETS, Quota
from edgora.wire.errors import TooMany

ROOM = 40
ADDS = st.lists(st.tuples(st.sampled_from("abcd"), st.integers(1, 12), st.booleans()), max_size=80)


def key(number: int) -> bytes:
    return number.to_bytes(32, "big")


@given(ADDS)
def test_the_room_is_kept_and_what_is_needed_stays(adds: Sequence[tuple[str, int, bool]]) -> None:
    needed: set[bytes] = set()
    holdings, stored = Quota(ROOM * DISK_BLOCK_OCTETS, needed.__contains__), dict[bytes, tuple[str, int]]()

    def size(owner: str) -> int:
        return sum(blocks for whose, blocks in stored.values() if whose == owner)

    for number, (owner, blocks, stays) in enumerate(adds):
        before = {whose: size(whose) for whose in "abcd"}
        try:
            gone = holdings.add(owner, key(number), blocks * DISK_BLOCK_OCTETS)
        except TooMany:
            assert holdings.used_octets == sum(before.values()) * DISK_BLOCK_OCTETS, "a refusal changes nothing"
            continue
        assert not needed.intersection(gone)
        for name in gone:
            loser = stored.pop(name)[0]
            assert loser == owner or before[loser] >= size(owner) + blocks, "only who stores more gives way"
        stored[key(number)] = (owner, blocks)
        if stays:
            needed.add(key(number))
        assert holdings.used_octets == sum(map(size, "abcd")) * DISK_BLOCK_OCTETS <= ROOM * DISK_BLOCK_OCTETS
        assert 2 * size(owner) <= ROOM + blocks, "half, but for the last thing"


def test_a_flood_takes_nothing_from_who_stores_little() -> None:
    holdings = Quota(ROOM * DISK_BLOCK_OCTETS, lambda _: False)
    assert holdings.add("user", key(0), 1) == []
    gone = [name for number in range(1, 500) for name in holdings.add("flood", key(number), DISK_BLOCK_OCTETS)]
    assert gone == [key(number) for number in range(1, 1 + len(gone))], "its own, what it used longest ago first"
    assert key(0) in holdings
    holdings.touch(key(len(gone) + 1))
    assert holdings.add("flood", key(500), DISK_BLOCK_OCTETS) == [key(len(gone) + 2)]


def test_who_needs_all_that_it_stores_is_refused_and_others_are_not() -> None:
    holdings = Quota(ROOM * DISK_BLOCK_OCTETS, lambda _: True)
    for number in range(ROOM // 2):
        holdings.add("greedy", key(number), DISK_BLOCK_OCTETS)
    with pytest.raises(TooMany) as refused:
        holdings.add("greedy", key(ROOM - 1), DISK_BLOCK_OCTETS)
    assert refused.value.retry_after_s > 0
    assert holdings.add("user", key(ROOM), DISK_BLOCK_OCTETS) == []
