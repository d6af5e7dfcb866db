"""The health of this node: /v1/status, /readyz and gauges for /metrics (ledger.md 18, market.md 7).

A node has two halves. The consensus process orders blocks; the API process, where this code runs, follows them.
"""

from collections.abc import Callable, Iterator, Sequence

from edgora.foundation.container_advice import adapted
from edgora.market.reasons import reason_sentence
from edgora.node.chain.facts import ChainFacts
from edgora.node.chain.gas_meter import GasMeter
from edgora.node.chain.gas_money import GasMoney
from edgora.node.chain.memory import ChainMemory
from edgora.node.duties.allocator_watch import AllocatorWatch
from edgora.node.duties.duty import Duty
from edgora.node.duties.own_reach import OwnReach
from edgora.node.duties.round_trips import RoundTrips
from edgora.node.serving.earnings import Earnings
from edgora.node.view import resources
from edgora.node.view.engines import engine_trouble
from edgora.node.view.member import Member
from edgora.node.view.queries import alarm_trouble, consensus_sentence
from edgora.ports.consensus import Consensus, ConsensusStatus
from edgora.wire import rest
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import Reason, TaskState
from edgora.wire.rest.tolerance import NOT_VOTING
from edgora.wire.troubles import Trouble, text_of
from edgora.wire.versions import rules_trouble

_STANDSTILLS = {"VIEW_CHANGE": "the validators have no primary", "SYNCING": "it is catching up"}
_PAUSE_MS = 3_000
_CATCH_UP_MS = 20_000
"""After a start or a standstill, batches that have waited get this long to be paid."""


def _isolation(status: ConsensusStatus) -> str:
    """Return why this node's copy of the ledger stands still, as when its peers are gone or refuse it; "" if it goes on."""
    others = [voter for voter in status.voters if voter.index != status.own_index]
    if status.waiting != "NO_QUORUM" and (not others or any(voter.connected for voter in others)):
        return _STANDSTILLS.get(status.waiting, "")
    problems = [f"{voter.index}: {voter.problem}" for voter in others if voter.problem and not voter.connected]
    return ", ".join(["it reaches too few validators", *problems])


def _is_brief(status: ConsensusStatus) -> bool:
    """Whether the ledger has only paused, as it does now and then under load."""
    return status.waiting in _STANDSTILLS and status.waiting_since_ms < _PAUSE_MS


