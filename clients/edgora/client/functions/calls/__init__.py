"""A function with its arguments as a `Program`, and that program's result as values and exceptions.

Start with `function`, which encodes calls as `items` and makes their task. `outcomes` reads that task's result. `single`
is the one call of `Client.call`.
"""

from edgora.client.functions.calls.function import Function, runtime_for
from edgora.client.functions.calls.items import size_of, stages_of
from edgora.client.functions.calls.outcomes import CALL_MARK, Batch, Outcome, RemoteTraceback
from edgora.client.functions.calls.seeds import Seeds, without_seeds
from edgora.client.functions.calls.single import fixes_for, single_call

__all__ = [
    "CALL_MARK",
    "Batch",
    "Function",
    "Outcome",
    "RemoteTraceback",
    "Seeds",
    "fixes_for",
    "runtime_for",
    "single_call",
    "size_of",
    "stages_of",
    "without_seeds",
]
