"""What counts as a development chain: one whose ether has no value, and which mines each transaction at once.

anvil, Hardhat and eth-tester have chain ids of their own. Ganache shares its id with real private chains, so it is known
by its answer to `web3_clientVersion`. But a provider can answer anything, and must not be able to make nodes trust
blocks that are not final. So the founders record the answer in the consortium's id, which they all sign, and nodes go by
that. A field of its own would change the hash of stored genesis documents.

For the same reason, the id also records that a consortium was founded for approved sellers only.
"""

from edgora.wire.errors import Refused

DEVELOPMENT_CHAIN_ID = 31337
"""The default chain id of anvil and Hardhat."""
EVM_CHAIN_ID = 131277322940537
"""The chain id of eth-tester's py-evm."""
GANACHE_CHAIN_ID = 1337
"""The default chain id of ganache, and of many private chains with real money."""
DEV_CHAINS = frozenset((DEVELOPMENT_CHAIN_ID, EVM_CHAIN_ID))
"""The chain ids that only development chains have."""
_MARKED_IDS = range(0xDE7E1 << 32, 0xDE7E2 << 32)
"""The ids of consortia that were founded on ganache. They fit the 53 bits that all readers of JSON keep."""
_APPROVED_MARK = 0x5E11A << 32
"""Is added to the id of a consortium for approved sellers. With both marks, an id still fits 53 bits."""


def is_for_development(chain_id: int, consortium_id: int) -> bool:
    """Return whether a consortium with these ids was founded on a development chain."""
    consortium_id -= _APPROVED_MARK * has_approved_mark(consortium_id)
    return chain_id in DEV_CHAINS or (chain_id == GANACHE_CHAIN_ID and consortium_id in _MARKED_IDS)


def marked_for_development(consortium_id: int) -> int:
    """Return the id that a consortium gets on ganache. Raises Refused if its own leaves no room for the mark."""
    if consortium_id in _MARKED_IDS:
        return consortium_id
    if consortium_id >= len(_MARKED_IDS):
        detail = f"consortium.id is {consortium_id}, which is too large for a consortium on ganache"
        raise Refused(detail, field="consortium.id", fix=f"set it below {len(_MARKED_IDS)}")
    return _MARKED_IDS[consortium_id]


def has_approved_mark(consortium_id: int) -> bool:
    unmarked = consortium_id - _APPROVED_MARK
    return 0 <= unmarked < len(_MARKED_IDS) or unmarked in _MARKED_IDS


def marked_for_sellers(consortium_id: int, *, approved: bool) -> int:
    """Return the id of a consortium that is open, or for `approved` sellers. Raises Refused if it cannot say so."""
    marked = consortium_id + _APPROVED_MARK * approved
    if has_approved_mark(marked) != approved:
        problem = "too large" if approved else "reserved"
        detail = f"consortium.id is {consortium_id}, which is {problem} for a consortium with approved sellers"
        raise Refused(detail, field="consortium.id", fix=f"set it below {len(_MARKED_IDS)}")
    return marked
