"""Has a share of a client's native results verified after they were filed (docs/functions.md).

No audit samples native results, so a server could make them up without risk. A spot check repeats the very same input
as a verified task. Its server cannot tell which calls will be repeated, because the draw stays with the client.
"""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from edgora.client.account.orders import Order, Quote
from edgora.client.account.quoting import compute_quote
from edgora.client.account.session import CACHE_TTL_MS, Session
from edgora.client.files import LocalFile
from edgora.client.keys.trust import hex0x
from edgora.client.network.steps import Entropy, Flow, Tell
from edgora.client.tasks.delivery import Delivery
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import plausible_fuel
from edgora.wire.tasks.runtimes import kind_of

__all__ = [
    "SpotCheck",
    "choose_check",
    "compare_times",
    "draw_check",
    "is_checkable",
    "judge",
    "prepare_checks",
    "reserve_of",
    "warn",
]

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


def draw_check(session: Session, order: Order, quote: Quote) -> Flow[bool]:
    """Decide whether a task that is about to be submitted will be repeated."""
    if order.verify or kind_of(order.runtime).is_repeatable:
        return False
    may_go_to_liar = bool(session.outvoted) and (not order.at_source or quote.source in session.outvoted)
    return may_go_to_liar or int.from_bytes((yield Entropy(_DRAW_BYTES))) < session.spot_checks * 256**_DRAW_BYTES


def prepare_checks(
    session: Session, order: Order, files: Sequence[LocalFile], sources: Sequence[int], remark: Mapping[str, str]
) -> Flow[list[SpotCheck]]:
    """Return a task's repeat through each of these sources. Only one is submitted, after the first result is filed."""
    checks, failure = [], ""
    for source in sources:
        repeat = replace(order, verify=True, at_source=False, source=source)
        try:
            quote = yield from compute_quote(session, repeat, CACHE_TTL_MS)
        except EdgoraError as error:
            failure = error.detail
        else:
            checks.append(SpotCheck(repeat, files, quote, {**remark, "reserve": str(quote.maximum)}))
    if not checks:
        yield from warn(session, f"a spot check is left out: {failure}")
    return checks


def reserve_of(checks: Sequence[SpotCheck]) -> int:
    return max((check.quote.maximum for check in checks), default=0)


def choose_check(checks: Sequence[SpotCheck], first: Delivery) -> SpotCheck:
    """A source can refuse a task or withhold its input, so the server that is checked should not be it."""
    return min(checks, key=lambda check: check.order.source == first.executor)


def is_checkable(first: Delivery) -> bool:
    return first.code in _ENDED


def judge(session: Session, first: Delivery, verified: Delivery) -> Flow[None]:
    """Avoid the first result's server from now on, if f + 1 servers have computed another."""
    if (verified.code, verified.output) != (first.code, first.output):
        session.outvoted.add(first.executor)
        yield from warn(
            session,
            f"server {first.executor} was outvoted in the spot check of task {hex0x(first.task)}. This client avoids it "
            "from now on; do not rely on its earlier native results",
        )


def compare_times(session: Session, billed: Delivery, verified: Delivery, cores: int) -> Flow[None]:
    """Avoid a server that has billed far more time than any other needed for the same input."""
    if billed.executor in session.overstating:
        return
    trust, _ = session.known()
    others = trust.filed_times(verified.task, verified.proofs.confirmations)
    others += [verified.fuel_used] * (verified.executor != billed.executor)
    if others and billed.fuel_used > plausible_fuel(max(others), cores):
        session.overstating = [billed.executor, *session.overstating][: max_faulty(len(trust.validators))]
        yield from warn(
            session, f"server {billed.executor} bills far more time than others need. This client avoids it"
        )


def warn(session: Session, sentence: str) -> Flow[None]:
    """Tell the user of the same thing once."""
    if sentence not in session.told:
        session.told.add(sentence)
        _log.warning("edgora: %s", sentence)
        yield Tell("runtime", sentence)
