"""Under versions 1 to 11 of the rules the market computes what the releases did, to the byte."""

import pytest

from unit.market.released_blocks import record


@pytest.mark.parametrize(
    ("version", "seed", "digest"),
    [
        (1, 0, "ad084171018b93ae"),  # by 398c6e2 and by 600788a8
        (2, 1, "cdf7a93f5cef9f83"),  # by 600788a8
        (3, 0, "7e5cd856726b8763"),  # by 8239cc09, as the next
        (3, 1, "631ea501132aed50"),
        (4, 0, "640f26d2a8b39e30"),  # by 8e880e7b, as the next
        (4, 1, "2530147b1d171133"),
        (5, 0, "35bb41aca1f73699"),  # by adb6d4e1, as the next
        (5, 1, "c95fb7607b3c86ad"),
        (6, 0, "db7457df89ffb685"),  # by 74022987, as the next
        (6, 1, "0e16f09f6fca54c7"),
        (7, 0, "4fdc02c65588694b"),  # by 94eb407c, as the next
        (7, 1, "cd466d341905812a"),
        (8, 0, "08d2691ed1ddd706"),  # by f68a0def, as the next
        (8, 1, "7b5850d1776ccb4d"),
        (9, 0, "5f21431f92c91fd7"),  # by e13d645c, as the next
        (9, 1, "5abb8c06a0c9453f"),
        (10, 0, "6fb7c308c8ac4e48"),  # by c4e9f3b2, as the next
        (10, 1, "b7020c4993b078d3"),
        (11, 0, "6844fe82f726cb51"),  # by 761fd3a18, as the next
        (11, 1, "1ca73bc412372c11"),
    ],
)
def test_receipts_and_writes_are_those_of_the_releases(version, seed, digest):
    """If the seeded load has changed, `released_blocks.py` gets new digests from the releases."""
    assert record(seed, version)[0] == digest
