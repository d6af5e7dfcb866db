"""The work of `edgora tasks evidence`: shows a task's evidence, or adds it to a saved proof."""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from edgora.cli.output import CommandResult
from edgora.client import Client
from edgora.client.tools import ProofDocument, unhex, with_payment
from edgora.foundation.fsync import write_atomically
from edgora.wire import rest


def describe(evidence: rest.TaskEvidence) -> str:
    return (
        f"task {evidence.task} was paid in batch {evidence.batch}\n"
        f"the contract {evidence.contract} accepts its evidence while in epoch {evidence.epoch}; --json prints it"
    )


def add_to_proof(
    client: Client, file: Path, documents: Sequence[ProofDocument], patience_ms: int | None = None
) -> CommandResult:
    """Rewrite a proof file with the payment of its task, or of each tile."""
    found = [client.evidence(unhex(document.task), patience_ms) for document in documents]
    paid = [with_payment(client.trust, *pair) for pair in zip(documents, found, strict=True)]
    text = msgspec.json.format(msgspec.json.encode(paid if len(paid) > 1 else paid[0]))
    write_atomically(file.resolve(), text, mode=file.stat().st_mode & 0o777)  # it has the only copy of the salt
    lines = [*map(describe, found), f"{file} now proves the payment too"]
    return CommandResult(found if len(found) > 1 else found[0], "\n".join(lines))
