"""Runs a task, as its executor or as an auditor: decrypt the input, run the WASM module and seal the output.

Rule 1: the plaintext exists only in memory, and only until the run ends. This module never logs or stores it.
        A sealed model stays loaded longer, in memory and for its owner alone.
Rule 2: if a task cannot be run, its result code says why (market.md 5). UNAVAILABLE means that this server cannot
        decrypt or run the task. BAD_INPUT and BAD_MODULE mean that no server can.
"""

import asyncio
import secrets
from collections.abc import MutableMapping, Sequence
from dataclasses import dataclass, field

from edgora.compute.limits import MAX_WALL_MS, Limits, Readable, RunResult
from edgora.crypto.files import SealedBytes
from edgora.crypto.keys import parse_public_key
from edgora.crypto.results import (
    SealedOutput,
    prints_digests,
    result_secret,
    run_key,
    seal_log,
    seal_output,
    seal_result,
    travels_as_file,
)
from edgora.crypto.seal import (
    ContentKey,
    Envelope,
    KeyMismatch,
    NotRecipient,
    Opened,
    SealError,
    open_with_key,
    result_digest,
)
from edgora.crypto.sign import SigningKey
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.file_reader import HeldFiles
from edgora.node.data.records import InputRecord, context_of
from edgora.node.limits.threads import to_thread_if_large
from edgora.node.runs.control import RunControl
from edgora.ports.runner import Job, Runner
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused, Unavailable, WireError
from edgora.wire.market.transactions import SEALED_CODES, STOPPED_CODES, Offer, OfferFlag, ResultCode, filed_code
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import file_keys
from edgora.wire.tasks.runtimes import CLASSIC
from edgora.wire.tasks.shares import index_of
from edgora.wire.units import Fuel, Millis, ModuleDigest, Octets

NO_DIGEST = bytes(32)
"""The result digest that a server files if it could not open the task's input. A real digest needs the input's key."""


@dataclass(frozen=True, slots=True)
class RunOutcome:
    """The outcome of a run, as the server files it on the ledger. A run is paid if it has a `sealed_output`."""

    code: ResultCode
    digest: bytes = NO_DIGEST
    fuel_used: int = 0
    sealed_output: Envelope | None = None
    """The output, sealed to the task's owner. It may be empty. None for an unpaid run."""
    detail: str = ""
    log: RunLog = field(default=RunLog())
    proof_key: SigningKey | None = None
    """The key with which this server proves that it ran the task. None for an unpaid run."""
    cpu_ms: int = 0
    output_file: SealedBytes | None = None
    """A large output, to which `sealed_output` only refers."""
    prints: tuple[bytes, ...] = ()
    """The digests of what a native run has printed."""


def _readers(files: HeldFiles, plaintext: bytes, offer: Offer) -> Sequence[Readable]:
    return files.readers(file_keys(plaintext, is_channel=offer.is_channel, is_shared=offer.is_shared), offer.ue)


def _is_compared(offer: Offer) -> bool:
    """Whether another server may compute the task too, and must then get the same ciphertext and trace."""
    return offer.runtime_kind.is_repeatable or bool(offer.flags & OfferFlag.VERIFY) or offer.is_channel


def _unpaid(key: ContentKey, code: ResultCode, detail: str, log: RunLog | None = None) -> RunOutcome:
    """The digest shows that the input did open, so that its source is not blamed."""
    return RunOutcome(code, result_digest(key, int(code), b""), detail=detail, log=log or RunLog())


