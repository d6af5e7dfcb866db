"""What servers that are far apart do to save a delay."""

import asyncio

import pytest

from api.world import ADVERT, Platform
from edgora.node.data.peers import Peers, decode_request
from edgora.wire.market.events import ResultFiled
from edgora.wire.tasks import peer


@pytest.mark.asyncio
async def test_an_executor_gets_its_input_without_waiting_for_the_answer_to_its_request(monkeypatch):
    async with Platform(adverts=[ADVERT, ADVERT.model_copy(update={"ask": 1}), ADVERT, ADVERT]) as platform:
        link = type(platform.duty(0, "forwards")._peers.consensus)
        call = link.call

        async def far(self, server, request, timeout_ms):
            await asyncio.sleep(4 if isinstance(decode_request(request), peer.GetInputShared) else 0.05)
            return await call(self, server, request, timeout_ms)

        monkeypatch.setattr(link, "call", far)
        monkeypatch.setattr(Peers, "is_distant", lambda *_: True)
        task = await (await platform.funded_ue()).submit(source=0)
        await platform.until(lambda: platform.events(ResultFiled))
        record = platform.ledger.market.task(bytes.fromhex(task[2:]))
        assert (record.executor, record.code) == (1, 0)
        assert record.result.filed_ms - record.assigned_ms < 4_000
