"""The market's load and invariants under every version of the rules, since a stored ledger must replay under each."""

from edgora.lab.protocol_sim.market.fleet import Fleet
from edgora.lab.protocol_sim.market.invariants import Watch
from edgora.lab.protocol_sim.market.load import MarketLoad


class _ShortFormsFleet(Fleet):
    """Without long forms, servers state no terms, never fail and cast no votes, and all offers are short."""

    def advance(self, now_ms, elapsed_ms):
        pass

    def is_advertised(self, market, server):
        return True

    def long_offer(self, ue, offer):
        return offer

    def advert(self, seller, paced):
        return paced

    def votes(self, market, seller, now_ms):
        return ()


class AnyVersionLoad(MarketLoad):
    def __init__(self, consortium, seed, **options):
        super().__init__(consortium, seed, **options)
        self._fleets = {True: self._fleet, False: _ShortFormsFleet(consortium, seed, self.liars)}
        self._has_long_forms = False

    def orders(self, market, now_ms):
        self._has_long_forms = market.rules.long_forms
        self._fleet = self._fleets[self._has_long_forms]
        return super().orders(market, now_ms)

    def _cancels_a_run(self):
        return self._has_long_forms and super()._cancels_a_run()


class AnyVersionWatch(Watch):
    def observe(self, txs, applied):
        violations, market = super().observe(txs, applied), self._market
        waiting = sum(bool(entry.line) for entry in market.queue())
        if not market.rules.large_batches and market.batch() is None and waiting >= 100:
            violations.append(f"J6: {waiting} ended tasks wait and no batch is frozen")
        return violations

    def _fine_bounds(self, deterrent):
        rules, audit_pay = self._market.rules, self._market.params.audit_pay
        if rules.fines_follow_asks:
            return super()._fine_bounds(deterrent)
        fine = max(audit_pay, deterrent) if rules.deterrent_fines else audit_pay
        return fine, fine, 0
