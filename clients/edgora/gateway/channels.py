"""The gateway's channels: one for each kernel, program or model with the same options, shared by all requests for it."""

import asyncio
import logging
from collections.abc import Hashable
from contextvars import Context
from typing import Any

from edgora.client import AsyncChannel, AsyncClient, ProgramFailed
from edgora.gateway.jobs.channel_use import ChannelUse
from edgora.gateway.options import Limits
from edgora.wire.errors import EdgoraError, Refused

_log = logging.getLogger("edgora.gateway")

_MOST_CHANNELS = 16
_MOST_PACKS = 100
"""Then a channel is replaced, so that its proof stays small."""


class Channels:
    def __init__(self, client: AsyncClient, *, by_default: bool) -> None:
        self._client, self._by_default = client, by_default
        self._open: dict[Hashable, AsyncChannel] = {}
        """The one that was used last comes last."""
        self._closing: set[asyncio.Task[None]] = set()

    def are_for(self, use: ChannelUse, limits: Limits, *, has_files: bool = False) -> bool:
        """Whether a request goes through a channel. Raises Refused if it asks for one, and for what only a task has."""
        needs = {"verify": limits.verify, "deadline": limits.deadline, "max_cost": limits.max_cost, "files": has_files}
        need = next((name for name, value in needs.items() if value), None)
        if limits.channel and need:
            raise Refused(
                f"a request in a channel cannot have {need}", field=need, fix="leave that out, or channel=true"
            )
        return not need and (self._by_default and not use.prefers_task if limits.channel is None else limits.channel)

    async def call(self, use: ChannelUse, key: Hashable, what: Any, item: Any, **options: Any) -> Any:
        """Equal keys stand for an equal `what` with equal options."""
        near = self._open.pop(key) if key in self._open else self._client.channel(what, **options)
        use.channel = self._open[key] = near
        try:
            # Packs outlive the request that has led to them, and must not get on its bill.
            with use.sending():
                answer = await asyncio.create_task(near(item), context=Context())
        except ProgramFailed as failed:
            use.costs[failed.result.task] += failed.result.cost
            raise
        finally:
            if near.has_failed or len(near.tasks) > _MOST_PACKS:
                self._close(key, near)
            if len(self._open) > _MOST_CHANNELS:
                self._close(*next(iter(self._open.items())))
        for result in getattr(answer, "parts", [getattr(answer, "result", answer)]):
            use.costs[result.task] += result.cost
        return answer

    def _close(self, key: Hashable, near: AsyncChannel) -> None:
        async def close() -> None:
            try:
                await near.aclose()
            except EdgoraError as error:
                _log.warning("a channel's answers were not certified", extra={"detail": error.detail})

        if self._open.get(key) is near:
            del self._open[key]
            self._closing.add(closing := asyncio.create_task(close(), context=Context()))
            closing.add_done_callback(self._closing.discard)

    async def close(self) -> None:
        for key, near in list(self._open.items()):
            self._close(key, near)
        await asyncio.gather(*self._closing)
