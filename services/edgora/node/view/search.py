"""Finds what a hash, an address or a number names.

An id is one look-up by key. Other hashes have no index, and are looked for in a bounded number of the newest records.
"""

import re

from edgora.node.view.follower import Follower
from edgora.wire import rest
from edgora.wire.errors import Refused

_QUERY = re.compile(
    r"(?:(?P<word>block|height|batch|round|server|node|task|account|address|tx|transaction)\s*)?"
    r"(?:(?:0x)?(?P<hex>[0-9a-f]{64}|[0-9a-f]{40}|[0-9a-f]{32})|#?(?P<number>[0-9]{1,15}|[0-9]{1,3}(?:,[0-9]{3}){1,4}))"
)
_NEWEST, _MAX_MATCHES = 10_000, 5
_SYNONYMS = {"height": "block", "node": "server"}


def search(follower: Follower, text: str, contract: bytes) -> list[rest.Match]:
    """Return all that this node knows by that name. Raises Refused for a text that cannot name anything."""
    query = _QUERY.fullmatch(text.strip().strip("\"',").lower())
    if query is None:
        fix = "give a whole id or hash (64 hex digits), an address (40), or a number such as 7 or batch 7"
        if re.fullmatch("[0-9a-f]{24}", text.strip()):
            fix = "if it is a gateway's job, give the header Edgora-Task of the same answer"
        raise Refused(f"{text[:80]!r} is no hash, address or number", field="query.q", fix=fix)
    if query["hex"]:
        key = bytes.fromhex(query["hex"])
        if key == contract:
            return [rest.Match(kind="contract", id=f"0x{key.hex()}")]
        return _by_address(follower, key) if len(key) == 20 else _by_hash(follower, key) or _naming(follower, key)
    kind = _SYNONYMS.get(query["word"], query["word"])
    return [
        match for match in _by_number(follower, int(query["number"].replace(",", ""))) if kind in {None, match.kind}
    ]


def _by_hash(follower: Follower, key: bytes) -> list[rest.Match]:
    name = f"0x{key.hex()}"
    candidates = {
        rest.Match(kind="task", id=name): follower.archive.tasks.peek(key),
        rest.Match(kind="tx", id=name): follower.store.place_of(key),
        rest.Match(kind="chain_tx", id=name): follower.archive.chain_txs.peek(key),
    }
    return [match for match, record in candidates.items() if record is not None]


def _naming(follower: Follower, digest: bytes) -> list[rest.Match]:
    """Return what has this hash as a part: a task's input or result, a block's or batch's root, or a round's instance."""
    archive = follower.archive
    archive.save()
    if tasks := archive.tasks.keys_naming(digest, _NEWEST, _MAX_MATCHES):
        return [rest.Match(kind="task", id=f"0x{task.hex()}") for task in tasks]
    if (height := follower.store.height_naming(digest, _NEWEST)) is not None:
        return [rest.Match(kind="block", id=str(height))]
    for key in archive.batches.keys_naming(digest, _NEWEST // 10, 1):
        return [rest.Match(kind="batch", id=str(int.from_bytes(key)))]
    for key in archive.rounds.keys_naming(digest, _NEWEST // 10, 1):
        return [rest.Match(kind="round", id=str(int.from_bytes(key)))]
    return [rest.Match(kind="server", id=str(s.id)) for s in follower.market.servers() if s.meta_hash == digest]


def _by_address(follower: Follower, address: bytes) -> list[rest.Match]:
    name = f"0x{address.hex()}"
    servers = [rest.Match(kind="server", id=str(s.id)) for s in follower.market.servers() if s.signer == address]
    if servers and follower.market.account(address) is None:
        return servers
    return [rest.Match(kind="account", id=name), *servers]  # every address has an account, if only an empty one


def _by_number(follower: Follower, number: int) -> list[rest.Match]:
    name = str(number)
    candidates = {
        rest.Match(kind="block", id=name): follower.store.block(number) if 0 < number <= follower.height else None,
        rest.Match(kind="batch", id=name): follower.archive.batches.peek(number),
        rest.Match(kind="round", id=name): follower.archive.rounds.peek(number),
        rest.Match(kind="server", id=name): follower.market.server(number),
    }
    return [match for match, record in candidates.items() if record is not None]
