"""Breaks a transaction's gas down by what the EVM charges for: the rows of `edgora gas --profile`.

Optimising the contract can reduce little except `computing`. The rest is the cost of the transaction itself, of the
storage words that it must change, and of the signatures that it must check.
"""

from collections import Counter
from collections.abc import Mapping
from itertools import pairwise
from typing import Any

from edgora.wire.errors import Refused

_BY_OPCODE = {
    "SSTORE": "storage",
    "SLOAD": "storage",
    "TLOAD": "computing",
    "TSTORE": "computing",
    "KECCAK256": "hashing",
    "STATICCALL": "signatures",  # the contract uses STATICCALL only for the ecrecover precompile
    "CALL": "payment",
    "EXTCODECOPY": "validators' page",
    "EXTCODESIZE": "validators' page",
    "CREATE": "validators' page",
}
CAUSES = (
    "transaction, calldata",
    "storage",
    "signatures",
    "hashing",
    "validators' page",
    "event",
    "payment",
    "computing",
    "given back",
)
"""The causes, in display order.

`validators' page` is the contract whose code stores the validators' addresses. `given back` is the EVM's refund for
storage words that became zero.
"""


def split_by_cause(trace: Mapping[str, Any], gas_used: int) -> dict[str, int]:
    """Split `gas_used` by cause. `trace` is the result of `debug_traceTransaction` for a call, not for a deployment."""
    # Take only the top-level steps. The drop in gas from one to the next includes any nested calls.
    steps = [step for step in trace["structLogs"] if step["depth"] == 1]
    if not steps or "refund" not in steps[0]:
        fix = "leave --rpc out, or start anvil with --steps-tracing"
        raise Refused("the chain's traces lack the steps or their refunds", field="--profile", fix=fix)
    by_cause: Counter[str] = Counter()
    for step, next_step in pairwise(steps):
        opcode: str = step["op"]
        cause = "event" if opcode.startswith("LOG") else _BY_OPCODE.get(opcode, "computing")
        by_cause[cause] += step["gas"] - next_step["gas"]
    # EIP-3529 caps the refund at a fifth of the gas before the refund, which is a quarter of `gas_used`.
    uncapped_refund = max(step["refund"] or 0 for step in steps)
    by_cause["given back"] = -min(uncapped_refund, gas_used // 4)
    by_cause["transaction, calldata"] = gas_used - sum(by_cause.values())
    return {cause: by_cause[cause] for cause in CAUSES if by_cause[cause]}
