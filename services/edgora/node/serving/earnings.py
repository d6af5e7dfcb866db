"""Says whether this server sells and is paid, and why not (docs/reference/troubles.md).

The verdict comes from the outcome on the ledger: a live advert, tasks that are taken, batches that are paid. The duties
only supply the cause, so a cause that nobody has foreseen is reported too.
"""

from collections.abc import Sequence

from edgora.market.hindrances import why_last_now
from edgora.market.model.records import Server
from edgora.market.payments.restarts import unknown_batch
from edgora.market.tasks import debts
from edgora.market.tasks.absence import is_unreached
from edgora.market.tasks.fine_limits import pause_ends_ms
from edgora.market.tasks.permits import why_barred
from edgora.node.chain.gas_meter import GasMeter
from edgora.node.chain.gas_money import GasMoney
from edgora.node.chain.parts import ChainParts
from edgora.node.data.directory import Directory
from edgora.node.duties.adverts import Adverts
from edgora.node.host.machine import Machine
from edgora.node.view.engines import engine_trouble
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.wire.market.events import ServerNotLive
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.transactions import Reason
from edgora.wire.reasons import reason_trouble
from edgora.wire.tasks.runtimes import CLASSIC
from edgora.wire.troubles import Trouble

_LEDGER_MS = 30_000
"""A healthy ledger takes an advert, or a quorum's reports of the chain, well within this time."""
_PAYMENT_MS = 120_000
"""The time for a batch to be certified and mined, with some validators missing their turns."""
_USUAL_PAYMENT_MS = 20_000
"""The same on a chain that mines at once. A slower chain gets its time to finality on top."""
_MAX_FAILURES = 3
"""So many failures without a finished task between them are no accident."""
_FAILURE_MS = 600_000
"""A run of failures is forgotten this long after the last one."""


