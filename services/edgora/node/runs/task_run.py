"""Runs a task, as its executor or as an auditor: decrypt the input, run the WASM module and seal the output.

Rule 1: the plaintext exists only in memory, and only until the run ends. This module never logs or stores it.
Rule 2: if a task cannot be run, its result code says why (market.md 5). UNAVAILABLE means that this server cannot
        decrypt or run the task. BAD_INPUT and BAD_MODULE mean that no server can.
"""

from dataclasses import dataclass, field

from edgora.compute.limits import MAX_WALL_MS, Limits
from edgora.crypto.keys import parse_public_key
from edgora.crypto.results import result_secret, run_key, seal_result
from edgora.crypto.seal import ContentKey, Envelope, KeyMismatch, NotRecipient, SealError, open_with_key, result_digest
from edgora.crypto.sign import SigningKey
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.records import InputRecord, context_of
from edgora.node.limits.threads import to_thread_if_large
from edgora.ports.runner import Job, Runner
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market.transactions import PAID_CODES, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.units import Fuel, Millis, ModuleDigest, Octets

__all__ = ["NO_DIGEST", "RunOutcome", "TaskRunner"]

NO_DIGEST = bytes(32)
"""The result digest that a server files if it could not open the task's input. A real digest needs the input's key."""


@dataclass(frozen=True, slots=True)
class RunOutcome:
    """The outcome of a run, as the server files it on the ledger. A run is paid if its code is in PAID_CODES."""

    code: ResultCode
    digest: bytes = NO_DIGEST
    fuel_used: int = 0
    sealed_output: Envelope | None = None
    """The output, sealed to the task's owner. The output is empty unless `code` is OK. None for an unpaid run."""
    detail: str = ""
    log: RunLog = field(default=RunLog())
    proof_key: SigningKey | None = None
    """The key with which this server proves that it ran the task. None for an unpaid run."""


class TaskRunner:
    """Runs sealed tasks of one consortium."""

    def __init__(self, genesis: Genesis, keys: ContentKeys, runner: Runner) -> None:
        self._genesis, self._keys, self._runner = genesis, keys, runner

    def has_module(self, module: bytes) -> bool:
        """Return whether the runner already has the module with this digest, so that `run` accepts `wasm=None`."""
        return self._runner.knows(ModuleDigest(module))

    async def run(self, record: InputRecord, wasm: bytes | None, wall_ms: int, speed: int | None = None) -> RunOutcome:
        """Run a task within `wall_ms`. `speed` throttles the run, in fuel per second; None runs at full speed.

        A failed run is reported in the result code, not as an exception.
        """
        offer = record.offer
        context = context_of(self._genesis, offer)
        try:
            key = await self._keys.unwrap(record)
            decrypted = await to_thread_if_large(
                len(record.envelope.ciphertext), open_with_key, record.envelope, key, context
            )
        except (NotRecipient, KeyMismatch) as error:
            return RunOutcome(ResultCode.UNAVAILABLE, detail=error.detail)
        except (SealError, Refused) as error:
            return RunOutcome(ResultCode.BAD_INPUT, detail=error.detail)
        module = ModuleDigest(offer.module_digest)
        wall = Millis(min(max(wall_ms, 1), MAX_WALL_MS))
        limits = Limits(Fuel(offer.fuel_limit), offer.memory_pages, Octets(offer.output_octets), wall)
        job = Job(module, wasm, decrypted.plaintext, limits, speed)
        try:
            outcome = await self._runner.run(job)
        except Unavailable as error:  # the runner is closed; the digest shows that the input did open
            digest = result_digest(key, int(ResultCode.UNAVAILABLE), b"")
            return RunOutcome(ResultCode.UNAVAILABLE, digest, detail=error.detail)
        output = outcome.output if outcome.code is ResultCode.OK else b""
        digest = await to_thread_if_large(len(output), result_digest, key, int(outcome.code), output)
        if outcome.code not in PAID_CODES:
            return RunOutcome(outcome.code, digest, detail=outcome.reason, log=outcome.log)
        sealed = await to_thread_if_large(len(output), self.seal_output, record, key, digest, output)
        proof_key = run_key(key, outcome.trace)  # `trace` is a digest of the final memory, which only a run reveals
        return RunOutcome(outcome.code, digest, outcome.fuel_used, sealed, outcome.reason, outcome.log, proof_key)

    def seal_output(self, record: InputRecord, key: ContentKey, digest: bytes, output: bytes) -> Envelope:
        """Seal the output to the task's owner. Every server that runs the task produces identical bytes."""
        owner_key = parse_public_key(record.result_key)
        offer_id = record.offer.digest(self._genesis.market_domain())
        context = context_of(self._genesis, record.offer)
        return seal_result(output, digest, result_secret(key), offer_id, owner_key, context)
