"""Nodes answer a request to end their consortium once, and keep the ledger's end as the contract has it."""

import asyncio

import pytest

from api.world import Platform
from edgora.ports.chain import EndView
from edgora.wire.chain.facts import ChainFact, EndScheduled
from edgora.wire.errors import RuleRefused

MONTH_S, HOUR_S = 30 * 86_400, 3_600


class End:
    """The contract's part in an end, on the platform's chain. Without `logs`, its events never reach the nodes."""

    def __init__(self, platform: Platform, *, logs: bool = True) -> None:
        self.platform, self.logs, self.view, self.answers = platform, logs, EndView(0, 0, 0, 0), []
        platform.chain.ending, platform.chain.answer_end = self.ending, self.answer_end

    def schedule(self, notice_in_s: int | None) -> None:
        now_s = self.platform.clock.now_ms() // 1000 + 1
        times = (0, 0) if notice_in_s is None else (now_s + notice_in_s, now_s + notice_in_s + 4 * HOUR_S)
        self.view = EndView(self.view.serial + 1, now_s, *times)
        if self.logs:
            self.platform.chain.put(ChainFact(bytes(32), 0, 0, EndScheduled(self.view.serial, self.view.ends_at_s)))

    async def ending(self) -> EndView:
        return self.view

    async def answer_end(self, key, header, certificate) -> None:
        self.answers.append(key.address)
        if not self.view.ends_at_s or header.time_ms < 1000 * self.view.requested_at_s:
            raise RuleRefused("the contract refused", rule="EndingStaleAnswer")
        assert certificate.vote.block_hash == header.hash
        self.schedule(None)

    def on_ledger(self) -> int | None:
        known = self.platform.ledger.market.execution.state.end
        return known and known.ends_at_s


@pytest.mark.slow
async def test_the_next_validator_answers_for_one_that_is_down_and_a_leaver_answers_too() -> None:
    async with Platform() as platform:
        end = End(platform)
        platform.chain.put(platform.chain.dev.unbond(2, 1))
        await platform.kill(1)  # the first turn for request 1
        end.schedule(MONTH_S)
        await platform.until(lambda: end.on_ledger() == 0)
        await asyncio.sleep(60)
        assert end.answers == [platform.genesis.addresses[2]]


async def test_a_request_is_answered_although_the_ledger_does_not_learn_of_it(monkeypatch) -> None:
    monkeypatch.setattr("edgora.node.chain.ending._READ_MS", 30_000)
    async with Platform() as platform:
        end = End(platform, logs=False)
        end.schedule(MONTH_S)
        await asyncio.sleep(100)
        assert (len(end.answers), end.view.ends_at_s) == (1, 0)
        assert not end.on_ledger()


async def test_an_order_whose_log_was_lost_reaches_the_ledger_and_so_does_its_rollback(monkeypatch) -> None:
    monkeypatch.setattr("edgora.node.chain.ending._READ_MS", 10_000)
    async with Platform() as platform:
        end = End(platform, logs=False)
        end.schedule(-1)
        await platform.until(lambda: end.on_ledger() == end.view.ends_at_s)
        assert "the consortium ends at" in (await platform.clients[0].get("/v1/status")).json()["sales_trouble"]
        end.view = EndView(0, 0, 0, 0)
        await platform.until(lambda: end.on_ledger() == 0)
        assert not end.answers


async def test_info_names_an_end_only_once_it_is_decided() -> None:
    async with Platform() as platform:
        end = End(platform)

        async def announced() -> int | None:
            return (await platform.clients[0].get("/v1/info")).json()["ends_at_s"]

        async def lose_answer(*_) -> None:
            pass

        platform.chain.answer_end = lose_answer
        assert await announced() is None
        end.schedule(60)
        await platform.until(lambda: end.on_ledger() == end.view.ends_at_s)
        assert await announced() is None
        await asyncio.sleep(62)
        assert await announced() == end.view.ends_at_s
