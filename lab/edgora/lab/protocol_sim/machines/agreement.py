"""Checks that all correct machines (`Host`, one replica each) publish the same chain (ledger.md 19: P1, P2, P6, P7).

The first machine that publishes a height determines the expected block and state root. All other machines must publish
the same. `Reference` re-executes each block to check the receipts and, periodically, the state root.

The properties: P1 is agreement, P2 validity, P6 exactly-once execution, and P7 that proofs verify.
"""

from edgora.crypto.proof import check_certificate
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.machines.reference import Reference
from edgora.lab.protocol_sim.violation import Violation
from edgora.ledger.effects import Executed, SnapshotImage
from edgora.wire.ledger.blocks import Certificate, Phase

_ROOT_CHECK_BLOCKS = 40
"""The number of blocks between two recomputations of the state root, which are slow."""


class Agreement:
    def __init__(self, reference: Reference) -> None:
        self._reference = reference
        self._hashes: list[bytes] = [bytes(reference.headers[0].struct_hash())]
        """The expected block hash, by height."""
        self.certificates: dict[int, Certificate] = {}
        """A commit certificate by height, if a machine published one."""
        self.bodies: dict[int, Executed] = {}
        """Each block as it was first published, by height."""

    def check_block(self, host: Host, executed: Executed) -> bool:
        """Check a block that a correct machine publishes. Return True if no machine published this height before."""
        reference = self._reference
        header = executed.block.header
        height, block_hash = header.height, bytes(header.struct_hash())
        is_new = height == reference.height + 1
        if height > reference.height + 1:
            raise Violation(
                "P1", f"replica {host.name} publishes height {height} before {reference.height + 1} is known"
            )
        if is_new:
            reference.commit(executed.block, executed.state_root)
            self._hashes.append(block_hash)
            self.bodies[height] = executed
            if height % _ROOT_CHECK_BLOCKS == 0:
                reference.check_root()
        if self._hashes[height] != block_hash:
            raise Violation("P1", f"replica {host.name} commits another block at height {height}")
        if executed.receipts != reference.receipts[height]:
            raise Violation(
                "P6",
                f"replica {host.name} has other receipts at height {height}: {executed.receipts} "
                f"where the order gives {reference.receipts[height]}",
            )
        if executed.state_root != reference.roots[height]:
            raise Violation("P2", f"replica {host.name} has another state root after height {height}")
        if executed.certificate is not None and height not in self.certificates:
            self._check_certificate(height, block_hash, executed.certificate)
        host.height = max(host.height, height)
        return is_new

    def _check_certificate(self, height: int, block_hash: bytes, certificate: Certificate) -> None:
        vote = certificate.vote
        if (vote.phase, vote.height, vote.block_hash) != (Phase.COMMIT, height, block_hash):
            raise Violation("P7", f"the certificate beside block {height} signs {vote}")
        validators = self._reference.validator_sets[vote.epoch]
        fault = check_certificate(certificate, validators, self._reference.domain, self._reference.recover)
        if fault is not None:
            raise Violation("P7", f"the certificate beside block {height}: {fault}")
        self.certificates[height] = certificate

    def check_snapshot(self, host: Host, image: SnapshotImage) -> None:
        """Check a snapshot that a correct machine installed from its peers."""
        if image.height > self._reference.height or self._hashes[image.height] != image.block_hash:
            raise Violation("P1", f"replica {host.name} takes the state of an unknown block at height {image.height}")
        if image.state_root != self._reference.roots[image.height]:
            raise Violation("P2", f"replica {host.name} takes another state at height {image.height}")
        host.height = max(host.height, image.height)

    def results_certified(self) -> bool:
        """Whether every receipt so far is covered by a header that has a commit certificate.

        A header covers the receipts up to its `exec_height`, which is below its own height.
        """
        reference = self._reference
        # The highest block that has receipts, or 0 if none has.
        receipt_height = next((h for h in range(reference.height, 0, -1) if reference.receipts[h]), 0)
        certified_height = max(self.certificates, default=0)
        return receipt_height == 0 or reference.headers[certified_height].exec_height >= receipt_height