class Health:
    """Combines the status of consensus, of the ledger state and of the duties, the node's background jobs."""

    def __init__(
        self,
        member: Member,
        consensus: Consensus,
        duties: Sequence[Duty],
        running: Callable[[], int],
        earnings: Earnings | None = None,
    ) -> None:
        """`running` returns the number of tasks that this node is working on."""
        self._member, self._consensus, self._duties, self._count_running = member, consensus, duties, running
        self._earnings = earnings
        self._stood_ms = member.clock.now_ms()
        """When this node started, or last found its ledger at a standstill."""

    async def status(self) -> rest.Status:
        """Return the body of /v1/status. Raises Unavailable if the consensus process cannot be reached."""
        status = await self._consensus.status()
        market, follower = self._member.market, self._member.follower
        chain_seen = follower.chain_seen(self._member.clock.now_ms())
        seen_ms = market.chain_seen_ms()
        unseen_text = reason_sentence(Reason("CHAIN_NOT_SEEN_SINCE", "", (seen_ms,) if seen_ms else ()))
        seen_text = "a quorum of validators sees the chain" if chain_seen else unseen_text
        round_ = market.round_state()
        missing_deposits = self._missing_deposits()
        isolation = _isolation(status)
        sales_trouble, pay_trouble = self._earning_troubles(isolation)
        by_field = {
            "chain_unseen": self._chain_unseen(),
            "chain_trouble": self._chain_trouble(),
            "batch_trouble": next((duty.trouble for duty in self._duties if isinstance(duty, GasMeter)), None),
            "gas_trouble": self._gas_trouble(),
            "engine_trouble": engine_trouble(self._member),
            "sales_trouble": sales_trouble,
            "pay_trouble": pay_trouble,
            "standing_trouble": self._earnings.standing_trouble() if self._earnings else None,
            "reach_trouble": next((duty.unreached for duty in self._duties if isinstance(duty, OwnReach)), None),
        }
        is_halted = status.alarm is not None or not follower.has_working_rules
        broken = self._broken(stands_still=is_halted or (bool(isolation) and not _is_brief(status)))
        found = {"alarm": alarm_trouble(status), **by_field, **broken}
        troubles = {name: Trouble(one.cause, adapted(one.fix)) for name, one in found.items() if one}
        return resources.build(
            rest.Status,
            status,
            **{name: text_of(troubles.get(name)) for name in by_field},
            troubles=troubles,
            sentence=consensus_sentence(status),
            server=self._member.index,
            follower_height=follower.height,
            chain_seen=chain_seen,
            chain_sentence=text_of(troubles.get("chain_trouble")) or missing_deposits or seen_text,
            chain_missing=missing_deposits,
            open_tasks=len(market.execution.state.open),
            running=self._count_running(),
            round=None if round_ is None else round_.instance.round,
            duties={duty.name: duty.says for duty in self._duties},
            voters=[resources.build(rest.Voter, voter) for voter in status.voters],
            runtimes=dict(self._member.engines),
            selling=self._earnings is not None and self._earnings.is_meant_to_sell and not sales_trouble,
            broken={part: str(trouble) for part, trouble in broken.items()},
            round_trips_ms=self._round_trips_ms(status),
        )

    def _round_trips_ms(self, status: ConsensusStatus) -> dict[str, float]:
        """A link that has broken since the last measurement has no round trip."""
        measured = next((duty.measured_ms for duty in self._duties if isinstance(duty, RoundTrips)), {})
        cut = {voter.index for voter in status.voters if not voter.connected}
        return {str(server): ms for server, ms in sorted(measured.items()) if server not in cut}

    def _broken(self, *, stands_still: bool) -> dict[str, Trouble]:
        """Return the failing parts. People read this, so it speaks sooner than /readyz and the alerts."""
        silence = next((duty.silence() for duty in self._duties if isinstance(duty, ChainFacts)), None)
        found = {"chain": self._chain_trouble() or self._chain_unseen() or silence}
        now_ms = self._member.clock.now_ms()
        self._stood_ms = now_ms if stands_still else self._stood_ms
        # A ledger that stands still pays nobody, and that is told elsewhere.
        if self._earnings and not found["chain"] and now_ms - self._stood_ms >= _CATCH_UP_MS:
            found["payments"] = self._earnings.pay_trouble(is_early=True)
        for duty in self._duties:
            if isinstance(duty, AllocatorWatch):
                found |= duty.broken()
        return {part: trouble for part, trouble in found.items() if trouble}

    def _earning_troubles(self, isolation: str = "") -> tuple[Trouble | None, Trouble | None]:
        follower = self._member.follower
        if (old_rules := rules_trouble(follower.rules_version, follower.height)) or self._earnings is None:
            return old_rules, None
        return self._earnings.sales_trouble(isolation=isolation), self._earnings.pay_trouble(isolation=isolation)

    def chain_lag_s(self) -> int:
        """Return how long an event of the contract is on the chain before this node attests it."""
        return next((duty.lag_s for duty in self._duties if isinstance(duty, ChainFacts)), 0)

    def _chain_memories(self) -> Iterator[ChainMemory]:
        return (duty.memory for duty in self._duties if isinstance(duty, ChainFacts))

    def _chain_trouble(self) -> Trouble | None:
        return next((duty.distrust for duty in self._duties if isinstance(duty, ChainFacts)), None)

    def _chain_unseen(self) -> Trouble | None:
        return next((duty.unseen for duty in self._duties if isinstance(duty, ChainFacts)), None)

    def _gas_trouble(self) -> Trouble | None:
        return next((duty.trouble for duty in self._duties if isinstance(duty, GasMoney)), None)

    def _missing_deposits(self) -> str:
        """Return a message that lists the deposits still lost to a rollback of the chain, or "" if there are none."""
        return next((memory.fact_log.lost_deposits_message for memory in self._chain_memories()), "")

    def gauges(self) -> dict[str, float]:
        """Return the market and chain gauges for /metrics. Ages run to the later of local and ledger time."""
        market, now = self._member.market, self._member.ledger_ms()
        unpaid_since = [task.ended_ms for task in market.tasks(TaskState.FINAL, TaskState.CERTIFIED)]
        round_ = market.round_state()
        sales_trouble, pay_trouble = self._earning_troubles()
        return {
            "open_tasks": len(market.execution.state.open),
            "round_age_seconds": 0.0 if round_ is None else max(0, now - round_.opened_ms) / 1000,
            "unsettled_receipts": len(unpaid_since),
            "unsettled_age_seconds": max(0, now - min(unpaid_since, default=now)) / 1000,
            "chain_seen": float(self._member.follower.chain_seen(now)),
            "chain_trouble": float(bool(self._chain_trouble())),
            "chain_unseen": float(bool(self._chain_unseen())),
            "gas_trouble": float(bool(self._gas_trouble())),
            "engine_trouble": float(bool(engine_trouble(self._member))),
            "sales_trouble": float(bool(sales_trouble)),
            "pay_trouble": float(bool(pay_trouble)),
        }

    async def why_not_voting(self) -> str:
        """Return why this node is no part of a quorum, or "" if it votes."""
        try:
            status = await self._consensus.status()
        except Unavailable as error:
            return f"the consensus process is away: {error.detail}"
        is_validator = any(voter.index == self._member.index for voter in status.voters)
        cause = NOT_VOTING.get(status.waiting, "") if is_validator else "is not a validator"
        return cause and f"this node {cause}"

    async def ready(self) -> rest.Health:
        """Return the body of /readyz.

        The node is ready if it has an active view, no alarm and a connected quorum, is not syncing, sees and trusts
        the chain, and the API process lags by at most one consensus window of blocks. Another engine than the consortium's
        is only mentioned: the node still votes and answers, and nodes that move to a new engine one by one wait for
        each other's readiness.
        """
        try:
            status = await self._consensus.status()
        except Unavailable as error:
            return rest.Health(ok=False, detail=f"the consensus process is away: {error.detail}")
        height = self._member.follower.height
        behind = status.committed_height - height
        if status.alarm is not None:
            return rest.Health(ok=False, detail=f"alarm: {status.alarm}")
        if not status.view_active:
            return rest.Health(ok=False, detail=consensus_sentence(status))
        if status.waiting in {"SYNCING", "NO_QUORUM"} or behind > self._member.genesis.consensus.window:
            return rest.Health(ok=False, detail=f"{behind} blocks behind; {consensus_sentence(status)}")
        if unseen := self._chain_trouble() or self._chain_unseen():
            return rest.Health(ok=False, detail=f"the chain is not seen: {unseen}")
        trouble = engine_trouble(self._member)
        return rest.Health(ok=True, detail=f"height {height}; {trouble}" if trouble else f"height {height}")
