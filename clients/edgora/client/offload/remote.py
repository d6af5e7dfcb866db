"""The server's side of an offloaded function: a channel that is reopened as needed, within one budget."""

import asyncio
import logging
from collections.abc import Callable
from typing import Any

from edgora.client.account.budget import Spending
from edgora.client.channels.carrier import CallTrace, NotSent
from edgora.client.channels.dispatch import Dispatcher
from edgora.client.channels.packs import ClientAccess
from edgora.client.functions.calls import Batch, Outcome
from edgora.client.keys.trust import Untrusted
from edgora.client.maps.calls import Call, FunctionWork
from edgora.client.offload.comparing import Expected
from edgora.client.offload.settings import OffloadSettings
from edgora.client.programs.findings import LOOKUPS
from edgora.foundation.stopping import cancel_and_wait
from edgora.wire.errors import EdgoraError

_log = logging.getLogger("edgora.offload")
_FIRST_PAUSE_S, _MAX_PAUSE_S = 2.0, 30.0
_KEPT_PACKS = 32
"""Older ones have long been checked, and no user has their ids. So an app that runs for weeks can forget them."""


class Remote:
    """Its coroutines run on one event loop. Any thread may read its attributes."""

    def __init__(
        self, client: ClientAccess, settings: OffloadSettings, notify: Callable[[str, str, str | None], None]
    ) -> None:
        self._client, self._notify, self._forget = client, notify, settings.forget
        self._audit, self._varies = settings.audit, settings.varies
        self.is_used = False
        """Whether a server's answer has been returned. Until then, no difference between servers concerns the user."""
        self._tasks: list[bytes] = []
        self.spending = Spending(settings.budget)
        self.trouble = ""
        """Why the latest call has failed."""
        self.retry_at_s = 0.0
        self._pause_s = _FIRST_PAUSE_S
        self._channel: Dispatcher | None = None
        self._lie: Untrusted | None = None
        self._is_lie_raised = False
        self._calls: set[asyncio.Task[Any]] = set()
        self._retired: dict[Dispatcher, asyncio.Task[None]] = {}
        """Earlier channels, each with the task that waits for its last checks."""

    def is_open_for(self, work: FunctionWork) -> bool:
        return (channel := self._channel) is not None and channel.work is work and channel.is_ready

    def raise_if_untrusted(self) -> None:
        failure = self._channel and self._channel.failure
        if lie := self._lie or (failure if isinstance(failure, Untrusted) else None):
            self._is_lie_raised = True
            raise lie

    async def call(self, work: FunctionWork, call: Call, trace: CallTrace) -> Outcome | None:
        """Return the server's answer, or None if there is none."""
        if task := asyncio.current_task():
            self._calls.add(task)
            task.add_done_callback(self._calls.discard)
        while len(self._tasks) > _KEPT_PACKS:
            self._forget(oldest := self._tasks.pop(0))
            self._client.session.sealed_inputs.pop(oldest, None)
        try:
            outcome = await self._answer(self._channel_for(work), call, trace)
        except NotSent:
            return None
        except Untrusted as lie:
            self._lie = lie
            return None
        except EdgoraError as error:
            if trace.server is not None and error.field == "result":  # it has answered, but not with a result
                return Outcome(None, error)
            self.trouble, self.retry_at_s = error.detail, asyncio.get_running_loop().time() + self._pause_s
            self._pause_s = min(2 * self._pause_s, _MAX_PAUSE_S)
            self._notify(error.field or "", error.detail, error.fix)
            return None
        self._pause_s = _FIRST_PAUSE_S
        return outcome

    async def close(self, *, is_interrupted: bool) -> None:
        """Wait until the answers are certified, unless the client is offline. Raises Untrusted if no call has."""
        await cancel_and_wait(*self._calls)
        channels, self._channel = [*self._retired, *filter(None, [self._channel])], None
        await cancel_and_wait(*self._retired.values())
        self._retired.clear()
        is_brief = is_interrupted and not self._is_lie_raised  # the audit of a lie must end, to fine its server
        await asyncio.gather(*(self._close(channel, is_interrupted=is_brief) for channel in channels))
        if self._lie is not None and not self._is_lie_raised:
            if not is_interrupted:
                self.raise_if_untrusted()
            _log.warning("edgora: %s; %s", self._lie.detail, self._lie.fix)

    async def _answer(self, channel: Dispatcher, call: Call, trace: CallTrace) -> Outcome:
        if not channel.is_open:
            await channel.open(call)
        (outcome,) = await channel.call(list(channel.work.units(0, call)), trace=trace)
        return outcome if isinstance(outcome, Outcome) else Outcome(None, outcome)  # it has met a limit

    def _channel_for(self, work: FunctionWork) -> Dispatcher:
        if self._channel is None or self._channel.work is not work or self._channel.has_failed:
            if self._channel is not None:
                self._retired[self._channel] = asyncio.ensure_future(self._retire(self._channel))
            self._channel = Dispatcher(self._client, work, self.spending.limit, audit=self._audit)
            self._channel.packs.spending, self._channel.packs.tasks = self.spending, self._tasks
            self._channel.checks.keeps_proof, self._channel.checks.agree = False, self._agree
        return self._channel

    def compared(self, outcome: Outcome) -> object:
        return type(outcome.value) if self._varies else outcome.value

    def _agree(self, batch: Batch, ours: bytes, theirs: bytes) -> bool:
        """An answer that is an exception is never used."""
        one, other = batch.read(ours)[0], batch.read(theirs)[0]
        if not self.is_used or one.error is not None:
            return True
        if not self._varies and any(each.kind in LOOKUPS and each not in one.findings for each in other.findings):
            return False
        return other.error is None and not Expected(self.compared(one)).difference(self.compared(other))

    async def _retire(self, channel: Dispatcher) -> None:
        try:
            await channel.flush()
            await channel.checks.wait_for_audits()
        except EdgoraError as error:
            self._note_failure(channel, error)
        await self._close(channel, is_interrupted=False)
        del self._retired[channel]

    async def _close(self, channel: Dispatcher, *, is_interrupted: bool) -> None:
        try:
            await channel.close(is_interrupted=is_interrupted, leaves_if_offline=True)
        except EdgoraError as error:
            self._note_failure(channel, error)

    def _note_failure(self, channel: Dispatcher, error: EdgoraError) -> None:
        if isinstance(error, Untrusted):
            self._lie = error
        else:
            _log.warning("edgora: the last answers of %s were not checked: %s", channel.work.name, error.detail)
