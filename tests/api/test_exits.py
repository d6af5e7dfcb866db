"""A node brings the exit of a user who has no coin for gas, if that user has signed it."""

from typing import Any

import pytest

from api.world import Platform
from edgora.client import AsyncClient, Wallet
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.settlement import Exit
from edgora.wire.errors import Conflict, Refused

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def test_only_what_the_user_signed_is_brought(platform: Platform) -> None:
    ue, node = await platform.funded_ue(), platform.clients[1]
    path = f"/v1/accounts/{ue.address}"
    before = (await node.get(f"{path}/exit")).json()
    assert (int(before["deposit"]), before["exit_at_s"]) == (10**18, None)
    until = before["chain_time_s"] + 600

    async def ask(valid_until_s: int) -> Any:
        signature = ue.key.sign(Exit(before["nonce"], until).digest(platform.genesis.market_domain()))
        return await node.post(
            f"{path}/exit", json={"valid_until_s": valid_until_s, "signature": "0x" + signature.hex()}
        )

    refused = await ask(until + 1)
    assert (refused.status_code, refused.json()["rule"]) == (422, "TaskMarketBadSignature")
    assert refused.json()["field"] == "signature"
    early = await node.post(f"{path}/withdraw")
    assert (early.status_code, early.json()["detail"]) == (400, "no exit is under way")
    brought, again = [(await ask(until)).json() for _ in range(2)]
    assert brought["exit_at_s"] >= before["chain_time_s"] + platform.genesis.market.exit_delay_s
    assert again["exit_at_s"] == brought["exit_at_s"]
    locked = await node.post(f"{path}/withdraw")
    assert (locked.status_code, locked.json()["code"]) == (409, "conflict")


async def test_the_client_signs_and_a_node_does_the_rest(platform: Platform) -> None:
    ue = await platform.funded_ue()
    wallet = Wallet(ue.key, ue.sealing)
    client = AsyncClient(platform.urls[2], wallet, http=platform.clients[2])
    left = await client.leave()
    assert left.exit_at_s is not None
    assert (await client.leave()).exit_at_s == left.exit_at_s, "once is enough"
    with pytest.raises(Conflict, match="is locked for another"):
        await client.withdraw()
    nobody = AsyncClient(
        platform.urls[2], Wallet(SigningKey.derived("no deposit"), ue.sealing), http=platform.clients[2]
    )
    with pytest.raises(Refused, match="has no deposit"):
        await nobody.leave()


async def test_who_has_nothing_costs_the_node_no_gas(platform: Platform) -> None:
    body = {"valid_until_s": 1, "signature": "0x" + "11" * 65}
    for what, order in (("exit", body), ("withdraw", None)):
        refused = await platform.clients[0].post(f"/v1/accounts/0x{'77' * 20}/{what}", json=order)
        assert (refused.status_code, refused.json()["field"]) == (400, "address")
