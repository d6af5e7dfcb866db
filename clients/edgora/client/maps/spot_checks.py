"""Has a share of a client's native results verified after they were filed (docs/functions.md).

No audit samples native results, so a server could make them up without risk. A spot check repeats the very same input
as a verified task. Its server cannot tell which calls will be repeated, because the draw stays with the client.
"""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from numbers import Real
from typing import NamedTuple

from edgora.client.account.orders import Order, Quote, compute_quote
from edgora.client.account.session import CACHE_TTL_MS, Session
from edgora.client.files import LocalFile
from edgora.client.keys.trust import hex0x
from edgora.client.network.steps import Entropy, Flow, Tell
from edgora.client.tasks.delivery import Delivery
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.runtimes import kind_of

__all__ = ["SpotCheck", "checked_share", "draw_check", "is_checkable", "judge", "warn"]

_log = logging.getLogger("edgora.runtime")
_ENDED = frozenset((ResultCode.OK, ResultCode.TRAP))
"""The codes of a run that has come to its own end. Whether it meets a limit depends on its server."""
_DRAW_BYTES = 6


class SpotCheck(NamedTuple):
    """The verified repeat of one task, ready to be submitted."""

    order: Order
    files: Sequence[LocalFile]
    quote: Quote
    remark: Mapping[str, str]


def checked_share(share: object) -> float:
    """Raises Refused."""
    if isinstance(share, bool) or not isinstance(share, Real) or not 0 <= float(share) <= 1:
        fix = "give the share of native calls to verify, such as 0.1"
        raise Refused(f"spot_checks cannot be {share!r:.60}", field="spot_checks", fix=fix)
    return float(share)


def draw_check(
    session: Session, order: Order, files: Sequence[LocalFile], quote: Quote, remark: Mapping[str, str]
) -> Flow[SpotCheck | None]:
    """Decide whether a task that is about to be submitted will be repeated, and return that repeat."""
    if not session.spot_checks or order.verify or kind_of(order.runtime).is_repeatable:
        return None
    may_go_to_liar = bool(session.outvoted) and (not order.at_source or quote.source in session.outvoted)
    if not may_go_to_liar and int.from_bytes((yield Entropy(_DRAW_BYTES))) >= session.spot_checks * 256**_DRAW_BYTES:
        return None
    # Its source has the files, and is asked for nothing before the first result is filed.
    repeat = replace(order, verify=True, at_source=False, source=quote.source)
    try:
        repeat_quote = yield from compute_quote(session, repeat, CACHE_TTL_MS)
    except EdgoraError as error:
        yield from warn(session, f"a spot check is left out: {error.detail}")
        return None
    return SpotCheck(repeat, files, repeat_quote, {**remark, "reserve": str(repeat_quote.maximum)})


def is_checkable(first: Delivery) -> bool:
    return first.code in _ENDED


def judge(session: Session, first: Delivery, verified: Delivery) -> Flow[None]:
    """Avoid the first result's server from now on, if f + 1 servers have computed another."""
    if verified.code in _ENDED and (verified.code, verified.output) != (first.code, first.output):
        session.outvoted.add(first.executor)
        yield from warn(
            session,
            f"server {first.executor} was outvoted in the spot check of task {hex0x(first.task)}. This client avoids it "
            "from now on; do not rely on its earlier native results",
        )


def warn(session: Session, sentence: str) -> Flow[None]:
    """Tell the user of the same thing once."""
    if sentence not in session.told:
        session.told.add(sentence)
        _log.warning("edgora: %s", sentence)
        yield Tell("runtime", sentence)
