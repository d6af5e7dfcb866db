"""Edgora: edge servers trade compute, and audit each other.

A program imports what it needs from here. Importing `edgora` is cheap, because each name is loaded at its first use.

The source folders (contracts, services, allocator, clients, deploy, lab, cli) each hold a part of this package. In an
editable install, `extend_path` joins them; in a wheel, they are already merged.
"""

import sys
from importlib import import_module
from pkgutil import extend_path
from typing import TYPE_CHECKING, Any, cast

__path__ = extend_path(__path__, __name__)


def _add_backend(parallel: Any) -> None:
    parallel.register_parallel_backend(
        "edgora", lambda **options: import_module("edgora.client.joblib_backend").Backend(**options)
    )


class _JoblibFinder:
    """Adds our backend once the program imports joblib, which has no entry points and takes long to import."""

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        if name != "joblib.parallel":
            return None
        found = (finder.find_spec(name, path, target) for finder in sys.meta_path[sys.meta_path.index(self) + 1 :])
        if spec := next(filter(None, found), None):
            self._loader: Any = spec.loader
            spec.loader = cast(Any, self)
        return spec

    def create_module(self, spec: Any) -> Any:
        return self._loader.create_module(spec)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
        _add_backend(module)


if "joblib.parallel" in sys.modules:
    _add_backend(sys.modules["joblib.parallel"])
else:
    sys.meta_path.insert(0, _JoblibFinder())

__version__ = "0.9.0"

__all__ = [
    "AsyncChannel",
    "AsyncClient",
    "AsyncMap",
    "AsyncOffloaded",
    "BadSignature",
    "Bill",
    "Box",
    "Budget",
    "BudgetHeld",
    "BudgetSpent",
    "Channel",
    "ChatReply",
    "ChatStream",
    "Client",
    "Conflict",
    "Delivery",
    "DepositShort",
    "Done",
    "EdgoraError",
    "Executor",
    "Forbidden",
    "Journal",
    "KernelResult",
    "Label",
    "Map",
    "MapProgress",
    "MemoryJournal",
    "NoResult",
    "NotFound",
    "Offloaded",
    "Opaque",
    "Order",
    "Outputs",
    "OverBudget",
    "Phrase",
    "Placement",
    "Plan",
    "Program",
    "ProgramFailed",
    "Quote",
    "Refused",
    "RemoteError",
    "Result",
    "ResultCode",
    "RuleRefused",
    "Segment",
    "Task",
    "TaskState",
    "Tell",
    "Ticket",
    "TooLarge",
    "TooMany",
    "ToolCall",
    "Transcription",
    "Trust",
    "Unavailable",
    "Unknown",
    "Untrusted",
    "Wallet",
    "from_kernel_output",
    "order_for_kernel",
    "order_for_module",
    "to_kernel_input",
]

if TYPE_CHECKING:
    from edgora.client import (
        AsyncChannel,
        AsyncClient,
        AsyncMap,
        AsyncOffloaded,
        Bill,
        Box,
        Budget,
        BudgetHeld,
        BudgetSpent,
        Channel,
        ChatReply,
        ChatStream,
        Client,
        Delivery,
        Done,
        Executor,
        Journal,
        KernelResult,
        Label,
        Map,
        MapProgress,
        MemoryJournal,
        NoResult,
        Offloaded,
        Opaque,
        Order,
        Outputs,
        Phrase,
        Placement,
        Plan,
        Program,
        ProgramFailed,
        Quote,
        RemoteError,
        Result,
        Segment,
        Tell,
        Ticket,
        ToolCall,
        Transcription,
        Trust,
        Untrusted,
        Wallet,
    )
    from edgora.client.kernels import from_kernel_output, order_for_kernel, order_for_module, to_kernel_input
    from edgora.wire.errors import (
        BadSignature,
        Conflict,
        DepositShort,
        EdgoraError,
        Forbidden,
        NotFound,
        OverBudget,
        Refused,
        RuleRefused,
        TooLarge,
        TooMany,
        Unavailable,
        Unknown,
    )
    from edgora.wire.market.transactions import ResultCode, TaskState
    from edgora.wire.rest import Task
else:
    from edgora.foundation.lazy_exports import lazy_exports

    __getattr__, __dir__ = lazy_exports(globals())
