"""A channel warns once when it differs from a call. Every pack is audited, and nobody may be fined."""

import functools

import pytest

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
async def test_state_that_is_forgotten_is_named_but_a_cache_is_not(platform, edge, recwarn, capsys):
    latest = {}

    def remembers(n):
        latest[n] = n
        yield n

    for function in (Odometer().advance, counts, caches, remembers):
        async with edge.channel(function) as near:
            for n in range(1, 6):
                [each async for each in near(n)] if function is remembers else await near(n)
    assert [str(each.message).partition(",")[0] for each in recwarn if each.category is UserWarning] == [
        "advance changes the object or a fixed argument",
        "counts changes the variable TOTAL",
        "remembers changes the variable latest",
    ]
    assert "changed" not in capsys.readouterr().err


@on_platform()
async def test_a_change_at_home_is_named_once(platform, edge, tmp_path, monkeypatch):
    async def use(change):
        async with edge.channel(lambda: len(obstacles), files=[frame]) as near:
            await near()
            change(b"second")
            await near()
            await near()

    monkeypatch.chdir(tmp_path)
    obstacles, frame = set(), tmp_path / "frame.txt"
    frame.touch()
    for change, name in ((obstacles.add, "obstacles"), (frame.write_bytes, "frame.txt")):
        with pytest.warns(UserWarning, match=f"{name} has changed .* open a new channel") as told:
            await use(change)
        assert [each.category for each in told].count(UserWarning) == 1
