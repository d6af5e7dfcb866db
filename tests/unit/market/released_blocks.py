"""Has a release execute seeded blocks of earlier rules: `python tests/unit/market/released_blocks.py FOLDER VERSION SEEDS`.

FOLDER holds its sources (`git archive COMMIT`); 398c6e2 needs safe-pysha3. For each seed this prints the digest of all
that the release computed, and whether today's market computes the same. `test_released_rules.py` keeps a few digests.
"""

import hashlib
import os
import pickle
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from unit.market.any_version import AnyVersionLoad
from unit.market.test_market_machine import step, variant

_REPLAY = """
import hashlib, pickle, sys
import edgora
from edgora.market.machine import Market
from edgora.wire.codec import decode, encode
from edgora.wire.genesis import Genesis
from edgora.wire.ledger import BlockContext, OrderedTx
assert sys.modules[Market.__module__].__file__.startswith(sys.argv[1])
genesis, blocks = pickle.load(sys.stdin.buffer)
market, digest = Market.from_genesis(decode(genesis, Genesis)), hashlib.sha256()
for context, txs in blocks:
    applied = market.apply(BlockContext(*context[: len(BlockContext.__struct_fields__)]), [decode(tx, OrderedTx) for tx in txs])
    digest.update(encode([applied.outcomes, sorted(applied.writes.items())]))
print(digest.hexdigest()[:16])
"""


class _KnownKinds(AnyVersionLoad):
    """The ledger orders no transaction of a kind that the rules lack."""

    def orders(self, market, now_ms):
        return [order for order in super().orders(market, now_ms) if market.rules.has_kind(order.kind)]


def record(seed: int, version: int, blocks: int = 120) -> tuple[str, bytes]:
    """The digest of today's receipts and writes, from which state roots follow, and the input for `replay`."""
    rng, world, rate = variant(seed, version)
    world.watch = None
    load = _KnownKinds(world.consortium, seed, tasks_per_s=rate)
    digest, recorded = hashlib.sha256(), []
    for _ in range(blocks):
        txs = step(world, load, rng)
        context = (
            world.height,
            world.now_ms,
            keccak(b"block %d" % world.height),
            world.consortium.keys[0].address,
            version,
        )
        recorded.append((context, [encode(tx) for tx in txs]))
        digest.update(encode([world.applied.outcomes, sorted(world.applied.writes.items())]))
    return digest.hexdigest()[:16], pickle.dumps((encode(world.genesis), recorded))


def replay(folder: str, recording: bytes) -> str:
    paths = os.pathsep.join(str(Path(folder, part)) for part in ("clients", "services", "contracts"))
    command = [sys.executable, "-c", _REPLAY, folder]
    return subprocess.check_output(command, input=recording, env={"PYTHONPATH": paths}, cwd=folder).decode().strip()


def main(folder: str, version: str, seeds: str) -> int:
    differing = 0
    for seed in range(int(seeds)):
        today, recording = record(seed, int(version))
        released = replay(str(Path(folder).resolve()), recording)
        differing += today != released
        print(seed, released, "same" if today == released else f"DIFFERS from {today}")
    return min(differing, 1)


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
