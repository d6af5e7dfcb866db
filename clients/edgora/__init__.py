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

__version__ = "0.10.0"


if TYPE_CHECKING:
    from edgora.client import AsyncChannel as AsyncChannel
    from edgora.client import AsyncClient as AsyncClient
    from edgora.client import AsyncMap as AsyncMap
    from edgora.client import AsyncOffloaded as AsyncOffloaded
    from edgora.client import Bill as Bill
    from edgora.client import Box as Box
    from edgora.client import Budget as Budget
    from edgora.client import BudgetHeld as BudgetHeld
    from edgora.client import BudgetSpent as BudgetSpent
    from edgora.client import Channel as Channel
    from edgora.client import ChatReply as ChatReply
    from edgora.client import ChatStream as ChatStream
    from edgora.client import Client as Client
    from edgora.client import Delivery as Delivery
    from edgora.client import Done as Done
    from edgora.client import Executor as Executor
    from edgora.client import Journal as Journal
    from edgora.client import KernelResult as KernelResult
    from edgora.client import Label as Label
    from edgora.client import Map as Map
    from edgora.client import MapProgress as MapProgress
    from edgora.client import MemoryJournal as MemoryJournal
    from edgora.client import NoResult as NoResult
    from edgora.client import Offloaded as Offloaded
    from edgora.client import Opaque as Opaque
    from edgora.client import Order as Order
    from edgora.client import Outputs as Outputs
    from edgora.client import Phrase as Phrase
    from edgora.client import Placement as Placement
    from edgora.client import Plan as Plan
    from edgora.client import Program as Program
    from edgora.client import ProgramFailed as ProgramFailed
    from edgora.client import Quote as Quote
    from edgora.client import RemoteError as RemoteError
    from edgora.client import Result as Result
    from edgora.client import Segment as Segment
    from edgora.client import Tell as Tell
    from edgora.client import Ticket as Ticket
    from edgora.client import ToolCall as ToolCall
    from edgora.client import Transcription as Transcription
    from edgora.client import Trust as Trust
    from edgora.client import Untrusted as Untrusted
    from edgora.client import Wallet as Wallet
    from edgora.client.kernels import from_kernel_output as from_kernel_output
    from edgora.client.kernels import order_for_kernel as order_for_kernel
    from edgora.client.kernels import order_for_module as order_for_module
    from edgora.client.kernels import to_kernel_input as to_kernel_input
    from edgora.wire.errors import BadSignature as BadSignature
    from edgora.wire.errors import Conflict as Conflict
    from edgora.wire.errors import DepositShort as DepositShort
    from edgora.wire.errors import EdgoraError as EdgoraError
    from edgora.wire.errors import Forbidden as Forbidden
    from edgora.wire.errors import NotFound as NotFound
    from edgora.wire.errors import OverBudget as OverBudget
    from edgora.wire.errors import Refused as Refused
    from edgora.wire.errors import RuleRefused as RuleRefused
    from edgora.wire.errors import TooLarge as TooLarge
    from edgora.wire.errors import TooMany as TooMany
    from edgora.wire.errors import Unavailable as Unavailable
    from edgora.wire.errors import Unknown as Unknown
    from edgora.wire.market.transactions import ResultCode as ResultCode
    from edgora.wire.market.transactions import TaskState as TaskState
    from edgora.wire.rest import Task as Task
else:
    from edgora.foundation.lazy_exports import lazy_exports

    __getattr__, __dir__ = lazy_exports(globals())
