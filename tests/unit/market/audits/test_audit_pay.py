"""Auditors of sampled results are paid out of their executors' earnings, and users pay what they did before."""

from collections import Counter

import pytest
from msgspec.structs import replace

from edgora.wire.chain.settlement import decode_payload, line_amount, split
from edgora.wire.market.events import TaskFinal
from edgora.wire.market.transactions import OfferFlag, TaskState
from unit.market.cores import CORES_PARAMS, Cores, M

FUEL = 600 * M
PRICE = 100 * FUEL


class Sampled(Cores):
    """Server 0 runs every task. `earned` is what the contract has credited to each server."""

    def __init__(self, audit_bps=500, auditors=1, servers=4):
        super().__init__(replace(CORES_PARAMS, audit_bps=audit_bps), servers, auditors=auditors)
        self.earned = Counter()

    def filed(self, **fields):
        self.start(**fields)
        self.ends(fuel_used=FUEL)

    def audited(self):
        """Run tasks until one is drawn for an audit. Return how many were spared."""
        for spared in range(400):
            self.filed()
            self.draw(self.id)
            if self.auditors(self.id):
                return spared
            self.paid()
        raise AssertionError("no result is audited")

    def paid(self):
        """Settle the newest task, and return what its user pays."""
        self.run_until(lambda: self.market.batch() is not None)
        payload = decode_payload(self.market.batch().record.payload, len(self.consortium.sellers))
        for line in (line for section in payload.sections for line in section.lines):
            fee, pay = split(line_amount(line), self.market.params.lambda_bps)
            self.earned[payload.servers[line.receiver].id] += fee
            self.earned[payload.servers[line.executor].id] += pay
        return self.bill()


def test_a_proven_audit_earns_nearly_as_much_as_a_run_and_the_user_pays_one_run():
    w = Sampled()
    spared = w.audited()
    auditor = w.confirm(fuel_used=FUEL)
    assert w.paid() == PRICE
    # A task is run 1.05 times on average. The source keeps its tenth of all lines.
    assert w.earned[auditor] == pytest.approx(0.9 * PRICE / 1.05, rel=1e-5)
    assert w.earned[0] + w.earned[auditor] == (spared + 1) * PRICE


def test_under_version_4_an_audit_earns_nothing():
    w = Sampled(audit_bps=10_000)
    w.version = 4
    w.audited()
    w.confirm(fuel_used=FUEL)
    assert (w.paid(), +w.earned) == (PRICE, {0: PRICE})


def test_who_skips_an_audit_earns_nothing_and_who_steps_in_is_paid():
    w = Sampled(audit_bps=10_000)
    w.audited()
    (lazy,) = w.auditors(w.id)
    w.run_until(lambda: w.task(w.id).audit.number == 2)
    diligent = w.confirm(fuel_used=FUEL)
    w.paid()
    assert (w.earned[lazy], w.earned[diligent]) == (0, 0.9 * PRICE / 2)


@pytest.mark.parametrize(("servers", "auditors"), [(4, 1), (7, 2)])
def test_where_every_result_is_audited_all_runs_are_paid_alike(servers, auditors):
    w = Sampled(10_000, auditors, servers)
    w.audited()
    agreeing = [w.confirm(fuel_used=FUEL) for _ in range(auditors)]
    w.paid()
    each = 0.9 * PRICE / (1 + auditors)
    assert [w.earned[0] - PRICE // 10, *(w.earned[server] for server in agreeing)] == [each] * (1 + auditors)


def test_what_one_task_cannot_pay_comes_out_of_the_executors_next_ones():
    w = Sampled(auditors=2, servers=7)
    w.audited()
    agreeing = [w.confirm(fuel_used=FUEL) for _ in range(2)]
    w.paid()
    assert [w.earned[server] for server in agreeing] == [0.9 * PRICE / 2] * 2
    w.filed(flags=0)  # it is not audited
    assert w.paid() == PRICE
    assert [w.earned[server] for server in agreeing] == [pytest.approx(0.9 * PRICE / 1.1, rel=1e-5)] * 2
    assert max(w.market.audit_debts(0).values()) < 1_000 * 100, "less than the contract's smallest amount is left"


def test_no_server_pays_for_the_audits_of_another():
    """So a server gains nothing by ordering dear tasks from itself, for its friend to audit."""
    w = Sampled(auditors=2, servers=7)
    w.audited()
    for _ in range(2):
        w.confirm(fuel_used=FUEL)
    w.paid()
    before = w.earned[3]
    w.filed(source=3, flags=0)
    w.paid()
    assert w.earned[3] - before == PRICE
    assert w.market.audit_debts(0)


def test_a_witness_that_misses_its_draw_pays_for_the_audit_but_not_at_any_price():
    w = Sampled()
    w.filed(fine_price=10_000)
    witness = w.task(w.id).audit.witness
    w.run_until(lambda: bool(w.auditors(w.id)))
    auditor = w.confirm(fuel_used=FUEL)
    assert (w.paid(), +w.earned) == (100 * PRICE, {0: 100 * PRICE})
    assert w.market.audit_debts(witness) == {auditor: pytest.approx(2 * 50 * FUEL / 1.05)}  # its ask is 50


def test_an_audit_that_the_user_pays_for_is_not_paid_twice():
    w = Sampled(audit_bps=10_000)
    w.filed(flags=OfferFlag.AUDITABLE | OfferFlag.VERIFY)
    auditor = w.confirm(fuel_used=FUEL)
    assert (w.paid(), +w.earned) == (2 * PRICE, {0: PRICE, auditor: PRICE})


def test_those_that_convict_the_liar_of_a_long_run_get_the_price_of_their_runs():
    w = Sampled(audit_bps=10_000, auditors=2)
    w.start(fuel_limit=100_000 * M, run_ms=100_000)
    w.ends(fuel_used=100_000 * M, output=b"made up")
    w.draw(w.id)
    convicting = [w.confirm(fuel_used=100_000 * M) for _ in range(2)]
    price = 100 * 100_000 * M
    assert w.state() == TaskState.DISPUTED
    assert w.penalties() == [*((0, server, price) for server in sorted(convicting)), (0, None, 2 * price)]
    assert not any(isinstance(event, TaskFinal) for event in w.events)
