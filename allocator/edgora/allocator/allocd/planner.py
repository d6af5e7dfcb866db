"""Computes plans (`radio_plan`) for fleets of simulated UEs and sends each server its part.

Only one plan is computed at a time: in a thread if the whole platform runs in one process, else in a child process.
The fleet gets the plan in the response. Each server gets its UEs' shares (their computing speeds) over the bus and
paces their tasks accordingly. If the policy (the algorithm that a request names) fails, a fallback plan gives each UE
its nearest server and an equal share, and says why. All nodes are told how the plan compares with the paper's baseline.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable

import msgspec

from edgora.allocator.allocd.child import ChildDied, ChildProcess
from edgora.allocator.comparisons import describe_plan
from edgora.allocator.fleet.plan_messages import PlanRequest, RadioPlan, split_policies
from edgora.allocator.fleet.radio_plan import fallback_plan, solve_plan
from edgora.ports.bus import DECISIONS_TOPIC, Bus, Share, Shares, shares_topic
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, TooMany, Unavailable

Solve = Callable[[PlanRequest], Awaitable[RadioPlan]]

GRACE_S = 10.0
"""Seconds that the child process gets beyond the solver's budget, for startup, compilation and checking the plan."""


async def solve_in_thread(request: PlanRequest) -> RadioPlan:
    """Compute the plan in a thread, which cannot be killed, so the policy must be trusted to end. Raises Refused."""
    return await asyncio.to_thread(solve_plan, request)


class PlanProcess:
    """A child process that makes one plan at a time. It stays for the next, because loading cvxpy takes seconds."""

    def __init__(self) -> None:
        self._child: ChildProcess | None = None

    async def solve(self, request: PlanRequest) -> RadioPlan:
        """Return the plan, or the fallback plan if the child dies or times out. Raises Refused."""
        started = time.monotonic()
        child, self._child = self._child, None
        if child is None or child.has_ended:
            child = await ChildProcess.start("plan")
        try:
            async with asyncio.timeout(request.budget_s + GRACE_S):
                plan = await child.call(solve_plan, request)
        except TimeoutError:
            reason = f"{request.policy} had no answer after {request.budget_s + GRACE_S:.0f} s and was ended"
        except ChildDied as error:
            reason = f"{request.policy} ended with {error.detail} and no plan"
        else:
            self._child = child
            return plan
        finally:
            if self._child is not child:
                await child.kill()
        return fallback_plan(request, reason, time.monotonic() - started)

    async def aclose(self) -> None:
        if self._child is not None:
            await self._child.kill()


async def solve_in_child(request: PlanRequest) -> RadioPlan:
    """Compute the plan in a `PlanProcess` of its own. Raises Refused."""
    async with contextlib.aclosing(PlanProcess()) as process:
        return await process.solve(request)


class Planner:
    """Computes a plan on request and publishes each server's shares."""

    def __init__(
        self, bus: Bus, solve: Solve, *, own: str | None = None, now_ms: Callable[[], int] | None = None
    ) -> None:
        """`own` lists the user-defined policies that requests may name; None allows any.

        The format is that of the scenario setting `fleet.allocation`: PAPER:module:object, where PAPER names a problem
        such as `tcr`. Running such a policy imports its module, so a service must take the allowed names from its
        operator, not from a request.
        """
        self._bus = bus
        self._solve = solve
        self._allowed = own
        self._now_ms = now_ms or (lambda: time.time_ns() // 1_000_000)
        self._busy = asyncio.Lock()
        self.plans = 0
        self.fallbacks = 0
        self.last: RadioPlan | None = None

    async def plan(self, request: PlanRequest) -> RadioPlan:
        """Compute a plan, publish its shares to the servers, and return it.

        Raises Refused for an invalid request, and TooMany while another plan is being computed. If the bus is
        unavailable, the servers not yet reached keep their old shares, and the plan's `untold` field gives the error.
        """
        user_defined = request.policy.count(":") > 1  # PAPER:module:object
        if user_defined and self._allowed is not None and request.policy not in split_policies(self._allowed):
            raise Refused(
                f"{request.policy} is a user's policy that this allocator was not started for",
                field="policy",
                fix="start it with a scenario whose fleet.allocation names the policy",
            )
        if self._busy.locked():
            raise TooMany("another plan is being made", retry_after_s=1, field="plan")
        async with self._busy:
            plan = await self._solve(request)
            self.plans += 1
            self.fallbacks += bool(plan.fallback)
            now = self._now_ms()
            try:
                await self._publish_shares(request, plan, now)
            except Unavailable as error:
                plan = msgspec.structs.replace(plan, untold=error.detail)
            else:
                decision = await asyncio.to_thread(describe_plan, request, plan, self.plans, now)
                with contextlib.suppress(Unavailable):  # the plan is in force all the same
                    await self._bus.publish(DECISIONS_TOPIC, msgspec.json.encode(decision))
            self.last = plan
        return plan

    async def _publish_shares(self, request: PlanRequest, plan: RadioPlan, now: int) -> None:
        until = now + int(1000 * request.valid_s)
        for server in request.servers:
            # The bus carries an address as bytes, without its prefix 0x.
            shares = tuple(Share(bytes.fromhex(share.ue[2:]), share.speed) for share in plan.at(server.id))
            await self._bus.publish(shares_topic(server.id), encode(Shares(server.id, now, until, shares)))
