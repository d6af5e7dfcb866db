"""Says why a server gets no work, or only what the others leave (market.md 7)."""

from copy import copy

from edgora.market.model.execution import Execution
from edgora.market.model.records import Server
from edgora.market.tasks.absence import is_unreached
from edgora.market.tasks.ending import ends_ms
from edgora.market.tasks.fine_limits import pause_ends_ms
from edgora.market.tasks.permits import why_barred
from edgora.market.tasks.standing import why_last
from edgora.wire.market.terms import TOKEN_CAPACITY
from edgora.wire.market.transactions import Reason


def hindrance(execution: Execution, server: Server, now_ms: int) -> Reason | None:
    """The weightiest reason, if any. `now_ms` is the reader's time, because that of an idle ledger stands still."""
    if 0 < ends_ms(execution) <= now_ms:
        return Reason("ENDS", "", (ends_ms(execution) // 1000,))
    if not server.registered or server.leaving:
        return Reason("NOT_BONDED")
    if code := why_barred(execution, server.id):
        return Reason(code)
    if (until_ms := pause_ends_ms(execution, server.id)) > now_ms:
        return Reason("FINED_OUT", "", (until_ms,))
    if server.advert is None or server.advert.capacity <= TOKEN_CAPACITY:
        return Reason("WITHDRAWN" if server.advert else "NO_ADVERT")
    if server.advert.until_ms <= now_ms:
        return Reason("ADVERT_EXPIRED", "", (server.advert.until_ms,))
    return why_last_now(execution, server.id, now_ms) if server.fit else Reason("ADVERT_AWAITED")


def why_last_now(execution: Execution, server: int, now_ms: int) -> Reason | None:
    """Why a block at `now_ms` would put the server last."""
    later = copy(execution)  # shares the state
    later.now_ms = max(now_ms, execution.now_ms)
    return why_last(later, server) or (Reason("LAST_UNREACHED") if is_unreached(later, server) else None)
