"""The gateway's channels: one for each kernel, program or model with the same options, shared by all requests for it."""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from contextvars import Context
from dataclasses import dataclass, field
from typing import Any

from edgora.client import AsyncChannel, AsyncClient, ProgramFailed
from edgora.gateway.options import Limits
from edgora.gateway.problems import Gone
from edgora.wire.errors import EdgoraError, NoServers, OverBudget, Refused, TooMany

__all__ = ["ChannelUse", "Channels"]

_log = logging.getLogger("edgora.gateway")

_MOST_CHANNELS = 16
_MOST_PACKS = 100
"""Then a channel is replaced, so that its proof stays small."""


@dataclass(slots=True)
class ChannelUse:
    """What one job has had of a channel."""

    channel: AsyncChannel | None = None
    costs: Counter[bytes] = field(default_factory=Counter)
    """By pack."""
    prefers_task: bool = False
    """Whether it uses a channel only if it asks for one. A task's result outlives the gateway, and an answer does not."""
    may_send: bool = True
    has_begun: bool = False
    """Whether a call may have reached a server."""
    is_generating: bool = False
    """Whether its call is paid by its length, so that stopping it saves money."""
    before_sending: Callable[[], None] | None = None

    @contextmanager
    def sending(self) -> Iterator[None]:
        """A `with` block around a call. Raises Gone if that could pay for the same answer again."""
        if not self.may_send:
            raise Gone("the job was interrupted in a channel, and may have paid for an answer that is gone")
        if self.before_sending is not None:
            self.before_sending()
        self.has_begun = True
        try:
            yield
        except (OverBudget, TooMany, NoServers):  # no pack has taken it
            self.has_begun = bool(self.costs)
            raise

    def add_cost(self, task: bytes, wei: int) -> None:
        self.costs[task] += wei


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
