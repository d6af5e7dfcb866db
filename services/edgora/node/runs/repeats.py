"""What auditors and checkers share: they run another server's task again, and file what they get."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from msgspec.structs import replace

from edgora.crypto.results import prints_part, proof_of_run
from edgora.market.duties import AuditDuty
from edgora.node.data.bulk import Bulk
from edgora.node.data.file_reader import HeldFiles
from edgora.node.runs.native_time import spent_of
from edgora.node.runs.task_run import RunOutcome, TaskRunner
from edgora.node.view.member import Member
from edgora.wire.market.transactions import Offer, ResultHash, audit_digest


@asynccontextmanager
async def what_it_needs(
    member: Member, bulk: Bulk, runner: TaskRunner, offer: Offer, holders: Sequence[int]
) -> AsyncIterator[tuple[HeldFiles, bytes | None]]:
    """Yield a task's files, which stay on disk meanwhile, and its module unless that is compiled. Raises Unavailable."""
    async with bulk.files_of(offer, holders) as files:
        wasm = None
        if not (runner.has_module(offer.module_digest, offer.runtime) and bulk.may_use_module(offer)):
            servers = list(dict.fromkeys((*holders, *(server.id for server in member.market.servers()))))
            wasm = await bulk.fetch_module(offer, servers)
        yield files, wasm


def filing_of(member: Member, duty: AuditDuty, outcome: RunOutcome) -> ResultHash:
    filing = ResultHash(duty.offer_id, int(outcome.code), outcome.digest, outcome.fuel_used)
    if not duty.needs_proof or outcome.sealed_output is None or outcome.proof_key is None:
        return filing
    # A proof of a run is a signature by a key that only running the task reveals; it travels in `held`. With it, the
    # digest also covers the sealed result.
    proof = proof_of_run(outcome.proof_key, duty.offer_id, member.index, member.genesis.ledger_domain())
    proof = replace(proof, seen_ms=spent_of(duty.offer, outcome.cpu_ms, duty.speed) if duty.budget_ms else 0)
    prints = prints_part(member.index, outcome.prints) if member.market.rules.compared_prints else ()
    digest = audit_digest(outcome.digest, outcome.sealed_output.cipher_digest)
    return replace(filing, result_digest=digest, held=(proof, *prints))