class Earnings:
    """The judge of one server's sales and pay, for /v1/status and the gauges. It holds for non-validators too."""

    def __init__(
        self, member: Member, adverts: Adverts, chain: ChainParts, directory: Directory, machine: Machine
    ) -> None:
        self._member, self._adverts, self._chain = member, adverts, chain
        self._directory, self._machine = directory, machine
        self._failures: Sequence[Reason] = ()
        """Why the ledger took this server off the market, the last few times since it finished a task."""
        self._failed_ms = self._done = 0
        self._asked_ms: int | None = None
        """Since when some validator has reported the chain's head without a quorum joining it."""
        member.follower.listen(self._observe_block)

    def _observe_block(self, applied: AppliedBlock) -> None:
        server, now = self._member.own_record, applied.stored.block.header.time_ms
        if server is not None and (server.done != self._done or now - self._failed_ms > _FAILURE_MS):
            self._done, self._failures = server.done, ()
        for item in applied.events:
            if isinstance(item.event, ServerNotLive) and item.event.server == self._member.index:
                self._failures, self._failed_ms = (*self._failures, item.event.reason)[-_MAX_FAILURES:], now
        self._asked_ms = (self._asked_ms or now) if self._lacks_heads(now) else None

    def _lacks_heads(self, now: int) -> bool:
        """Whether a recent report of the chain's head lacks a quorum. On an idle market nobody reports."""
        market = self._member.market
        return not self._member.follower.chain_seen(now) and any(
            now - head.filed_ms < market.params.margin_ms // 4 for head in market.heads().values()
        )

    # ---- sales

    @property
    def is_meant_to_sell(self) -> bool:
        """False if the operator has chosen to sell nothing, to stop the node, or to leave."""
        server = self._member.own_record
        has_left = server is not None and server.leaving and not self._is_convicted(server)
        return self._adverts.is_meant_to_sell and not has_left

    def _is_convicted(self, server: Server) -> bool:
        return server.signer in self._member.market.execution.state.convictions

    def sales_trouble(self, *, isolation: str = "") -> Trouble | None:
        """Return why this server gets no tasks or cannot do them, or None if it sells or is not meant to.

        `isolation` is as for `pay_trouble`.
        """
        if not self.is_meant_to_sell:
            return None
        server, now = self._member.own_record, self._member.ledger_ms()
        if server is None or not server.registered:
            cause = self._chain_trouble() or self._chain.registration.progress
            fix = "a registration counts once its block is final. If this lasts, run `edgora doctor` on the validators"
            return cause.leading_to("the ledger does not know its registration", fix)
        return (
            self._chain.ending.notice
            or self._exclusion(server)
            or self._advert_trouble(server, now)
            or self._refusal_of_tasks(now, isolation)
            or self._reach_trouble(server)
            or self._work_trouble(now)
        )

    def standing_trouble(self) -> Trouble | None:
        """Return why this server comes last for new tasks, or None."""
        reason = why_last_now(self._member.market.execution, self._member.index, self._member.ledger_ms())
        return reason_trouble(reason) if reason else None

    def _exclusion(self, server: Server) -> Trouble | None:
        member, market = self._member, self._member.market
        if self._is_convicted(server):
            return Trouble("it is convicted of signing two conflicting votes", "replace it by a server with new keys")
        if code := why_barred(market.execution, server.id):
            return reason_trouble(Reason(code))
        if (until_ms := pause_ends_ms(market.execution, server.id)) > member.ledger_ms():
            return reason_trouble(Reason("FINED_OUT", "", (until_ms,)))
        if debts.owes(market.execution, server.id):
            return Trouble(
                "it owes its auditors an input or a result, and gets no work until they have it",
                "keep it running, and open its ports to the other servers",
            )
        # Without an installed runtime it still sells the built-in ones.
        if market.engines().get(CLASSIC) != member.engines[CLASSIC]:
            return engine_trouble(member)
        return None

    def _advert_trouble(self, server: Server, now: int) -> Trouble | None:
        adverts = self._adverts
        if reason := adverts.withheld():
            return reason.leading_to("it has withdrawn its advert", "it sells again when that is mended")
        if adverts.sent_ms is not None and now - adverts.sent_ms > _LEDGER_MS:
            waited_s = (now - adverts.sent_ms) // 1000
            cause = f"the ledger has not ordered its advert for {waited_s} s"
            return Trouble(cause, "`edgora status` says what it waits for")
        is_coming_back = not server.fit and now - self._failed_ms < _LEDGER_MS  # a failure only costs a new advert
        if server.is_live(now) or is_coming_back:
            return None
        if adverts.refusal:
            return adverts.refusal.leading_to("the ledger refuses its advert", "check its clock and [advert] settings")
        return Trouble(f"it has no live advert: {adverts.says}", "if this lasts, look into its log")

    def _refusal_of_tasks(self, now: int, isolation: str) -> Trouble | None:
        if restart_trouble := self._restart_trouble():
            return restart_trouble
        if self._asked_ms is not None and now - self._asked_ms > _LEDGER_MS and self._lacks_heads(now):
            cause = self._chain_trouble() or Trouble("too few validators see the chain")
            return cause.leading_to("the ledger refuses tasks", "run `edgora doctor` on each validator")
        if waited_ms := self._overdue_task_ms(now):
            return self._unpaid(
                f"the ledger refuses tasks, because one has been unpaid for {waited_ms // 1000} s", isolation
            )
        return None

    def _restart_trouble(self) -> Trouble | None:
        execution = self._member.market.execution
        if (restart := execution.state.restart) is None:
            return None
        outcome = "the ledger has restarted, and refuses tasks"
        if (batch_id := unknown_batch(execution, restart)) is not None:
            fix = "if that lasts, the batch is of dropped blocks: run `edgora consortium end`"
            return Trouble(f"{outcome}: the contract has paid batch {batch_id}, which the ledger has not closed", fix)
        cause = self._chain_trouble() or Trouble(f"the contract does not have its epoch {restart.epoch} yet")
        return cause.leading_to(outcome, "that takes two final blocks of the chain")

    def _reach_trouble(self, server: Server) -> Trouble | None:
        execution, document = self._member.market.execution, self._directory.get(server.id)
        if document is None or document.endpoint != self._directory.newest_own_document().endpoint:
            outcome = "the ledger has other keys or another address for it"
            return self._chain.registration.progress.leading_to(outcome, "a change counts once its block is final")
        if is_unreached(execution, server.id):
            return Trouble(
                f"the validators get no answer at {document.endpoint}, so tasks go to others",
                "open that port, or announce a new address with `edgora keys move`",
            )
        return None

    def _work_trouble(self, now: int) -> Trouble | None:
        terms, machine = self._member.market.terms(self._member.index), self._machine
        if terms is not None and terms.cores > machine.millicores:
            stated, real = terms.cores / WHOLE_CORE, machine.millicores / WHOLE_CORE
            return Trouble(
                f"it states {stated:g} cores and has {real:g}, so its tasks end late and unpaid",
                f"set advert.cores to at most {real:g}, or leave it out",
            )
        if terms is not None and terms.memory_mib > (real_mib := machine.memory_bytes // 2**20):
            return Trouble(
                f"it states {terms.memory_mib:,} MiB of memory and has {real_mib:,}, so its tasks fail",
                "lower advert.memory, or leave it out",
            )
        if len(self._failures) == _MAX_FAILURES and now - self._failed_ms <= _FAILURE_MS:
            outcome = f"it has failed {_MAX_FAILURES} times in a row"
            return reason_trouble(self._failures[-1]).leading_to(outcome, "look into its log, and at its host's load")
        return None

    # ---- pay

    def pay_trouble(self, *, is_early: bool = False, isolation: str = "") -> Trouble | None:
        """Return why finished work is not paid, or None. Batches are paid in order, so one stuck batch stops all pay.

        With `is_early`, a batch counts as soon as it takes unusually long. `isolation` says why this node's copy of
        the ledger stands still, if that is so. Nothing is paid then, whatever the chain does.
        """
        if self._chain.review.trouble:
            return self._chain.review.trouble
        member, now = self._member, self._member.ledger_ms()
        params, batch = member.market.params, member.market.execution.state.batch
        lag_ms = 1000 * self._chain.facts.lag_s
        if lag_ms > min(params.margin_ms, self._max_wait_ms):
            return Trouble(
                f"the chain takes {lag_ms // 1000} s to make a block final, too long for market.margin_ms = "
                f"{params.margin_ms}, so tasks are refused or go unpaid",
                "if that is usual for this chain, set EDGORA_CONFIRMATIONS on all nodes to fewer blocks, "
                "or found a consortium with a longer margin",
            )
        cheaper_gas_ms = params.margin_ms // 2 if params.gas_price else 0  # `Settle` may wait so long on purpose
        payment_ms = min(_PAYMENT_MS, _USUAL_PAYMENT_MS + lag_ms) if is_early else _PAYMENT_MS
        if batch is not None and now - batch.frozen_ms > cheaper_gas_ms + payment_ms + lag_ms:
            return self._unpaid(f"batch {batch.id} has been unpaid for {(now - batch.frozen_ms) // 1000} s", isolation)
        if waited_ms := self._overdue_task_ms(now):
            return self._unpaid(f"a finished task has been unpaid for {waited_ms // 1000} s", isolation)
        return None

    @property
    def _max_wait_ms(self) -> int:
        """How long a finished task may wait for a batch before the ledger refuses new ones (SETTLEMENT_BEHIND)."""
        params = self._member.market.params
        return params.margin_ms // 2 + params.batch_ms

    def _overdue_task_ms(self, now: int) -> int:
        """Return how long the oldest finished task has waited for a batch if that is too long, and otherwise 0."""
        oldest_ms = self._member.market.execution.state.finals.next_ms()
        return now - oldest_ms if oldest_ms is not None and now - oldest_ms > self._max_wait_ms else 0

    def _unpaid(self, outcome: str, isolation: str) -> Trouble | None:
        if isolation:
            return Trouble(f"as far as this node knows, {outcome}: {isolation}", "mend its links to the validators")
        known = (duty.trouble for duty in self._chain.duties if isinstance(duty, GasMeter | GasMoney))
        cause = self._chain_trouble() or next(filter(None, known), self._chain.settle.progress)
        return cause.leading_to(outcome, "run `edgora doctor` on each validator")

    def _chain_trouble(self) -> Trouble | None:
        facts = self._chain.facts
        return facts.distrust or facts.unseen
