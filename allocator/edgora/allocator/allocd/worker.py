"""The worker that reads rounds from the bus, runs one policy on them, and publishes an answer within the time budget.

A round is one allocation of open tasks to servers. The engine runs the policy outside the event loop.

Each round gets one answer: `Proposed` with a plan, or `Skipped` with a reason. A reason's first number is the round
number; the numbers after it are shown in parentheses:

    LATE_ARRIVAL             the round used up its budget waiting on the bus       (waited ms, budget ms)
    SUPERSEDED               a newer round has already arrived                     (newer round)
    BUSY                     the engine is still computing an earlier round        (busy for ms)
    LATE                     the policy did not answer within the budget           (budget ms)
    EMPTY, BELOW_FLOOR, NOT_ALLOWED, FAILED                                        see `live.propose`

The budget starts when the node sends the round. A plan that the policy finishes later is dropped, because the round has
closed. The bus entry is acknowledged after the answer is published. A crash between the two causes a duplicate answer,
which is harmless, because the node identifies rounds by number.

The topic of the rounds also carries work rounds, the servers' races by proof of work. For these the policy
proposes grants: the hash power of each server. If the policy has no grants, nothing is published.

Where a scenario names a sole policy, one worker runs it, and the servers' own policies only propose grants (`Role`).

After each proposal, the worker tells all nodes how it compares with the baseline of the policy's paper (`comparisons`).
"""

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

import msgspec

from edgora.allocator.allocd.engine import Engine
from edgora.allocator.backlog import Backlog
from edgora.allocator.registry import PolicyError
from edgora.ports.bus import (
    DECISIONS_TOPIC,
    Answer,
    Bus,
    Delivery,
    GrantsAnswer,
    GrantsRequest,
    LongRoundRequest,
    Proposed,
    RoundRequest,
    Skipped,
    answers_topic,
    experience_topic,
    grants_topic,
    rounds_topic,
)
from edgora.ports.tracing import NO_TRACING, Span, Stage, Tracing
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, decode_with, decoder, encode
from edgora.wire.errors import EdgoraError, Unavailable, WireError
from edgora.wire.market.experience import Experience
from edgora.wire.market.instances import SOLE_NODE
from edgora.wire.market.transactions import Allocation, Reason
from edgora.wire.market.work import GrantsPayload

__all__ = ["SOLE_NODE", "AllocatorWorker", "Role", "WorkerStatus"]

Role = Literal["compete", "sole", "grants", "rounds"]
"""What a worker answers: everything, only rounds of tasks with a `SolePolicy`, only work rounds, or only rounds of tasks."""

_log = logging.getLogger(__name__)
_decoder: msgspec.msgpack.Decoder[RoundRequest | GrantsRequest] = decoder(
    RoundRequest | LongRoundRequest | GrantsRequest
)

_BATCH_SIZE = 16
"""Maximum number of bus entries read at once. All rounds in a batch except the newest are superseded."""
_MOST_EXPERIENCES = 1_024
"""As many as a topic keeps."""
_WAIT_MS = 1_000
"""How long one read from the bus blocks while waiting for an entry."""
_GRANTS_GRACE_MS = 1_000
"""Grants are for the next race, so late ones still count. Only a worker that no round needs can wait for them."""
_RETRY_S = 0.5
"""Seconds to wait before retrying when the bus is unavailable."""


@dataclass(slots=True)
class WorkerStatus:
    """The worker's counters and readiness."""

    policy: str
    node: int
    engine_ready: bool = False
    bus_problem: str | None = "not reached yet"
    """Why the bus cannot be used now; None while it can."""
    rounds: int = 0
    proposed: int = 0
    skipped: Counter[str] = field(default_factory=Counter)
    """Number of skipped rounds, by reason code."""
    unreadable: int = 0
    """Number of bus entries that could not be decoded."""
    last_round: int | None = None
    last_solver_ms: int | None = None

    @property
    def ready(self) -> bool:
        return self.engine_ready and self.bus_problem is None


def _wall_ms() -> int:
    return time.time_ns() // 1_000_000


