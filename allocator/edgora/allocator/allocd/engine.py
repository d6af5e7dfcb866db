"""Engines, which run an allocation policy outside the event loop.

An engine runs one computation at a time. If the caller stops waiting, the engine stays busy until the computation ends.
A thread cannot be killed, so only the embedded platform uses `ThreadEngine`. The service uses `ProcessEngine`, which
kills and replaces its child process when a computation takes too long.

`floor_bps` is the least value that the ledger accepts for a plan, in basis points of the built-in greedy plan's value.
"""

import asyncio
import contextlib
import threading
import time
import warnings
from collections.abc import Callable
from functools import cache
from typing import Protocol

from edgora.allocator import papers
from edgora.allocator.allocd.child import ChildDied, ChildProcess
from edgora.allocator.comparisons import describe_answer
from edgora.allocator.live import LivePolicy, propose, propose_grants
from edgora.allocator.policies import is_available, live_policy, paper_of
from edgora.allocator.registry import PolicyError
from edgora.allocator.sole import SolePolicy
from edgora.foundation.stopping import cancel_and_wait
from edgora.foundation.timeouts import shielded
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.market.experience import Experience
from edgora.wire.market.transactions import Allocation, LiveServer, OpenTask, Reason, RoundInstance
from edgora.wire.market.work import GrantsInstance, GrantsPayload

Round = RoundInstance | GrantsInstance
PolicyAnswer = Allocation | GrantsPayload | Reason

_RETRY_S = 1.0
"""Seconds to wait before retrying when a child process fails to start."""
_DESCRIBE_MS = 5_000
"""The time that a child process gets for `describe`. Its first call loads the baseline."""

WARM_UP_ROUND = RoundInstance(
    round=0,
    now_ms=0,
    slack_ms=0,
    # Two tasks from server 0, with a fuel limit of 2, prices of 5 and 6, and a distant deadline.
    tasks=tuple(OpenTask(bytes(32), bytes(20), 0, 2, 5 + j, 1, 1, 1, 2**40, ()) for j in range(2)),
    # Two idle servers with one slot, a capacity and a credit of 2, and asks of 1 and 2.
    servers=tuple(LiveServer(i, 1, 2, 1, 1 + i, 1, 0, 2, 0) for i in range(2)),
)
"""A tiny round for warming up. Two tasks compete for a server that fits one, so even the policy `exact` must search."""


class Engine(Protocol):
    policy: str
    """Name of the policy that the engine runs."""

    async def start(self) -> None:
        """Prepare the engine. Raises Refused if the policy cannot be served at all."""
        ...

    def busy_ms(self) -> int | None:
        """Return how long the engine has been busy, or None if it is free. Call `solve` only when it is free."""
        ...

    async def solve(self, instance: Round, budget_ms: int, experience: Experience | None = None) -> PolicyAnswer:
        """Return the policy's plan for a round, its grants for a work round, or the reason why there is no result.

        The call may be cancelled. Raises Unavailable if the computation was lost, and PolicyError if a `SolePolicy`
        fails.
        """
        ...

    async def close(self) -> None: ...


def _answer(
    policy: LivePolicy | SolePolicy, instance: Round, budget_ms: int, floor_bps: int, experience: Experience | None
) -> PolicyAnswer:
    """Run the policy on a round. An exception from a competing policy becomes a FAILED reason."""
    if isinstance(policy, SolePolicy):
        assert isinstance(instance, RoundInstance)
        return policy.decide(instance, budget_ms / 1000.0, experience)
    try:
        if isinstance(instance, GrantsInstance):
            return propose_grants(instance, policy, budget_ms / 1000.0)
        return propose(instance, policy, budget_ms / 1000.0, floor_bps=floor_bps, experience=experience)
    except EdgoraError as error:
        detail = error.detail
    except Exception as error:  # a user's policy may raise anything, and the next round must still run
        detail = repr(error)
        warnings.warn(f"policy {policy.name} failed in round {instance.round}: {detail}", stacklevel=1)
    return Reason("FAILED", f"{policy.name}: {detail}"[:300], (instance.round,))


