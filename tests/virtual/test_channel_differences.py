"""A channel raises where it would differ from a call. Every pack is audited, and nobody may be fined."""

import functools

import pytest

from edgora import Refused
from support.runtimes.python_runtime import INSTALL_S
from virtual.test_channels import on_platform

pytestmark = pytest.mark.timeout(INSTALL_S)
TOTAL, MODEL = 0, None


class Odometer:
    metres = 0

    def advance(self, step):
        self.metres += step


def counts(step):
    global TOTAL
    TOTAL += step


@functools.cache
def double(n):
    return 2 * n


def caches(n):
    global MODEL
    MODEL = MODEL or [1]
    return double(n)


@pytest.mark.slow
@on_platform()
async def test_state_that_is_forgotten_is_refused_but_a_cache_is_not(platform, edge):
    latest = {}

    def remembers(n):
        latest[n] = n
        yield n

    async def use(function, **options):
        async with edge.channel(function, **options) as near:
            return [[e async for e in near(n)] if function is remembers else await near(n) for n in range(1, 4)]

    for function, name in (
        (Odometer().advance, "the object or a fixed argument"),
        (counts, "the variable TOTAL"),
        (remembers, "the variable latest"),
    ):
        with pytest.raises(Refused, match=f"changes {name}"):
            await use(function)
    assert await use(caches) == [2, 4, 6]
    assert await use(counts, accept_differences=True) == [None] * 3


@on_platform()
async def test_a_change_at_home_is_refused(platform, edge, tmp_path, monkeypatch):
    async def use(change):
        async with edge.channel(lambda: len(obstacles), files=[frame]) as near:
            await near()
            change(b"second")
            await near()

    monkeypatch.chdir(tmp_path)
    obstacles, frame = set(), tmp_path / "frame.txt"
    frame.touch()
    for change, name in ((obstacles.add, "obstacles"), (frame.write_bytes, "frame.txt")):
        with pytest.raises(Refused, match=f"{name} has changed") as raised:
            await use(change)
        assert "open a new channel" in raised.value.fix
