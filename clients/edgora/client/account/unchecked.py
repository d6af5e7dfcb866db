"""The results that a client has handed out on one server's word. `client.tasks.lies` looks for their lost audits."""

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field

from edgora.client.keys.trust import Untrusted
from edgora.wire.market.transactions import Offer, OfferFlag

_MOST = 50_000
"""Minutes of results at the platform's highest rate. An audit usually ends within seconds."""


@dataclass(slots=True)
class UncheckedResults:
    """Times are Unix milliseconds."""

    delivered_ms: OrderedDict[bytes, int] = field(default_factory=OrderedDict)
    """By task, oldest first."""
    looked_ms: int = 0
    is_kept: bool = True
    """False for a simulated device, which checks its results itself."""
    on_lie: Callable[[bytes, Untrusted], None] | None = None
    """For a client that works for many callers: it hears of each false task or segment, and no other task raises."""

    def note(self, task: bytes, offer: Offer, now_ms: int) -> None:
        """Keep a delivered task if a later audit can disprove it. A channel watches its own."""
        if (
            self.is_kept
            and offer.flags & (OfferFlag.AUDITABLE | OfferFlag.VERIFY | OfferFlag.CHANNEL) == OfferFlag.AUDITABLE
        ):
            self.looked_ms = self.looked_ms if self.delivered_ms else now_ms
            self.delivered_ms.setdefault(task, now_ms)
            if len(self.delivered_ms) > _MOST:
                self.delivered_ms.popitem(last=False)

    def forget_before(self, time_ms: int) -> None:
        while next(iter(self.delivered_ms.values()), time_ms) < time_ms:
            self.delivered_ms.popitem(last=False)
