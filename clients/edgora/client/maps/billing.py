"""Compares the time that a native run's executor has billed with the times of its checkers."""

import logging

from edgora.client.account.session import Session
from edgora.client.network.steps import Flow, Tell
from edgora.client.tasks.delivery import Delivery
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.tasks.environments import plausible_fuel

_log = logging.getLogger("edgora.runtime")


def compare_times(session: Session, verified: Delivery, cores: int) -> Flow[None]:
    """Avoid a server that has billed far more time than any other needed for the same input."""
    trust, _ = session.known()
    others = trust.filed_times(verified.task, verified.proofs.confirmations)
    if (
        verified.executor in session.overstating
        or not others
        or verified.fuel_used <= plausible_fuel(max(others), cores)
    ):
        return
    session.overstating = [verified.executor, *session.overstating][: max_faulty(len(trust.validators))]
    sentence = f"server {verified.executor} bills far more time than others need. This client avoids it"
    if sentence not in session.told:
        session.told.add(sentence)
        _log.warning("edgora: %s", sentence)
        yield Tell("runtime", sentence)
