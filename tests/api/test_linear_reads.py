"""`read=linear` sees what was committed before it began, whatever a few validators report (ledger.md 8)."""

import asyncio
from collections.abc import Callable

import httpx2
import pytest
from msgspec.structs import replace

from api.world import Platform
from edgora.market.model.state import server_key

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def read(platform: Platform) -> httpx2.Response:
    return await platform.clients[0].get(f"/v1/state/0x{server_key(2).hex()}?read=linear")


def has_prepared(platform: Platform, patch: pytest.MonkeyPatch, server: int, height: Callable[[], int]) -> None:
    """Let a validator's replica hold a prepare certificate that its STATUS has not told anybody of."""
    real = platform.consensus[server].status

    async def status():
        return replace(await real(), prepared_height=height())

    patch.setattr(platform.consensus[server], "status", status)


async def test_it_waits_for_a_block_that_a_quorum_has_prepared(platform: Platform, monkeypatch: pytest.MonkeyPatch):
    """Another node may have committed that block already, and told the writer so."""
    written = platform.ledger.head.height + 3
    asked = []

    def report() -> int:
        asked.append(written)
        if len(asked) == 6:  # all three have answered, and have been asked again
            for _ in range(3):
                platform.ledger.make([], [])
        return written

    for server in (1, 2, 3):
        has_prepared(platform, monkeypatch, server, report)
    assert (await read(platform)).json()["height"] >= written


async def test_one_liar_delays_nobody_and_two_are_a_timeout(platform: Platform, monkeypatch: pytest.MonkeyPatch):
    has_prepared(platform, monkeypatch, 1, lambda: 2**40)
    assert (await read(platform)).status_code == 200
    has_prepared(platform, monkeypatch, 2, lambda: 2**40)
    assert (await read(platform)).status_code == 504


async def test_a_block_that_a_view_change_drops_is_not_waited_for(platform: Platform, monkeypatch: pytest.MonkeyPatch):
    for server in (1, 2):
        reports = iter([2**40])
        has_prepared(platform, monkeypatch, server, lambda reports=reports: next(reports, 0))
    assert (await read(platform)).status_code == 200


async def test_many_readers_share_few_polls(platform: Platform, monkeypatch: pytest.MonkeyPatch):
    polls = []
    has_prepared(platform, monkeypatch, 1, lambda: polls.append(0) or 0)
    answers = await asyncio.gather(*(read(platform) for _ in range(40)))
    assert {answer.status_code for answer in answers} == {200}
    assert 0 < len(polls) < 10
