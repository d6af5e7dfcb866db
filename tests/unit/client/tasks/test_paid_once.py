"""An offer that was refused is replaced by another one. The ledger executes one of them at most, whatever nodes say."""

from dataclasses import replace
from typing import Any

import msgspec
import pytest

from edgora.client.account.quoting import quote
from edgora.client.account.session import Session
from edgora.client.keys.trust import hex0x, offer_of
from edgora.client.network.steps import Http
from edgora.client.tasks.flow import submit
from edgora.wire import rest
from edgora.wire.errors import Refused, RuleRefused
from unit.client.account.test_quote import INFO, WALLET, asker
from unit.client.account.test_session import problem
from unit.client.certified import WORLD
from unit.client.honest import NODES, Platform
from unit.client.network.test_one_bad_node import SPIN
from unit.client.scripted import play


class Ledger(Platform):
    """Executes the next number of a lane only, and uses it up whatever the outcome."""

    def __init__(self) -> None:
        super().__init__()
        self.executed: dict[int, tuple[str, str]] = {}
        """By number: the task, and the rule that refused it."""
        self.refuses = self.lies = ""
        """The rule that refuses the next task; what nodes say of the next one, though it is executed."""

    def __call__(self, step: Http) -> Any:
        answer = super().__call__(step)
        if isinstance(answer, rest.Account):
            return replace(answer, lanes=self._lanes())
        if isinstance(answer, rest.StoredInput):
            return replace(answer, account=replace(answer.account, lanes=self._lanes()))
        return self._order(step, answer) if step.method == "POST" else answer

    def _lanes(self) -> list[rest.Lane]:
        return [rest.Lane(lane=0, next_seq=len(self.executed))]

    def _order(self, step: Http, accepted: Any) -> Any:
        sent = msgspec.json.decode(step.body or b"", type=rest.TaskSubmission)
        task = hex0x(offer_of(sent.offer).digest(WORLD.genesis.market_domain()))
        if sent.seq == len(self.executed):
            self.executed[sent.seq], self.refuses = (task, self.refuses), ""
        name, rule = self.executed.get(sent.seq, ("", "SEQ_GAP"))
        rule = rule if name == task else rule if not name else "DUPLICATE"
        if self.lies and name == task:
            rule = self.lies
        return problem(422, "rule_refused", rule=rule) if rule else accepted


@pytest.mark.parametrize("refused", [True, False], ids=["refused", "executed, and nodes lie"])
def test_a_task_is_ordered_once_though_its_offer_was_outdated(refused: bool) -> None:
    ledger, session = Ledger(), Session(list(NODES), WALLET)
    first = play(submit(session, SPIN), ledger, 1_000)
    if refused:
        ledger.refuses = "PRICE_TOO_LOW"
    else:
        ledger.lies = "PRICE_TOO_LOW"

    def nodes(step: Http) -> Any:
        if step.method == "PUT" and len(ledger.executed) > 1:
            ledger.lies = ""  # they lied once
        return ledger(step)

    second = play(submit(session, SPIN), nodes, first.clock_ms).value()
    ordered = [task for task, rule in ledger.executed.values() if not rule]
    assert ordered == [hex0x(first.value().task), hex0x(second.task)]


def test_a_second_process_with_the_same_key_has_its_turn() -> None:
    """Its transaction waits in the pool, and has the number that ours would have."""
    ledger, session = Ledger(), Session(list(NODES), WALLET)
    theirs = 12

    def nodes(step: Http) -> Any:
        nonlocal theirs
        if step.method == "POST" and theirs:
            theirs -= 1
            return problem(409, "conflict", field="seq")
        return ledger(step)

    ticket = play(submit(session, SPIN), nodes, 1_000).value()
    assert ledger.executed == {0: (hex0x(ticket.task), "")}


def test_nothing_is_locked_for_a_task_that_ends_before_the_lock_counts() -> None:
    """On Ethereum a block is final after a quarter of an hour."""

    def nodes(step: Http) -> Any:
        return slow if step.url.endswith("/v1/info") else platform(step)

    platform, slow = Platform(), replace(INFO, chain_lag_s=900)
    with pytest.raises(Refused, match="a lock counts after 900 s") as refused:
        play(submit(Session(list(NODES), WALLET), replace(SPIN, lock=True)), nodes, 1_000).value()
    assert refused.value.field == "lock"


def test_nothing_is_locked_where_a_lock_cannot_pay_for_gas() -> None:
    """The quote that the user has seen was one for a voucher."""
    session = asker(*NODES, gas_price=1_000)
    agreed = play(quote(session, SPIN), Platform(), 1_000).value()
    with pytest.raises(RuleRefused) as refused:
        play(submit(session, replace(SPIN, lock=True), agreed), Platform(), 1_000).value()
    assert refused.value.rule == "LOCK_UNPRICED"


@pytest.mark.parametrize("patience_ms", [60_000, 0])
def test_a_submission_waits_while_payments_are_behind(patience_ms: int) -> None:
    ledger = Ledger()
    ledger.refuses = "SETTLEMENT_BEHIND"
    seen = play(submit(Session(list(NODES), WALLET), SPIN, patience_ms=patience_ms), ledger, 1_000)
    assert [rule for _, rule in ledger.executed.values()] == ["SETTLEMENT_BEHIND", ""][: 2 if patience_ms else 1]
    assert (seen.error is None) == any("caught up" in sentence for sentence in seen.told) == bool(patience_ms)


def test_a_submission_that_grows_too_old_while_payments_are_behind_names_them() -> None:
    class Behind(Ledger):
        @property
        def refuses(self) -> str:
            return "DEADLINE_TOO_SOON" if self.executed else "SETTLEMENT_BEHIND"

        @refuses.setter
        def refuses(self, _: str) -> None:
            pass

    seen = play(submit(Session(list(NODES), WALLET), SPIN), Behind(), 1_000)
    assert (seen.error.rule, seen.error.detail.startswith("the task grew too old")) == ("DEADLINE_TOO_SOON", True)
