"""Whether the gateway's consortium can order anything. The nodes are asked only while somebody wants to know."""

import asyncio
import math
from contextvars import Context

from edgora.client import AsyncClient
from edgora.client.tools import require_quorum
from edgora.foundation.timeouts import shielded
from edgora.wire.errors import EdgoraError, NoAnswer, NoQuorum, Unavailable

_FRESH_S = 2.0
_TIMEOUT_S = 8.0
_CHECK_EVERY_S, _CHECKS = 5.0, 3
"""Validators that start or restart together lack a quorum for some seconds, and no caller need hear of that."""


class QuorumWatch:
    """One check serves all who ask at about the same time."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._checking: asyncio.Task[Unavailable | None] | None = None
        self._checked_s = self._result_s = -math.inf
        self._is_lost = False

    def note_result(self) -> None:
        """A job has its result, which shows that the platform runs even if the nodes give their status late."""
        self._result_s = asyncio.get_running_loop().time()

    async def trouble(self) -> Unavailable | None:
        """Return why no task can be ordered now, or None."""
        is_old = asyncio.get_running_loop().time() - self._checked_s >= _FRESH_S
        if self._checking is None or (self._checking.done() and is_old):
            self._checking = asyncio.create_task(self._check(), context=Context())
        return await shielded(self._checking)

    async def lost(self) -> NoQuorum:
        """Wait until the nodes have said several times in a row that they have no quorum."""
        in_a_row = 0
        while True:
            await asyncio.sleep(_CHECK_EVERY_S)
            if not isinstance(trouble := await self.trouble(), NoQuorum):
                in_a_row = 0
            elif (in_a_row := in_a_row + 1) >= _CHECKS:
                self._is_lost = True
                return trouble

    async def require(self) -> None:
        """Raise NoQuorum while a loss lasts that `lost` has found."""
        if self._is_lost:
            if isinstance(trouble := await self.trouble(), NoQuorum):
                raise NoQuorum(trouble.detail, field=trouble.field, fix="start the silent nodes; nothing was paid")
            self._is_lost = False

    def close(self) -> None:
        if self._checking is not None:
            self._checking.cancel()

    async def _check(self) -> Unavailable | None:
        try:
            await asyncio.wait_for(self._client._run(require_quorum(self._client.session)), _TIMEOUT_S)  # noqa: SLF001 - no public operation
        except NoQuorum as error:
            return error
        except EdgoraError, TimeoutError:  # their details have the nodes' URLs, and anybody may ask /readyz
            if asyncio.get_running_loop().time() - self._result_s < _TIMEOUT_S + _FRESH_S:
                return None
            return NoAnswer("no node gives the gateway a usable answer")
        finally:
            self._checked_s = asyncio.get_running_loop().time()
        return None