def _ms_since(moment: float | None) -> int | None:
    return None if moment is None else int((time.monotonic() - moment) * 1000.0)


class ThreadEngine:
    """Runs the policy in a thread of this process."""

    def __init__(
        self,
        policy: LivePolicy | SolePolicy,
        *,
        floor_bps: int = 10_000,
        on_failure: Callable[[str], None] = lambda _: None,
    ) -> None:
        """`on_failure` is told, from the thread, what a competing policy has raised, even after the round has closed."""
        self.policy = policy.name
        self._on_failure = on_failure
        self._policy = policy
        self._floor_bps = floor_bps
        self._busy_since: float | None = None
        self._failure: PolicyError | None = None
        """Kept for the next round, as nobody may be waiting any more for the answer that it replaces."""

    async def start(self) -> None:
        """Nothing to start."""

    def busy_ms(self) -> int | None:
        return _ms_since(self._busy_since)

    async def solve(self, instance: Round, budget_ms: int, experience: Experience | None = None) -> PolicyAnswer:
        if self._failure is not None:
            raise self._failure
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[PolicyAnswer] = loop.create_future()

        def deliver(outcome: PolicyAnswer) -> None:
            if not answer.done():
                answer.set_result(outcome)

        def work() -> None:
            try:
                outcome = _answer(self._policy, instance, budget_ms, self._floor_bps, experience)
            except PolicyError as error:
                self._failure, outcome = error, Reason("FAILED", self.policy, (instance.round,))
            if isinstance(outcome, Reason) and outcome.code == "FAILED" and self._is_meant_for(instance):
                kind = "work round" if isinstance(instance, GrantsInstance) else "round"
                self._on_failure(str(self._failure or f"{outcome.subject} (in {kind} {instance.round})"))
            self._busy_since = None
            with contextlib.suppress(RuntimeError):  # the loop is closed: nobody waits any more
                loop.call_soon_threadsafe(deliver, outcome)

        self._busy_since = time.monotonic()
        # A daemon: a policy that never ends must not hold the process at its exit.
        threading.Thread(target=work, name=f"policy-{self.policy}", daemon=True).start()
        outcome = await answer
        if self._failure is not None:
            raise self._failure
        return outcome

    def _is_meant_for(self, instance: Round) -> bool:
        """Every policy is asked for grants, but most are not made for that."""
        if not is_available(self._policy):
            return False
        if isinstance(instance, RoundInstance) or instance.params.prefer == self.policy:
            return True
        paper = paper_of(self.policy)
        return paper is not None and paper in papers.names() and papers.paper(paper).has_grants

    async def describe(self, instance: Round, answer: Allocation | GrantsPayload, node: int) -> rest.Decision | None:
        """Return `comparisons.describe_answer` of the policy's answer."""
        return await asyncio.to_thread(describe_answer, instance, answer, node)

    async def close(self) -> None:
        """Do nothing: a running thread cannot be stopped and is left to finish."""


