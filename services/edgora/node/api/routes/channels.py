"""The WebSocket that carries the calls and answers of a channel's pack (protocol/channels.md)."""

import asyncio
from contextlib import suppress

from fastapi import APIRouter, WebSocket, WebSocketDisconnect

from edgora.foundation.stopping import cancel_and_wait
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.runs.channels.executor import OpenPack
from edgora.node.runs.runs import Runs
from edgora.node.view.member import Member
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import EdgoraError
from edgora.wire.market.channels import Greeting
from edgora.wire.market.transactions import TaskState
from edgora.wire.tasks.snippets import ID_BYTES, MAX_SNIPPETS

_ASSIGNMENT_S = 2.0
"""How long a handshake waits for the pack to open. Until it is accepted, a stranger can send nothing."""
_LAST_ANSWERS_S = 5.0


def router(member: Member, runs: Runs) -> APIRouter:
    routes = lazy_router()

    async def find(offer_id: bytes) -> OpenPack | Greeting:
        while True:
            task = member.market.task(offer_id)
            if task is None or task.state == TaskState.OPEN:
                if (
                    member.own_record is not None and member.own_record.has_withdrawn
                ):  # no server would get it from here
                    return Greeting("ended")
                await member.wait_for_block(_ASSIGNMENT_S)
            elif task.state != TaskState.ASSIGNED or task.executor is None or not task.offer.is_channel:
                return Greeting("ended")
            elif task.executor != member.index:
                return Greeting("elsewhere", task.executor)
            elif not isinstance(pack := runs.control_of(offer_id), OpenPack):  # the duty wakes by the same block
                await asyncio.sleep(0.002)
            else:
                await pack.opened.wait()
                return pack

    async def calls(socket: WebSocket) -> None:
        try:
            named = socket.path_params["id"], socket.query_params["token"]
            offer_id, token = (bytes.fromhex(text.removeprefix("0x")) for text in named)
            listed = bytes.fromhex(socket.query_params.get("snippets", ""))[: MAX_SNIPPETS * ID_BYTES]
            snippet_ids = [listed[start : start + ID_BYTES] for start in range(0, len(listed), ID_BYTES)]
            found = await asyncio.wait_for(find(offer_id), _ASSIGNMENT_S)
        except TimeoutError:
            found = Greeting("waiting")
        except KeyError, ValueError:
            await socket.close()
            return
        greeting = found if isinstance(found, Greeting) else found.connect(token, snippet_ids)
        with suppress(WebSocketDisconnect, RuntimeError):  # the latter for a socket that the user has closed
            await socket.accept()
            await socket.send_bytes(encode(greeting))
            if isinstance(found, OpenPack) and greeting.state == "ready":
                await _serve(socket, found)
            await socket.close()

    routes.add_websocket_route("/v1/tasks/{id}/calls", calls)
    return routes


async def _serve(socket: WebSocket, pack: OpenPack) -> None:
    async def read() -> None:
        with suppress(EdgoraError):
            while (sealed := (await socket.receive()).get("bytes")) and pack.receive(sealed):
                pass

    async def write() -> None:
        async for message in pack.messages():
            await socket.send_bytes(message)

    reading, writing = tasks = asyncio.ensure_future(read()), asyncio.ensure_future(write())
    try:
        await asyncio.wait((reading, writing), return_when=asyncio.FIRST_COMPLETED)
        pack.close()
        await asyncio.wait([writing], timeout=_LAST_ANSWERS_S)
    finally:
        pack.close()
        await cancel_and_wait(*tasks)
