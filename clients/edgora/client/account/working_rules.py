"""Refuses new tasks while a consortium follows rules below `WORKING_VERSION`.

A node's word on the version counts for nothing. The genesis document names the first version, and the certified state
has all upgrades. Versions only rise, so one proof of the working rules settles the matter for a session.
"""

from collections.abc import Sequence
from contextlib import suppress

from edgora.client.account.session import CACHE_TTL_MS, Session, fetch_state_proof, get_listing
from edgora.client.network.nodes import connect
from edgora.client.network.steps import Flow, Pause
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.application import LEDGER_KEY_PREFIX
from edgora.wire.ledger.blocks import Upgrade
from edgora.wire.versions import WORKING_VERSION, check_working

_UPGRADES_KEY = LEDGER_KEY_PREFIX + b"upgrades"
_LOOKS, _PAUSE_MS = 10, 300
"""A decided upgrade is awaited briefly, because the certified state lags behind the nodes' own."""


def require_working_rules(session: Session) -> Flow[None]:
    """Raise OldRules unless the consortium is proven to take new tasks."""
    if session.trust is None:
        yield from connect(session)
    if session.has_working_rules or session.known()[0].genesis.version >= WORKING_VERSION:
        return
    for looks_left in reversed(range(_LOOKS)):
        version, decided = yield from _proven_versions(session)
        if version < WORKING_VERSION:  # too few nodes may be given to include an honest one, and a proof may be stale
            with suppress(EdgoraError):
                yield from get_listing(session, CACHE_TTL_MS)
                if session.standby:
                    version, decided = max((version, decided), (yield from _proven_versions(session, session.standby)))
        if version >= WORKING_VERSION or decided < WORKING_VERSION or not looks_left:
            break
        yield Pause(_PAUSE_MS)
    check_working(version)
    session.has_working_rules = True


def _proven_versions(session: Session, among: Sequence[str] | None = None) -> Flow[tuple[int, int]]:
    """Return the version of the block after the newest proven state, and the newest version that is decided."""
    proof = yield from fetch_state_proof(session, _UPGRADES_KEY, among)
    upgrades = [Upgrade(session.known()[0].genesis.version, 0)]
    if proof.value is not None:
        upgrades += decode(proof.value, tuple[Upgrade, ...])
    return max(each.version for each in upgrades if each.height <= proof.height + 1), upgrades[-1].version
