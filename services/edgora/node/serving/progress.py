"""Tells how far a task is. The ledger knows its state; only its executor knows the rest, so other nodes ask there."""

import asyncio
from collections.abc import Callable

from cachetools import FIFOCache

from edgora.foundation.timeouts import shielded
from edgora.node.data.peers import Peers
from edgora.node.view import resources
from edgora.node.view.archive import TaskRecord
from edgora.node.view.member import Member
from edgora.node.view.queries import Queries
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import TaskState
from edgora.wire.tasks import peer

_FRESH_MS = 250
"""How long an executor's answer is reused, so that any number of readers cost it four calls a second."""
_PATIENCE_S = 1.0
_CACHED_TASKS = 1_024
_SENTENCES = {
    "fetching": "server {server} fetches the input and the files: {done_mb:,.1f} of {total_mb:,.1f} MB",
    "queued": "the task waits for a slot or for memory on server {server}",
    "compiling": "server {server} compiles the module",
    "running": "server {server} has run it for {seconds:,.1f} s: {mfuel:,.0f} of at most {limit_mfuel:,.0f} Mfuel",
    "storing": "server {server} copies the result to other servers: {done} of {total} have it",
    "unknown": "server {server} does not say how far it is",
}
"""The stages that an executor may name."""


def _at(stage: str, fuel: int = 0, done: int = 0, total: int = 0) -> peer.Progress:
    return peer.Progress(stage, fuel, run_ms=0, done=done, total=total)


class Progresses:
    def __init__(
        self, member: Member, queries: Queries, peers: Peers, own_progress: Callable[[bytes], peer.Progress]
    ) -> None:
        """`own_progress` answers for this server's runs, or raises NotFound."""
        self._member, self._queries, self._peers, self._own_progress = member, queries, peers, own_progress
        self._asked = FIFOCache[tuple[bytes, int], tuple[int, asyncio.Task[peer.Progress]]](_CACHED_TASKS)
        """The newest question to an executor and its time, by offer id and executor."""

    async def of_task(self, record: TaskRecord) -> rest.TaskProgress:
        state, executor, offer = self._queries.state(record), record.executor, record.offer
        if state is TaskState.ASSIGNED and executor is not None:
            found = await self._from_executor(record.offer_id, executor)
            sentence = _SENTENCES[found.stage].format(
                server=executor,
                done=found.done,
                total=found.total,
                done_mb=found.done / 1e6,
                total_mb=found.total / 1e6,
                seconds=found.run_ms / 1000,
                mfuel=found.fuel / 1e6,
                limit_mfuel=offer.fuel_limit / 1e6,
            )
        else:
            fuel = 0 if record.result is None else record.result.fuel_used
            found, sentence = (
                _at("waiting" if state is TaskState.OPEN else "ended", fuel),
                self._queries.sentence(record),
            )
            if state is TaskState.DONE and self._queries.awaits_confirmation(record):
                found = _at("verifying", fuel, 1 + len(record.confirmed_by), self._member.market.execution.f + 1)
                sentence = f"{found.done} of {found.total} servers have computed this result; {sentence}"
        return resources.build(
            rest.TaskProgress,
            found,
            task=record.offer_id,
            state=state,
            server=executor,
            fuel_limit=offer.fuel_limit,
            sentence=sentence,
        )

    async def _from_executor(self, offer_id: bytes, executor: int) -> peer.Progress:
        key, now_ms = (offer_id, executor), self._member.clock.now_ms()
        asked_ms, question = self._asked.get(key) or (0, None)
        if question is None or (question.done() and now_ms - asked_ms >= _FRESH_MS):
            question = asyncio.ensure_future(self._ask(offer_id, executor))
            self._asked[key] = now_ms, question
        return await shielded(question)

    async def _ask(self, offer_id: bytes, executor: int) -> peer.Progress:
        try:
            if executor == self._member.index:
                return self._own_progress(offer_id)
            async with asyncio.timeout(_PATIENCE_S):
                found = await self._peers.progress(executor, offer_id)
        except EdgoraError, TimeoutError:
            return _at("unknown")
        return found if found.stage in _SENTENCES else _at("unknown")