class TaskRunner:
    """Runs sealed tasks of one consortium."""

    false_outputs: MutableMapping[bytes, bytes] | None = None
    """Only a runner that can lie has these (`node.lies`)."""

    def __init__(self, genesis: Genesis, keys: ContentKeys, runner: Runner) -> None:
        self._genesis, self._keys, self._runner = genesis, keys, runner

    def has_module(self, module: bytes, runtime: str = CLASSIC) -> bool:
        """Return whether the runner already has the module with this digest, so that `run` accepts `wasm=None`."""
        digest = ModuleDigest(module)
        # A runner that was written for the classic runtime alone takes no second argument.
        return self._runner.knows(digest) if runtime == CLASSIC else self._runner.knows(digest, runtime)

    async def run(
        self,
        record: InputRecord,
        wasm: bytes | None,
        wall_ms: int,
        speed: int | None = None,
        *,
        files: HeldFiles | None = None,
        control: RunControl | None = None,
    ) -> RunOutcome:
        """Run a task within `wall_ms`. `speed` throttles the run, in fuel per second; None runs at full speed.

        A failed run is reported in the result code, not as an exception.
        """
        offer, control = record.offer, control or RunControl()
        control.is_compared = _is_compared(offer)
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
        wall = Millis(min(max(wall_ms, 1), MAX_WALL_MS))
        fuel, output_bytes = Fuel(offer.fuel_limit), Octets(offer.output_octets)
        limits = Limits(
            fuel,
            offer.memory_pages,
            output_bytes,
            wall,
            control.budget_ms,
            control.stop_fuel,
            offer.cores,
            offer.is_shared,
            has_caller_time=control.has_caller_time,
        )
        try:
            readers: Sequence[Readable] = ()
            if files is not None and offer.files:
                readers = await asyncio.to_thread(_readers, files, decrypted.plaintext, offer)
        except (Refused, WireError) as error:
            return _unpaid(key, ResultCode.BAD_INPUT, error.detail)
        except Unavailable as error:
            return _unpaid(key, ResultCode.UNAVAILABLE, error.detail)
        module = ModuleDigest(offer.module_digest)
        job = Job(
            module, wasm, decrypted.plaintext, limits, speed, offer.runtime, readers, control.progress, control.stop
        )
        try:
            result = control.conclude(await control.compute(self._runner, job))
        except Unavailable as error:  # the runner is closed
            return _unpaid(key, ResultCode.UNAVAILABLE, error.detail)
        has_not_begun = result.code is ResultCode.CANCELLED and control.cancelled and not result.fuel_used
        if result.code not in SEALED_CODES or has_not_begun:
            return _unpaid(key, result.code, result.reason, result.log)
        return await to_thread_if_large(len(result.output), self._paid, record, key, result)

    async def open(self, record: InputRecord) -> Opened:
        """Decrypt an input. Raises SealError."""
        return open_with_key(record.envelope, await self._keys.unwrap(record), context_of(self._genesis, record.offer))

    async def give_up(self, record: InputRecord, detail: str) -> RunOutcome:
        """Return the outcome for a task whose input has arrived, and which this server itself has no room for."""
        try:
            return _unpaid(await self._keys.unwrap(record), ResultCode.UNAVAILABLE, detail)
        except SealError:
            return RunOutcome(ResultCode.UNAVAILABLE, detail=detail)

    def _paid(self, record: InputRecord, key: ContentKey, result: RunResult) -> RunOutcome:
        offer = record.offer
        code = filed_code(offer, result.code)
        digest = result_digest(key, int(code), index_of(result.output) if offer.is_shared else result.output)
        if travels_as_file(offer.runtime, len(result.output)):
            envelope, file = self.seal_file(record, key, digest, result.output)
        else:
            envelope, file = self.seal_output(record, key, digest, result.output), None
        # The trace is a digest of the final memory, which only a run reveals. Not every stop can be repeated.
        trace = b"" if result.code in STOPPED_CODES and not offer.runtime_kind.stops_at_fuel else result.trace
        return RunOutcome(
            code,
            digest,
            result.fuel_used,
            envelope,
            result.reason,
            result.log,
            run_key(key, trace),
            result.cpu_ms,
            file,
            () if offer.runtime_kind.is_repeatable else prints_digests(result_secret(key), result.log.stderr),
        )

    async def seal_log(self, record: InputRecord, log: RunLog) -> Envelope:
        """Seal the log of a paid run to the task's owner."""
        secret, owner = result_secret(await self._keys.unwrap(record)), parse_public_key(record.result_key)
        return seal_log(log.pack(), secret, owner, context_of(self._genesis, record.offer), secrets.token_bytes(12))

    def seal_file(self, record: InputRecord, key: ContentKey, digest: bytes, output: bytes) -> SealedOutput:
        """As `seal_output`, for an output that travels as a file."""
        owner_key = parse_public_key(record.result_key)
        offer_id = record.offer.digest(self._genesis.market_domain())
        context = context_of(self._genesis, record.offer)
        secret, is_compared = result_secret(key), _is_compared(record.offer)
        return seal_output(output, digest, secret, offer_id, owner_key, context, as_file=True, is_compared=is_compared)

    def seal_output(self, record: InputRecord, key: ContentKey, digest: bytes, output: bytes) -> Envelope:
        """Seal the output to the task's owner. Every server that runs the task produces identical bytes."""
        owner_key = parse_public_key(record.result_key)
        offer_id = record.offer.digest(self._genesis.market_domain())
        context = context_of(self._genesis, record.offer)
        return seal_result(output, digest, result_secret(key), offer_id, owner_key, context)
