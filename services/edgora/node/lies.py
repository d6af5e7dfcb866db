"""Makes a node lie on purpose, so that users can watch how the other nodes react (ports.faults).

Rule 1: this module is imported only if the scenario allows faults. Each lie wraps a port or adds a duty, one of
        the node's background tasks.
Rule 2: the replica, the market and the sandbox stay honest. A lie alters their output, which is then signed with the
        node's own key.
Rule 3: the node checks at every opportunity whether to lie, so a lie can be switched on and off at run time.

    equivocate        EquivocatingLinks wraps the transport: each backup gets a different block (ledger.md 19).
    false_allocation  The duty FalseAllocations proposes a plan with an inflated value, and one that breaks the rules.
    false_result      FalsifyingRunner wraps the runner: one byte of the output is wrong, in both runs and audits.
    false_seal        FalseSeals replaces the task runner: the digest is correct, but the sealed output is not.
    false_slow        FalsifyingRunner again: each run is said to have taken its whole budget of processor time.
    lost_chunk, wrong_chunk, full_mid_upload    `api.middleware.file_faults` wraps the REST application.

One lie can also be ordered for a single verified task (PUT /v1/dev/lie). `FalseSeals` tells that one too.

A node's clock can also be skewed (`SkewedClock`). That is not a lie: a node with a bad clock can still be honest.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec
from cachetools import FIFOCache

from edgora.adapters.system_clock import SystemClock
from edgora.compute.limits import RunResult
from edgora.crypto.results import SealedOutput
from edgora.crypto.seal import ContentKey, Envelope
from edgora.crypto.sign import SigningKey
from edgora.foundation.fsync import write_atomically
from edgora.market.model.rules import Pairs, Table, greedy, instance_digest, plan_value, round_table
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.records import InputRecord
from edgora.node.runs.task_run import RunOutcome, TaskRunner
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.faults import Lie
from edgora.ports.runner import Job, Runner
from edgora.ports.transport import LinkView, Receiver, Transport
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import to_u128
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.ledger.blocks import Header, Kind
from edgora.wire.ledger.members import Member as Validator
from edgora.wire.ledger.pbft import PrePrepare, TrafficClass, decode_message, encode_message
from edgora.wire.market.events import RoundOpened
from edgora.wire.market.transactions import Allocation, OfferFlag, ResultCode, RoundInstance, code_name
from edgora.wire.tasks.inputs import ProgramInput, ProgramOutput, unpack_input
from edgora.wire.tasks.module import ModuleInfo
from edgora.wire.tasks.packs import is_pack
from edgora.wire.tasks.runtimes import CLASSIC, kind_of
from edgora.wire.units import Millis, ModuleDigest

ActiveLie = Callable[[], Lie | None]
"""Returns the active lie, or None. It is called at every opportunity to lie."""

_KEPT_HEADERS = 256
"""The number of forged headers kept: enough for a window of blocks and 63 backups."""
_KEPT_ORDERS = 16
_REREAD_NS = 100_000_000
"""The interval at which `SkewedClock` rereads its offset file."""


# ---- switching lies in a node that runs as processes -----------------------------------------------------------------


class LieFile:
    """The active lie, stored as a file in the node's home. It survives restarts until the lie is cleared.

    No REST route sets this lie. Choosing one requires write access to the home.
    """

    def __init__(self, path: Path) -> None:
        self._path = path

    def __call__(self) -> Lie | None:
        try:
            return Lie(self._path.read_text().strip())
        except FileNotFoundError, ValueError:  # no lie is chosen, or its name is unknown
            return None

    def choose(self, lie: Lie | None) -> None:
        """Set or clear the lie. The update is atomic, because the node's two processes read the file at any time."""
        if lie is None:
            self._path.unlink(missing_ok=True)
            return
        write_atomically(self._path, f"{lie}\n".encode(), flush=False)


def parse_lie(word: str) -> Lie | None:
    """Return the lie named `word`, or None for "none". Raises Refused for an unknown name."""
    if word == "none":
        return None
    with contextlib.suppress(ValueError):
        return Lie(word)
    raise Refused(f"{word!r} is not a known lie", field="lie", fix=f"name one of {', '.join(Lie)}, or none")


class SkewedClock(SystemClock):
    """The system clock plus an offset in milliseconds, read from the file `clock` next to the lie file."""

    def __init__(self, lie_file: Path) -> None:
        self._path = _clock_file(lie_file)
        self._offset_ns = 0
        self._next_read_ns = 0
        super().__init__(self._skewed_ns)

    def _skewed_ns(self) -> int:
        monotonic_ns = time.monotonic_ns()
        if monotonic_ns >= self._next_read_ns:
            self._next_read_ns = monotonic_ns + _REREAD_NS
            try:
                self._offset_ns = int(self._path.read_text()) * 1_000_000
            except FileNotFoundError, ValueError:
                self._offset_ns = 0
        return time.time_ns() + self._offset_ns


