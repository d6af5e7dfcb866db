"""Brings what auditors and checkers file into the form of the executor's filing, so that equal runs compare equal."""

from edgora.market.model.execution import Execution
from edgora.market.model.records import Confirmation, Filing, Task
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import audit_digest


def agrees_with_executor(execution: Execution, task: Task, digest: bytes, run_key: bytes) -> bool:
    """Whether another server's digest and run key are the executor's. Only running the task yields that key."""
    assert task.result is not None
    expected_digest = audit_digest(task.result.filing.result_digest, task.result.cipher_digest or b"")
    return digest == expected_digest and run_key == execution.state.run_proofs[task.offer_id].address


def comparable_digest(execution: Execution, task: Task, digest: bytes, run_key: bytes) -> bytes:
    assert task.result is not None
    agrees = agrees_with_executor(execution, task, digest, run_key)
    return task.result.filing.result_digest if agrees else keccak(digest + run_key)


def filing_of(execution: Execution, task: Task, filed: Confirmation) -> Filing:
    return Filing(filed.code, comparable_digest(execution, task, filed.digest, filed.run_key), filed.fuel_used)