class ProcessEngine:
    """Runs the policy in a child process, which is replaced if it dies or exceeds a budget by `grace_ms`."""

    def __init__(
        self, policy: str, *, seed: int = 0, floor_bps: int = 10_000, grace_ms: int = 1_000, sole: bool = False
    ) -> None:
        self._sole = sole
        self.policy = policy
        self._seed = seed
        self._floor_bps = floor_bps
        self._grace_ms = grace_ms
        self._child: ChildProcess | None = None
        self._solve_task: asyncio.Task[object] | None = None
        self._restart_task: asyncio.Task[None] | None = None
        self._busy_since: float | None = time.monotonic()
        """None while the engine is free. It also counts as busy until `start` has succeeded."""
        self.lost = 0
        """Number of child processes that died or timed out while the engine was open."""

    async def start(self) -> None:
        self._child = await ChildProcess.start(f"policy {self.policy}")
        try:
            await self._child.call(_warm_up, self.policy, self._seed, self._sole, self._floor_bps)
        except EdgoraError as error:
            await self._child.kill()
            cause = f"its process ended with {error.detail}" if isinstance(error, ChildDied) else error.detail
            raise Refused(f"policy {self.policy} cannot be served: {cause}", field="policy") from None
        self._busy_since = None

    def busy_ms(self) -> int | None:
        return _ms_since(self._busy_since)

    async def solve(self, instance: Round, budget_ms: int, experience: Experience | None = None) -> PolicyAnswer:
        arguments = (self.policy, self._seed, self._sole, self._floor_bps, instance, budget_ms, experience)
        return await self._call(budget_ms, _propose, *arguments)

    async def describe(self, instance: Round, answer: Allocation | GrantsPayload, node: int) -> rest.Decision | None:
        """Return `comparisons.describe_answer` of the policy's answer. Raises as `solve` does."""
        return await self._call(_DESCRIBE_MS, describe_answer, instance, answer, node)

    async def _call[T](self, budget_ms: int, function: Callable[..., T], *arguments: object) -> T:
        if self._child is None or self._busy_since is not None:
            raise Unavailable(f"the process of policy {self.policy} is not free")
        self._busy_since = time.monotonic()
        self._solve_task = call = asyncio.create_task(self._call_child(self._child, budget_ms, function, arguments))
        # Shielded: if the caller stops waiting, the engine stays busy until the computation ends or is killed.
        outcome = await shielded(call)
        if outcome is None:
            raise Unavailable(f"the process of policy {self.policy} ended")
        return outcome[0]

    async def close(self) -> None:
        await cancel_and_wait(self._solve_task, self._restart_task)
        if self._child is not None:
            await self._child.kill()

    async def _call_child[T](
        self, child: ChildProcess, budget_ms: int, function: Callable[..., T], arguments: tuple[object, ...]
    ) -> tuple[T] | None:
        """Return the function's result in a tuple. If the child dies or times out, start replacing it and return None."""
        try:
            async with asyncio.timeout((budget_ms + self._grace_ms) / 1000.0):
                outcome = await child.call(function, *arguments)
        except TimeoutError, ChildDied:
            self.lost += 1
            self._restart_task = asyncio.create_task(self._restart(child))
            return None
        except EdgoraError:  # the child has answered, so it is free
            self._busy_since = None
            raise
        self._busy_since = None
        return (outcome,)

    async def _restart(self, child: ChildProcess) -> None:
        """Kill the child and start a new one, retrying until that succeeds. The engine stays busy meanwhile."""
        await child.kill()
        while self._busy_since is not None:  # a successful `start` clears it
            try:
                await self.start()
            except Refused, OSError:  # the policy started before, so the cause may be temporary, like low memory
                await asyncio.sleep(_RETRY_S)


# ---- in the child process --------------------------------------------------------------------------------------------


@cache
def _policy(name: str, seed: int, sole: bool) -> LivePolicy | SolePolicy:
    return SolePolicy(name, seed=seed) if sole else live_policy(name, seed=seed)


def _warm_up(name: str, seed: int, sole: bool, floor_bps: int) -> None:
    """Solve a small round, so that imports do not use up the budget of the first real round."""
    policy = _policy(name, seed, sole)
    if isinstance(policy, SolePolicy):
        policy.warm_up(WARM_UP_ROUND)
    else:
        propose(WARM_UP_ROUND, policy, budget_s=1.0, floor_bps=floor_bps)


def _propose(
    name: str, seed: int, sole: bool, floor_bps: int, instance: Round, budget_ms: int, experience: Experience | None
) -> PolicyAnswer:
    return _answer(_policy(name, seed, sole), instance, budget_ms, floor_bps, experience)
