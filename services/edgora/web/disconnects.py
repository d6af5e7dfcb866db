"""Ends the work for a request whose client has left. FastAPI would let it run to its end."""

import asyncio
from collections.abc import Coroutine
from typing import Any

from starlette.types import Receive

from edgora.wire.errors import Refused


async def unless_disconnected[T](work: Coroutine[Any, Any, T], receive: Receive) -> T:
    """Await `work`. If the client disconnects first, cancel it and raise Refused, which nobody reads."""

    async def wait_for_disconnect() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    answer = asyncio.ensure_future(work)
    disconnect = asyncio.ensure_future(wait_for_disconnect())
    try:
        await asyncio.wait((answer, disconnect), return_when=asyncio.FIRST_COMPLETED)
        if not answer.done():
            raise Refused("the client has left")
        return answer.result()
    finally:
        answer.cancel()
        disconnect.cancel()