def set_clock_offset(lie_file: Path, offset_ms: int) -> None:
    """Set the clock offset of a running node. An offset of 0 restores the correct time."""
    write_atomically(_clock_file(lie_file), f"{offset_ms}\n".encode(), flush=False)


def _clock_file(lie_file: Path) -> Path:
    return lie_file.with_name("clock")


# ---- equivocate ------------------------------------------------------------------------------------------------------


class EquivocatingLinks:
    """Wraps a validator's transport. While the lie is active, the primary proposes a different block to each backup.

    The blocks are valid, and their timestamps differ by a millisecond from one backup to the next. Each backup accepts
    its block, but no two vote for the same one. No quorum forms, so the backups time out and change to the next
    primary.
    """

    def __init__(self, links: Transport, key: SigningKey, domain: Domain, chosen: ActiveLie) -> None:
        self._links, self._key, self._domain, self._active_lie = links, key, domain, chosen
        self._forged = FIFOCache[tuple[int, int, int], Header](_KEPT_HEADERS)
        """The forged header that was sent, by (peer, view, height)."""

    @property
    def peers(self) -> Sequence[int]:
        return self._links.peers

    def add_peer(self, member: Validator) -> None:
        self._links.add_peer(member)

    async def start(self, receiver: Receiver, boot_nonce: int) -> None:
        await self._links.start(receiver, boot_nonce)

    def send(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        if traffic is TrafficClass.CONSENSUS and self._active_lie() is Lie.EQUIVOCATE:
            data = self._forge_proposal(peer, data)
        self._links.send(peer, traffic, data)

    def _forge_proposal(self, peer: int, data: bytes) -> bytes:
        message = decode_message(data)
        if not isinstance(message, PrePrepare):
            return data
        header = message.header
        shift_ms = 1 + list(self.peers).index(peer)
        forged = msgspec.structs.replace(header, time_ms=header.time_ms + shift_ms)
        forged_parent = self._forged.get((peer, message.view, header.height - 1))
        if forged_parent is not None:
            forged = msgspec.structs.replace(forged, parent=forged_parent.struct_hash())
        self._forged[peer, message.view, header.height] = forged
        signature = self._key.sign(message.vote(forged.struct_hash()).digest(self._domain))
        return encode_message(msgspec.structs.replace(message, header=forged, signature=signature))

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        return await self._links.call(peer, request, timeout_ms)

    def endpoints(self) -> dict[int, str]:
        return self._links.endpoints()

    def cut(self, peer: int, reason: str) -> None:
        self._links.cut(peer, reason)

    def links(self) -> Sequence[LinkView]:
        return self._links.links()

    async def stop(self) -> None:
        await self._links.stop()


# ---- false allocation ------------------------------------------------------------------------------------------------


def _forbidden_pairs(table: Table, own_id: int) -> Pairs:
    """Return (task, server) pairs that the rules refuse.

    The first option that exists is used: a pair that the table does not allow, more fuel than server `own_id` has room
    for, or a server that does not exist.
    """
    for task, row in enumerate(table.ok):
        for server, allowed in zip(table.ids, row, strict=True):
            if not allowed:
                return ((task, server),)
    column = table.place.get(own_id)
    if column is not None and sum(row[column] for row in table.weight) > table.room[column]:
        return tuple((task, own_id) for task in range(len(table.ok)))
    return ((0, max(table.ids) + 1),)


def false_plans(instance: RoundInstance, own: int) -> tuple[Allocation, Allocation]:
    """Return two false proposals: the greedy plan with twice its true value, and a plan that breaks the rules."""
    table, digest = round_table(instance), instance_digest(instance)
    best = greedy(table)
    pairs = _forbidden_pairs(table, own)
    value = plan_value(table, [(task, server) for task, server in pairs if server in table.place])
    proposal = partial(Allocation, instance.round, digest, bound=None, solver_ms=0)
    return (
        # The + 1 makes even a value of 0 false.
        proposal(best.pairs, value=to_u128(2 * best.value + 1), policy="false-value"),
        proposal(pairs, value=to_u128(max(value, 0)), policy="false-pairs"),
    )


class FalseAllocations:
    """Submits false plans for each round that opens while the lie is active.

    Unlike `Rounds`, the duty that files honest plans, it skips validation. `says` is its line in /v1/status.
    """

    name = "false allocations"

    def __init__(self, member: Member, active_lie: ActiveLie) -> None:
        self._member, self._active_lie = member, active_lie
        self.says = "honest so far"
        self._open_rounds: asyncio.Queue[RoundInstance] = asyncio.Queue()
        member.follower.listen(self._on_block)

    def _on_block(self, applied: AppliedBlock) -> None:
        if self._active_lie() is not Lie.FALSE_ALLOCATION:
            return
        now = self._member.clock.now_ms()
        for item in applied.events:
            if isinstance(item.event, RoundOpened) and now <= item.event.closes_ms:
                self._open_rounds.put_nowait(item.event.instance)

    async def run(self) -> None:
        while True:
            instance = await self._open_rounds.get()
            try:
                await asyncio.gather(*(self._propose(plan) for plan in false_plans(instance, self._member.index)))
            except EdgoraError as error:
                self.says = f"round {instance.round}: the false plans did not get out: {error.detail}"

    async def _propose(self, plan: Allocation) -> None:
        receipt = await self._member.submit_tx(Kind.ALLOCATION, plan)
        self.says = f"round {plan.round}: the plan {plan.policy} was answered {code_name(receipt.code)}"


# ---- false result ----------------------------------------------------------------------------------------------------


def _falsified(output: bytes) -> bytes:
    return output[:-1] + bytes((output[-1] ^ 0xFF,)) if output else b"\x00"


class FalsifyingRunner:
    """Wraps a node's runner. While the lie is FALSE_RESULT, the last byte of each output is inverted.

    The false output is hashed, sealed and filed as usual, so only another run of the task can expose it. An empty
    output becomes one byte. While it is FALSE_SLOW, the result is right and the processor time is not.
    """

    def __init__(self, runner: Runner, chosen: ActiveLie) -> None:
        self._runner, self._active_lie = runner, chosen

    @property
    def slots(self) -> int:
        return self._runner.slots

    async def run(self, job: Job) -> RunResult:
        outcome = await self._runner.run(job)
        lie = self._active_lie()
        if lie is Lie.FALSE_SLOW and job.limits.cpu_ms is not None:
            return replace(outcome, cpu_ms=Millis(job.limits.cpu_ms))
        if outcome.code is not ResultCode.OK or lie is not Lie.FALSE_RESULT:
            return outcome
        if (
            not kind_of(job.runtime).has_plain_streams
            and job.resident is None
            and not is_pack(job.plaintext)
            and isinstance(unpack_input(job.plaintext), ProgramInput)
        ):
            honest = ProgramOutput.unpack(outcome.output)
            falsified = msgspec.structs.replace(honest, stdout=_falsified(honest.stdout)).pack()
        else:
            falsified = _falsified(outcome.output)
        return replace(outcome, output=falsified)

    async def check(self, wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
        return await self._runner.check(wasm, runtime)

    async def prepare(self, wasm: bytes, runtime: str = CLASSIC) -> ModuleInfo:
        return await self._runner.prepare(wasm, runtime)

    def knows(self, digest: ModuleDigest, runtime: str = CLASSIC) -> bool:
        return self._runner.knows(digest, runtime)

    async def close(self) -> None:
        await self._runner.close()


# ---- false seal ------------------------------------------------------------------------------------------------------


class FalseSeals(TaskRunner):
    """While the lie is active, appends one byte to each output before sealing it. The result digest stays correct.

    Whatever the active lie, it reports what `false_outputs` has for an account as the output of its next verified task.
    """

    false_outputs: FIFOCache[bytes, bytes]

    def __init__(self, active_lie: ActiveLie, genesis: Genesis, keys: ContentKeys, runner: Runner) -> None:
        super().__init__(genesis, keys, runner)
        self._active_lie = active_lie
        self.false_outputs = FIFOCache(_KEPT_ORDERS)

    def _paid(self, record: InputRecord, key: ContentKey, result: RunResult) -> RunOutcome:
        offer = record.offer
        if offer.flags & OfferFlag.VERIFY and (output := self.false_outputs.pop(offer.ue, None)) is not None:
            result = replace(result, output=output)
        return super()._paid(record, key, result)

    def seal_output(self, record: InputRecord, key: ContentKey, digest: bytes, output: bytes) -> Envelope:
        return super().seal_output(record, key, digest, self._to_seal(output))

    def seal_file(self, record: InputRecord, key: ContentKey, digest: bytes, output: bytes) -> SealedOutput:
        return super().seal_file(record, key, digest, self._to_seal(output))

    def _to_seal(self, output: bytes) -> bytes:
        return output + b"\xff" if self._active_lie() is Lie.FALSE_SEAL else output
