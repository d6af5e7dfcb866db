"""The demo's call of a Python function: as a task, and in a channel."""

import time
from collections.abc import Awaitable, Callable
from functools import partial
from statistics import median

from edgora.client import AsyncClient, Wallet
from edgora.client.account.sellers import advertisers
from edgora.deploy.launch.embedded import Cluster
from edgora.deploy.reports.run import CallLine
from edgora.wire.errors import Broken
from edgora.wire.tasks.runtimes import PYTHON

_PLAIN_CALLS, _CHANNEL_CALLS = 5, 51
_COLLATZ_START = 27
_DEPOSIT_WEI = 10**17


def collatz(n: int) -> int:
    """Count the steps from n down to 1. The demo has a server call this."""
    steps = 0
    while n != 1:
        n, steps = 3 * n + 1 if n % 2 else n // 2, steps + 1
    return steps


async def _median_ms(call: Callable[[int], Awaitable[int]], count: int) -> float:
    times_s = []
    for _ in range(count):
        began = time.monotonic()
        if await call(_COLLATZ_START) != collatz(_COLLATZ_START):
            raise Broken("a server's answer differs from that of this machine")
        times_s.append(time.monotonic() - began)
    return round(1000 * median(times_s), 1)


async def call_function(cluster: Cluster, wallet: Wallet, is_due: Callable[[], Awaitable[object]]) -> CallLine | None:
    """Deposit at once, call a function after `is_due`, and wait until it is paid. None: the servers have no Python."""
    genesis_id = "0x" + cluster.setup.genesis.id.hex()
    async with AsyncClient(list(cluster.urls.values()), wallet, genesis_id=genesis_id) as edge:
        await edge.fund(_DEPOSIT_WEI)
        await is_due()
        if not any(seller.terms.engine(PYTHON) for seller in advertisers(await edge.servers())):
            return None
        value = await edge.call(collatz, _COLLATZ_START)
        *_, called = edge.journal.tasks()
        plain_ms = await _median_ms(partial(edge.call, collatz), _PLAIN_CALLS)
        async with edge.channel(collatz) as near:
            channel_ms = await _median_ms(near, _CHANNEL_CALLS)
        task = {task: await edge.finish(task) for task in edge.journal.tasks()}[called]
    return CallLine(
        call=f"collatz({_COLLATZ_START})",
        value=value,
        expected=collatz(_COLLATZ_START),
        state=task.state,
        amount=int(task.amount),
        address="0x" + edge.session.wallet.address.hex(),
        plain_ms=plain_ms,
        channel_ms=channel_ms,
    )
