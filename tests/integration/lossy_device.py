"""The device of test_lossy_link.py: a map and a channel at once, through the host `edge`.

    python lossy_device.py WALLET URL...

It prints a line when both are under way, and what they gave as JSON in the end.
"""

import asyncio
import json
import sys
from pathlib import Path

from edgora.client import AsyncClient, Wallet
from edgora.outbound.clients import async_http_client

ITEMS = [{"rounds": 1_000 + number} for number in range(12)]


async def reroute(request):
    request.url = request.url.copy_with(host="edge")  # the nodes publish addresses on loopback


async def main(wallet, *urls):
    async with (
        async_http_client(event_hooks={"request": [reroute]}) as http,
        AsyncClient(urls, Wallet.load(Path(wallet)), http=http) as edge,
        edge.channel("spin") as near,
    ):
        posted = asyncio.Event()

        async def note_task(request):
            if (request.method, request.url.path) == ("POST", "/v1/tasks"):
                posted.set()

        async def mapped():
            return [result async for result in edge.map("spin", ITEMS, progress=False)]

        answers = [await near(ITEMS[0])]
        http.event_hooks["request"].append(note_task)
        mapping = asyncio.ensure_future(mapped())
        await posted.wait()
        # A signed task and a signed call are to arrive, and their answers to be lost.
        asyncio.get_running_loop().call_later(0.03, lambda: print("under way", flush=True))
        answers += [await near(item) for item in ITEMS[1:]]
        results = await mapping
    runs = {"map": results, "channel": answers}
    report = {name: [(run.output.hex(), run.fuel_used) for run in each] for name, each in runs.items()}
    print(json.dumps(report | {"cost": near.cost + sum(result.cost for result in results)}))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