class AllocatorWorker:
    """Answers the rounds of one node with one policy."""

    def __init__(
        self,
        bus: Bus,
        node: int,
        engine: Engine,
        *,
        solve_ms: int | None = None,
        consumer: str = "allocd",
        now_ms: Callable[[], int] = _wall_ms,
        observe: Callable[[Answer], None] | None = None,
        tracing: Tracing = NO_TRACING,
        role: Role = "compete",
        describe: Callable[[Any, Any, int], Awaitable[rest.Decision | None]] | None = None,
    ) -> None:
        """`solve_ms` caps the time budget of each round. `observe` is called with every published round answer.

        `describe` is the engine's method of that name. Without it, the worker publishes no decisions.
        """
        self._describe = describe
        self._bus = bus
        self._role = role
        self._group = f"{engine.policy} alone" if role in {"sole", "rounds"} else engine.policy
        """The consumer group on the bus. Each group gets every round."""
        self._node = node
        self._engine = engine
        self._solve_ms = solve_ms
        self._consumer = consumer
        self._now_ms = now_ms
        self._observe = observe
        self._tracing = tracing
        self.status = WorkerStatus(engine.policy, node)
        self._stopped = False
        self.is_paused = False
        """While true, the worker keeps its policy loaded, and answers no rounds of tasks."""
        self._long_round: int | None = None
        """The number of the last round that came in its long form. The short form that follows is passed over."""
        self._backlog = Backlog()

    def stop(self) -> None:
        self._stopped = True

    async def run(self) -> None:
        """Answer rounds until stopped or cancelled. The bus redelivers an unfinished round to the next worker.

        Raises Refused if the policy cannot be served, and PolicyError if a sole policy fails.
        """
        topic = rounds_topic(self._node)
        try:
            await self._engine.start()
            self.status.engine_ready = True
            while not self._stopped:
                try:
                    deliveries = await self._bus.take(
                        topic, self._group, self._consumer, limit=_BATCH_SIZE, wait_ms=_WAIT_MS
                    )
                    await self._serve(deliveries)
                    self.status.bus_problem = None
                except Unavailable as error:
                    self.status.bus_problem = error.detail
                    _log.warning("policy %s waits for the bus: %s", self._engine.policy, error.detail)
                    await asyncio.sleep(_RETRY_S)
        finally:
            self.status.engine_ready = False
            await self._engine.close()

    async def _serve(self, deliveries: Sequence[Delivery]) -> None:
        """Answer each round and acknowledge each entry. Of the work rounds, only the last one is answered."""
        requests = [(delivery, self._decode(delivery)) for delivery in deliveries]
        rounds = [request for _, request in requests if isinstance(request, RoundRequest)]
        work_rounds = [request for _, request in requests if isinstance(request, GrantsRequest)]
        if rounds and self._role != "grants":
            await self._read_experience()
        for delivery, request in requests:
            if isinstance(request, RoundRequest) and self._role != "grants" and not self.is_paused:
                began_ms = self._now_ms()
                newest = max(rounds, key=lambda candidate: candidate.sent_ms)
                newer_round = newest.instance.round if request.sent_ms < newest.sent_ms else None
                answer = await self._answer_round(request, newer_round)
                await self._publish(request.instance.round, answer)
                self._trace(request, answer, began_ms)
                if isinstance(answer, Allocation):
                    await self._publish_decision(request.instance, answer)
            await self._bus.ack(rounds_topic(self._node), self._group, [delivery.id])
        if work_rounds and self._role in {"compete", "grants"}:
            await self._answer_work_round(work_rounds[-1])

    async def _read_experience(self) -> None:
        """The node publishes a round's experience before the round, so there is nothing to wait for."""
        topic = experience_topic(self._node)
        deliveries = await self._bus.take(topic, self._group, self._consumer, limit=_MOST_EXPERIENCES, wait_ms=0)
        await self._bus.ack(topic, self._group, [delivery.id for delivery in deliveries])
        for delivery in deliveries:
            try:
                self._backlog.add(decode(delivery.data, Experience))
            except WireError as error:
                self._pass_over(error)

    def _pass_over(self, error: WireError) -> None:
        self.status.unreadable += 1
        _log.warning("policy %s passes over an unreadable entry: %s", self._engine.policy, error.detail)

    async def _answer_work_round(self, request: GrantsRequest) -> None:
        """Publish the policy's hash power grants for a work round. Does nothing if the engine is busy."""
        if self._engine.busy_ms() is not None:
            return
        wait_ms = request.budget_ms + (_GRANTS_GRACE_MS if self._role == "grants" else 0)
        try:
            result = await asyncio.wait_for(self._engine.solve(request.instance, request.budget_ms), wait_ms / 1000.0)
        except TimeoutError:
            result = Reason("LATE", self._engine.policy, (request.instance.round, wait_ms))
        except EdgoraError as error:
            result = Reason("FAILED", f"{self._engine.policy}: {error!r}"[:300], (request.instance.round,))
        if isinstance(result, GrantsPayload):
            await self._bus.publish(grants_topic(self._node), encode(GrantsAnswer(result)))
            await self._publish_decision(request.instance, result)
        elif isinstance(result, Reason):  # every policy is asked, and most are not made for grants
            is_fault = request.instance.params.prefer == self._engine.policy and result.code == "FAILED"
            level = logging.WARNING if is_fault else logging.DEBUG
            _log.log(level, "work round %d: no grants: %s", request.instance.round, result.subject)

    async def _publish_decision(self, instance: object, answer: Allocation | GrantsPayload) -> None:
        try:
            decision = None if self._describe is None else await self._describe(instance, answer, self._node)
        except Exception as error:  # the baseline of somebody's paper may raise anything, and rounds must go on
            _log.warning("round %d of %s has no comparison: %r", answer.round, answer.policy, error)
            return
        if decision is not None:
            await self._bus.publish(DECISIONS_TOPIC, msgspec.json.encode(decision))

    def _decode(self, delivery: Delivery) -> RoundRequest | GrantsRequest | None:
        try:
            request = decode_with(_decoder, delivery.data, "request")
        except WireError as error:
            self._pass_over(error)
            return None
        if isinstance(request, LongRoundRequest):
            self._long_round = request.instance.round
        elif isinstance(request, RoundRequest) and request.instance.round == self._long_round:
            return None
        return request

    async def _answer_round(self, request: RoundRequest, newer_round: int | None) -> Allocation | Reason:
        """Run the policy on a round. `newer_round` is the number of the round that supersedes it, if there is one."""
        name = self._engine.policy
        number = request.instance.round
        self.status.rounds += 1
        self.status.last_round = number
        budget_ms = request.budget_ms if self._solve_ms is None else min(request.budget_ms, self._solve_ms)
        waited_ms = max(0, self._now_ms() - request.sent_ms)
        thinking_ms = budget_ms - waited_ms
        if self._role == "sole":  # nobody else proposes, so its answer is of use until the round closes
            thinking_ms, budget_ms = budget_ms, max(budget_ms, request.instance.now_ms - request.sent_ms)
        if newer_round is not None:
            return Reason("SUPERSEDED", name, (number, newer_round))
        if waited_ms >= budget_ms:
            return Reason("LATE_ARRIVAL", name, (number, waited_ms, budget_ms))
        busy_ms = self._engine.busy_ms()
        if busy_ms is not None:
            return Reason("BUSY", name, (number, busy_ms))
        left_ms, experience = budget_ms - waited_ms, self._backlog.of_round(number)
        result = None
        try:
            result = await asyncio.wait_for(
                self._engine.solve(request.instance, min(thinking_ms, left_ms), experience), left_ms / 1000.0
            )
        except TimeoutError:
            return Reason("LATE", name, (number, budget_ms))
        except PolicyError:
            raise
        except EdgoraError as error:
            return Reason("FAILED", f"{name}: {error.detail}"[:300], (number,))
        finally:
            self._backlog.mark_seen(number, result)
        assert not isinstance(result, GrantsPayload)
        return result

    def _trace(self, request: RoundRequest, answer: Allocation | Reason, began_ms: int) -> None:
        """Record the policy's answer as a span in the trace of each task of the round."""
        if not self._tracing.on:
            return
        now = self._now_ms()
        number = request.instance.round
        executors = {}
        if isinstance(answer, Allocation):
            executors = {request.instance.tasks[index].offer_id: server for index, server in answer.pairs}
        for task in request.instance.tasks:
            tags: dict[str, str | int | bool] = {"policy": self._engine.policy, "round": number, "node": self._node}
            tags["outcome"] = "proposed" if isinstance(answer, Allocation) else answer.code
            if task.offer_id in executors:
                tags["executor"] = executors[task.offer_id]
            self._tracing.span(Span(task.offer_id, Stage.SOLVE, began_ms, now, (number, self._node), tags))

    async def _publish(self, number: int, answer: Allocation | Reason) -> None:
        message: Answer
        if isinstance(answer, Allocation):
            message = Proposed(self._node, answer)
        else:
            message = Skipped(self._node, self._engine.policy, number, answer)
        await self._bus.publish(answers_topic(self._node), encode(message))
        if isinstance(message, Proposed):
            self.status.proposed += 1
            self.status.last_solver_ms = message.allocation.solver_ms
        else:
            self.status.skipped[message.reason.code] += 1
            reason = message.reason  # /metrics counts all of these, and a node's /why explains each
            level = logging.WARNING if reason.code == "FAILED" else logging.DEBUG
            _log.log(level, "round %d: %s skips: %s %s", message.round, reason.subject, reason.code, reason.numbers)
        if self._observe is not None:
            self._observe(message)
