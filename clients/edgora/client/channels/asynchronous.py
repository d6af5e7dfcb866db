"""A channel of the asynchronous client, and what that of the blocking client shares with it."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Self

from edgora.client.channels.dispatch import Dispatcher
from edgora.client.channels.sent_values import SentValues
from edgora.client.deadlines import Deadline, asyncio_bound
from edgora.client.functions.calls import Outcome
from edgora.client.maps.calls import FunctionWork
from edgora.client.maps.sizing import Unit
from edgora.client.raising import contextmanager, fix_shown
from edgora.wire.errors import Refused
from edgora.wire.units import Wei

MAX_UNDER_WAY = 256
"""A further call waits before its arguments are encoded."""


class ChannelBase:
    def __init__(self, calls: Dispatcher, open_channels: set[Any]) -> None:
        self._sent_values = SentValues(calls.work)
        self._open_channels = open_channels
        open_channels.add(self)
        self._calls, self.work = calls, calls.work
        self._yields: bool = getattr(calls.work, "is_generator", False)

    @property
    def server(self) -> int | None:
        """The server that gave the latest answer."""
        return self._calls.server

    @property
    def has_failed(self) -> bool:
        """Whether answers could not be certified. Every further call raises why."""
        return self._calls.has_failed

    @property
    def cost(self) -> Wei:
        """What its certified packs cost, in wei, without settlement fees. It is complete after the close."""
        return Wei(self._calls.packs.spending.cost)

    @property
    def tasks(self) -> Sequence[bytes]:
        """The id of each pack's task."""
        return tuple(self._calls.packs.tasks)

    def _deadline(self) -> Deadline | None:
        """Return the deadline of a call that begins now."""
        return Deadline.after(self._calls.timeout_s)

    def _item(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
        if isinstance(self.work, FunctionWork):
            return args
        if len(args) != 1 or kwargs:
            fix = "give what an item of `map` would be"
            raise Refused(f"a call of {self.work.name} has one argument, by position", field="items", fix=fix)
        return args[0]

    def _units(self, item: Any, kwargs: Mapping[str, Any]) -> list[Unit]:
        work = self.work
        return list(work.units(0, item, kwargs) if isinstance(work, FunctionWork) else work.units(0, item))

    def _unwrap(self, outcomes: Sequence[Any]) -> Any:
        return self.work.value(outcomes)

    def _save_proof(self, path: str | os.PathLike[str] | None) -> Path:
        first = b"".join(self.tasks[:1]).hex()[:8]
        return self._calls.checks.proof.save(Path(path or f"channel-{first}.proof.json"))


class AsyncChannel(ChannelBase):
    """What `AsyncClient.channel` returns. It is like `Channel`, and many tasks may await its calls at once."""

    def __init__(self, calls: Dispatcher, open_channels: set[Any]) -> None:
        super().__init__(calls, open_channels)
        self._under_way = asyncio.Semaphore(MAX_UNDER_WAY)
        self._begun, self._is_idle = 0, asyncio.Event()

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Return what to await. For a generator, return what to iterate over with `async for`."""
        self._sent_values.require_unchanged()
        item = self.work.read(args, kwargs) if isinstance(self.work, FunctionWork) else self._item(args, kwargs)
        return (self._values if self._yields else self._value)(item, kwargs)

    async def _value(
        self, item: Any, kwargs: Mapping[str, Any], on_piece: Callable[[Outcome], None] | None = None
    ) -> Any:
        self._calls.require_open()
        with fix_shown(), self._counted():
            async with asyncio_bound(self._deadline()):
                if not self._calls.is_open:
                    await self._calls.open(item)
                async with self._under_way:
                    encode = partial(self._units, item, kwargs)
                    units = await asyncio.to_thread(encode) if self.work.reads_files else encode()
                    return self._unwrap(await self._calls.call(units, on_piece))

    @contextmanager
    def _counted(self) -> Iterator[None]:
        self._begun += 1
        self._is_idle.clear()
        try:
            yield
        finally:
            self._begun -= 1
            if not self._begun:
                self._is_idle.set()

    async def _values(self, item: Any, kwargs: Mapping[str, Any]) -> AsyncIterator[Any]:
        pieces = asyncio.Queue[Outcome | None]()
        whole = asyncio.ensure_future(self._value(item, kwargs, pieces.put_nowait))
        whole.add_done_callback(lambda _: pieces.put_nowait(None))
        try:
            while (piece := await pieces.get()) is not None:
                yield piece.unwrap()
            await whole
        finally:
            if not whole.cancel() and not whole.cancelled():
                whole.exception()  # nobody reads on

    def move(self, server: int) -> None:
        """See `Channel.move`."""
        self._calls.move(server)

    async def audit(self) -> None:
        """See `Channel.audit`."""
        await self._calls.audit()

    async def proof(self, path: str | os.PathLike[str] | None = None) -> Path:
        """See `Channel.proof`."""
        await self._calls.flush()
        return self._save_proof(path)

    async def aclose(self, *, is_interrupted: bool = False) -> None:
        """See `Channel.close`."""
        try:
            if self._begun and not (is_interrupted or self._yields):  # some may not have reached the dispatcher
                await self._is_idle.wait()
            await self._calls.close(is_interrupted=is_interrupted)
        finally:  # not earlier, so that a client which closes meanwhile waits for its checks
            self._open_channels.discard(self)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self.aclose(is_interrupted=kind is not None)
