"""A node whose memory is capped, for test_api_flood: `python -m api.flooded_node`.

It prints its port, waits for a line, has a user's task computed, prints what became of it, and waits for another line.
"""

import asyncio
import json
import resource
import sys
from pathlib import Path

import httpx2

from api.world import Platform
from edgora.adapters.net.loopback import free_port
from edgora.adapters.net.web_server import WebServer
from edgora.node.host.settings import LimitSettings
from edgora.ports.blobs import StorageArea

MIB = 2**20
LIMITS = LimitSettings(disk_octets=1024 * MIB, traffic_octets=256 * MIB, streams=32)
"""For strangers: 6 MiB of modules on disk, 32 MiB of uploads on their way in."""
CAP = 256 * MIB
"""Beyond what the idle platform has. Twenty of the flood's uploads would not fit."""


def data_octets() -> int:
    """What the limit counts."""
    line = next(line for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("VmData"))
    return int(line.split()[1]) * 1024


async def main() -> None:
    async with Platform(limits=LIMITS, settings={"client_header": "X-Real-IP"}) as platform:
        ue, port = await platform.funded_ue(), free_port()
        web = await WebServer.start(port, platform.nodes[0].app)
        cap = data_octets() + CAP
        resource.setrlimit(resource.RLIMIT_DATA, (cap, cap))
        print(port, ue.address, flush=True)
        await asyncio.to_thread(sys.stdin.readline)
        await platform.clients[0].aclose()
        headers = {"X-Real-IP": "192.0.2.1"}
        platform.clients[0] = httpx2.AsyncClient(base_url=f"http://127.0.0.1:{port}", headers=headers, timeout=None)
        draft = ue.sealed(data=b"x" * MIB)
        uploaded = await draft.upload(signed=True)
        while (posted := await draft.post(uploaded.json()["stored"])).status_code == 504:
            pass  # not ordered in time: the answer asks for the same again
        assert posted.status_code == 202, posted.text
        result = None
        while result is None:  # a node waits for half a minute at most
            delivery = await platform.clients[0].get(f"/v1/tasks/0x{draft.id.hex()}/delivery?timeout_ms=30000")
            assert delivery.status_code == 200, delivery.text
            result = delivery.json().get("result")
        output = draft.open_result(result)
        stored = {room: sum(item.octets for item in platform.blobs(0).all(room)) for room in StorageArea}
        print(json.dumps({"octets": len(output), "stored": stored}), flush=True)
        await asyncio.to_thread(sys.stdin.readline)
        await web.stop()


if __name__ == "__main__":
    asyncio.run(main())
