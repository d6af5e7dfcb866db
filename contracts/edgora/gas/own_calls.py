"""The gas of a user's own calls, each in a transaction, one after the other on a new contract."""

import asyncio

from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.gas.call_file import OwnCalls
from edgora.gas.testbed import check_usable, open_testbed
from edgora.wire.errors import Refused, RuleRefused


def measure_calls(calls: OwnCalls, url: str = "", profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """Return each row's gas, on the chain at `url` or a new anvil. Raises Refused if a call reverts."""
    if url:
        return asyncio.run(_measure(calls, url, profile))
    with start_anvil(arguments=() if profile is None else ("--steps-tracing",)) as anvil:
        return asyncio.run(_measure(calls, anvil.url, profile))


async def _measure(calls: OwnCalls, url: str, profile: dict[str, dict[str, int]] | None) -> dict[str, int]:
    await check_usable(url)
    async with open_testbed(url, validators=4, region=calls.in_region) as testbed:
        testbed.table, testbed.profile = {}, profile
        for number, (name, call) in enumerate(calls.rows.items()):
            await testbed.fund(call.sender.address)
            await testbed.advance_time(call.wait_s)
            try:
                mined = await testbed.chain.send_calldata(call.sender, call.data, call.wei)
            except (Refused, RuleRefused) as error:
                fix = "change its arguments, sender, value or wait_s, or put a call before it that prepares it"
                raise Refused(f"{name} fails: {error.detail}", field=f"call[{number}]", fix=fix) from None
            await testbed.record_gas(name, mined)
        return testbed.table
