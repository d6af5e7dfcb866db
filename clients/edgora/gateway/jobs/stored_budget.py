"""A gateway's spending limit, which no restart renews."""

from contextlib import suppress

from edgora.client import Budget, Journal
from edgora.client.tools import DiskFull
from edgora.gateway.jobs.store import Store
from edgora.wire.market.transactions import Offer


class StoredBudget(Budget):
    """Each task is in the store from before it is signed until its cost is known, and then that cost is.

    The ledger tells what the tasks of a killed gateway have cost, as it does for those that nobody waits for.
    """

    def __init__(self, limit: int, store: Store, journal: Journal | None) -> None:
        """`journal` is that of the earlier gateways, if it is still there."""
        super().__init__(limit)
        self._store = store
        self._settled: list[bytes] = []
        """The tasks that count in `spent`, and that the store still has as held."""
        self.spent, held = store.spending()
        for task, offer, fee in held:
            if journal is not None and journal.task(task) is None:  # no signature leaves before it is in the journal
                self._settled.append(task)
            else:
                self.adopt(task, offer, fee)
        if self._settled:
            self._save()

    def hold(self, task: bytes, offer: Offer, fee: int) -> None:
        """Raises DiskFull too."""
        is_new = task not in self._holds
        super().hold(task, offer, fee)
        if is_new:
            try:
                self._store.save_hold(task, offer, fee)
            except DiskFull:
                super().settle(task, 0)
                raise

    def settle(self, task: bytes, amount: int) -> None:
        super().settle(task, amount)
        self._settled.append(task)
        self._save()

    def settle_fee(self, task: bytes, fee: int | None) -> None:
        super().settle_fee(task, fee)
        self._save()

    def _save(self) -> None:
        with suppress(DiskFull):  # the store then has the tasks' highest costs, until the next write
            self._store.save_spent(self.spent, self._settled)
            self._settled.clear()
